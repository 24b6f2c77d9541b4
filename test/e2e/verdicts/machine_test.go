package verdicts

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// Paths as the programs on a machine see them.
const (
	socketPath           = "/run/openbao-kms/kms.sock"
	providerPath         = "/usr/local/bin/bao-kms-provider"
	providerConfigPath   = "/etc/openbao-kms/config.yaml"
	encryptionConfigPath = "/etc/kubernetes/openbao-kms/encryption-config.yaml"
	manifestPath         = "/etc/kubernetes/manifests/kube-apiserver.yaml"
	adminKubeconfigPath  = "/etc/kubernetes/admin.conf"
)

// launcherScript executes its arguments with the host name and the directories of a machine. The mounts
// are private to the process, and disappear with it. Changes below an overlay have no defined effect, so
// the directories whose files change are mounted directly.
const launcherScript = `#!/bin/sh
exec unshare --mount --uts sh -ec '
hostname %[1]s
mount -n -t overlay -o lowerdir=%[2]s/etc:/etc overlay /etc
for dir in /etc/kubernetes /etc/openbao-kms /usr/local/bin /var/lib /run; do mount -n --bind %[2]s$dir $dir; done
exec "$@"' sh "$@"
`

// machine is a control-plane node that looks like one of kubeadm to the programs on it. The test takes
// the place of the kubelet and systemd. The provider's methods, and kmstest.RunCommand, run on it.
type machine struct {
	cluster *cluster
	name    string
	// root holds the directories that the launcher mounts.
	root string
	// launcher is the path of the machine's launcherScript.
	launcher string
	files    framework.ProviderFiles
	node     *kmstest.Node
	// kubectl is nil until the API server has started.
	kubectl *framework.Kubectl
	// settings is the provider's configuration, and order is the API server's.
	settings map[string]any
	order    providerOrder
	// encryptionConfig is the host path of the API server's EncryptionConfiguration, or else of the one
	// that it should have.
	encryptionConfig string
}

// newMachine returns a machine on which the bundle is installed, and no process runs.
func (c *cluster) newMachine(name string, settings map[string]any) *machine {
	c.t.Helper()
	m := &machine{cluster: c, name: name, root: testenv.Dir(c.t), settings: settings, order: kmsOnly}
	m.launcher, m.encryptionConfig = m.hostPath("launch"), m.hostPath(encryptionConfigPath)
	m.files = testenv.ProviderFiles(c.t, c.OpenBao, framework.ProviderConfig{Fields: settings})
	m.installBundle([]byte(kmstest.ReadFile(c.t, m.files.Config)))
	m.files.Config, m.files.Socket = m.hostPath(providerConfigPath), m.hostPath(socketPath)
	m.writeFile("launch", 0o700, fmt.Appendf(nil, launcherScript, name, m.root))
	return m
}

// hostPath returns the path at which the test finds a file of the machine.
func (m *machine) hostPath(path string) string { return filepath.Join(m.root, path) }

func (m *machine) writeFile(path string, mode os.FileMode, content []byte) {
	t := m.cluster.t
	t.Helper()
	must.Succeed(t, os.MkdirAll(filepath.Dir(m.hostPath(path)), 0o755))
	// A parallel test's new process would inherit the open file, and a script could then not be executed.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	must.Succeed(t, os.WriteFile(m.hostPath(path), content, mode))
}

// runClientOnMachine is like cluster.runClient, but runs the command on this machine.
func (m *machine) runClientOnMachine(args ...string) result {
	c := m.cluster
	c.t.Helper()
	return c.run(m.launcher, append([]string{testenv.Binaries(c.t).Manager}, args...)...)
}

// startProvider starts the provider. With noWait, it accepts one that never completes its startup.
func (m *machine) startProvider(noWait bool) *framework.Provider {
	t := m.cluster.t
	t.Helper()
	m.writeFile("provider", 0o700, fmt.Appendf(nil, "#!/bin/sh\nexec %s %s \"$@\"\n", m.launcher, providerPath))
	return testenv.StartProvider(t, framework.ProviderOptions{Binary: m.hostPath("provider"), Files: m.files, NoWait: noWait})
}

// reconfigureProvider changes one setting and restarts the provider.
func (m *machine) reconfigureProvider(field string, value any) {
	t := m.cluster.t
	t.Helper()
	m.settings[field] = value
	must.Succeed(t, m.files.WriteConfig(m.cluster.OpenBao, m.settings))
	must.Succeed(t, m.node.Provider.Restart(t.Context()))
	kmstest.WaitForReady(t, m.node.Provider)
}

// encryptionFlags returns the API server's flags for m.order.
func (m *machine) encryptionFlags() []string {
	path := encryptionConfigPath
	if len(m.order) == 0 {
		path = ""
	}
	return []string{"--encryption-provider-config=" + path, "--encryption-provider-config-automatic-reload=" + strconv.FormatBool(path != "")}
}

// startAPIServer replaces the API server with one that has no cached keys. It does not wait for
// readiness, which a broken cluster never reaches.
func (m *machine) startAPIServer(order providerOrder) {
	c := m.cluster
	c.t.Helper()
	if server := m.node.APIServer; server != nil {
		server.Kill()
	}
	if m.order = order; len(order) > 0 {
		m.writeFile(encryptionConfigPath, 0o640, order.marshal(c.t))
	}
	m.launchAPIServer(m.encryptionFlags()...)
}

// launchAPIServer starts or restarts the API server with the given flags, and writes its manifest.
func (m *machine) launchAPIServer(flags ...string) {
	c := m.cluster
	c.t.Helper()
	if server := m.node.APIServer; server != nil {
		server.AddFlags(flags...)
		must.Succeed(c.t, server.Restart(c.t.Context()))
	} else {
		m.node.APIServer = testenv.APIServer(c.t, framework.APIServerOptions{
			Etcd: c.Etcd, CA: c.CA, Launcher: m.launcher, StartupPath: "/livez",
			Flags: append(flags, "--shutdown-watch-termination-grace-period=1s"),
		})
		m.kubectl = testenv.Kubectl(c.t, m.node.APIServer, framework.User{})
		must.Succeed(c.t, m.node.APIServer.WriteKubeconfig(m.hostPath(adminKubeconfigPath), framework.User{}))
	}
	m.writePod(manifestPath, m.describePod())
}

// apiServerAddress returns the host:port of the API server.
func (m *machine) apiServerAddress() string {
	return strings.TrimPrefix(m.node.APIServer.URL(), "https://")
}

// waitForCheck waits until one of the API server's health endpoints passes or fails.
func (m *machine) waitForCheck(path string, shouldPass bool) {
	t := m.cluster.t
	t.Helper()
	poll.Until(t, fmt.Sprintf("%s on %s to become %t", path, m.name, shouldPass), func() bool {
		status, _, err := m.node.APIServer.Check(t.Context(), path)
		return err == nil && (status == http.StatusOK) == shouldPass
	})
}

// start starts the API server and stores a Secret.
func (m *machine) start(order providerOrder) {
	m.cluster.t.Helper()
	m.startAPIServer(order)
	m.waitForCheck("/readyz", true)
	m.createSecret()
}

func (m *machine) createSecret() {
	c := m.cluster
	c.t.Helper()
	name := fmt.Sprintf("secret-%d", len(c.secrets)+1)
	m.node.MustCreateSecret(name)
	c.secrets = append(c.secrets, name)
}

// restartWithFailingReads restarts the API server, and waits until it has failed to read a Secret.
func (m *machine) restartWithFailingReads(order providerOrder) {
	c := m.cluster
	c.t.Helper()
	m.startAPIServer(order)
	if m.node.VerifySecret(c.secrets[0]) == nil {
		c.t.Fatalf("the API server on %s can still read the Secret", m.name)
	}
}

func (m *machine) changeRegistry(args ...string) {
	t := m.cluster.t
	t.Helper()
	kmstest.ApplyChange(t, m.node.Provider, kmstest.PlanChange(t, m.node.Provider, args...), args...)
}

// replaceNode restarts the provider without its state, as on a new machine.
func (m *machine) replaceNode() {
	t, provider := m.cluster.t, m.node.Provider
	t.Helper()
	must.Succeed(t, provider.Stop())
	stateFiles, err := filepath.Glob(provider.Files.State + "*")
	must.Succeed(t, err)
	for _, file := range stateFiles {
		must.Succeed(t, os.Remove(file))
	}
	must.Succeed(t, provider.Start(t.Context()))
	kmstest.WaitForReady(t, provider)
}
