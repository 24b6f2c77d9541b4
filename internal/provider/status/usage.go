package status

import (
	"sync"
	"time"

	"github.com/baokms/baokms/api/report"
)

// UnusedAfter is the time without a Status call after which the provider is considered unused. An
// API server calls every minute, and needs up to 144 seconds to reconnect after a provider outage.
const UnusedAfter = 3 * time.Minute

// Usage describes the API server's Status calls at one point in time.
type Usage struct {
	// Called is true if an API server has called Status since the provider started.
	Called bool `json:"called"`
	// Idle is the time since the last call or, without one, since the KMS socket was bound.
	Idle time.Duration `json:"idleNanoseconds"`
}

// State classifies the usage.
func (u Usage) State() report.UsageState {
	switch {
	case u.Idle >= UnusedAfter:
		return report.UsageUnused
	case u.Called:
		return report.UsagePolled
	}
	return report.UsageUnknown
}

// Report converts the usage observed at now to the node report format.
func (u Usage) Report(now time.Time) *report.Usage {
	r := &report.Usage{State: u.State()}
	if u.Called {
		r.LastStatusAt = report.NewTime(now.Add(-u.Idle))
	}
	return r
}

// UsageTracker records the API server's last Status call. The zero value is ready to use, and its
// methods are safe for concurrent use.
type UsageTracker struct {
	mu        sync.Mutex
	called    bool
	idleSince time.Time
}

// Start begins measuring the idle time. Call it when the KMS socket is bound.
func (t *UsageTracker) Start(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.idleSince = now
}

// RecordCall records a Status call from an API server.
func (t *UsageTracker) RecordCall(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.called, t.idleSince = true, now
}

// Load returns the usage at now, or false if the KMS socket is not bound yet.
func (t *UsageTracker) Load(now time.Time) (Usage, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.idleSince.IsZero() {
		return Usage{}, false
	}
	return Usage{Called: t.called, Idle: max(0, now.Sub(t.idleSince))}, true
}
