package auth

import (
	"log/slog"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
)

// reportLogin logs a login and notifies the observer (docs/operate.md).
func (s *Session) reportLogin(err error, recovery bool, duration time.Duration) {
	operation := s.login.Method() + "_login"
	status := s.logEvent("auth.login", operation, err, duration)
	if recovery {
		s.logEvent("auth.recovery", operation, err, duration)
	}
	if s.observer == nil {
		return
	}
	s.observer.LoginDone(status)
	if recovery {
		s.observer.RecoveryDone(status)
	}
}

func (s *Session) reportRenewal(err error, duration time.Duration) {
	status := s.logEvent("auth.renewal", string(openbao.TokenRenewSelf), err, duration)
	if s.observer != nil {
		s.observer.RenewalDone(status)
	}
}

// logEvent logs the result of an operation and returns its status.
func (s *Session) logEvent(name, operation string, err error, duration time.Duration) string {
	status, level := openbao.StatusOK, slog.LevelInfo
	attrs := []slog.Attr{
		slog.String("operation", operation),
		slog.Float64("duration_ms", float64(duration.Microseconds())/1000),
	}
	if err != nil {
		status, level = string(fault.ClassOf(err)), slog.LevelWarn
		attrs = append(attrs, slog.String("error_class", status), slog.String("error", err.Error()))
	}
	attrs = append(attrs, slog.String("status", status))
	s.log.LogAttrs(s.ctx, level, name, attrs...)
	return status
}
