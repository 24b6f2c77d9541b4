package observe

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"time"
)

// Trace returns a context that records OpenBao request IDs, and a function that returns the last
// recorded ID or "".
type Trace func(ctx context.Context) (context.Context, func() string)

// Correlation links API server requests to OpenBao's audit log during an incident. While it is
// active, request logs include the hash of the request uid, the OpenBao request ID, the incident ID
// and the expiry time. Expiry uses the monotonic clock. A nil *Correlation is valid and disabled.
// See docs/operate.md.
type Correlation struct {
	log         *slog.Logger
	trace       Trace
	expiresAt   time.Time
	commonAttrs []slog.Attr // incident_id and expires_at
	timer       *time.Timer
}

// NewCorrelation enables debug correlation for ttl. The caller must call Close.
func NewCorrelation(log *slog.Logger, incidentID string, ttl time.Duration, trace Trace) *Correlation {
	end := time.Now().Add(ttl)
	c := &Correlation{log: log, trace: trace, expiresAt: end, commonAttrs: []slog.Attr{
		slog.String("incident_id", incidentID),
		slog.String("expires_at", end.UTC().Format(time.RFC3339)),
	}}
	c.logEvent("correlation.started")
	// The callback only logs and returns. Close cancels it.
	c.timer = time.AfterFunc(ttl, func() { c.logEvent("correlation.expired") })
	return c
}

// Correlate starts correlating one request. Use the returned context for OpenBao calls, and call
// the returned function afterward to get the log attributes. If correlation is disabled or has
// expired, Correlate returns ctx and nil. uid is the API server's request ID. It may be empty, and
// only its hash is logged.
func (c *Correlation) Correlate(ctx context.Context, uid string) (context.Context, func() []slog.Attr) {
	if c == nil || !time.Now().Before(c.expiresAt) {
		return ctx, nil
	}
	ctx, lastID := c.trace(ctx)
	return ctx, func() []slog.Attr {
		attrs := c.commonAttrs
		if id := lastID(); id != "" {
			attrs = append([]slog.Attr{slog.String("openbao_request_id", id)}, attrs...)
		}
		if uid != "" {
			attrs = append([]slog.Attr{slog.String("request_uid_hash", uidHash(uid))}, attrs...)
		}
		return attrs
	}
}

// Close cancels the pending correlation.expired log event.
func (c *Correlation) Close() {
	if c != nil {
		c.timer.Stop()
	}
}

func (c *Correlation) logEvent(name string) {
	c.log.LogAttrs(context.Background(), slog.LevelInfo, name, c.commonAttrs...)
}

// uidHash hashes a request uid. To find a request in the log, compute the same hash with:
//
//	printf %s UID | sha256sum
func uidHash(uid string) string {
	sum := sha256.Sum256([]byte(uid))
	return "sha256:" + hex.EncodeToString(sum[:])
}
