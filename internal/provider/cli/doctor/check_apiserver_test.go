package doctor

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/apiserver/metrics"
	"github.com/baokms/baokms/internal/apiserver/metrics/metricstest"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/status"
)

func TestAPIServerUsage(t *testing.T) {
	for _, c := range []struct {
		name, encryptionConfig string
		usage                  *status.Usage
		want                   report.Result
	}{
		{"older provider", "", nil, report.Unknown},
		{"recent start", "file", &status.Usage{Idle: time.Minute}, report.Skip},
		{"polled", "", &status.Usage{Called: true, Idle: time.Minute}, report.Pass},
		{"calls stopped", "", &status.Usage{Called: true, Idle: 3 * time.Minute}, report.Fail},
		{"never called", "", &status.Usage{Idle: 3 * time.Minute}, report.Warn},
		{"never called despite a configuration", "file", &status.Usage{Idle: 3 * time.Minute}, report.Fail},
	} {
		e := &checkEnv{opts: Options{EncryptionConfig: c.encryptionConfig}, running: &providerStatus{usage: c.usage}}
		if got := checkAPIServerUsage(t.Context(), e); got.Result != c.want {
			t.Errorf("%s: got %+v, want %s", c.name, got, c.want)
		}
	}
}

func TestAPIServerWrites(t *testing.T) {
	const (
		keyID         = "a key"
		kmsFirst      = encryptionHeader + "- {resources: [secrets], providers: [" + kmsEntry + ", identity: {}]}"
		identityFirst = encryptionHeader + "- {resources: [secrets], providers: [identity: {}, " + kmsEntry + "]}"

		started   = "process_start_time_seconds 1\n"
		reloaded  = `apiserver_encryption_config_controller_automatic_reload_last_timestamp_seconds{status="success"} 5` + "\n"
		plaintext = "apiserver_storage_transformation_operations_total" +
			`{resource="secrets",status="OK",transformation_type="to_storage",transformer_prefix=""} 1` + "\n"
	)
	hashSample := func(family, label, content string) string {
		return fmt.Sprintf("apiserver_%s{%s=\"sha256:%x\"} 9\n", family, label, sha256.Sum256([]byte(content)))
	}
	loaded := func(file string) string {
		return hashSample("encryption_config_controller_last_config_info", "hash", file)
	}
	polled := started + hashSample("envelope_encryption_key_id_hash_status_last_timestamp_seconds", "key_id_hash", keyID)
	encrypted := polled + hashSample("envelope_encryption_key_id_hash_last_timestamp_seconds", "key_id_hash", keyID)
	writeInput := func(content string) string {
		path := filepath.Join(t.TempDir(), "input")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for _, c := range []struct {
		name, metrics, file string
		result              report.Result
		reason              string
	}{
		{"empty input", "", "", report.Fail, reasonMetricsUnreadable},
		{"no encryption flag", started, kmsFirst, report.Fail, reasonProviderUnused},
		{"idle", polled, "", report.Warn, reasonNoEncryptedWrites},
		{"encrypting", encrypted, "", report.Pass, ""},
		{"plaintext", polled + plaintext, "", report.Fail, reasonPlaintextWrites},
		{"plaintext of unknown age", encrypted + plaintext + reloaded, kmsFirst, report.Warn, reasonPlaintextWrites},
		{"plaintext of an unknown resource", encrypted + strings.Replace(plaintext, `resource="secrets",`, "", 1), "",
			report.Unknown, reasonUnattributed},
		{"broken by a reload", polled + plaintext + reloaded + loaded(identityFirst), identityFirst, report.Fail, reasonPlaintextWrites},
		{"repaired by a reload", encrypted + plaintext + reloaded + loaded(kmsFirst), kmsFirst, report.Pass, ""},
		{"file not loaded", polled + loaded(identityFirst), kmsFirst, report.Fail, reasonConfigNotLoaded},
	} {
		e := &checkEnv{opts: Options{APIServerMetrics: writeInput(c.metrics)}, running: &providerStatus{keyID: keyID}}
		if c.file != "" {
			e.opts.EncryptionConfig = writeInput(c.file)
			e.encryption, _ = readEncryptionConfig(e.opts.EncryptionConfig)
		}
		if got := checkAPIServerWrites(t.Context(), e); got.Result != c.result || got.Reason != c.reason {
			t.Errorf("%s: got %+v, want %s %s", c.name, got, c.result, c.reason)
		}
	}
}

func TestDoctorAgreesWithEncryptionScenarios(t *testing.T) {
	const keyID = "a key"
	answers := map[report.Result]metrics.Result{
		report.Pass: metrics.Encrypting, report.Fail: metrics.NotEncrypting, report.Warn: metrics.Unknown, report.Unknown: metrics.Unknown,
	}
	for _, scenario := range metricstest.Scenarios(t, identity.Hash(keyID)) {
		snapshot, err := metrics.Parse(strings.NewReader(scenario.Metrics))
		if err != nil {
			t.Fatal(err)
		}
		e := &checkEnv{running: &providerStatus{keyID: keyID, usage: &status.Usage{Called: true}}}
		if got := e.diagnoseWrites(t.Context(), snapshot); answers[got.Result] != scenario.Want {
			t.Errorf("%s: got %+v, want %s", scenario.Name, got, scenario.Want)
		}
		e.running.usage.Idle = 3 * time.Minute
		if got := e.diagnoseWrites(t.Context(), snapshot); got.Result != report.Fail {
			t.Errorf("%s, but the API server stopped calling the provider: got %+v, want a failure", scenario.Name, got)
		}
	}
}
