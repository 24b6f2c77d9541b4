package nodetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/baokms/baokms/test/framework/node"
)

// encryptedPrefix starts every value that a KMS v2 provider has encrypted.
const encryptedPrefix = "k8s:enc:kms:v2:"

// BackUpEtcd saves an etcd snapshot as backup.db.
func BackUpEtcd(t *testing.T, n *node.Node) {
	t.Helper()
	n.Run(t, `cd /etc/kubernetes/pki/etcd
		curl -sS --fail --cacert ca.crt --cert server.crt --key server.key https://127.0.0.1:2379/v3/maintenance/snapshot -d '{}' |
			sed -n 's/.*"blob":"\([^"]*\)".*/\1/p' | base64 -d > `+node.InstallDir+`/backup.db`)
}

// ReadSecretFromEtcd returns the stored value of a Secret, bypassing the API server.
func ReadSecretFromEtcd(t *testing.T, n *node.Node, name string) string {
	t.Helper()
	return n.Run(t, fmt.Sprintf(`
		cd /etc/kubernetes/pki/etcd
		curl -sS --fail --cacert ca.crt --cert server.crt --key server.key https://127.0.0.1:2379/v3/kv/range \
			-d '{"key": "'$(printf /registry/secrets/default/%s | base64 -w 0)'"}' |
			sed 's/.*"value":"\([^"]*\)".*/\1/' | base64 -d`, name))
}

// AssertEncryptedAndReadable checks that the Secrets are encrypted in etcd and readable through the
// API server.
func AssertEncryptedAndReadable(t *testing.T, n *node.Node, names ...string) {
	t.Helper()
	for _, name := range names {
		if stored := ReadSecretFromEtcd(t, n, name); !strings.HasPrefix(stored, encryptedPrefix) {
			t.Errorf("Secret %s is stored as %.60q, want prefix %s", name, stored, encryptedPrefix)
		}
		if word := n.Run(t, "kubectl get secret "+name+" -o jsonpath='{.data.word}' | base64 -d"); word != "hello" {
			t.Errorf("Secret %s contains %q, want hello", name, word)
		}
	}
}

// AssertContains checks that output contains every substring.
func AssertContains(t *testing.T, output string, substrings ...string) {
	t.Helper()
	for _, want := range substrings {
		if !strings.Contains(output, want) {
			t.Errorf("output does not contain %q:\n%s", want, output)
		}
	}
}
