package startup

import (
	"bytes"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestUnpinnedTypoStopsEncryptAfterDecrypt(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	encrypted := rotateAndEncrypt(t, bao)
	p := start(t, writeFiles(t, bao, memoryMode, fields{"transit.keyIdScope.clusterId": "typo"}))
	waitForEncrypt(t, p)
	if decrypt(t, p, encrypted) == nil {
		t.Fatal("Decrypt succeeded with a different identity")
	}
	if _, err := encrypt(t, p); err == nil {
		t.Error("Encrypt succeeded although the provider cannot read the cluster's data")
	}
}

func TestRollbackStopsEncryptUntilRestore(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	outdated := requestSnapshot(t, bao, http.MethodGet, nil)
	encrypted := rotateAndEncrypt(t, bao)
	current := requestSnapshot(t, bao, http.MethodGet, nil)
	requestSnapshot(t, bao, http.MethodPost, outdated)
	poll.Until(t, "OpenBao has lost version 2", func() bool {
		var key struct{ Data struct{ Keys map[string]any } }
		return bao.Root().Do(t.Context(), http.MethodGet, bao.Mount()+"/keys/"+bao.Key(), nil, &key) == nil && len(key.Data.Keys) == 1
	})

	afterDelay := startClockProxy(t, bao, 25*time.Hour)
	p := start(t, writeFiles(t, bao, memoryMode, afterDelay))
	beforeEvidence := waitForEncrypt(t, p)
	if decrypt(t, p, encrypted) == nil {
		t.Fatal("Decrypt succeeded with a lost version")
	}
	if _, err := encrypt(t, p); err == nil {
		t.Fatal("Encrypt succeeded despite evidence of a rollback")
	}
	must.Succeed(t, decrypt(t, p, beforeEvidence))

	requestSnapshot(t, bao, http.MethodPost, current)
	afterRestore := waitForEncrypt(t, p)
	if afterRestore.KeyId != encrypted.KeyId {
		t.Error("Encrypt resumed with an older key_id")
	}
	waitForDecrypt(t, p, encrypted)
	waitForDecrypt(t, start(t, writeFiles(t, bao, memoryMode)), afterRestore)
}

func TestRestartHonorsActivationDelay(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	_, err := bao.Rotate(t.Context(), bao.Key())
	must.Succeed(t, err)
	for age, prefix := range map[time.Duration]string{65 * time.Second: "vault:v1:", 23 * time.Hour: "vault:v1:", 24 * time.Hour: "vault:v2:"} {
		p := start(t, writeFiles(t, bao, memoryMode, startClockProxy(t, bao, age)))
		if got := waitForEncrypt(t, p).Ciphertext; !bytes.HasPrefix(got, []byte(prefix)) {
			t.Errorf("%v after the rotation, the ciphertext starts with %.9s, want %s", age, got, prefix)
		}
		must.Succeed(t, p.Stop())
	}
}

func TestMemoryModeRejectsDelayThatRestartWouldSkip(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	files := writeFiles(t, bao, memoryMode, fields{"rotation.activationDelay": "1m"})
	p, err := framework.StartProvider(t.Context(), framework.ProviderOptions{Files: files})
	if err == nil {
		p.Kill()
		t.Fatal("the provider started")
	}
	if !strings.Contains(p.Logs(), "rotation.activationDelay") {
		t.Errorf("the error does not name the field: %v", err)
	}
}

func TestMemoryModeWarnsAboutMinimumAboveRetiredBefore(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	assertWarning := func(want bool, overrides ...fields) {
		t.Helper()
		p := start(t, writeFiles(t, bao, overrides...))
		waitForEncrypt(t, p)
		must.Succeed(t, p.Stop()) // flushes the log
		if got := strings.Contains(p.Logs(), "registry.versions_blocked"); got != want {
			t.Errorf("with %v, warned = %t, want %t", overrides, got, want)
		}
	}
	assertWarning(false, memoryMode)
	for range 2 {
		_, err := bao.Rotate(t.Context(), bao.Key())
		must.Succeed(t, err)
	}
	must.Succeed(t, bao.ConfigureKey(t.Context(), bao.Key(), fields{"min_decryption_version": 3}))
	assertWarning(true, memoryMode)
	assertWarning(true, memoryMode, fields{"state.retiredBefore": 2})
	assertWarning(false, memoryMode, fields{"state.retiredBefore": 3})
	assertWarning(false) // a new node in file mode
}
