package startup

import (
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	kmsapi "k8s.io/kms/apis/v2"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/kms"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// The tests whose names start with TestPin also run against Vault.

var afterProbes = fields{"server.bindSocket": "afterProbes", "bootstrap.graceTimeout": "5m"}

// readPin returns the fields that pin version 1 of the server's key.
func readPin(t *testing.T, bao *framework.OpenBao) fields {
	t.Helper()
	var mount struct{ Data struct{ Accessor string } }
	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodGet, "sys/mounts/"+bao.Mount(), nil, &mount))
	return fields{
		"transit.mountAccessor":           mount.Data.Accessor,
		"transit.pinnedVersion.number":    1,
		"transit.pinnedVersion.createdAt": time.Unix(readCreationTimes(t, bao)["1"], 0).UTC().Format(time.RFC3339),
	}
}

func readCreationTimes(t *testing.T, bao *framework.OpenBao) map[string]int64 {
	t.Helper()
	var key struct {
		Data struct{ Keys map[string]int64 }
	}
	poll.UntilSuccess(t, "the key is readable", func() error {
		return bao.Root().Do(t.Context(), http.MethodGet, bao.Mount()+"/keys/"+bao.Key(), nil, &key)
	})
	return key.Data.Keys
}

// waitForNextSecond ensures that a key that is created next differs from bao's in its creation time.
func waitForNextSecond(t *testing.T, bao *framework.OpenBao) {
	t.Helper()
	created := readCreationTimes(t, bao)["1"]
	poll.Until(t, "the second of the key's creation has passed", func() bool { return time.Now().Unix() > created })
}

func recreateKey(t *testing.T, bao *framework.OpenBao) {
	t.Helper()
	waitForNextSecond(t, bao)
	must.Succeed(t, bao.DeleteKey(t.Context(), bao.Key()))
	must.Succeed(t, bao.CreateKey(t.Context(), bao.Key(), nil))
}

// startSecondServer starts a separately initialized server that has the names of own and accepts its
// credentials.
func startSecondServer(t *testing.T, own *framework.OpenBao) *framework.OpenBao {
	t.Helper()
	waitForNextSecond(t, own)
	second := testenv.OpenBao(t, framework.OpenBaoOptions{CA: own.CA()})
	must.Succeed(t, second.TrustIssuers(t.Context(), own.Issuer()))
	return second
}

// raiseMinimums blocks all versions below version, which also hides them.
func raiseMinimums(t *testing.T, bao *framework.OpenBao, version int) {
	t.Helper()
	must.Succeed(t, bao.ConfigureKey(t.Context(), bao.Key(), fields{"min_encryption_version": version, "min_decryption_version": version}))
}

// waitForCheck waits until a check of the provider's node report has the given reason.
func waitForCheck(t *testing.T, p *framework.Provider, id, reason string) (found report.Check) {
	t.Helper()
	poll.UntilSuccess(t, fmt.Sprintf("%s has the reason %q", id, reason), func() error {
		_, doc, err := report.Get(t.Context(), p.Files.ReportSocket, "/v1/report")
		if err != nil {
			return err
		}
		r, err := report.Decode[report.NodeReport](doc)
		must.Succeed(t, err)
		for _, found = range r.Preflight.Checks {
			if found.ID == id && found.Reason == reason {
				return nil
			}
		}
		return fmt.Errorf("the checks are %+v", r.Preflight.Checks)
	})
	return found
}

// runDoctor runs doctor and requires that one check has the given result and reason.
func runDoctor(t *testing.T, p *framework.Provider, id string, result report.Result, reason string) kmstest.CommandResult {
	t.Helper()
	r, err := kmstest.RunCommand(t.Context(), p, "doctor")
	must.Succeed(t, err)
	if got := r.Check(id); got.Result != result || got.Reason != reason || (r.ExitCode != 0) != (result == report.Fail) {
		t.Fatalf("doctor exited with %d, want %s to be %s %q:\n%s", r.ExitCode, id, result, reason, r.Stdout)
	}
	return r
}

// assertRefusesKey requires that p does not encrypt, has no state, and names the contradicted field.
func assertRefusesKey(t *testing.T, p *framework.Provider, field string) {
	t.Helper()
	poll.Until(t, "the provider has checked the key", func() bool {
		return strings.Contains(p.Logs(), "pin_mismatch") || p.Ready(t.Context()) == nil
	})
	var err error
	poll.Until(t, "the socket is bound", func() bool {
		_, err = encrypt(t, p)
		_, unreachable := errors.AsType[*kms.UnreachableError](err)
		return !unreachable
	})
	if status.Code(err) != codes.FailedPrecondition {
		t.Fatalf("Encrypt returned %v, want FailedPrecondition", err)
	}
	kmstest.WaitForHealthz(t, p, "pin_mismatch")
	if c := waitForCheck(t, p, report.CheckTransitKey, "pin_mismatch"); !strings.Contains(c.Message, field) {
		t.Errorf("the node report does not name %s: %+v", field, c)
	}
	if !regexp.MustCompile(`pin_mismatch.*` + field + `.*restore`).MatchString(p.Logs()) {
		t.Errorf("the log does not name %s and the remedy", field)
	}
	files, err := filepath.Glob(p.Files.State + "*")
	must.Succeed(t, err)
	for _, file := range files {
		if filepath.Ext(file) != ".lock" {
			t.Errorf("the provider wrote %s", file)
		}
	}
}

func TestPinRefusesAnotherKey(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		// replace returns the server that has another key than own had.
		replace func(t *testing.T, own *framework.OpenBao) *framework.OpenBao
		field   string
	}{
		"key re-created": {func(t *testing.T, own *framework.OpenBao) *framework.OpenBao {
			recreateKey(t, own)
			return own
		}, "transit.pinnedVersion"},
		"initialized again": {startSecondServer, "transit.pinnedVersion"},
		"foreign server that hides the pinned version": {func(t *testing.T, own *framework.OpenBao) *framework.OpenBao {
			foreign := startSecondServer(t, own)
			latest, err := foreign.Rotate(t.Context(), foreign.Key())
			must.Succeed(t, err)
			raiseMinimums(t, foreign, latest)
			return foreign
		}, "transit.mountAccessor"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			own := testenv.OpenBao(t, framework.OpenBaoOptions{})
			pin := readPin(t, own)
			first := start(t, writeFiles(t, own, pin))
			earlier := waitForEncrypt(t, first)
			must.Succeed(t, first.Stop())
			snapshot := requestSnapshot(t, own, http.MethodGet, nil)

			other := c.replace(t, own)
			var encryptions atomic.Int32
			forward := framework.ForwardTo(other)
			proxy := testenv.Proxy(t, own.CA(), func(w http.ResponseWriter, r *http.Request) {
				if strings.Contains(r.URL.Path, "/encrypt/") {
					encryptions.Add(1)
				}
				forward(w, r)
			})
			address := fields{"openbao.address": proxy.Address()}
			nodes := []*framework.Provider{
				start(t, writeFiles(t, own, pin, address)),
				start(t, writeFiles(t, own, pin, address, afterProbes)),
				start(t, writeFiles(t, own, pin, address, memoryMode)),
			}
			for _, p := range nodes {
				assertRefusesKey(t, p, c.field)
			}
			doctor := runDoctor(t, nodes[0], report.CheckTransitKey, report.Fail, "pin_mismatch")
			if check := doctor.Check(report.CheckTransitKey); !strings.Contains(check.Message, c.field) {
				t.Errorf("doctor does not name %s: %+v", c.field, check)
			}
			if n := encryptions.Load(); n != 0 {
				t.Errorf("the other key received %d encrypt requests", n)
			}

			if other == own {
				requestSnapshot(t, own, http.MethodPost, snapshot)
			}
			proxy.SetHandler(framework.ForwardTo(own))
			for _, p := range nodes {
				if got := waitForEncrypt(t, p); got.KeyId != earlier.KeyId {
					t.Error("the provider recovered with another key_id")
				}
				waitForDecrypt(t, p, earlier)
			}
		})
	}
}

func TestPinSkipsForeignAddress(t *testing.T) {
	t.Parallel()
	own := testenv.OpenBao(t, framework.OpenBaoOptions{})
	foreign := startSecondServer(t, own)
	p := start(t, writeFiles(t, own, readPin(t, own), afterProbes, fields{"openbao.address": []string{foreign.Address(), own.Address()}}))
	encrypted := waitForEncrypt(t, p)
	waitForDecrypt(t, start(t, writeFiles(t, own, memoryMode)), encrypted)
}

func TestPinSurvivesKeyLifecycle(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	pin := readPin(t, bao)
	// startNewNode requires that the original configuration works, and returns a new ciphertext.
	startNewNode := func(version int, earlier ...*kmsapi.EncryptResponse) *kmsapi.EncryptResponse {
		t.Helper()
		p := start(t, writeFiles(t, bao, pin))
		encrypted := waitForEncrypt(t, p)
		if prefix := fmt.Sprintf("vault:v%d:", version); !strings.HasPrefix(string(encrypted.Ciphertext), prefix) {
			t.Fatalf("the ciphertext starts with %.9s, want %s", encrypted.Ciphertext, prefix)
		}
		for _, data := range earlier {
			must.Succeed(t, decrypt(t, p, data))
		}
		runDoctor(t, p, "transit.pin", report.Pass, "")
		must.Succeed(t, p.Stop())
		return encrypted
	}
	first := startNewNode(1)
	snapshot := requestSnapshot(t, bao, http.MethodGet, nil)

	_, err := bao.Rotate(t.Context(), bao.Key())
	must.Succeed(t, err)
	second := startNewNode(2, first)

	raiseMinimums(t, bao, 2)
	startNewNode(2, second)
	trim := bao.Mount() + "/keys/" + bao.Key() + "/trim"
	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodPost, trim, fields{"min_available_version": 2}, nil))
	startNewNode(2, second)

	requestSnapshot(t, bao, http.MethodPost, snapshot)
	poll.Until(t, "OpenBao has version 1 again", func() bool { return readCreationTimes(t, bao)["1"] != 0 })
	startNewNode(1, first)
}

func TestPinWithKeyRestoredIntoNewMount(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	root, ctx := bao.Root(), t.Context()
	must.Succeed(t, bao.ConfigureKey(ctx, bao.Key(), fields{"exportable": true, "allow_plaintext_backup": true}))
	pin := readPin(t, bao)
	pin["migration.allowExportableKey"] = true
	withState := start(t, writeFiles(t, bao, pin))
	earlier := waitForEncrypt(t, withState)
	must.Succeed(t, withState.Stop())

	var backup struct{ Data fields }
	must.Succeed(t, root.Do(ctx, http.MethodGet, bao.Mount()+"/backup/"+bao.Key(), nil, &backup))
	must.Succeed(t, root.Do(ctx, http.MethodDelete, "sys/mounts/"+bao.Mount(), nil, nil))
	must.Succeed(t, root.Do(ctx, http.MethodPost, "sys/mounts/"+bao.Mount(), fields{"type": "transit"}, nil))
	must.Succeed(t, root.Do(ctx, http.MethodPost, bao.Mount()+"/restore", backup.Data, nil))
	must.Succeed(t, bao.AllowUpsert(ctx, false))

	must.Succeed(t, withState.Start(ctx))
	later := waitForEncrypt(t, withState)
	waitForCheck(t, withState, report.CheckTransitKey, "pin_outdated")
	runDoctor(t, withState, "transit.pin", report.Warn, "pin_outdated")
	kmstest.MustRunCommand(t, withState, 0, "verify-rotation")

	var newNode *framework.Provider
	for _, bindSocket := range []fields{nil, afterProbes} {
		newNode = start(t, writeFiles(t, bao, pin, bindSocket))
		assertRefusesKey(t, newNode, "transit.mountAccessor")
		waitForDecrypt(t, newNode, earlier)
		waitForDecrypt(t, newNode, later)
	}

	maps.Copy(pin, readPin(t, bao))
	waitForDecrypt(t, withState, waitForEncrypt(t, start(t, writeFiles(t, bao, pin))))
}

// The node adopted a re-created key before its configuration had a pin.
func TestPinContradictsState(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	pin := readPin(t, bao)
	recreateKey(t, bao)
	p := start(t, writeFiles(t, bao))
	adopted := waitForEncrypt(t, p)

	must.Succeed(t, p.Stop())
	must.Succeed(t, p.Files.WriteConfig(bao, pin))
	must.Succeed(t, p.Start(t.Context()))
	kmstest.WaitForHealthz(t, p, "pin_mismatch")
	waitForDecrypt(t, p, adopted)
	if _, err := encrypt(t, p); err == nil {
		t.Error("Encrypt succeeded with a key that contradicts the pin")
	}
	runDoctor(t, p, report.CheckTransitKey, report.Fail, "pin_mismatch")
}

func TestPinValuesFromDoctor(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	withState, inMemory := start(t, writeFiles(t, bao)), start(t, writeFiles(t, bao, memoryMode))
	waitForEncrypt(t, withState)
	waitForEncrypt(t, inMemory)

	remedy := runDoctor(t, withState, "transit.pin", report.Warn, "key_not_pinned").Check("transit.pin").NextStep
	pasted := fields{}
	for _, match := range regexp.MustCompile(`(transit\.\w+) to (\{.*\}|\w+)`).FindAllStringSubmatch(remedy, -1) {
		var value any
		must.Succeed(t, yaml.Unmarshal([]byte(match[2]), &value))
		pasted[match[1]] = value
	}
	got, want := loadConfig(t, writeFiles(t, bao, pasted)).Pin(), loadConfig(t, writeFiles(t, bao, readPin(t, bao))).Pin()
	if got != want {
		t.Errorf("the values in %q give the pin %+v, want %+v", remedy, got, want)
	}

	recreateKey(t, bao)
	for _, p := range []*framework.Provider{withState, inMemory} {
		kmstest.WaitForHealthz(t, p, "identity_drift")
		if r := kmstest.MustRunCommand(t, p, 4, "doctor"); r.Check("transit.pin").Result != report.Skip {
			t.Errorf("doctor offers to pin a key that the node has not used: %+v", r.Check("transit.pin"))
		}
	}
}

func loadConfig(t *testing.T, files framework.ProviderFiles) *config.Config {
	t.Helper()
	c, err := config.Load(files.Config)
	must.Succeed(t, err)
	return c
}

func TestPinnedProviderToleratesDisabledSafeguards(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	pin := readPin(t, bao)
	running := start(t, writeFiles(t, bao, pin))
	waitForEncrypt(t, running)
	must.Succeed(t, bao.ConfigureKey(t.Context(), bao.Key(), fields{"deletion_allowed": true, "allow_plaintext_backup": true}))
	for _, path := range []string{"/backup/", "/export/encryption-key/"} {
		if bao.Root().Do(t.Context(), http.MethodGet, bao.Mount()+path+bao.Key(), nil, nil) == nil {
			t.Fatalf("%s reveals a key that is not exportable", path)
		}
	}

	for _, p := range []*framework.Provider{running, start(t, writeFiles(t, bao, pin, afterProbes))} {
		waitForCheck(t, p, report.CheckTransitProfile, "key_safeguard_disabled")
		waitForDecrypt(t, running, waitForEncrypt(t, p))
	}
	runDoctor(t, running, report.CheckTransitProfile, report.Warn, "key_safeguard_disabled")
	kmstest.MustRunCommand(t, running, 0, "verify-rotation")

	must.Succeed(t, bao.ConfigureKey(t.Context(), bao.Key(), fields{"exportable": true}))
	kmstest.WaitForHealthz(t, running, "profile_invalid")
	if _, err := encrypt(t, running); err == nil {
		t.Error("Encrypt succeeded with an exportable key")
	}
}

// corruptRequest changes random parts of r. Some changes leave it valid.
func corruptRequest(random *rand.Rand, r *kmsapi.DecryptRequest) {
	randomBytes := func(n int) []byte {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte(random.Uint32())
		}
		return b
	}
	for range random.IntN(3) {
		switch random.IntN(5) {
		case 0:
			r.KeyId = "obk2." + base64.RawURLEncoding.EncodeToString(randomBytes(30+random.IntN(3)))
		case 1:
			r.Ciphertext = fmt.Appendf(nil, "vault:v%d:%s", random.IntN(3), base64.StdEncoding.EncodeToString(randomBytes(random.IntN(80))))
		case 2:
			r.Ciphertext = append([]byte("vault:v1:"), randomBytes(random.IntN(1100))...)
		case 3:
			r.Annotations["transit-key-version.kms.openbao.org"] = fmt.Append(nil, random.Int64()>>random.IntN(64))
		case 4:
			r.Annotations["key-id-hash.kms.openbao.org"] = randomBytes(random.IntN(50))
		}
	}
}

func TestPinnedProviderKeepsStatusForAnyDecryptRequest(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	p := start(t, writeFiles(t, bao, readPin(t, bao), fields{"status.probeInterval": "100ms"}))
	valid := waitForEncrypt(t, p)
	client, scope := kmstest.NewClient(t, p), loadConfig(t, p.Files).Scope()
	// forge returns a request with valid annotations for a key_id that never existed.
	forge := func(version int, created int64) *kmsapi.DecryptRequest {
		binding, err := scope.Bind(version, created)
		must.Succeed(t, err)
		return &kmsapi.DecryptRequest{KeyId: binding.KeyID(), Annotations: binding.Annotations("v1"), Ciphertext: valid.Ciphertext}
	}
	assertUnchanged := func(after *kmsapi.DecryptRequest) {
		t.Helper()
		if got, err := client.Status(t.Context(), &kmsapi.StatusRequest{}); err != nil || got.Healthz != "ok" || got.KeyId != valid.KeyId {
			t.Fatalf("Status = %v, %v after the request %v", got, err, after)
		}
	}
	const refusals = `openbao_kms_decrypt_key_id_errors_total{reason="key_id_unknown"} `

	request := forge(1, 77)
	request.Uid = kms.BackupCheckUID
	kmstest.AssertDecrypt(t, p, request, codes.NotFound)
	must.Succeed(t, kmstest.CheckMetric(t, p, refusals+"0"))

	request = forge(1, 77)
	kmstest.AssertDecrypt(t, p, request, codes.NotFound)
	must.Succeed(t, kmstest.CheckMetric(t, p, refusals+"1"))
	waitForCheck(t, p, report.CheckKeyIDDeterministic, "key_mismatch_suspected")
	assertUnchanged(request)

	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		request = &kmsapi.DecryptRequest{KeyId: valid.KeyId, Annotations: maps.Clone(valid.Annotations), Ciphertext: valid.Ciphertext}
		if random.IntN(2) == 0 {
			request = forge(1+random.IntN(4), 1+random.Int64N(1<<30))
		}
		corruptRequest(random, request)
		_, _ = client.Decrypt(t.Context(), request) // Only the effect on Status matters.
		assertUnchanged(request)
	}
	must.Succeed(t, decrypt(t, p, waitForEncrypt(t, p)))
}
