package doctor

import (
	"context"
	"errors"
	"testing"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/transit"
)

// If the key is rotated and observed by the provider between the metadata read and the state file
// read, the stale metadata must not be reported as a rollback.
func TestCheckMetadataRereadsStaleMetadata(t *testing.T) {
	// The registry contains version 2, but the cached metadata predates that version.
	newStaleScenario := func() (s *scenario, newer transit.Key) {
		t.Helper()
		s = newScenario(t).rotate(2).probe(3).promote()
		newer = *s.key
		s.rotate(1)
		return s, newer
	}
	for _, c := range []struct {
		name   string
		reread func(newer transit.Key) (transit.Key, error)
		want   expectation
		latest int // latest version recorded for the report
	}{
		{"one rotation", func(k transit.Key) (transit.Key, error) { return k, nil }, passing, 2},
		{"two rotations", func(k transit.Key) (transit.Key, error) {
			md := newMetadata(3)
			k.Latest, k.CreatedAtUnix = 3, md.CreatedAtUnix
			return k, nil
		}, wantPass("version is 3", "version 2"), 3},
		{"actual rollback", func(k transit.Key) (transit.Key, error) {
			md := newMetadata(1)
			k.Latest, k.CreatedAtUnix = 1, md.CreatedAtUnix
			return k, nil
		}, wantFail("version_rollback", "1", "2"), 1},
		{"OpenBao unreachable", func(transit.Key) (transit.Key, error) {
			return transit.Key{}, fault.New(fault.ConnectionFailed, "read the key", "connection refused", "")
		}, wantFail("openbao_connection_failed", "stale", "connection refused"), 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, newer := newStaleScenario()
			reads := 0
			s.readKey = func(context.Context) (transit.Key, error) { reads++; return c.reread(newer) }
			c.want.assert(t, registryMetadata, checkMetadata(t.Context(), s.checkEnv))
			if reads != 1 || s.metadata.Latest != c.latest || s.key.Latest != c.latest {
				t.Errorf("reread the key %d times (want 1); got latest versions %d and %d, want %d",
					reads, s.metadata.Latest, s.key.Latest, c.latest)
			}
		})
	}
	s, newer := newStaleScenario()
	s.setKey(newer)
	s.readKey = func(context.Context) (transit.Key, error) { return newer, errors.New("unexpected read") }
	passing.assert(t, "matching metadata", checkMetadata(t.Context(), s.checkEnv))
}

// Without state files, the checks rely on the key metadata and the running provider.
func TestChecksWithInMemoryState(t *testing.T) {
	s := newScenario(t).rotate(3)
	olderKeyID := s.config.Scope().KeyID(2, s.metadata.CreatedAtUnix[2])
	s.registry, s.config.State = nil, config.State{Mode: config.InMemory, RetiredBefore: 2}
	s.health = &openbao.Health{Date: rotationNow}
	wantWarn("fingerprint_not_pinned", s.config.Fingerprint()).assert(t, registryState, checkState(t.Context(), s.checkEnv))
	s.config.Transit.Fingerprint = s.config.Fingerprint()
	wantPass("version 3 active", "state.retiredBefore", "version 1").
		assert(t, registryState, checkState(t.Context(), s.checkEnv))
	wantPass("state.mode memory").assert(t, registryCheckpoint, checkCheckpoint(t.Context(), s.checkEnv))
	passing.assert(t, registryMetadata, checkMetadata(t.Context(), s.checkEnv))

	wantFail("status_inconsistent", "Transit key", "before restarting").assert(t,
		statusConsistency, checkConsistency(t.Context(), s.checkEnv))
	s.running.keyID = olderKeyID // A rotation is in progress.
	wantPass("version 2").assert(t, statusConsistency, checkConsistency(t.Context(), s.checkEnv))

	r := s.buildRotationReport(t.Context(), stubResults(allChecks))
	if r.Registry != nil || r.Rotation.ActiveVersion != 2 || !r.Transit.Versions[0].Known {
		t.Errorf("got %+v, %+v, %+v; want no registry section, version 2 active and version 1 known", r.Registry, r.Rotation, r.Transit)
	}

	s.config.State.RetiredBefore = 4
	wantFail("retired_too_far", "3", "state.retiredBefore").assert(t, registryState, checkState(t.Context(), s.checkEnv))
}
