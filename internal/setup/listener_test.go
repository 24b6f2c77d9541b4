package setup

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/certtest"
)

func TestSeparateListenerCertificateIsMountedAndBundled(t *testing.T) {
	o := asStaticPod(withSecretID(exampleOptions()))
	o.ClientCertFile, o.ClientKeyFile = "/etc/listener/tls.crt", "/etc/listener/tls.key"
	dir, _ := mustInit(t, o)
	b := readBundle(t, dir, anyNode)
	if !slices.Contains(b.ExternalFiles, o.ClientCertFile) || !slices.Contains(b.ExternalFiles, o.ClientKeyFile) {
		t.Errorf("the external files are %q, want the listener's certificate and key", b.ExternalFiles)
	}
	if pod := string(b.File(manifestFile).Content); !strings.Contains(pod, `mountPath: "/etc/listener"`) {
		t.Errorf("the pod does not mount the certificate's directory:\n%s", pod)
	}

	pair := certtest.NewCA().Issue()
	writeFile(t, filepath.Join(dir, credentialFile(anyNode, listenerCertFile)), string(pair.CertPEM()))
	writeFile(t, filepath.Join(dir, credentialFile(anyNode, listenerKeyFile)), string(pair.KeyPEM()))
	runInit(t, rerunOptions(dir))
	b = readBundle(t, dir, anyNode)
	for name, target := range map[string]string{listenerCertFile: o.ClientCertFile, listenerKeyFile: o.ClientKeyFile} {
		if f := b.File(name); f == nil || f.Target != target || slices.Contains(b.ExternalFiles, target) {
			t.Errorf("the bundle does not install %s as %s", name, target)
		}
	}
}
