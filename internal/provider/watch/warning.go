package watch

import (
	"context"
	"log/slog"

	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/status"
)

// updateWarning replaces *current with next, which may be nil, and logs each change once.
func (w *Watcher) updateWarning(current **problem.Error, next *problem.Error) {
	switch previous := *current; {
	case next != nil && (previous == nil || previous.Error() != next.Error()):
		w.opts.Logger.Warn(next.Code, slog.String("state", "started"), slog.String("error", next.Error()))
	case next == nil && previous != nil:
		w.opts.Logger.Info(previous.Code, slog.String("state", "ended"))
	}
	*current = next
}

// checkPinnedMount publishes a warning if the key has moved to another mount than the pinned one. It
// follows a deep probe and never affects health, because the canary has proved the key. A failed
// read leaves the warning unchanged.
func (w *Watcher) checkPinnedMount(ctx context.Context) {
	if w.opts.Pin.MountAccessor == "" || w.deep.Reason != "" {
		return
	}
	accessor, err := w.opts.Transit.MountAccessor(ctx)
	if err != nil {
		return
	}
	var warning *problem.Error
	if err := w.opts.Pin.CheckMount(accessor); err != nil {
		warning = status.PinOutdatedProblem(err)
	}
	w.updateWarning(&w.warnings.Mount, warning)
	w.publish()
}
