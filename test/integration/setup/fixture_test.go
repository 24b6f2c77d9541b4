package setup

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/cli/setup"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/version"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

const initTestdata = "../../../internal/provider/cli/setup/testdata/"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// node is a simulated control plane node and its OpenBao server.
type node struct {
	openBao *framework.OpenBao
	ca      *framework.CA
	options setup.Options
	report  *output.Report
	// dir is the output directory of init. root contains the node's relocated host directories.
	dir, root string
	binary    string
	instance  config.Instance
	provider  *framework.Provider
}

// newNode starts an empty OpenBao server and runs init for the given auth method.
func newNode(t *testing.T, method string) *node {
	t.Helper()
	n := &node{openBao: testenv.OpenBao(t, framework.OpenBaoOptions{NoSetup: true}), ca: testenv.CA(t), root: testenv.Dir(t)}
	n.instance = config.FirstInstance
	n.binary = testenv.Binaries(t).Provider
	o := setup.Defaults()
	o.Name, o.CA = "workload-a", n.openBao.CAFile()
	if framework.UsesVault() {
		o.Backend = setup.Vault
	}
	o.Address, o.TLSServerName, o.InstanceID = n.openBao.Address(), n.openBao.ServerName(), "bao-test"
	o.TransitMount, o.TransitKey = "team/transit-kms", "workload-a"
	o.ProviderName, o.ClusterID, o.TransitMountID, o.KeyLineage = "openbao-kms-workload-a", "workload-a", "transit-test", "007"
	o.AuthMethod = method
	switch method {
	case config.MethodJWT:
		o.JWTIssuer, o.JWTAudience, o.JWTSubject = framework.JWTIssuer, framework.JWTAudience, framework.JWTSubject
	case config.MethodCert:
		o.CertCommonName = "control-plane-node"
	}
	o.MetricsAddress, o.HealthAddress = "", "" // the default ports may be in use
	n.options = o
	n.runInit(t, "generated")
	return n
}

// runInit generates the files for n.options in a subdirectory of n.root, and extracts the bundle there.
func (n *node) runInit(t *testing.T, subdirectory string) {
	t.Helper()
	n.dir = filepath.Join(n.root, subdirectory)
	n.options.Dir = n.dir
	var err error
	n.report, err = setup.Init(n.options)
	must(t, err)
	extractBundle(t, filepath.Join(n.dir, "control-plane.tar"), n.dir)
}

func extractBundle(t *testing.T, archive, dir string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "tar", "-xf", archive, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// relocateFiles applies relocatePaths to the extracted EncryptionConfigurations.
func (n *node) relocateFiles(t *testing.T) {
	t.Helper()
	for _, name := range []string{bundle.PrepareFile, bundle.EncryptFile, bundle.FinalFile} {
		path := filepath.Join(n.dir, name)
		raw, err := os.ReadFile(path)
		must(t, err)
		must(t, os.WriteFile(path, []byte(n.relocatePaths(string(raw))), 0o600))
	}
}

// relocatePaths replaces the host paths in text with directories under n.root.
func (n *node) relocatePaths(text string) string {
	return strings.NewReplacer(
		"/etc/kubernetes/openbao-kms", filepath.Join(n.root, "enc"),
		"/etc/openbao-kms", filepath.Join(n.root, "etc"),
		"/run/openbao-kms-report", filepath.Join(n.root, "report"),
		"/run/openbao-kms", filepath.Join(n.root, "run"),
		"/var/lib/openbao-kms/state", filepath.Join(n.root, "state"),
	).Replace(text)
}

// openBaoScript returns the output of `policy openbao --setup`, which must match the script that
// init generated, except that only init knows the nodes that need a SecretID.
func (n *node) openBaoScript(t *testing.T) string {
	t.Helper()
	args := []string{"policy", "openbao", "--setup", "--backend", n.options.Backend, "--config", filepath.Join(n.dir, "config.yaml")}
	if n.options.AuthMethod == config.MethodCert {
		args = append(args, "--cert-common-name", n.options.CertCommonName)
	}
	for _, cidr := range n.options.BoundCIDRs {
		args = append(args, "--bound-cidrs", cidr)
	}
	out, err := exec.CommandContext(t.Context(), n.binary, args...).CombinedOutput()
	must(t, err)
	written, err := os.ReadFile(filepath.Join(n.options.Dir, "openbao.sh"))
	withoutNodes := strings.NewReplacer("private/nodes/NODE/", "", "/private/nodes/control-plane", "").Replace(string(written))
	if err != nil || withoutNodes != string(out) {
		t.Fatalf("openbao.sh differs from the output of policy openbao (read error: %v):\n%s", err, out)
	}
	return string(out)
}

// runBaoScript runs shell commands with the bao or vault CLI authenticated by the root token.
func (n *node) runBaoScript(t *testing.T, commands string) {
	t.Helper()
	must(t, n.tryBaoScript(t, commands))
}

func (n *node) tryBaoScript(t *testing.T, commands string) error {
	t.Helper()
	cli, env := "bao", "BAO"
	if framework.UsesVault() {
		cli, env = "vault", "VAULT"
	}
	bin := t.TempDir()
	must(t, os.Symlink(testenv.Binaries(t).OpenBao, filepath.Join(bin, cli)))
	cmd := exec.CommandContext(t.Context(), "sh", "-e")
	cmd.Dir, cmd.Stdin = n.dir, strings.NewReader(commands)
	cmd.Env = append(os.Environ(), "HOME="+n.root, "PATH="+bin+":"+os.Getenv("PATH"),
		env+"_CACERT="+n.openBao.CAFile(), env+"_TOKEN="+n.openBao.Root().Token())
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// writeCredentials adds the files that an administrator supplies: the node's credential, and the
// CA or public key that verifies it.
func (n *node) writeCredentials(t *testing.T) {
	t.Helper()
	copyFile := func(from, name string) {
		t.Helper()
		raw, err := os.ReadFile(from)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(n.dir, name), raw, 0o600))
	}
	switch n.options.AuthMethod {
	case config.MethodAppRole:
		return // openbao.sh creates the secret ID
	case config.MethodCert:
		pair, err := n.ca.Issue("node", framework.CertRequest{CommonName: n.options.CertCommonName, Lifetime: 40 * time.Hour})
		must(t, err)
		copyFile(n.ca.CertFile(), "client-ca.pem")
		copyFile(pair.CertFile, "client.pem")
		copyFile(pair.KeyFile, "client-key.pem")
		return
	}
	public, err := n.openBao.Issuer().PublicKeyPEM()
	must(t, err)
	must(t, os.WriteFile(filepath.Join(n.dir, "issuer.pem"), []byte(public), 0o600))
	must(t, n.openBao.WriteJWT(filepath.Join(n.dir, "jwt"), nil))
}

// installFiles creates the tmpfiles.d directories under n.root and installs the files as
// docs/install/manual.md describes. It adapts them to the relocated paths and the test's group.
func (n *node) installFiles(t *testing.T) {
	t.Helper()
	read := func(name string) string {
		t.Helper()
		raw, err := os.ReadFile(filepath.Join(n.dir, name))
		must(t, err)
		return string(raw)
	}
	for l := range strings.Lines(read("tmpfiles.conf")) {
		fields := strings.Fields(l)
		if len(fields) != 6 || fields[0] != "d" || fields[1] == "/var/lib/openbao-kms" {
			continue
		}
		mode, err := strconv.ParseUint(fields[2], 8, 32)
		must(t, err)
		must(t, os.MkdirAll(n.relocatePaths(fields[1]), os.FileMode(mode)))
	}
	text := strings.Replace(n.relocatePaths(read("config.yaml")), "\n  socketGroup: \"openbao-kms\"\n",
		"\n  socketGroup: "+strconv.Itoa(os.Getgid())+"\n", 1)
	text = strings.Replace(text, "\n  reportSocketGroup: \"openbao-kms-report\"\n", "\n", 1)
	if n.instance == config.FirstInstance { // its configuration omits the default paths
		text = strings.Replace(text, "\nserver:\n", "\nserver:\n  socketPath: "+n.relocatePaths("/run/openbao-kms/kms.sock")+"\n", 1) +
			"\nstate:\n  path: " + n.relocatePaths("/var/lib/openbao-kms/state/key-registry.json") + "\n"
	}
	must(t, os.WriteFile(n.relocatePaths(n.instance.ConfigPath()), []byte(text), 0o640))
	must(t, os.WriteFile(n.relocatePaths("/etc/kubernetes/openbao-kms/encryption-config.yaml"),
		[]byte(n.relocatePaths(read("encryption-config.yaml"))), 0o640))
	for _, name := range []string{"ca.pem", "jwt", "client.pem", "client-key.pem", "secret-id"} {
		if _, err := os.Stat(filepath.Join(n.dir, name)); err == nil {
			must(t, os.WriteFile(n.relocatePaths(n.instance.ConfigDir()+"/"+name), []byte(read(name)), 0o600))
		}
	}
}

// assertDoctorPasses runs doctor and requires every check to pass, except for those with an
// expected result in exceptions.
func (n *node) assertDoctorPasses(t *testing.T, exceptions map[string]report.Result) {
	t.Helper()
	o := doctor.Options{
		ConfigPath: n.relocatePaths(n.instance.ConfigPath()),
		Getenv:     func(string) string { return "" },
		Build:      version.Info{Version: "v0.0.0-test"},
	}
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	r := doctor.Doctor(ctx, o)
	if len(r.Checks) == 0 {
		t.Error("doctor ran no checks")
	}
	for _, c := range r.Checks {
		if c.Reason == "certificate_expires_soon" {
			continue // test server certificates are valid for one day
		}
		if strings.HasPrefix(c.ID, "apiserver.") && c.Result != report.Fail {
			continue // most nodes in these tests have no API server
		}
		if want, listed := exceptions[c.ID]; listed && c.Result != want || !listed && c.Result != report.Pass {
			t.Errorf("%s: %s %s: %s; %s", c.ID, c.Result, c.Reason, c.Message, c.NextStep)
		}
	}
	if r.Provider == nil || r.Provider.Fingerprint != n.report.Provider.Fingerprint {
		t.Errorf("doctor reports provider %+v, want %+v from init", r.Provider, n.report.Provider)
	}
}

// startProvider runs the provider until the test ends.
func (n *node) startProvider(t *testing.T) {
	t.Helper()
	n.provider = testenv.StartProvider(t, framework.ProviderOptions{
		Binary: n.binary,
		Files: framework.ProviderFiles{
			Config: n.relocatePaths(n.instance.ConfigPath()), Socket: n.relocatePaths(n.instance.SocketPath()),
			Log: filepath.Join(n.root, n.instance.Name()+".log"),
		},
	})
}
