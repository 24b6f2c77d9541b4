package observe

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"google.golang.org/grpc/codes"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/version"
)

const namespace = "openbao_kms"

// buckets range from 100 µs, for a cached Status, to 5 s, which exceeds the default
// openbao.timeout.
var buckets = []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5}

// Metrics holds the provider's metrics in a dedicated Prometheus registry. Its methods are safe for
// concurrent use and never block. See docs/design/observability.md.
//
// Counter series are initialized to zero, because increase() and rate() miss the increment that
// creates a series.
type Metrics struct {
	registry *prometheus.Registry
	gauges   gaugeCollector

	kms                          *KMSMetrics
	openbao                      *OpenBaoMetrics
	logins, renewals, recoveries *prometheus.CounterVec
	metadata                     *prometheus.CounterVec
	socketRestarts, listeners    *prometheus.CounterVec
	droppedLines                 *prometheus.CounterVec
}

// NewMetrics creates and registers the metrics. Key and rotation metrics are read from current at
// scrape time, so they always agree with Status.
func NewMetrics(build version.Info, current *status.Current) *Metrics {
	registry := prometheus.NewRegistry()
	f := factory{promauto.With(registry)}
	m := &Metrics{
		registry: registry,
		gauges:   gaugeCollector{current: current},
		kms:      newKMSMetrics(f),
		openbao:  newOpenBaoMetrics(f),
		logins:   f.newCounter("auth_login_total", "Logins to OpenBao by outcome: ok or an error class.", "status"),
		renewals: f.newCounter("auth_renewal_total", "Token renewals by outcome: ok or an error class.", "status"),
		recoveries: f.newCounter("auth_recovery_total",
			"Logins after OpenBao rejected the token, by outcome: ok or an error class.", "status"),
		metadata:       f.newCounter("transit_metadata_observation_total", "Metadata probes by outcome: ok or a reason code.", "status"),
		socketRestarts: f.newCounter("socket_restarts_total", "Sockets that were re-created because they were stale or had been removed."),
		droppedLines:   f.newCounter("log_lines_dropped_total", "Log lines dropped because the log reader was too slow."),
		listeners: f.newCounter("listener_failures_total",
			"Times that a listener failed to open, stopped or lost its socket file.", "listener"),
	}
	m.droppedLines.WithLabelValues()
	for _, status := range append(slices.Sorted(maps.Keys(reasons)), labelOK) {
		m.metadata.WithLabelValues(status)
	}
	for _, c := range []*prometheus.CounterVec{m.logins, m.renewals, m.recoveries} {
		c.WithLabelValues(labelOK)
		for _, class := range authClasses {
			c.WithLabelValues(string(class))
		}
	}
	m.socketRestarts.WithLabelValues()
	for listener := range listeners {
		m.listeners.WithLabelValues(listener)
	}
	f.newGauge("build_info", "Build information of the running binary; always 1.", "version", "commit", "build_date", "dirty").
		WithLabelValues(build.Version, build.Commit, build.BuildDate, strconv.FormatBool(build.Dirty)).Set(1)
	registry.MustRegister(&m.gauges, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// KMS returns the recorder for KMS requests.
func (m *Metrics) KMS() *KMSMetrics { return m.kms }

// OpenBao returns the recorder for OpenBao requests.
func (m *Metrics) OpenBao() *OpenBaoMetrics { return m.openbao }

// MetadataObserved counts a metadata probe. status is "ok" or a reason code; other values are
// recorded as "unknown".
func (m *Metrics) MetadataObserved(status string) {
	m.metadata.WithLabelValues(reasonLabel(status)).Inc()
}

// SocketRestarted counts the re-creation of a stale or removed socket.
func (m *Metrics) SocketRestarted() { m.socketRestarts.WithLabelValues().Inc() }

// LogLineDropped counts a dropped log line.
func (m *Metrics) LogLineDropped() { m.droppedLines.WithLabelValues().Inc() }

// ListenerFailed counts a failure of one of the provider's listeners: kms, metrics,
// health or report.
func (m *Metrics) ListenerFailed(listener string) { m.listeners.WithLabelValues(listener).Inc() }

// LoginDone counts a login. status is "ok" or an error class; other values are recorded as
// "unknown".
func (m *Metrics) LoginDone(status string) { m.logins.WithLabelValues(classLabel(status)).Inc() }

// RenewalDone counts a token renewal. See LoginDone for status.
func (m *Metrics) RenewalDone(status string) { m.renewals.WithLabelValues(classLabel(status)).Inc() }

// RecoveryDone counts a login after OpenBao rejected the token. See LoginDone for status.
func (m *Metrics) RecoveryDone(status string) { m.recoveries.WithLabelValues(classLabel(status)).Inc() }

// OpenBaoMetrics records requests to OpenBao.
type OpenBaoMetrics struct {
	requests  *prometheus.CounterVec
	durations *prometheus.HistogramVec
}

func newOpenBaoMetrics(f factory) *OpenBaoMetrics {
	m := &OpenBaoMetrics{
		requests: f.newCounter("openbao_requests_total",
			"OpenBao requests by operation and outcome: ok or an error class.", "operation", "status"),
		durations: f.newHistogram("openbao_duration_seconds", "Latency of OpenBao requests in seconds.", "operation"),
	}
	for operation := range operations {
		m.requests.WithLabelValues(operation, labelOK)
		m.durations.WithLabelValues(operation)
	}
	return m
}

// RequestDone records a completed OpenBao request. operation is listed in docs/operate.md, and
// status is "ok" or an error class. Other values are recorded as "unknown".
func (m *OpenBaoMetrics) RequestDone(operation, status string, duration time.Duration) {
	if !operations[operation] {
		operation = labelUnknown
	}
	m.durations.WithLabelValues(operation).Observe(duration.Seconds())
	m.requests.WithLabelValues(operation, classLabel(status)).Inc()
}

// KMSMetrics implements kms.Observer. The method argument is "Status", "Encrypt" or "Decrypt".
type KMSMetrics struct {
	requests   *prometheus.CounterVec
	durations  *prometheus.HistogramVec
	inFlight   *prometheus.GaugeVec
	rejections *prometheus.CounterVec
	panics     *prometheus.CounterVec
	aadErrors  *prometheus.CounterVec
	keyIDs     *prometheus.CounterVec
}

func newKMSMetrics(f factory) *KMSMetrics {
	m := &KMSMetrics{
		requests:   f.newCounter("grpc_requests_total", "KMS v2 requests by method and gRPC code.", "method", "status"),
		durations:  f.newHistogram("grpc_duration_seconds", "Latency of KMS v2 requests in seconds.", "method"),
		inFlight:   f.newGauge("grpc_in_flight", "KMS v2 requests in progress.", "method"),
		rejections: f.newCounter("grpc_concurrency_rejections_total", "KMS v2 requests rejected by the method's concurrency limit.", "method"),
		panics:     f.newCounter("panic_recoveries_total", "Handler panics that were recovered and returned as an Internal error.", "method"),
		aadErrors:  f.newCounter("aad_validation_errors_total", "Decrypt requests whose annotations or associated data were rejected.", "reason"),
		keyIDs:     f.newCounter("decrypt_key_id_errors_total", "Decrypt requests whose key_id was rejected.", "reason"),
	}
	for method := range methods {
		for code := range codeNames {
			m.requests.WithLabelValues(method, code)
		}
		m.durations.WithLabelValues(method)
		m.inFlight.WithLabelValues(method)
		m.rejections.WithLabelValues(method)
		m.panics.WithLabelValues(method)
	}
	for _, class := range []fault.Class{fault.ClassAADMissing, fault.ClassAADMismatch, fault.ClassAnnotationInvalid} {
		m.aadErrors.WithLabelValues(string(class))
	}
	for _, class := range []fault.Class{fault.ClassKeyIDMalformed, fault.ClassKeyIDUnknown, fault.ClassMetadataRefresh} {
		m.keyIDs.WithLabelValues(string(class))
	}
	return m
}

// RequestStarted counts a request in flight. A RequestDone must follow.
func (m *KMSMetrics) RequestStarted(method string) { m.inFlight.WithLabelValues(method).Inc() }

// RequestRejected counts a request that the concurrency limit rejected before it started.
func (m *KMSMetrics) RequestRejected(method string) {
	m.rejections.WithLabelValues(method).Inc()
	m.requests.WithLabelValues(method, codes.ResourceExhausted.String()).Inc()
}

// RequestDone records the result of a started request. class is empty on success.
func (m *KMSMetrics) RequestDone(method string, code codes.Code, class fault.Class, duration time.Duration) {
	m.inFlight.WithLabelValues(method).Dec()
	m.durations.WithLabelValues(method).Observe(duration.Seconds())
	m.requests.WithLabelValues(method, code.String()).Inc()
	if class == fault.ClassPanic {
		m.panics.WithLabelValues(method).Inc()
	}
	if method != "Decrypt" {
		return
	}
	switch class {
	case fault.ClassAADMissing, fault.ClassAADMismatch, fault.ClassAnnotationInvalid:
		m.aadErrors.WithLabelValues(string(class)).Inc()
	case fault.ClassKeyIDMalformed, fault.ClassKeyIDUnknown, fault.ClassMetadataRefresh:
		m.keyIDs.WithLabelValues(string(class)).Inc()
	}
}

// factory creates and registers metrics in the provider's namespace.
type factory struct{ promauto.Factory }

func (f factory) newCounter(name, help string, labels ...string) *prometheus.CounterVec {
	return f.NewCounterVec(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help}, labels)
}

func (f factory) newGauge(name, help string, labels ...string) *prometheus.GaugeVec {
	return f.NewGaugeVec(prometheus.GaugeOpts{Namespace: namespace, Name: name, Help: help}, labels)
}

func (f factory) newHistogram(name, help string, labels ...string) *prometheus.HistogramVec {
	return f.NewHistogramVec(prometheus.HistogramOpts{Namespace: namespace, Name: name, Help: help, Buckets: buckets}, labels)
}
