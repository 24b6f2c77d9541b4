package provider

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// openShiftPodScript approximates the KMS plugin container of an OpenShift API server pod: a
// read-only root file system, an emptyDir for the socket, a Secret volume for referenced data, and
// root without capabilities.
const openShiftPodScript = `#!/bin/sh -e
if [ -z "$POD" ]; then POD=$(dirname "$0") exec unshare --mount --propagation private "$0" "$@"; fi
mount -t tmpfs run /run
mkdir -p /run/kmsplugin /run/secrets/kms-plugin
mount --bind "$POD/volumes/kubernetes.io~empty-dir/kms-plugin-socket" /run/kmsplugin
mount -t tmpfs secret /run/secrets/kms-plugin
cp -r "$POD/secret" /run/secrets/kms-plugin/..2026
ln -s ..2026 /run/secrets/kms-plugin/..data
for f in "$POD"/secret/*; do ln -s "..data/${f##*/}" /run/secrets/kms-plugin; done
chmod -R a+rX /run/secrets/kms-plugin
mount -o remount,ro /run/secrets/kms-plugin
mount -o remount,bind,ro /
! touch "$POD/written" 2>/dev/null
exec setpriv --no-new-privs --inh-caps=-all --bounding-set=-all "$PROVIDER" "$@"
`

// TestOpenShiftAsRoot starts the provider with the flags that library-go passes to the HashiCorp
// Vault plugin. The provider must serve without persistent state, and all replicas must report the
// same key ID.
func TestOpenShiftAsRoot(t *testing.T) {
	t.Parallel()
	prereq.RequireRoot(t, "create the mounts of a pod")
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{NoSetup: true})
	ca, err := os.ReadFile(bao.CAFile())
	must.Succeed(t, err)
	credentialDir := runOpenShiftSetup(t, bao)
	roleID, err := os.ReadFile(filepath.Join(credentialDir, "role-id"))
	must.Succeed(t, err)
	secretID, err := os.ReadFile(filepath.Join(credentialDir, "secret-id"))
	must.Succeed(t, err)

	startReplica := func() kmsapi.KeyManagementServiceClient {
		t.Helper()
		dir := testenv.Dir(t)
		sockets := filepath.Join(dir, "volumes", "kubernetes.io~empty-dir", "kms-plugin-socket")
		must.Succeed(t, os.MkdirAll(sockets, 0o777))
		must.Succeed(t, os.Chmod(sockets, 0o777))
		must.Succeed(t, os.Mkdir(filepath.Join(dir, "secret"), 0o700))
		must.Succeed(t, os.WriteFile(filepath.Join(dir, "secret", "kms-plugin-configmap-vault-ca-bundle_ca-bundle.crt-1"), ca, 0o600))
		must.Succeed(t, os.WriteFile(filepath.Join(dir, "secret", "kms-plugin-secret-vault-approle_secret-id-1"), secretID, 0o600))
		must.Succeed(t, os.WriteFile(filepath.Join(dir, "pod"), []byte(openShiftPodScript), 0o700))
		return kmstest.NewClient(t, testenv.StartProvider(t, framework.ProviderOptions{
			Binary: filepath.Join(dir, "pod"), Env: []string{"PROVIDER=" + testenv.Binaries(t).Provider},
			Files: framework.ProviderFiles{Socket: filepath.Join(sockets, "kms-1.sock"), Log: filepath.Join(dir, "log")},
			CommandLine: []string{
				"-listen-address=unix:///var/run/kmsplugin/kms-1.sock",
				"-vault-address=" + bao.Address(),
				"-vault-key-path=transit-kms/keys/cluster-a",
				"-approle-role-id=" + string(roleID),
				"-approle-secret-id-path=/var/run/secrets/kms-plugin/kms-plugin-secret-vault-approle_secret-id-1",
				// A nonzero port would listen on all interfaces.
				"-health-port=0",
				"-metrics-port=0",
				"-tls-ca-file=/var/run/secrets/kms-plugin/kms-plugin-configmap-vault-ca-bundle_ca-bundle.crt-1",
				"-tls-sni=" + bao.ServerName(),
				"-vault-auth-namespace=root",
			},
		}))
	}
	first, second := startReplica(), startReplica()
	var keyIDs []string
	for _, replica := range []kmsapi.KeyManagementServiceClient{first, second} {
		poll.UntilSuccess(t, "the replica to become healthy", func() error { return collectKeyID(t, replica, &keyIDs) })
	}
	if len(keyIDs) != 2 || keyIDs[0] != keyIDs[1] {
		t.Errorf("replica key IDs = %q, want two equal IDs", keyIDs)
	}
	encrypted, err := first.Encrypt(t.Context(), &kmsapi.EncryptRequest{Plaintext: []byte("seed"), Uid: "1"})
	must.Succeed(t, err)
	decrypted, err := second.Decrypt(t.Context(), &kmsapi.DecryptRequest{Ciphertext: encrypted.Ciphertext, KeyId: encrypted.KeyId,
		Annotations: encrypted.Annotations, Uid: "2"})
	must.Succeed(t, err)
	if string(decrypted.Plaintext) != "seed" || encrypted.KeyId != keyIDs[0] {
		t.Errorf("the second replica decrypted %q with key ID %s, want the seed and the reported key ID", decrypted.Plaintext, encrypted.KeyId)
	}
}

// runOpenShiftSetup runs the OpenBao commands from docs/openshift.md and returns their working
// directory.
func runOpenShiftSetup(t *testing.T, bao *framework.OpenBao) string {
	t.Helper()
	commands := doctest.Code(t, kmstest.ReadFile(t, "../../../docs/openshift.md"), "configure-openbao")
	dir := testenv.Dir(t)
	cmd := exec.CommandContext(t.Context(), "sh", "-e")
	cmd.Dir, cmd.Stdin = dir, strings.NewReader("bao() { '"+testenv.Binaries(t).OpenBao+"' \"$@\"; }\n"+commands)
	cmd.Env = append(os.Environ(), "HOME="+dir, "BAO_ADDR="+bao.Address(), "BAO_TLS_SERVER_NAME="+bao.ServerName(),
		"BAO_CACERT="+bao.CAFile(), "BAO_TOKEN="+bao.Root().Token())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

// collectKeyID appends the provider's key ID to keyIDs, or returns an error if it is unhealthy.
func collectKeyID(t *testing.T, c kmsapi.KeyManagementServiceClient, keyIDs *[]string) error {
	response, err := c.Status(t.Context(), &kmsapi.StatusRequest{})
	if err != nil {
		return err
	}
	if response.Healthz != "ok" {
		return errors.New(response.Healthz)
	}
	*keyIDs = append(*keyIDs, response.KeyId)
	return nil
}
