package setup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kmsv1 "k8s.io/apiserver/pkg/storage/value/encrypt/envelope/testing/v1beta1"
	kmsv2 "k8s.io/apiserver/pkg/storage/value/encrypt/envelope/testing/v2"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/setuptest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestMigration migrates API servers from a local key and two other KMS providers to this provider,
// and rolls back. API servers that are one configuration step apart must be able to read each
// other's writes.
func TestMigration(t *testing.T) {
	t.Parallel()
	m := &setuptest.Migration{Node: setuptest.NewNode(t, config.MethodJWT), T: t, Etcd: testenv.Etcd(t, framework.EtcdOptions{})}
	m.InstallAndVerify(t)
	startOldPlugins := func() (stop func()) {
		v1, v2 := kmsv1.NewBase64Plugin(t, filepath.Join(m.Root, "v1.sock")), kmsv2.NewBase64Plugin(t, filepath.Join(m.Root, "v2.sock"))
		return func() { v1.CleanUp(); v2.CleanUp() }
	}
	stop := startOldPlugins()
	originalConfig := generateFiles(m)
	ca := testenv.CA(t)
	for range 2 {
		s := &setuptest.APIServer{EncryptionConfig: filepath.Join(testenv.Dir(t), "encryption-config.yaml")}
		must.Succeed(t, os.WriteFile(s.EncryptionConfig, originalConfig, 0o600))
		s.APIServer = testenv.APIServer(t, framework.APIServerOptions{Etcd: m.Etcd, CA: ca, EncryptionConfig: s.EncryptionConfig,
			Flags: []string{"--encryption-provider-config-automatic-reload=true", "--feature-gates=KMSv1=true"}})
		s.Kubeconfig = testenv.Kubectl(t, s.APIServer, framework.User{}).Kubeconfig()
		m.Servers = append(m.Servers, s)
	}
	assertCrossReads(m)
	assertPodsValid(t, m.Servers[0].APIServer)

	// An API server that is two steps ahead writes data that its peer cannot read.
	first, second := m.Servers[0], m.Servers[1]
	loadConfig(m, second, setuptest.RollbackConfig)
	createObjects(m, second)
	if err := verifyObjects(m, first); err == nil || !strings.Contains(err.Error(), "no matching prefix found") {
		t.Errorf("read on the outdated API server = %v, want an unknown prefix error", err)
	}
	if _, err := testenv.Client(t, first.APIServer).CoreV1().Secrets("default").List(t.Context(), metav1.ListOptions{}); err == nil {
		t.Error("listing Secrets succeeded although one of them is unreadable")
	}

	switchConfig(m, first, setuptest.PrepareConfig)
	switchConfig(m, first, setuptest.EncryptConfig)
	m.RewriteAndAssertUnused(`\((aescbc|kms-v1|kms-v2)\)`)
	switchConfig(m, first, setuptest.FinalConfig)
	stop()
	assertCrossReads(m)

	stop = startOldPlugins()
	switchConfig(m, first, setuptest.PrepareConfig)
	switchConfig(m, second, setuptest.PrepareConfig)
	m.RewriteAndAssertUnused(`openbao-kms-workload-a(-\d)?`)
	must.Succeed(t, os.WriteFile(first.EncryptionConfig, originalConfig, 0o600))
	must.Succeed(t, first.Restart(t.Context()))
	assertCrossReads(m)
	stop()
}

// generateFiles runs init to migrate from an existing EncryptionConfiguration, and returns that
// original configuration.
func generateFiles(m *setuptest.Migration) (originalConfig []byte) {
	m.T.Helper()
	raw, err := os.ReadFile(setuptest.InitTestdata + "migrate/in-use.yaml")
	must.Succeed(m.T, err)
	originalConfig = []byte(strings.ReplaceAll(string(raw), "/run/other", m.Root))
	m.Options.MigrateFrom = filepath.Join(m.Root, "in-use.yaml")
	must.Succeed(m.T, os.WriteFile(m.Options.MigrateFrom, originalConfig, 0o600))
	m.Options.UseExistingKey = true
	m.RunInit(m.T, "migrate")
	m.RelocateFiles(m.T)
	return originalConfig
}

// switchConfig loads a configuration on s and verifies that both API servers can read all data. The
// peer must be at most one step away.
func switchConfig(m *setuptest.Migration, s *setuptest.APIServer, marker string) {
	m.T.Helper()
	loadConfig(m, s, marker)
	assertCrossReads(m)
}

func loadConfig(m *setuptest.Migration, s *setuptest.APIServer, marker string) {
	m.T.Helper()
	m.RunDocumentedCommands(s, marker)
	must.Succeed(m.T, s.Restart(m.T.Context())) // automatic reload takes up to a minute
	m.RunDocumentedCommands(s, "verify-apiserver")
}

// assertCrossReads creates objects through each API server and reads all objects through both.
func assertCrossReads(m *setuptest.Migration) {
	m.T.Helper()
	for _, s := range m.Servers {
		createObjects(m, s)
	}
	for _, s := range m.Servers {
		must.Succeed(m.T, verifyObjects(m, s))
	}
}

// createObjects creates one object of each encrypted resource.
func createObjects(m *setuptest.Migration, s *setuptest.APIServer) {
	m.T.Helper()
	name := fmt.Sprintf("object-%d", len(m.Names))
	m.Names = append(m.Names, name)
	meta, labels := metav1.ObjectMeta{Name: name, Annotations: map[string]string{"value": "hello " + name}}, map[string]string{"a": "b"}
	client := testenv.Client(m.T, s.APIServer)
	_, secretErr := client.CoreV1().Secrets("default").Create(m.T.Context(), &corev1.Secret{ObjectMeta: meta}, metav1.CreateOptions{})
	_, configMapErr := client.CoreV1().ConfigMaps("default").Create(m.T.Context(), &corev1.ConfigMap{ObjectMeta: meta},
		metav1.CreateOptions{})
	_, deploymentErr := client.AppsV1().Deployments("default").Create(m.T.Context(), &appsv1.Deployment{
		ObjectMeta: meta,
		Spec: appsv1.DeploymentSpec{
			Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: labels},
				Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "a", Image: "b"}}},
			},
		},
	}, metav1.CreateOptions{})
	must.Succeed(m.T, errors.Join(secretErr, configMapErr, deploymentErr))
}

// verifyObjects reads every created object, bypassing the watch cache, and checks its value.
func verifyObjects(m *setuptest.Migration, s *setuptest.APIServer) error {
	var errs []error
	client := testenv.Client(m.T, s.APIServer)
	for _, name := range m.Names {
		secret, err1 := client.CoreV1().Secrets("default").Get(m.T.Context(), name, metav1.GetOptions{})
		configMap, err2 := client.CoreV1().ConfigMaps("default").Get(m.T.Context(), name, metav1.GetOptions{})
		deployment, err3 := client.AppsV1().Deployments("default").Get(m.T.Context(), name, metav1.GetOptions{})
		errs = append(errs, err1, err2, err3)
		for _, o := range []metav1.Object{secret, configMap, deployment} {
			if got := o.GetAnnotations()["value"]; errors.Join(err1, err2, err3) == nil && got != "hello "+name {
				errs = append(errs, fmt.Errorf("%s has the unexpected value %q", name, got))
			}
		}
	}
	return errors.Join(errs...)
}
