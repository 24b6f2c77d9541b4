package watch

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
)

// Values of the probe_kind log key.
const (
	probeMetadata  = "metadata"
	probeDeep      = "deep"
	probeDiscovery = "discovery"
	probeState     = "state"
)

// logProbe logs a failure as a warning, the first success after a failure at info level, and other
// successes at debug level. The logger limits repeated warnings to one per minute.
func (w *Watcher) logProbe(kind string, startedAt time.Time, reason status.Reason, class fault.Class, err error) {
	level, outcome := slog.LevelDebug, "ok"
	switch {
	case reason != "":
		level, outcome = slog.LevelWarn, "failed"
	case w.failing[kind]:
		level = slog.LevelInfo
	}
	w.failing[kind] = reason != ""
	attrs := []slog.Attr{
		slog.String("probe_kind", kind),
		slog.String("status", outcome),
		slog.Float64("duration_ms", float64(time.Since(startedAt).Microseconds())/1000),
	}
	if reason != "" {
		attrs = append(attrs, slog.String("reason", string(reason)))
	}
	if class != fault.ClassNone {
		attrs = append(attrs, slog.String("error_class", string(class)))
	}
	if err != nil {
		attrs = append(attrs, slog.String("error", err.Error()))
	}
	w.opts.Logger.LogAttrs(context.Background(), level, "status.probe", attrs...)
}

// logPersistenceError logs a failed save, a conflict or unreadable state. reason is empty under the
// observation-only exception, but the save is still logged as failed.
func (w *Watcher) logPersistenceError(reason status.Reason, err error) {
	if reason == "" {
		reason = status.StateSaveFailed
	}
	w.logProbe(probeState, time.Now(), reason, fault.ClassNone, err)
}

// logPersistenceRecovered logs a success if the previous state check failed.
func (w *Watcher) logPersistenceRecovered() {
	if w.failing[probeState] {
		w.logProbe(probeState, time.Now(), "", fault.ClassNone, nil)
	}
}

// keyAttrs returns the log attributes that identify a snapshot.
func keyAttrs(e *registry.Entry) []any {
	return []any{slog.String("key_id_hash", e.Binding.KeyIDHash()), slog.Int("transit_key_version", e.TransitVersion)}
}

// logChange logs a persisted transition.
func (w *Watcher) logChange(previous, next *registry.Registry, c registry.Change) {
	switch {
	case c.Promoted != 0:
		w.opts.Logger.With(keyAttrs(next.Active())...).Info("key.promoted",
			slog.String("previous_key_id_hash", previous.Active().Binding.KeyIDHash()),
			slog.Int("previous_transit_key_version", previous.Active().TransitVersion))
	case c.Counted:
		w.opts.Logger.With(keyAttrs(next.Pending())...).Info("key.observed",
			slog.Int("stable_observations", next.Pending().StableObservations),
			slog.Bool("stable", c.Stable), slog.Int("superseded", c.Superseded))
	case len(c.Accepted) > 0:
		log := w.opts.Logger
		if p := next.Pending(); p != nil {
			log = log.With(keyAttrs(p)...)
		}
		log.Info("key.discovered",
			slog.Any("accepted", c.Accepted), slog.Int("superseded", c.Superseded))
	}
	if size := len(next.Encode()); size > registry.MaxSize/5*4 && !w.opts.Rules.InMemory {
		w.opts.Logger.Warn("registry.nearly_full", slog.String("error", fmt.Sprintf(
			"the state file uses %d of %d bytes, and rotations stop when it is full; plan a migration to a new Transit key (docs/migrate-key.md)",
			size, registry.MaxSize)))
	}
	if c.ClockRegressed {
		w.opts.Logger.Warn("clock.regressed",
			slog.String("error", "the wall clock stepped backward; new timestamps were adjusted to preserve event order, and "+
				"the activation delay is unaffected"))
	}
}

// logKeyMismatch warns that the Transit key may be wrong or may have lost a version.
func (w *Watcher) logKeyMismatch(keyIDHash string) {
	p := status.KeyMismatchProblem()
	w.opts.Logger.Warn(p.Code, slog.String("key_id_hash", keyIDHash), slog.String("error", p.Error()))
}

// logRegistryCreated logs the initial registry of a node that started without state.
func (w *Watcher) logRegistryCreated() {
	log := w.opts.Logger.With(keyAttrs(w.registry.Active())...)
	if versions := w.registry.AdoptedVersions(); len(versions) > 0 {
		log = log.With(slog.String("origin", report.OriginAdopted), slog.Any("versions", versions))
	}
	if before := w.opts.Rules.RetiredBefore; before > 0 {
		log = log.With(slog.Int("retired_before", before))
	}
	log.Info("registry.created")
}

// logImpliedRetirement warns if a start in memory mode omitted versions only because a minimum in
// OpenBao blocks them. The previous process may have reported them as versions_blocked. In file
// mode, nothing tells a new node which retirements were intended.
func (w *Watcher) logImpliedRetirement() {
	md, rules := w.metadata.Seen, w.opts.Rules
	if !rules.InMemory || !md.BlocksDecryption(max(1, rules.RetiredBefore)) {
		return
	}
	minimum := max(md.MinDecryption, md.MinAvailable)
	w.opts.Logger.Warn("registry.versions_blocked", slog.String("error", fmt.Sprintf(
		"OpenBao blocks decryption below version %d, but state.retiredBefore does not retire all of those versions; "+
			"lower min_decryption_version if data may still need them, and otherwise set state.retiredBefore to %d", minimum, minimum)))
}

// logRegistryFull logs once that the state file has reached its size limit.
func (w *Watcher) logRegistryFull(err error) {
	if !w.loggedFull {
		w.opts.Logger.Warn("registry.full", slog.String("error", err.Error()))
	}
	w.loggedFull = true
}

// logSaveRecovered logs the completion of a failed save and the transition that it contained.
func (w *Watcher) logSaveRecovered(previous, next *registry.Registry, c registry.Change) {
	w.logPersistenceRecovered()
	w.opts.Logger.With(keyAttrs(next.Active())...).Info("registry.recovered", slog.Uint64("generation", next.Generation()))
	if previous != nil {
		w.logChange(previous, next, c)
	}
}
