package kustomize

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
	"github.com/baokms/baokms/test/packaging/internal/clustertest"
)

// applyConfig applies a subdirectory of config/ and verifies that a second apply changes nothing.
func applyConfig(t *testing.T, c *clustertest.Cluster, dir string) {
	t.Helper()
	apply := []string{"apply", "--server-side", "-k", filepath.Join(root, "config", dir),
		`-o=jsonpath={range .items[*]}{.kind}{" "}{.metadata.name}{" "}{.metadata.generation};{end}`}
	// Take over fields that a previously applied kustomization set.
	first := c.Kubectl(t, append(apply, "--force-conflicts")...)
	if want := len(renderConfig(t, dir)); strings.Count(first, ";") != want {
		t.Errorf("kubectl applied %q, want %d objects", first, want)
	}
	if second := c.Kubectl(t, apply...); second != first {
		t.Errorf("generations after the second apply = %q, want %q", second, first)
	}
}

func TestApplyToAPIServer(t *testing.T) {
	c := clustertest.Start(t)
	applyConfig(t, c, "default")
	t.Run("manager has sufficient RBAC permissions", func(t *testing.T) { checkManagerReconciles(t, c) })
	t.Run("default admits reporter pods", func(t *testing.T) { checkPodAdmission(t, c, true) })
	applyConfig(t, c, "manager-only")
	t.Run("manager-only rejects reporter pods", func(t *testing.T) { checkPodAdmission(t, c, false) })
}

// checkManagerReconciles runs the manager with the Deployment's arguments and service account.
func checkManagerReconciles(t *testing.T, c *clustertest.Cluster) {
	pod := getObject[appsv1.Deployment](t, renderConfig(t, "default"), manager).Spec.Template.Spec
	m := testenv.Manager(t, framework.ManagerOptions{
		Kubeconfig: c.ServiceAccountKubeconfig(t, "baokms-system", pod.ServiceAccountName),
		Args:       pod.Containers[0].Args[1:],
	})
	c.Kubectl(t, "apply", "-f", filepath.Join(root, "config", "samples", "plan-by-names.yaml"))
	c.Kubectl(t, "apply", "-f", filepath.Join(root, "config", "samples", "plan-by-selector.yaml"))
	poll.UntilSuccess(t, "the plans to be reconciled", func() error {
		const reasons = "-o=jsonpath={range .items[*]}{.metadata.name} {.status.next.reason} {.status.observedGeneration};{end}"
		const want = "workload-a NoNodes 1;workload-b ReportsMissing 1;"
		if got := c.Kubectl(t, "get", "krp", reasons); got != want {
			return fmt.Errorf("the plans are %q, want %q; the manager's log:\n%s", got, want, m.Logs())
		}
		return nil
	})
	holder := c.Kubectl(t, "get", "lease", "bao-kms-manager", "--namespace=baokms-system", "-o=jsonpath={.spec.holderIdentity}")
	if holder == "" {
		t.Error("the leader lease has no holder")
	}
	if log := m.Logs(); strings.Contains(log, "forbidden") {
		t.Errorf("the manager logged an authorization error:\n%s", log)
	}
}

// warningRecorder collects API server warnings.
type warningRecorder []string

func (w *warningRecorder) HandleWarningHeader(_ int, _, text string) { *w = append(*w, text) }

// checkPodAdmission creates a manager pod and a reporter pod in dry-run mode.
func checkPodAdmission(t *testing.T, c *clustertest.Cluster, allowReporters bool) {
	var recorder warningRecorder
	restConfig := testenv.RESTConfig(c.APIServer)
	restConfig.WarningHandler = rest.WarningHandler(&recorder)
	client, err := kubernetes.NewForConfig(restConfig)
	if err != nil {
		t.Fatal(err)
	}
	createPod := func(spec corev1.PodSpec) ([]string, error) {
		recorder = nil
		_, err := client.CoreV1().Pods("baokms-system").Create(t.Context(),
			&corev1.Pod{ObjectMeta: metav1.ObjectMeta{GenerateName: "test-"}, Spec: spec},
			metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		return recorder, err
	}
	all := renderConfig(t, "default")
	if warnings, err := createPod(getObject[appsv1.Deployment](t, all, manager).Spec.Template.Spec); err != nil || len(warnings) != 0 {
		t.Errorf("manager pod: error %v, warnings %q; want neither", err, warnings)
	}
	const volume = `restricted volume types (volume "report" uses restricted volume type "hostPath")`
	warnings, err := createPod(getObject[appsv1.DaemonSet](t, all, reporter).Spec.Template.Spec)
	switch {
	case allowReporters && (err != nil || len(warnings) != 1 || !strings.HasSuffix(warnings[0], `"restricted:latest": `+volume)):
		t.Errorf("reporter pod: error %v, warnings %q; want only a hostPath warning", err, warnings)
	case !allowReporters && (err == nil || !strings.HasSuffix(err.Error(), `"restricted:latest": `+volume)):
		t.Errorf("reporter pod: error %v, want a hostPath violation", err)
	}
}
