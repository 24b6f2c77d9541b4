package openbao

import (
	"context"
	"encoding/json"
	"regexp"
	"sync/atomic"
)

// requestIDPattern is deliberately more permissive than the UUIDs that OpenBao generates.
var requestIDPattern = regexp.MustCompile(`^[0-9A-Za-z-]{1,64}$`)

type traceKey struct{}

// WithTrace returns a context that records OpenBao request IDs for log correlation
// (docs/operate.md). lastID returns the ID of the most recent successful response that
// had one, or "". The ID is untrusted, but is limited to 64 ASCII letters, digits and hyphens.
func WithTrace(ctx context.Context) (_ context.Context, lastID func() string) {
	trace := new(atomic.Pointer[string])
	return context.WithValue(ctx, traceKey{}, trace), func() string {
		if id := trace.Load(); id != nil {
			return *id
		}
		return ""
	}
}

// needsRequestID reports whether the observer or a trace consumes request IDs.
func (c *Conn) needsRequestID(ctx context.Context) bool {
	return c.requestIDs && c.observer != nil || traceOf(ctx) != nil
}

func traceOf(ctx context.Context) *atomic.Pointer[string] {
	trace, _ := ctx.Value(traceKey{}).(*atomic.Pointer[string])
	return trace
}

// extractRequestID returns the request ID in response, or "" if it is absent, invalid or not
// needed.
func (c *Conn) extractRequestID(info callInfo, response []byte) string {
	if response == nil || !c.needsRequestID(info.callerCtx) {
		return ""
	}
	var envelope struct {
		RequestID string `json:"request_id"`
	}
	if json.Unmarshal(response, &envelope) != nil || !requestIDPattern.MatchString(envelope.RequestID) {
		return ""
	}
	return envelope.RequestID
}
