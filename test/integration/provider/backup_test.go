package provider

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	kmsv2 "k8s.io/apiserver/pkg/storage/value/encrypt/envelope/kmsv2/v2"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/evidence"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// backupFixture is an etcd with two Secrets that share a seed from a real provider.
type backupFixture struct {
	*kmstest.Cluster
	t        *testing.T
	provider *framework.Provider
	seed     *kmsapi.DecryptRequest
}

func newBackupFixture(t *testing.T) *backupFixture {
	f := &backupFixture{Cluster: kmstest.NewCluster(t), t: t}
	f.provider = testenv.Provider(t, f.OpenBao, framework.ProviderConfig{Fields: map[string]any{
		"status.probeInterval": "500ms", "rotation.requireStableObservationCount": 2, "rotation.activationDelay": "1s",
	}})
	f.AddNode(f.provider)
	kmstest.WaitForReady(t, f.provider)
	f.seed = kmstest.EncryptSeed(t, f.provider)
	f.storeSecret("a", f.seed)
	f.storeSecret("b", f.seed)
	return f
}

func (f *backupFixture) storeSecret(name string, seed *kmsapi.DecryptRequest) {
	f.t.Helper()
	message, err := proto.Marshal(&kmsv2.EncryptedObject{
		EncryptedData: []byte(name), KeyID: seed.KeyId, EncryptedDEKSource: seed.Ciphertext, Annotations: seed.Annotations,
	})
	must.Succeed(f.t, err)
	must.Succeed(f.t, f.Etcd.Put(f.t.Context(), "/registry/secrets/default/"+name, append([]byte("k8s:enc:kms:v2:kms:"), message...)))
}

// callKeyAPI sends a request to a path below the Transit key and returns the response.
func (f *backupFixture) callKeyAPI(method, path string, body any) (response json.RawMessage) {
	f.t.Helper()
	must.Succeed(f.t, f.OpenBao.Root().Do(f.t.Context(), method, f.OpenBao.Mount()+"/keys/"+f.OpenBao.Key()+path, body, &response))
	return response
}

func (f *backupFixture) writeKeyFile(content []byte) (flag string) {
	path := filepath.Join(f.t.TempDir(), "key.json")
	must.Succeed(f.t, os.WriteFile(path, content, 0o600))
	return "--key-metadata=" + path
}

func (f *backupFixture) metadataFlag() string {
	return f.writeKeyFile(f.callKeyAPI(http.MethodGet, "", nil))
}

func (f *backupFixture) socketFlag() string { return "--socket=" + f.provider.Files.Socket }

// assertCheck runs evidence and checks its exit code and the reasons of the reported problems.
func (f *backupFixture) assertCheck(code int, reasons string, flags ...string) evidence.KeyCheck {
	f.t.Helper()
	args := append([]string{"evidence", f.Etcd.Endpoint(), "--output=json", "--names"}, flags...)
	cmd := exec.CommandContext(f.t.Context(), testenv.Binaries(f.t).Manager, args...)
	output, _ := cmd.CombinedOutput()
	var result struct{ KeyCheck evidence.KeyCheck }
	if err := json.Unmarshal(output, &result); err != nil {
		f.t.Fatalf("%v: %s", err, output)
	}
	var got []string
	for _, problem := range result.KeyCheck.Problems {
		got = append(got, problem.Reason)
	}
	if cmd.ProcessState.ExitCode() != code || strings.Join(got, " ") != reasons {
		f.t.Errorf("exit code %d with %+v, want %d with reasons %q", cmd.ProcessState.ExitCode(), result.KeyCheck, code, reasons)
	}
	return result.KeyCheck
}

func TestBackupCheckDecryptsEachSeed(t *testing.T) {
	testenv.RequireOpenBao(t, "soft deletion of keys")
	t.Parallel()
	f := newBackupFixture(t)
	if check := f.assertCheck(0, "", f.socketFlag()); !strings.Contains(check.Observed, "1 of 1") {
		t.Errorf("a shared seed was not decrypted exactly once: %s", check.Observed)
	}

	// During a key migration, a backup needs two providers.
	other := testenv.Provider(t, f.OpenBao, framework.ProviderConfig{Fields: map[string]any{"transit.keyIdScope.clusterId": "other"}})
	kmstest.WaitForReady(t, other)
	f.storeSecret("c", kmstest.EncryptSeed(t, other))
	f.assertCheck(0, "", f.socketFlag(), "--socket=unix://"+other.Files.Socket)
	// From an API server, the other provider's seed would indicate a rollback and stop Encrypt.
	kmstest.EncryptSeed(t, f.provider)

	// Only decryption detects a corrupt seed.
	corrupt := proto.CloneOf(f.seed)
	copy(corrupt.Ciphertext[len("vault:v1:"):], bytes.Repeat([]byte("A"), 16))
	f.storeSecret("c", corrupt)
	must.Succeed(t, f.Etcd.Compact(t.Context()))
	f.assertCheck(0, "", f.metadataFlag(), "--key-metadata="+f.provider.Files.Config)
	for _, problem := range f.assertCheck(4, evidence.KeyRejected, f.socketFlag()).Problems {
		if strings.Join(problem.Objects, " ") != "default/c" {
			t.Errorf("the affected objects are %q, want default/c", problem.Objects)
		}
	}

	f.storeSecret("c", f.seed)
	must.Succeed(t, f.Etcd.Compact(t.Context()))
	f.callKeyAPI(http.MethodDelete, "/soft-delete", nil)
	f.assertCheck(4, evidence.KeyRejected, f.socketFlag())
	f.assertCheck(4, evidence.KeyUnusable, f.metadataFlag())

	f.OpenBao.Kill()
	f.assertCheck(6, evidence.KeyUnknown, f.socketFlag())
}

func TestBackupCheckFailsForBlockedVersion(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t)
	f.RotateKey(2)
	f.SetMinVersion("encryption", 2)
	f.SetMinVersion("decryption", 2)
	f.assertCheck(4, evidence.KeyRejected, f.socketFlag())
	f.assertCheck(4, evidence.KeyForbidden, f.metadataFlag())

	f.callKeyAPI(http.MethodPost, "/trim", map[string]any{"min_available_version": 2})
	f.assertCheck(4, evidence.KeyRejected, f.socketFlag())
	f.assertCheck(4, evidence.KeyTrimmed, f.metadataFlag())
}

func TestBackupCheckFailsForDeletedKey(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t)
	created := time.Now().Unix()
	must.Succeed(t, f.OpenBao.DeleteKey(t.Context(), f.OpenBao.Key()))
	poll.Until(t, "the report to show the deletion", func() bool { return bytes.Contains(f.readReport(), []byte("transit_key_missing")) })
	f.assertCheck(4, evidence.KeyRejected, f.socketFlag())
	f.assertCheck(4, evidence.KeyUnusable, f.writeKeyFile(f.readReport()))

	// A key ID includes the creation time in seconds.
	poll.Until(t, "the next second", func() bool { return time.Now().Unix() > created })
	must.Succeed(t, f.OpenBao.CreateKey(t.Context(), f.OpenBao.Key(), nil))
	f.assertCheck(4, evidence.KeyRejected, f.socketFlag())
	f.assertCheck(4, evidence.KeyUnusable, f.metadataFlag(), f.writeKeyFile(f.readReport()))
	f.assertCheck(4, evidence.KeyReplaced, f.metadataFlag(), "--key-metadata="+f.provider.Files.Config)
}

func (f *backupFixture) readReport() []byte {
	f.t.Helper()
	dial := func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", f.provider.Files.ReportSocket)
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	response, err := client.Get("http://node/v1/report")
	must.Succeed(f.t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	must.Succeed(f.t, err)
	return body
}
