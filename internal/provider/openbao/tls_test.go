package openbao

import (
	"os"
	"testing"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/testutil/certtest"
)

// The CA can be rotated without a restart. If the file becomes invalid, the previous CAs stay in
// use and TLS errors mention the file.
func TestCAFileIsReloaded(t *testing.T) {
	old, next := certtest.NewCA(), certtest.NewCA()
	o := startServerWithTLS(t, next, serverTLSConfig(next), echoHandler)
	o.CAFile = writeCAFile(t, old)
	c := newConn(t, o)
	write := func(content []byte) {
		t.Helper()
		if err := os.WriteFile(o.CAFile, content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	_, err := callEncrypt(t, c)
	assertFault(t, err, fault.TLSFailed)
	assertMessage(t, "old CA", err)
	write([]byte("not a certificate"))
	_, err = callEncrypt(t, c)
	assertFault(t, err, fault.TLSFailed)
	assertMessage(t, "invalid file", err)
	write(append(old.CertPEM(), next.CertPEM()...))
	if _, err := callEncrypt(t, c); err != nil {
		t.Errorf("Call failed after the new CA was added: %v", err)
	}
	write(nil)
	c.addresses.targets[0].closeIdleConnections()
	if _, err := callEncrypt(t, c); err != nil {
		t.Errorf("Call failed after the CA file was emptied: %v", err)
	}
}

func TestCertificateName(t *testing.T) {
	for host, want := range map[string]string{
		"bao.test": "bao.test", "bao.test:8200": "bao.test", "192.0.2.1:8200": "192.0.2.1",
		"[2001:db8::1]": "2001:db8::1", "[2001:db8::1]:8200": "2001:db8::1", "[fe80::1%eth0]:8200": "fe80::1",
	} {
		if got := certificateName(host); got != want {
			t.Errorf("certificateName(%q) = %q, want %q", host, got, want)
		}
	}
}
