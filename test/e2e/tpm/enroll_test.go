package tpm

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/bundle"
	devices "github.com/baokms/baokms/internal/provider/tpm"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// workstation runs init for the cluster workload-a.
type workstation struct {
	bao        *framework.OpenBao
	dir, token string
}

// newWorkstation starts OpenBao and runs init for the first time.
func newWorkstation(t *testing.T, args ...string) *workstation {
	t.Helper()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{NoSetup: true})
	w := &workstation{bao: bao, dir: t.TempDir(), token: bao.Root().Token()}
	// The default ports may be in use.
	must.Succeed(t, os.WriteFile(filepath.Join(w.dir, "init.yaml"), []byte("metrics-address: \"\"\nhealth-address: \"\"\n"), 0o600))
	w.init(t, append([]string{"--address", bao.Address(), "--ca", bao.CAFile()}, args...)...)
	return w
}

// tryInit returns the standard output of init. The error includes its standard error.
func (w *workstation) tryInit(t *testing.T, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), testenv.Binaries(t).Manager, append([]string{"init", "workload-a", "--dir", w.dir}, args...)...)
	cmd.Env, cmd.Stderr = []string{"HOME=" + w.dir, "BAO_TOKEN=" + w.token}, &stderr
	stdout, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("init %q: %w: %s", args, err, stderr.Bytes())
	}
	return string(stdout), err
}

func (w *workstation) init(t *testing.T, args ...string) string {
	t.Helper()
	stdout, err := w.tryInit(t, args...)
	must.Succeed(t, err)
	return stdout
}

// clone returns a workstation with a copy of the directory as it is now.
func (w *workstation) clone(t *testing.T) *workstation {
	other := *w
	other.dir = t.TempDir()
	copyTree(t, w.dir, other.dir)
	return &other
}

func (w *workstation) withToken(token string) *workstation {
	other := *w
	other.token = token
	return &other
}

func (w *workstation) archive(t *testing.T, node string) []byte {
	return []byte(kmstest.ReadFile(t, filepath.Join(w.dir, node+".tar")))
}

func (w *workstation) bundle(t *testing.T, node string) *bundle.Bundle {
	return must.Value(bundle.Read(bytes.NewReader(w.archive(t, node))))
}

// runCommands runs the output of --dry-run as an administrator.
func (w *workstation) runCommands(t *testing.T, commands string) error {
	_, err := w.runCLI(t, commands)
	return err
}

// runCLI returns the output of shell commands that use bao as an administrator.
func (w *workstation) runCLI(t *testing.T, commands string) ([]byte, error) {
	bin := t.TempDir()
	must.Succeed(t, os.Symlink(testenv.Binaries(t).OpenBao, filepath.Join(bin, "bao")))
	cmd, token := exec.CommandContext(t.Context(), "sh", "-c", commands), w.bao.Root().Token()
	cmd.Env = []string{"HOME=" + bin, "PATH=" + bin + ":" + os.Getenv("PATH"), "BAO_TOKEN=" + token, "VAULT_TOKEN=" + token}
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, out)
	}
	return out, err
}

// fileCredential returns the certificate and file key in a node's bundle.
func (w *workstation) fileCredential(t *testing.T, node string) tls.Certificate {
	b := w.bundle(t, node)
	return must.Value(tls.X509KeyPair(b.File("client.pem").Content, b.File("client-key.pem").Content))
}

// canLogIn makes a login request that does not involve the provider.
func (w *workstation) canLogIn(t *testing.T, credential tls.Certificate) bool {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(kmstest.ReadFile(t, w.bao.CAFile())))
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{
		RootCAs:              roots,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &credential, nil },
	}}}
	response, err := client.Post(w.bao.Address()+"/v1/auth/cert-kms/login", "application/json", nil)
	must.Succeed(t, err)
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// assertLogins verifies which of the named credentials OpenBao accepts.
func (w *workstation) assertLogins(t *testing.T, credentials map[string]tls.Certificate, accepted ...string) {
	t.Helper()
	for name, credential := range credentials {
		if got, want := w.canLogIn(t, credential), slices.Contains(accepted, name); got != want {
			t.Errorf("login with %s succeeded: %t, want %t", name, got, want)
		}
	}
}

// tpmKey is a key in an emulator, and the file with its request.
type tpmKey struct {
	*devices.Key
	request string
}

func newTPMKey(t *testing.T, chip *emulator, node string) tpmKey {
	keyFile := filepath.Join(t.TempDir(), "key.pem")
	request := writeRequest(t, must.Value(chip.tryRequest(t, node, keyFile)))
	block, _ := pem.Decode([]byte(kmstest.ReadFile(t, keyFile)))
	return tpmKey{must.Value(devices.NewDevice(chip.socket).ParseKey(block.Bytes)), request}
}

func writeRequest(t *testing.T, request []byte) string {
	path := filepath.Join(t.TempDir(), "node.csr")
	must.Succeed(t, os.WriteFile(path, request, 0o600))
	return path
}

// tpmCredential returns the certificate in a node's bundle with the key.
func (w *workstation) tpmCredential(t *testing.T, node string, key tpmKey) tls.Certificate {
	block, _ := pem.Decode(w.bundle(t, node).File("client.pem").Content)
	return tls.Certificate{Certificate: [][]byte{block.Bytes}, PrivateKey: key.Key}
}

// assertNotBelow requires that no file below dir contains secret.
func assertNotBelow(t *testing.T, dir string, secret []byte) {
	t.Helper()
	must.Succeed(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() && strings.Contains(kmstest.ReadFile(t, path), string(secret)) {
			t.Errorf("%s still contains the file key", path)
		}
		return err
	}))
}

// The commands are those of docs/install/tpm.md.
const (
	requestCommand = "bao-kms-provider tpm-request cp-1"
	installCommand = "bao-kms-manager install -"
	probeCommand   = "runuser -u openbao-kms -- bao-kms-provider probe"
)

// checkLogin returns the result of doctor's login with the machine's files and TPM.
func (m *machine) checkLogin(t *testing.T) report.Check {
	t.Helper()
	stdout, err := m.try(t, nil, "runuser -u openbao-kms -- bao-kms-provider doctor --output json")
	var result kmstest.CommandResult
	if json.Unmarshal([]byte(stdout), &result.Report) != nil {
		t.Fatalf("doctor printed no report: %v", err)
	}
	return result.Check("auth.login")
}

func TestCopyOfDiskCannotLogInAsRoot(t *testing.T) {
	t.Parallel()
	disk := newDisk(t)
	w, node := newWorkstation(t, "--nodes", "cp-1,cp-2"), boot(t, "cp-1", disk, startEmulator(t))
	fileBundle, fileKey := w.archive(t, "cp-1"), w.bundle(t, "cp-1").File("client-key.pem").Content
	node.run(t, fileBundle, installCommand)
	request := writeRequest(t, []byte(node.run(t, nil, requestCommand+" 2>&1")))
	if strings.Contains(kmstest.ReadFile(t, request), "Warning") {
		t.Errorf("tpm-request warns about the right node:\n%s", kmstest.ReadFile(t, request))
	}
	if warning := node.run(t, nil, "bao-kms-provider tpm-request cp-2 2>&1 >/dev/null"); !strings.Contains(warning, "cp-1") {
		t.Errorf("tpm-request for another node printed %q, want a warning with the host name", warning)
	}

	// steal boots a copy of the disk. The first copy must work, or the later failures prove nothing.
	steal := func(chip *emulator) *machine {
		stolen := t.TempDir()
		copyTree(t, filepath.Join(disk, "etc"), filepath.Join(stolen, "etc"))
		copyTree(t, filepath.Join(disk, "lib"), filepath.Join(stolen, "lib"))
		return boot(t, "cp-1", stolen, chip)
	}
	earlyCopy := steal(nil)
	if c := earlyCopy.checkLogin(t); c.Result != report.Pass {
		t.Fatalf("auth.login = %+v before the enrollment", c)
	}

	w.init(t, "--enroll", request)
	if bytes.Contains(w.archive(t, "cp-1"), []byte("PRIVATE KEY")) {
		t.Error("the bundle contains a private key")
	}
	node.run(t, w.archive(t, "cp-1"), installCommand)
	node.run(t, nil, probeCommand)
	node.run(t, nil, "systemd-analyze verify --man=no --recursive-errors=no /etc/systemd/system/bao-kms-provider.service 2>&1 | (! grep .)")
	for _, dir := range []string{w.dir, disk} {
		assertNotBelow(t, dir, fileKey)
	}

	for fact, thief := range map[string]*machine{"another TPM": steal(startEmulator(t)), "does not exist": steal(nil), "auth_failed": earlyCopy} {
		if c := thief.checkLogin(t); c.Result != report.Fail || !strings.Contains(c.Reason+c.Message, fact) {
			t.Errorf("auth.login = %+v, want a failure that mentions %q", c, fact)
		}
	}
	if !w.canLogIn(t, w.fileCredential(t, "cp-2")) {
		t.Error("the enrollment has locked out another node")
	}

	// Neither the old bundle nor a new key that is not enrolled yet may break the node.
	_, err := node.try(t, fileBundle, installCommand)
	assertMentions(t, err, "auth.login")
	node.run(t, nil, "rm "+bundle.TPMKeyPath)
	node.run(t, nil, requestCommand)
	previous := node.run(t, nil, "cat /etc/openbao-kms/client.pem")
	settings := filepath.Join(w.dir, "init.yaml")
	must.Succeed(t, os.WriteFile(settings, []byte(strings.Replace(kmstest.ReadFile(t, settings), "cert-days: 1825", "cert-days: 365", 1)), 0o600))
	w.init(t)
	node.run(t, w.archive(t, "cp-1"), installCommand)
	if node.run(t, nil, "cat /etc/openbao-kms/client.pem") == previous {
		t.Error("the certificate was not renewed")
	}
	node.run(t, nil, probeCommand)
}

func TestNewNodeIsInstalledWithTPMKeyAsRoot(t *testing.T) {
	t.Parallel()
	node := boot(t, "cp-1", newDisk(t), startEmulator(t))
	w := newWorkstation(t, "--nodes", "cp-1", "--enroll", writeRequest(t, []byte(node.run(t, nil, requestCommand))))

	node.run(t, nil, "mv "+bundle.TPMKeyPath+" /run/key")
	_, err := node.try(t, w.archive(t, "cp-1"), installCommand)
	assertMentions(t, err, bundle.TPMKeyPath, "tpm-request")
	node.run(t, nil, "mv /run/key "+bundle.TPMKeyPath)
	node.run(t, w.archive(t, "cp-1"), installCommand)
	node.run(t, nil, probeCommand)

	// The machine has no systemd that would apply the unit.
	unit := node.run(t, nil, "cat /etc/systemd/system/bao-kms-provider.service")
	if strings.Contains(unit, "\nPrivateDevices=") || !strings.Contains(unit, "\nDevicePolicy=closed\nDeviceAllow=/dev/tpmrm0 rw\n") {
		t.Errorf("the unit does not allow exactly the TPM:\n%s", unit)
	}
	if !strings.Contains(unit, "\nWants=modprobe@tpm.service\nAfter=modprobe@tpm.service\n") {
		t.Errorf("the unit would deny a TPM whose driver loads after the service has started:\n%s", unit)
	}
	node.run(t, nil, "gpasswd --delete openbao-kms tss")
	if c := node.checkLogin(t); c.Reason != "tpm_failed" || !strings.Contains(c.NextStep, "group") {
		t.Errorf("auth.login = %+v, want a denied access to the TPM", c)
	}
}

func TestRevokedKeysStayRevoked(t *testing.T) {
	t.Parallel()
	w, chip := newWorkstation(t, "--nodes", "cp-1,cp-2"), startEmulator(t)
	first, second := newTPMKey(t, chip, "cp-1"), newTPMKey(t, chip, "cp-1")
	credentials := map[string]tls.Certificate{"file": w.fileCredential(t, "cp-1"), "cp-2": w.fileCredential(t, "cp-2")}
	beforeFirst := w.clone(t)

	_, err := w.withToken("invalid").tryInit(t, "--enroll", first.request)
	assertMentions(t, err, "token")
	w.assertLogins(t, credentials, "file", "cp-2")
	w.init(t, "--enroll", first.request)
	credentials["first"] = w.tpmCredential(t, "cp-1", first)
	archive := w.archive(t, "cp-1")
	for _, args := range [][]string{nil, {"--nodes", "cp-1"}, {"--enroll", first.request}} {
		w.init(t, args...)
		w.assertLogins(t, credentials, "first", "cp-2")
		if !bytes.Equal(w.archive(t, "cp-1"), archive) {
			t.Errorf("init %q has changed the bundle", args)
		}
	}

	beforeSecond := w.clone(t)
	w.init(t, "--enroll", second.request)
	credentials["second"] = w.tpmCredential(t, "cp-1", second)
	for _, stale := range []*workstation{beforeFirst, beforeSecond} {
		_, err := stale.tryInit(t)
		assertMentions(t, err, "cp-1", "--enroll")
		assertMentions(t, w.runCommands(t, stale.withToken("").init(t, "--dry-run")), "--enroll")
	}
	w.assertLogins(t, credentials, "second", "cp-2")

	if output := w.init(t, "--remove", "cp-1"); strings.Contains(output, "revokes nothing") {
		t.Errorf("init did not report the revocation:\n%s", output)
	}
	w.assertLogins(t, credentials, "cp-2")
}

func TestEnrollmentThroughAnotherTeam(t *testing.T) {
	t.Parallel()
	w, chip := newWorkstation(t, "--nodes", "cp-1,cp-2").withToken(""), startEmulator(t)
	credentials := map[string]tls.Certificate{"file": w.fileCredential(t, "cp-1"), "cp-2": w.fileCredential(t, "cp-2")}
	for _, name := range []string{"first", "second"} {
		key := newTPMKey(t, chip, "cp-1")
		if name == "first" {
			_, err := w.tryInit(t, "--enroll", key.request)
			assertMentions(t, err, "still log in", "--dry-run")
		}
		must.Succeed(t, w.runCommands(t, w.init(t, "--enroll", key.request, "--dry-run")))
		w.init(t, "--enroll", key.request)
		credentials[name] = w.tpmCredential(t, "cp-1", key)
		w.assertLogins(t, credentials, name, "cp-2")
	}
	must.Succeed(t, w.runCommands(t, w.init(t, "--remove", "cp-1", "--dry-run")))
	w.assertLogins(t, credentials, "cp-2")
}

func TestEnrollmentReportsSharedCredential(t *testing.T) {
	t.Parallel()
	w, chip := newWorkstation(t), startEmulator(t)
	shared := w.fileCredential(t, "control-plane")
	output := w.init(t, "--nodes", "cp-1", "--enroll", newTPMKey(t, chip, "cp-1").request)
	if !w.canLogIn(t, shared) || !strings.Contains(strings.Join(strings.Fields(output), " "), "--remove control-plane") {
		t.Errorf("init must keep the shared credential, and say how to revoke it:\n%s", output)
	}
}

func TestInvalidRequestChangesNothing(t *testing.T) {
	t.Parallel()
	w, chip := newWorkstation(t, "--nodes", "cp-1,cp-2"), startEmulator(t)
	credential, archive := w.fileCredential(t, "cp-1"), w.archive(t, "cp-1")
	forged, _ := pem.Decode([]byte(kmstest.ReadFile(t, newTPMKey(t, chip, "cp-2").request)))
	forged.Bytes = bytes.Replace(forged.Bytes, []byte("cp-2"), []byte("cp-1"), 1)
	for fact, request := range map[string]string{
		"signed":         writeRequest(t, pem.EncodeToMemory(forged)),
		"P-256":          writeRequest(t, nil), // ssh failed
		"cannot be read": filepath.Join(w.dir, "missing"),
		"--nodes":        newTPMKey(t, chip, "cp1").request,
	} {
		_, err := w.tryInit(t, "--enroll", request)
		assertMentions(t, err, "--enroll", fact)
	}
	_, err := w.tryInit(t, "--enroll", newTPMKey(t, chip, "cp-2").request, "--enroll", newTPMKey(t, chip, "cp-1").request)
	assertMentions(t, err, "--enroll", "one node at a time")
	// The administrator has run tpm-request for both nodes on cp-2.
	keyFile := filepath.Join(t.TempDir(), "key.pem")
	w.init(t, "--enroll", writeRequest(t, must.Value(chip.tryRequest(t, "cp-2", keyFile))))
	_, err = w.tryInit(t, "--enroll", writeRequest(t, must.Value(chip.tryRequest(t, "cp-1", keyFile))))
	assertMentions(t, err, "--enroll", "TPM key of cp-2")
	if !w.canLogIn(t, credential) || !bytes.Equal(w.archive(t, "cp-1"), archive) {
		t.Error("a rejected request has changed the node's credential")
	}

	pods := &workstation{bao: w.bao, dir: t.TempDir(), token: w.token}
	_, err = pods.tryInit(t, "--address", w.bao.Address(), "--ca", w.bao.CAFile(), "--for", "static-pod",
		"--image", "registry.example.net/provider:v1", "--nodes", "cp-1", "--enroll", newTPMKey(t, chip, "cp-1").request)
	assertMentions(t, err, "--enroll", "static-pod")
}
