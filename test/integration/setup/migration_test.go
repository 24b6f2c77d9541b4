package setup

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kmsv1 "k8s.io/apiserver/pkg/storage/value/encrypt/envelope/testing/v1beta1"
	kmsv2 "k8s.io/apiserver/pkg/storage/value/encrypt/envelope/testing/v2"

	"github.com/baokms/baokms/docs"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// migration is a control plane with two API servers and one etcd that migrates to this provider by
// following docs/install/manual.md.
type migration struct {
	*node
	t       *testing.T
	etcd    *framework.Etcd
	servers []*apiServer
	names   []string // names of the objects created so far
}

// apiServer is an API server with its own EncryptionConfiguration file.
type apiServer struct {
	*framework.APIServer
	encryptionConfig, kubeconfig string
}

// Markers of the code blocks in docs/install/manual.md that install each EncryptionConfiguration.
const (
	prepareConfig  = "rollback-disable-encryption" // installs the same file as the installation step
	encryptConfig  = "enable-encryption"
	rollbackConfig = "rollback-restore-providers" // installs the same file as encryptConfig
	finalConfig    = "remove-identity"
)

// TestMigration migrates API servers from a local key and two other KMS providers to this provider,
// and rolls back. API servers that are one configuration step apart must be able to read each
// other's writes.
func TestMigration(t *testing.T) {
	t.Parallel()
	m := &migration{node: newNode(t, config.MethodJWT), t: t, etcd: testenv.Etcd(t, framework.EtcdOptions{})}
	m.installAndVerify(t)
	startOldPlugins := func() (stop func()) {
		v1, v2 := kmsv1.NewBase64Plugin(t, filepath.Join(m.root, "v1.sock")), kmsv2.NewBase64Plugin(t, filepath.Join(m.root, "v2.sock"))
		return func() { v1.CleanUp(); v2.CleanUp() }
	}
	stop := startOldPlugins()
	originalConfig := m.generateFiles()
	ca := testenv.CA(t)
	for range 2 {
		s := &apiServer{encryptionConfig: filepath.Join(testenv.Dir(t), "encryption-config.yaml")}
		must(t, os.WriteFile(s.encryptionConfig, originalConfig, 0o600))
		s.APIServer = testenv.APIServer(t, framework.APIServerOptions{Etcd: m.etcd, CA: ca, EncryptionConfig: s.encryptionConfig,
			Flags: []string{"--encryption-provider-config-automatic-reload=true", "--feature-gates=KMSv1=true"}})
		s.kubeconfig = testenv.Kubectl(t, s.APIServer, framework.User{}).Kubeconfig()
		m.servers = append(m.servers, s)
	}
	m.assertCrossReads()
	assertPodsValid(t, m.servers[0].APIServer)

	// An API server that is two steps ahead writes data that its peer cannot read.
	first, second := m.servers[0], m.servers[1]
	m.loadConfig(second, rollbackConfig)
	m.createObjects(second)
	if err := m.verifyObjects(first); err == nil || !strings.Contains(err.Error(), "no matching prefix found") {
		t.Errorf("read on the outdated API server = %v, want an unknown prefix error", err)
	}
	if _, err := testenv.Client(t, first.APIServer).CoreV1().Secrets("default").List(t.Context(), metav1.ListOptions{}); err == nil {
		t.Error("listing Secrets succeeded although one of them is unreadable")
	}

	m.switchConfig(first, prepareConfig)
	m.switchConfig(first, encryptConfig)
	m.rewriteAndAssertUnused(`\((aescbc|kms-v1|kms-v2)\)`)
	m.switchConfig(first, finalConfig)
	stop()
	m.assertCrossReads()

	stop = startOldPlugins()
	m.switchConfig(first, prepareConfig)
	m.switchConfig(second, prepareConfig)
	m.rewriteAndAssertUnused(`openbao-kms-workload-a(-\d)?`)
	must(t, os.WriteFile(first.encryptionConfig, originalConfig, 0o600))
	must(t, first.Restart(t.Context()))
	m.assertCrossReads()
	stop()
}

// generateFiles runs init to migrate from an existing EncryptionConfiguration, and returns that
// original configuration.
func (m *migration) generateFiles() (originalConfig []byte) {
	m.t.Helper()
	raw, err := os.ReadFile(initTestdata + "migrate/in-use.yaml")
	must(m.t, err)
	originalConfig = []byte(strings.ReplaceAll(string(raw), "/run/other", m.root))
	m.options.MigrateFrom = filepath.Join(m.root, "in-use.yaml")
	must(m.t, os.WriteFile(m.options.MigrateFrom, originalConfig, 0o600))
	m.runInit(m.t, "migrate")
	m.relocateFiles(m.t)
	return originalConfig
}

// switchConfig loads a configuration on s and verifies that both API servers can read all data. The
// peer must be at most one step away.
func (m *migration) switchConfig(s *apiServer, marker string) {
	m.t.Helper()
	m.loadConfig(s, marker)
	m.assertCrossReads()
}

func (m *migration) loadConfig(s *apiServer, marker string) {
	m.t.Helper()
	m.runDocumentedCommands(s, marker)
	must(m.t, s.Restart(m.t.Context())) // automatic reload takes up to a minute
	m.runDocumentedCommands(s, "verify-apiserver")
}

// rewriteAndAssertUnused rewrites all objects and verifies that no live object uses a provider that
// matches the regular expression.
func (m *migration) rewriteAndAssertUnused(providers string) {
	m.t.Helper()
	evidence := m.runDocumentedCommands(m.servers[0], "rewrite-secrets")
	if !strings.Contains(evidence, " secrets ") || regexp.MustCompile(`(?m)^  `+providers+` .* [1-9]\d* +\d+$`).MatchString(evidence) {
		m.t.Errorf("want evidence that lists secrets and no live object for %s, got:\n%s", providers, evidence)
	}
}

// runDocumentedCommands runs a code block from docs/install/manual.md against s and returns its output.
func (m *migration) runDocumentedCommands(s *apiServer, marker string) string {
	m.t.Helper()
	return m.runScript(s, doctest.Code(m.t, docs.Install, marker))
}

// runScript adapts commands for a kubeadm node to s, runs them and returns their output.
func (m *migration) runScript(s *apiServer, script string) string {
	m.t.Helper()
	script = strings.NewReplacer(
		"/etc/kubernetes/openbao-kms/encryption-config.yaml", s.encryptionConfig, "/etc/kubernetes/admin.conf", s.kubeconfig,
		"https://127.0.0.1:6443 --tls-server-name=kubernetes", s.URL(),
		" -g openbao-kms", "", "runuser -u openbao-kms -- ", "", "install -m 0755 bao-kms-manager /usr/local/bin\n", "",
		"rewrite secrets", "rewrite $(kubectl api-resources --verbs=list,patch -o name)",
	).Replace(script)
	script = regexp.MustCompile(`https://127.0.0.1:2379 [^|]*server\.key`).ReplaceAllString(script, m.etcd.Endpoint())
	cmd := exec.CommandContext(m.t.Context(), "sh", "-e")
	cmd.Dir, cmd.Stdin = m.dir, strings.NewReader(script)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(m.binary)+":"+filepath.Dir(testenv.Binaries(m.t).Kubectl)+":"+os.Getenv("PATH"),
		"KUBECONFIG="+s.kubeconfig, config.EnvConfig+"="+m.relocatePaths(m.instance.ConfigPath()))
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("%v:\n%s%s", err, script, out)
	}
	return string(out)
}

// assertCrossReads creates objects through each API server and reads all objects through both.
func (m *migration) assertCrossReads() {
	m.t.Helper()
	for _, s := range m.servers {
		m.createObjects(s)
	}
	for _, s := range m.servers {
		must(m.t, m.verifyObjects(s))
	}
}

// createObjects creates one object of each encrypted resource.
func (m *migration) createObjects(s *apiServer) {
	m.t.Helper()
	name := fmt.Sprintf("object-%d", len(m.names))
	m.names = append(m.names, name)
	meta, labels := metav1.ObjectMeta{Name: name, Annotations: map[string]string{"value": "hello " + name}}, map[string]string{"a": "b"}
	client := testenv.Client(m.t, s.APIServer)
	_, secretErr := client.CoreV1().Secrets("default").Create(m.t.Context(), &corev1.Secret{ObjectMeta: meta}, metav1.CreateOptions{})
	_, configMapErr := client.CoreV1().ConfigMaps("default").Create(m.t.Context(), &corev1.ConfigMap{ObjectMeta: meta},
		metav1.CreateOptions{})
	_, deploymentErr := client.AppsV1().Deployments("default").Create(m.t.Context(), &appsv1.Deployment{
		ObjectMeta: meta,
		Spec: appsv1.DeploymentSpec{
			Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: labels},
				Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "a", Image: "b"}}},
			},
		},
	}, metav1.CreateOptions{})
	must(m.t, errors.Join(secretErr, configMapErr, deploymentErr))
}

// verifyObjects reads every created object, bypassing the watch cache, and checks its value.
func (m *migration) verifyObjects(s *apiServer) error {
	var errs []error
	client := testenv.Client(m.t, s.APIServer)
	for _, name := range m.names {
		secret, err1 := client.CoreV1().Secrets("default").Get(m.t.Context(), name, metav1.GetOptions{})
		configMap, err2 := client.CoreV1().ConfigMaps("default").Get(m.t.Context(), name, metav1.GetOptions{})
		deployment, err3 := client.AppsV1().Deployments("default").Get(m.t.Context(), name, metav1.GetOptions{})
		errs = append(errs, err1, err2, err3)
		for _, o := range []metav1.Object{secret, configMap, deployment} {
			if got := o.GetAnnotations()["value"]; errors.Join(err1, err2, err3) == nil && got != "hello "+name {
				errs = append(errs, fmt.Errorf("%s has the unexpected value %q", name, got))
			}
		}
	}
	return errors.Join(errs...)
}
