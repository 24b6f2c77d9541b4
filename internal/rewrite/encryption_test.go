package rewrite

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/internal/apiserver/metrics/metricstest"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/testutil/must"
)

// A negative verdict stops the rewrite or causes the warning about a missing provider. No other
// verdict does either.
func TestRewriteAgreesWithEncryptionScenarios(t *testing.T) {
	for _, scenario := range metricstest.Scenarios(t, identity.Hash("a key")) {
		t.Run(scenario.Name, func(t *testing.T) {
			server := httptest.NewServer(serveOneSecret(scenario.Metrics))
			defer server.Close()
			r, err := New(&rest.Config{Host: server.URL}, Options{})
			if err != nil {
				t.Fatal(err)
			}
			inventory, err := r.ListObjects(t.Context(), schema.GroupVersionResource{Version: "v1", Resource: "secrets"})
			if err != nil {
				t.Fatal(err)
			}
			hasProvider, err := r.EnforceEncryption(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			var wantErr error
			if scenario.WritesPlaintextSecrets {
				wantErr = ErrPlaintextWrites
			}
			progress, err := r.Rewrite(t.Context(), inventory)
			if !errors.Is(err, wantErr) || err == nil && progress.Written != 1 {
				t.Errorf("Rewrite() = %+v, %v; want error %v", progress, err, wantErr)
			}
			if isNegative := err != nil || !hasProvider; isNegative != (scenario.Want == metricstest.NotEncrypting) {
				t.Errorf("hasProvider = %t and error = %v, but the verdict is %s", hasProvider, err, scenario.Want)
			}
		})
	}
}

func TestRewriteNoticesPlaintextAfterItsFirstWrites(t *testing.T) {
	var patches atomic.Int64
	progress, err := rewriteManySecrets(t, &patches, func() string {
		return formatWrites("k8s:enc:kms:v2:a:", 1) + formatWrites("identity", patches.Load()/manySecrets)
	})
	if !errors.Is(err, ErrPlaintextWrites) {
		t.Errorf("Rewrite() = %+v, %v; want %v", progress, err, ErrPlaintextWrites)
	}
}

func TestRewriteChecksAgainIfReloadHidesItsFirstWrites(t *testing.T) {
	var patches atomic.Int64
	progress, err := rewriteManySecrets(t, &patches, func() string {
		if patches.Load() == 0 {
			return ""
		}
		return `apiserver_encryption_config_controller_automatic_reload_last_timestamp_seconds{status="success"} 2` + "\n" +
			formatWrites("identity", patches.Load())
	})
	if !errors.Is(err, ErrPlaintextWrites) || progress.Written == progress.Total {
		t.Errorf("Rewrite() = %+v, %v; want an early stop with %v", progress, err, ErrPlaintextWrites)
	}
}

func formatWrites(prefix string, count int64) string {
	return fmt.Sprintf(`apiserver_storage_transformation_operations_total{resource="secrets",status="OK",`+
		`transformation_type="to_storage",transformer_prefix=%q} %d`+"\n", prefix, count)
}

// manySecrets is more than the workers patch between the checks that follow each other immediately.
const manySecrets = 8 * workerCount

// rewriteManySecrets counts the stored patches, and serves the metrics that readSamples returns.
func rewriteManySecrets(t *testing.T, patches *atomic.Int64, readSamples func() string) (Progress, error) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPatch && !r.URL.Query().Has("dryRun") {
			patches.Add(1)
		}
		serveOneSecret(readSamples()+"process_start_time_seconds 1\n")(w, r)
	}))
	defer server.Close()
	r := must.Value(New(&rest.Config{Host: server.URL}, Options{}))
	inventory := must.Value(r.ListObjects(t.Context(), schema.GroupVersionResource{Version: "v1", Resource: "secrets"}))
	inventory.objects = slices.Repeat(inventory.objects, manySecrets)
	must.Value(r.EnforceEncryption(t.Context()))
	return r.Rewrite(t.Context(), inventory)
}

// serveOneSecret simulates an API server that stores every patch of its only Secret.
func serveOneSecret(metricsText string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.URL.Path == "/metrics":
			w.Header().Set("Content-Type", "text/plain")
			_, _ = io.WriteString(w, metricsText)
		case r.Method == http.MethodPost:
			_, _ = io.WriteString(w, `{"kind": "SelfSubjectAccessReview", "apiVersion": "authorization.k8s.io/v1", "status": {"allowed": true}}`)
		case strings.HasSuffix(r.URL.Path, "/secrets"):
			_, _ = io.WriteString(w, `{"kind": "SecretList", "apiVersion": "v1", "items": [{"metadata": {"name": "a", "resourceVersion": "1"}}]}`)
		default:
			_, _ = io.WriteString(w, `{"kind": "Secret", "apiVersion": "v1", "metadata": {"name": "a", "resourceVersion": "2"}}`)
		}
	}
}

func TestRewriteFailsIfSecretsRemainInPlaintext(t *testing.T) {
	const polled = `apiserver_envelope_encryption_key_id_hash_status_last_timestamp_seconds{provider_name="p",` +
		`key_id_hash="sha256:0000000000000000000000000000000000000000000000000000000000000000"} 9` + "\n"
	for _, c := range []struct {
		name, readPrefix string
		options          Options
		want             error
	}{
		{"already encrypted", "k8s:enc:kms:v2:p:", Options{}, nil},
		{"identity is listed first", "identity", Options{}, ErrSecretsUnencrypted},
		{"dry run", "identity", Options{DryRun: true}, nil},
	} {
		var patches atomic.Int64
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPatch {
				reads := strings.Replace(formatWrites(c.readPrefix, patches.Load()), "to_storage", "from_storage", 1)
				serveOneSecret(polled+reads+"process_start_time_seconds 1\n")(w, r)
				return
			}
			patches.Add(1)
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, `{"kind": "Secret", "apiVersion": "v1", "metadata": {"name": "a", "resourceVersion": "1"}}`)
		}))
		t.Cleanup(server.Close)
		secrets := []schema.GroupVersionResource{{Version: "v1", Resource: "secrets"}}
		r := must.Value(New(&rest.Config{Host: server.URL}, c.options))
		err := r.Run(t.Context(), secrets, RunOptions{SkipSpaceCheck: true, Log: func(string) {}})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: Run() = %v, want %v", c.name, err, c.want)
		}
	}
}
