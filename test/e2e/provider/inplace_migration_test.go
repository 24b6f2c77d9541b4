package provider

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/docs"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestInPlaceMigration replaces openbao-kubernetes-kms with this provider and rolls back, using the
// commands in docs/install/migrate.md. A fake stands in for openbao-kubernetes-kms. It is based on that
// project's published key ID, annotations, associated data, configuration fields and state schema.
func TestInPlaceMigration(t *testing.T) {
	t.Parallel()
	c := kmstest.NewCluster(t)
	foreign := &fakeForeignProvider{openBao: c.OpenBao, identityVector: readPublishedVector(t)}
	foreign.prepareKey(t)
	f := testenv.ProviderFiles(t, c.OpenBao, framework.ProviderConfig{})
	foreign.writeFiles(t, f)
	readState := func() string {
		t.Helper()
		var all string
		for _, suffix := range []string{"", ".checkpoint"} {
			content, err := os.ReadFile(f.State + suffix)
			if err != nil {
				t.Fatal(err)
			}
			all += string(content)
		}
		return all
	}
	originalState := readState()

	foreign.start(t, f.Socket)
	encryption := filepath.Join(f.Dir, "encryption.yaml")
	if err := framework.EncryptSecrets(framework.KMS("openbao-kms-workload-a", f.Socket)).Write(encryption); err != nil {
		t.Fatal(err)
	}
	n := c.AddNode(&framework.Provider{Files: f})
	n.APIServer = testenv.APIServer(t, framework.APIServerOptions{Etcd: c.Etcd, CA: c.CA, EncryptionConfig: encryption})
	n.MustCreateSecret("before-migration")
	// assertProbe runs the probe command with an expected key ID and checks its exit code.
	assertProbe := func(keyID string, code int) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), testenv.Binaries(t).Provider, "probe", "--socket", f.Socket, "--expected-key-id", keyID)
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != code {
			t.Errorf("probe exits with %d, want %d: %s", cmd.ProcessState.ExitCode(), code, out)
		}
	}
	// The flags and environment variables of openbao-kubernetes-kms must work unchanged.
	options := framework.ProviderOptions{
		Binary: testenv.Binaries(t).Provider, Files: f,
		Args: []string{"--log-level=debug", "--metrics-address", f.MetricsAddress},
		Env:  []string{"BAO_KMS_PROVIDER_SERVER_HEALTH_ADDRESS=" + f.HealthAddress},
	}
	// The provider must refuse to start until the original state files are moved away.
	premature := options
	premature.NoWait = true
	p, err := framework.StartProvider(t.Context(), premature)
	if err != nil {
		t.Fatal(err)
	}
	if code, err := p.Wait(t.Context()); err != nil || code != 5 || !strings.Contains(p.Logs(), "openbao-kubernetes-kms") {
		t.Errorf("startup with foreign state files: exit code %d, error %v; want 5:\n%s", code, err, p.Logs())
	}
	if readState() != originalState {
		t.Error("the failed startup modified the original state files")
	}

	// While the original provider is running, doctor must fail only because of its state files.
	for _, check := range kmstest.MustRunCommand(t, p, 4, "doctor").Report.Checks {
		if check.Result == report.Fail && !strings.HasPrefix(check.ID, "registry.") {
			t.Errorf("doctor before the migration: %+v", check)
		}
	}

	var provider *framework.Provider
	// runBlock runs a code block line by line, simulating the systemctl commands.
	runBlock := func(marker string) string {
		t.Helper()
		block := doctest.Code(t, docs.Migrate, marker)
		output := ""
		for line := range strings.Lines(block) {
			switch strings.TrimSpace(line) {
			case "systemctl stop bao-kms-provider":
				if provider == nil {
					foreign.stop()
				} else if err := provider.Stop(); err != nil {
					t.Fatal(err)
				}
				continue
			case "systemctl start bao-kms-provider":
				if provider, err = framework.StartProvider(t.Context(), options); err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = provider.Stop() })
				continue
			}
			cmd := exec.CommandContext(t.Context(), "sh", "-c", strings.NewReplacer(
				"/var/lib/openbao-kms", f.Dir, "127.0.0.1:8082", f.HealthAddress, "runuser -u openbao-kms -- bao-kms-provider", options.Binary,
			).Replace(line))
			cmd.Env = append(os.Environ(), "BAO_KMS_PROVIDER_CONFIG_PATH="+f.Config)
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%s%v: %s", line, err, out)
			}
			output += string(out)
		}
		return output
	}
	runBlock("migrate-move-state")
	if output := runBlock("migrate-start-provider"); !strings.Contains(output, foreign.KeyIDHash) {
		t.Errorf("output does not contain the original key ID hash: %s", output)
	}
	must.Succeed(t, n.APIServer.Restart(t.Context())) // clears the DEK cache
	assertProbe(foreign.KeyID, 0)
	n.MustCreateSecret("after-migration")
	for _, name := range []string{"before-migration", "after-migration"} {
		n.MustVerifySecret(name)
		if got := c.StoredSecret(name).KeyID; got != foreign.KeyID {
			t.Errorf("Secret %s has the key_id %s, want %s", name, got, foreign.KeyID)
		}
	}
	assertProbe("obk2."+foreign.KeyIDHash, 4)

	runBlock("migrate-rollback")
	assertProbe(foreign.KeyID, 4)
	if readState() != originalState {
		t.Error("the rollback did not restore the original state files")
	}
	foreign.start(t, f.Socket)
	assertProbe(foreign.KeyID, 0)
	c.AssertSecretsDecryptable(n)
}

// fakeForeignProvider emulates openbao-kubernetes-kms for a single key version.
type fakeForeignProvider struct {
	kmsapi.UnimplementedKeyManagementServiceServer
	identityVector
	openBao *framework.OpenBao
	stop    func()
}

// identityVector holds the values that determine the envelope stored in etcd.
type identityVector struct {
	KeyID, KeyIDHash, AssociatedDataBase64 string
	Annotations                            map[string]string
	Version                                int
	CreatedAtUnix                          int64
}

// readPublishedVector returns the first identity test vector, which both providers must match.
func readPublishedVector(t *testing.T) identityVector {
	t.Helper()
	raw, err := os.ReadFile("../../../internal/identity/testdata/vectors.json")
	if err != nil {
		t.Fatal(err)
	}
	var all []identityVector
	if err := json.Unmarshal(raw, &all); err != nil {
		t.Fatal(err)
	}
	return all[0]
}

// prepareKey gives the Transit key the vector's version and creation time by restoring an edited
// backup.
func (o *fakeForeignProvider) prepareKey(t *testing.T) {
	t.Helper()
	ctx, b, key := t.Context(), o.openBao, o.openBao.Key()
	for range o.Version - 1 {
		_, err := b.Rotate(ctx, key)
		must.Succeed(t, err)
	}
	must.Succeed(t, b.ConfigureKey(ctx, key, map[string]any{"exportable": true, "allow_plaintext_backup": true}))
	var response struct{ Data struct{ Backup string } }
	must.Succeed(t, b.Root().Do(ctx, http.MethodGet, b.Mount()+"/backup/"+key, nil, &response))
	raw, err := base64.StdEncoding.DecodeString(response.Data.Backup)
	must.Succeed(t, err)
	var backup map[string]any
	must.Succeed(t, json.Unmarshal(raw, &backup))
	policy := backup["policy"].(map[string]any)
	policy["exportable"], policy["allow_plaintext_backup"] = false, false
	for _, version := range policy["keys"].(map[string]any) {
		v := version.(map[string]any)
		v["time"], v["creation_time"] = time.Unix(o.CreatedAtUnix, 0).UTC(), o.CreatedAtUnix
	}
	raw, err = json.Marshal(backup)
	must.Succeed(t, err)
	must.Succeed(t, b.Root().Do(ctx, http.MethodPost, b.Mount()+"/restore/"+key,
		map[string]any{"backup": base64.StdEncoding.EncodeToString(raw), "force": true}, nil))
}

// writeFiles writes a complete openbao-kubernetes-kms configuration for JWT authentication and
// placeholder state files. It also applies the directory modes of that provider's package.
func (o *fakeForeignProvider) writeFiles(t *testing.T, f framework.ProviderFiles) {
	t.Helper()
	config, err := os.ReadFile("testdata/openbao-kubernetes-kms.yaml")
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]string{
		"SOCKET": f.Socket, "GROUP": strconv.Itoa(os.Getgid()), "STATE": f.State, "JWT": f.JWT,
		"ADDRESS": o.openBao.Address(), "CA": o.openBao.CAFile(), "SERVER_NAME": o.openBao.ServerName(),
		"MOUNT": o.openBao.Mount(), "KEY": o.openBao.Key(), "LOGIN": framework.JWTMount, "ROLE": framework.JWTRole,
		"ISSUER": framework.JWTIssuer, "AUDIENCE": framework.JWTAudience, "SUBJECT": framework.JWTSubject,
	}
	for path, content := range map[string]string{
		f.Config:                os.Expand(string(config), func(name string) string { return values[name] }),
		f.State:                 `{"schemaVersion": "keyregistry.openbao-kms/v1alpha2", "generation": 7}`,
		f.State + ".checkpoint": `{"schemaVersion": "keyregistry.openbao-kms/checkpoint/v1alpha1", "generation": 7}`,
	} {
		if err := os.WriteFile(path, []byte(content), 0o640); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(os.Chmod(filepath.Dir(f.Socket), os.ModeSetgid|0o750), os.Chmod(filepath.Dir(f.State), 0o750)); err != nil {
		t.Fatal(err)
	}
}

func (o *fakeForeignProvider) start(t *testing.T, socket string) {
	t.Helper()
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	kmsapi.RegisterKeyManagementServiceServer(server, o)
	go func() { _ = server.Serve(l) }()
	o.stop = server.Stop
	t.Cleanup(server.Stop)
}

func (o *fakeForeignProvider) Status(context.Context, *kmsapi.StatusRequest) (*kmsapi.StatusResponse, error) {
	return &kmsapi.StatusResponse{Version: "v2", Healthz: "ok", KeyId: o.KeyID}, nil
}

func (o *fakeForeignProvider) Encrypt(ctx context.Context, r *kmsapi.EncryptRequest) (*kmsapi.EncryptResponse, error) {
	annotations := map[string][]byte{}
	for key, value := range o.Annotations {
		annotations[key] = []byte(value)
	}
	response, err := o.callTransit(ctx, "encrypt", map[string]any{"plaintext": r.Plaintext, "key_version": o.Version})
	return &kmsapi.EncryptResponse{Ciphertext: []byte(response.Ciphertext), KeyId: o.KeyID, Annotations: annotations}, err
}

func (o *fakeForeignProvider) Decrypt(ctx context.Context, r *kmsapi.DecryptRequest) (*kmsapi.DecryptResponse, error) {
	if r.KeyId != o.KeyID || len(r.Annotations) != len(o.Annotations) {
		return nil, fmt.Errorf("key_id %s with %d annotations", r.KeyId, len(r.Annotations))
	}
	for key, want := range o.Annotations {
		if got := string(r.Annotations[key]); got != want && key != "plugin-version.kms.openbao.org" {
			return nil, fmt.Errorf("annotation %s is %q, not %q", key, got, want)
		}
	}
	response, err := o.callTransit(ctx, "decrypt", map[string]any{"ciphertext": string(r.Ciphertext)})
	return &kmsapi.DecryptResponse{Plaintext: response.Plaintext}, err
}

type transitResponse struct {
	Ciphertext string
	Plaintext  []byte
}

func (o *fakeForeignProvider) callTransit(ctx context.Context, operation string, in map[string]any) (transitResponse, error) {
	in["associated_data"] = o.AssociatedDataBase64
	var response struct{ Data transitResponse }
	err := o.openBao.Root().Do(ctx, http.MethodPost, o.openBao.Mount()+"/"+operation+"/"+o.openBao.Key(), in, &response)
	return response.Data, err
}
