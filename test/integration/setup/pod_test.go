package setup

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/setuptest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// generatePod runs init and strictly decodes the static pod manifest.
func generatePod(t *testing.T, change func(*setup.Options)) *corev1.Pod {
	t.Helper()
	c := newCluster(t, config.MethodJWT)
	c.options.For, c.options.Image = setup.StaticPod, "registry.example.net/bao-kms-provider:v1.2.3"
	c.options.HealthAddress = setup.Defaults().HealthAddress
	change(&c.options)
	c.mustInit()
	o := c.options
	setuptest.ExtractBundle(t, filepath.Join(o.Dir, "control-plane.tar"), o.Dir)
	pod := new(corev1.Pod)
	if o.For == setup.Talos {
		patch := struct {
			metav1.TypeMeta
			Name string
			Pod  *corev1.Pod
		}{Pod: pod}
		raw, err := os.ReadFile(filepath.Join(o.Dir, "talos-provider.yaml"))
		must.Succeed(t, err)
		must.Succeed(t, yaml.UnmarshalStrict(raw, &patch))
		return pod
	}
	raw, err := os.ReadFile(filepath.Join(o.Dir, "bao-kms-provider.yaml"))
	must.Succeed(t, err)
	must.Succeed(t, yaml.UnmarshalStrict(raw, pod))
	return pod
}

func TestStaticPod(t *testing.T) {
	t.Parallel()
	pod := generatePod(t, func(o *setup.Options) {
		o.UserID, o.GroupID, o.SocketGroup, o.ReportSocket, o.JWTFile = 980, 981, "970", true, "/run/issuer/openbao/jwt"
	})
	g := gomega.NewWithT(t)
	g.Expect(pod.Namespace).To(gomega.Equal("kube-system"))
	s := pod.Spec
	g.Expect(s.HostNetwork).To(gomega.BeTrue())
	g.Expect(s.DNSPolicy).To(gomega.Equal(corev1.DNSDefault))
	g.Expect(s.PriorityClassName).To(gomega.Equal("system-node-critical"))
	g.Expect(*s.Priority).To(gomega.Equal(int32(2000001000)))
	g.Expect(s.RestartPolicy).To(gomega.Equal(corev1.RestartPolicyAlways))
	g.Expect(*s.AutomountServiceAccountToken).To(gomega.BeFalse())
	g.Expect(*s.SecurityContext.RunAsNonRoot).To(gomega.BeTrue())
	g.Expect(*s.SecurityContext.RunAsUser).To(gomega.Equal(int64(980)))
	g.Expect(*s.SecurityContext.RunAsGroup).To(gomega.Equal(int64(981)))
	g.Expect(s.SecurityContext.SupplementalGroups).To(gomega.Equal([]int64{970, 10002}))
	g.Expect(s.SecurityContext.SeccompProfile.Type).To(gomega.Equal(corev1.SeccompProfileTypeRuntimeDefault))

	g.Expect(s.Containers).To(gomega.HaveLen(1))
	c := s.Containers[0]
	g.Expect(c.Args).To(gomega.Equal([]string{"serve"}))
	g.Expect(*c.SecurityContext.ReadOnlyRootFilesystem).To(gomega.BeTrue())
	g.Expect(*c.SecurityContext.AllowPrivilegeEscalation).To(gomega.BeFalse())
	g.Expect(c.SecurityContext.Capabilities.Drop).To(gomega.Equal([]corev1.Capability{"ALL"}))
	g.Expect(c.SecurityContext.Capabilities.Add).To(gomega.BeEmpty())
	g.Expect(c.LivenessProbe).To(gomega.BeNil()) // another process could take or block the health port
	g.Expect(c.ReadinessProbe.HTTPGet.Path).To(gomega.Equal("/ready"))
	g.Expect(c.ReadinessProbe.HTTPGet.Host).To(gomega.Equal("127.0.0.1"))
	g.Expect(c.ReadinessProbe.HTTPGet.Port.IntValue()).To(gomega.Equal(8082))
	g.Expect(c.StartupProbe).To(gomega.BeNil())

	// Directories are mounted at their host paths, and are read-only unless the provider writes to
	// them.
	hostPaths := map[string]string{}
	for _, v := range s.Volumes {
		g.Expect(*v.HostPath.Type).To(gomega.Equal(corev1.HostPathDirectory), v.Name)
		hostPaths[v.Name] = v.HostPath.Path
	}
	readOnly := map[string]bool{}
	for _, m := range c.VolumeMounts {
		g.Expect(hostPaths).To(gomega.HaveKeyWithValue(m.Name, m.MountPath))
		readOnly[m.MountPath] = m.ReadOnly
	}
	g.Expect(readOnly).To(gomega.Equal(map[string]bool{
		"/etc/openbao-kms": true, "/run/issuer/openbao": true,
		"/var/lib/openbao-kms/state": false, "/run/openbao-kms": false, "/run/openbao-kms-report": false,
	}))
}

func TestStaticPodWithoutHealthAddress(t *testing.T) {
	t.Parallel()
	pod := generatePod(t, func(o *setup.Options) { o.HealthAddress = "" })
	if pod.Spec.Containers[0].ReadinessProbe != nil {
		t.Error("the pod has a readiness probe although the health endpoint is disabled")
	}
}

// assertPodsValid creates the generated pods with a dry run. The kubelet applies the same
// validation to static pods.
func assertPodsValid(t *testing.T, api *framework.APIServer) {
	t.Helper()
	for name, change := range map[string]func(*setup.Options){
		"minimal": func(*setup.Options) {},
		"all options": func(o *setup.Options) {
			o.SocketGroup, o.ReportSocket, o.JWTFile, o.HealthAddress = "970", true, "/run/issuer/openbao/jwt", "[::1]:9082"
		},
		"Talos": selectTalos,
	} {
		pod := generatePod(t, change)
		// The API server creates the namespace and the priority class asynchronously after startup.
		poll.Eventually(t, func(ctx context.Context) error {
			got, err := testenv.Client(t, api).CoreV1().Pods("kube-system").Create(ctx, pod, metav1.CreateOptions{
				DryRun: []string{metav1.DryRunAll}, FieldValidation: metav1.FieldValidationStrict,
			})
			if err == nil && (got.Spec.Priority == nil || *got.Spec.Priority != 2000001000) {
				raw, _ := json.Marshal(got.Spec.Priority)
				t.Errorf("%s: priority = %s, want 2000001000", name, raw)
			}
			return err
		}).WithContext(t.Context()).Should(gomega.Succeed(), name)
	}
}
