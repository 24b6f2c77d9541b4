package tpm

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-tpm/tpm2/transport"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// emulator is a swtpm process. Its state directory corresponds to the chip.
type emulator struct {
	*framework.Process
	stateDir, socket string
}

// newEmulator returns a TPM that is not running yet.
func newEmulator(t *testing.T) *emulator {
	dir := testenv.Dir(t)
	return &emulator{stateDir: dir, socket: filepath.Join(dir, "tpm.sock")}
}

func startEmulator(t *testing.T) *emulator {
	t.Helper()
	e := newEmulator(t)
	e.start(t)
	return e
}

// start powers the TPM on. Kill corresponds to a power loss.
func (e *emulator) start(t *testing.T) {
	t.Helper()
	tools := filepath.Join(testenv.Binaries(t).Root, "bin", "tools", "swtpm")
	program, err := exec.LookPath(filepath.Join(tools, "usr/bin/swtpm"))
	if err != nil {
		prereq.Missing(t, "%v; run `make tools`", err)
	}
	var libraries []string
	for _, pattern := range []string{"lib/*-linux-gnu", "usr/lib/*-linux-gnu", "usr/lib/*-linux-gnu/swtpm"} {
		libraries = append(libraries, must.Value(filepath.Glob(filepath.Join(tools, pattern)))...)
	}
	e.Process = testenv.Run(t, []string{"LD_LIBRARY_PATH=" + strings.Join(libraries, ":")}, program, "socket", "--tpm2",
		"--tpmstate", "dir="+e.stateDir, "--server", "type=unixio,path="+e.socket, "--flags", "not-need-init,startup-clear")
	e.use(t, func(transport.TPM) {})
}

// use gives fn exclusive access to the TPM.
func (e *emulator) use(t *testing.T, fn func(transport.TPM)) {
	t.Helper()
	var conn net.Conn
	poll.UntilSuccess(t, "swtpm to accept a connection", func() (err error) {
		conn, err = net.Dial("unix", e.socket)
		return err
	})
	defer conn.Close()
	fn(transport.FromReadWriter(conn))
}

// tryRequest runs tpm-request and returns its output. The error includes its standard error.
func (e *emulator) tryRequest(t *testing.T, node, keyFile string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), testenv.Binaries(t).Provider, "tpm-request", node, "--key-file", keyFile, "--device", e.socket)
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, stderr.Bytes())
	}
	return stdout, nil
}

// request runs tpm-request and returns the request after verifying its signature.
func (e *emulator) request(t *testing.T, node, keyFile string) *x509.CertificateRequest {
	t.Helper()
	stdout, err := e.tryRequest(t, node, keyFile)
	must.Succeed(t, err)
	block, rest := pem.Decode(stdout)
	if block == nil || block.Type != "CERTIFICATE REQUEST" || len(rest) > 0 {
		t.Fatalf("tpm-request printed %q, want only a certificate request", stdout)
	}
	request, err := x509.ParseCertificateRequest(block.Bytes)
	must.Succeed(t, err)
	must.Succeed(t, request.CheckSignature())
	return request
}

// assertMentions requires an error whose text contains all facts.
func assertMentions(t *testing.T, err error, facts ...string) {
	t.Helper()
	for _, fact := range facts {
		if err == nil || !strings.Contains(err.Error(), fact) {
			t.Errorf("error = %v, want one that mentions %q", err, fact)
		}
	}
}
