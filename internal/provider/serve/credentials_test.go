package serve

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/expiry"
)

func TestCredentialWatcherRepeatsWarningHourly(t *testing.T) {
	var log strings.Builder
	w := &credentialWatcher{log: slog.New(slog.NewTextHandler(&log, nil)), loggedAt: map[string]time.Time{}}
	start := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	old := []expiry.Credential{{Field: "a", NotBefore: start, NotAfter: start.Add(24 * time.Hour)}}
	renewed := []expiry.Credential{{Field: "a", NotBefore: start.Add(18 * time.Hour), NotAfter: start.Add(42 * time.Hour)}}
	for _, step := range []struct {
		name       string
		at         time.Duration
		read, want []expiry.Credential
		warnings   int
	}{
		{"healthy", 15 * time.Hour, old, old, 0},
		{"a third remains", 16 * time.Hour, old, old, 1},
		{"within the hour", 17*time.Hour - time.Second, old, old, 1},
		{"an hour later", 17 * time.Hour, old, old, 2},
		{"unreadable", 18 * time.Hour, nil, old, 3},
		{"renewed", 19 * time.Hour, renewed, renewed, 3},
	} {
		got := w.update(step.read, start.Add(step.at))
		if warnings := strings.Count(log.String(), "auth.expiry"); !slices.Equal(got, step.want) || warnings != step.warnings {
			t.Errorf("%s: got %v and %d warnings, want %v and %d", step.name, got, warnings, step.want, step.warnings)
		}
	}
}
