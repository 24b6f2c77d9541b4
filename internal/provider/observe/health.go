package observe

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/status"
)

// readiness is the response body of /ready. See "Health" in docs/operate.md.
type readiness struct {
	// Status is "ready" or "not_ready".
	Status string `json:"status"`
	// Healthz matches the KMS Status response: "ok" or the first reason code.
	Healthz string `json:"healthz"`
	// CacheAgeMS is the time since the last metadata validation in milliseconds, or null before the
	// first.
	CacheAgeMS *int64 `json:"cache_age_ms"`
	// Stale is true if the cache age exceeds status.statusMaxStaleness.
	Stale bool `json:"stale"`
	// RotationState is "active", "pending" or "unknown".
	RotationState string `json:"rotation_state"`
	// Reasons lists why the provider is not ready. It is never null.
	Reasons []status.Reason `json:"reasons"`
	// MetadataErrorClass and DeepErrorClass are set while the respective probe is failing.
	MetadataErrorClass fault.Class `json:"metadata_error_class,omitempty"`
	DeepErrorClass     fault.Class `json:"deep_error_class,omitempty"`
	// PersistenceDegraded is true while a failed save is pending.
	PersistenceDegraded bool `json:"persistence_degraded,omitempty"`
}

// newReadiness evaluates v at the given time.
func newReadiness(v *status.View, now time.Time) readiness {
	health, facts := v.Evaluate(now), v.Facts()
	r := readiness{
		Status:              "ready",
		Healthz:             labelOK,
		Stale:               health.Stale,
		RotationState:       v.RotationState(),
		Reasons:             []status.Reason{},
		MetadataErrorClass:  facts.Metadata.Class,
		DeepErrorClass:      facts.Deep.Class,
		PersistenceDegraded: facts.Persistence.Degraded,
	}
	if !facts.Metadata.ValidatedAt.IsZero() {
		age := health.Age.Milliseconds()
		r.CacheAgeMS = &age
	}
	if !health.Healthy {
		r.Status = "not_ready"
		r.Healthz = string(health.Reasons[0])
		r.Reasons = health.Reasons
	}
	return r
}

// HealthHandler serves /live and /ready. /live always returns 200. /ready returns 200 if the
// current status view is healthy, and 503 otherwise.
func HealthHandler(current *status.Current) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /live", func(w http.ResponseWriter, _ *http.Request) {
		writeResponse(w, http.StatusOK, map[string]string{"status": "live"})
	})
	mux.HandleFunc("GET /ready", func(w http.ResponseWriter, _ *http.Request) {
		r := newReadiness(current.Load(), time.Now())
		code := http.StatusOK
		if r.Status != "ready" {
			code = http.StatusServiceUnavailable
		}
		writeResponse(w, code, r)
	})
	return mux
}

// MetricsHandler serves /metrics in the Prometheus exposition formats.
func MetricsHandler(m *Metrics) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
	return mux
}

func writeResponse(w http.ResponseWriter, code int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		http.Error(w, "cannot encode the response", http.StatusInternalServerError)
		return
	}
	WriteJSON(w, code, append(b, '\n'))
}

// WriteJSON writes an encoded JSON document as a non-cacheable response with the given status code.
func WriteJSON(w http.ResponseWriter, code int, document []byte) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(code)
	// A write error only means that the client disconnected.
	_, _ = w.Write(document)
}
