package doctor

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/store"
)

// Reason codes of the registry checks, in addition to the reasons in package status.
const (
	reasonOtherConfig    = "configuration_differs"
	reasonNotPinned      = "fingerprint_not_pinned"
	reasonNoStateDir     = "state_directory_missing"
	reasonReadOnly       = "state_directory_read_only"
	reasonCheckpoint     = "checkpoint_conflict"
	reasonRegistryBroken = "registry_invalid"
	reasonLockFile       = "lock_file_unusable"
)

// retryDelay is the time to wait before rereading files that a running provider may be writing.
const retryDelay = 200 * time.Millisecond

// stateFiles is the result of inspecting the state file and its checkpoint.
type stateFiles struct {
	store.Inspection
	// err concerns the state file if Registry is nil. Otherwise it concerns the checkpoint or a
	// conflict between the two files.
	err error
}

// loadState reads the state files and caches the result for all checks. It retries once if a save
// appears to be in progress.
func (e *checkEnv) loadState(ctx context.Context) *stateFiles {
	if e.state == nil {
		state := inspectState(e.config.State.Path)
		if state.Interrupted {
			sleepContext(ctx, retryDelay)
			state = inspectState(e.config.State.Path)
		}
		e.state = &state
	}
	return e.state
}

func inspectState(path string) stateFiles {
	inspection, err := store.Inspect(path)
	return stateFiles{inspection, err}
}

// sleepContext waits for d or until ctx is done.
func sleepContext(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

// checkState validates the state file and checks that it belongs to this configuration.
func checkState(ctx context.Context, e *checkEnv) report.Check {
	if e.config.State.InMemory() {
		return e.checkInMemoryState()
	}
	s := e.loadState(ctx)
	switch {
	case s.Registry != nil:
		return orLockFileError(e.checkSavedRegistry(s), s)
	case s.StateErr != nil && !isStateDirMissing(s.StateErr):
		return failFromProblem(string(status.StateUnavailable), s.StateErr)
	}
	return orLockFileError(e.checkFirstStart(s.err), s)
}

// orLockFileError replaces a pass or warning with a failure if the provider would reject the lock
// file on its next start.
func orLockFileError(f report.Check, s *stateFiles) report.Check {
	if s.LockErr == nil || f.Result == report.Fail || f.Result == report.Skip {
		return f
	}
	f = failFromProblem(reasonLockFile, s.LockErr)
	f.Message += ": the provider will reject it on its next start"
	return f
}

// statePresence indicates whether a provider has saved state on this node.
type statePresence int

const (
	stateAbsent       statePresence = iota // The provider never ran, or both files were lost.
	stateInaccessible                      // The current user cannot check.
	statePresent
)

// detectState checks whether the state file or checkpoint exists, without reading either.
func (e *checkEnv) detectState() statePresence {
	if e.config.State.InMemory() {
		return stateAbsent
	}
	switch exists, err := store.Exists(e.config.State.Path); {
	case exists:
		return statePresent
	case err != nil:
		return stateInaccessible
	}
	return stateAbsent
}

// checkSavedRegistry records the registry from the state file for later checks and validates it
// against the configuration.
func (e *checkEnv) checkSavedRegistry(s *stateFiles) report.Check {
	e.registry, e.interrupted = s.Registry, s.Interrupted
	if s.Registry.Fingerprint() != e.config.Fingerprint() {
		return newFailure(reasonOtherConfig, "the state file belongs to another configuration: the fingerprints differ",
			"restore the configuration that created this state; compare the output of 'bao-kms-provider config' on all nodes; "+
				"if you have rolled that installation back, move the state directory away instead")
	}
	r := s.Registry
	if e.isStateDirReadOnly() {
		return newWarning(reasonReadOnly,
			"the state directory cannot be written by "+currentUser()+", so changes cannot be saved", readOnlyAdvice)
	}
	message := fmt.Sprintf("generation %d, Transit version %d is active", r.Generation(), r.Active().TransitVersion)
	if removed := r.VersionsInState(registry.Removed); len(removed) > 0 {
		message += "; decryption is disabled on this node for " + formatVersions(removed)
	}
	return newPass(message)
}

// checkFirstStart checks that a node without state could create it on the provider's first start.
// dirErr is non-nil if the state directory does not exist.
func (e *checkEnv) checkFirstStart(dirErr error) report.Check {
	if e.key == nil {
		return newSkipBlockedBy(transitKey)
	}
	if e.config.Bootstrap.RequireState {
		required := status.StateRequired()
		return failFromProblem(required.Code, required)
	}
	if f := e.simulateBootstrap(); f.Result != "" {
		return f
	}
	if dirErr != nil {
		return newWarning(reasonNoStateDir, "no state file exists yet, and the state directory is missing",
			"create the directory of state.path, owned by the provider's user with mode 0700, or "+
				"run systemd-tmpfiles --create; then restart the provider if it is running")
	}
	if e.isStateDirReadOnly() {
		return newFailure(reasonReadOnly,
			"no state file exists yet, and the state directory cannot be written by "+currentUser(), readOnlyAdvice)
	}
	if adopted := e.registry.AdoptedVersions(); len(adopted) > 0 {
		return newPass(fmt.Sprintf("no state file exists yet: the provider adopts the key on first start, with version %d active",
			e.registry.Active().TransitVersion))
	}
	return newPass("no state file exists yet: the provider creates it on first start")
}

// checkInMemoryState checks a node with state.mode memory. The running provider's registry is not
// available, so it evaluates the registry that the next start would build.
func (e *checkEnv) checkInMemoryState() report.Check {
	if e.key == nil {
		return newSkipBlockedBy(transitKey)
	}
	if f := e.simulateBootstrap(); f.Result != "" {
		return f
	}
	message := fmt.Sprintf("state is kept in memory: the provider adopts the key on each start, currently with version %d active",
		e.registry.Active().TransitVersion)
	if removed := e.registry.VersionsInState(registry.Removed); len(removed) > 0 {
		message += "; state.retiredBefore disables decryption for " + formatVersions(removed)
	}
	if e.config.Transit.Fingerprint == "" {
		return newWarning(reasonNotPinned, message+"; transit.fingerprint is not set, so the provider would start with a mistyped identity",
			"if this configuration decrypts the cluster's data, set transit.fingerprint to "+e.config.Fingerprint())
	}
	return newPass(message)
}

// simulateBootstrap builds, in memory, the registry that a provider without state would create.
func (e *checkEnv) simulateBootstrap() report.Check {
	md := e.metadata
	if e.health != nil && !e.health.Date.IsZero() {
		md.ServerTimeUnix = e.health.Date.Unix()
	}
	r, err := registry.Bootstrap(e.config.Scope(), e.config.Fingerprint(), md, e.config.Rules(), e.now().Unix())
	if err != nil {
		p := asRegistryProblem(err)
		return failFromProblem(p.Code, p)
	}
	e.registry, e.simulated = r, true
	return report.Check{}
}

const readOnlyAdvice = "ensure that the file system is mounted read-write and that the directory of state.path has mode 0700"

// isStateDirReadOnly reports whether the current user cannot write to the state directory.
func (e *checkEnv) isStateDirReadOnly() bool {
	return unix.Faccessat(unix.AT_FDCWD, filepath.Dir(e.config.State.Path), unix.W_OK|unix.X_OK, unix.AT_EACCESS) != nil
}

func isStateDirMissing(err error) bool {
	return problem.HasCode(err, store.NoDirectory)
}

// checkCheckpoint validates the checkpoint and its consistency with the state file.
func checkCheckpoint(ctx context.Context, e *checkEnv) report.Check {
	if e.config.State.InMemory() {
		return newPass("no checkpoint is used with state.mode memory")
	}
	s := e.loadState(ctx)
	switch {
	case s.CheckpointErr != nil:
		return failFromProblem(reasonCheckpoint, s.CheckpointErr)
	case s.Registry == nil && s.err != nil && !isStateDirMissing(s.err):
		return newSkipBlockedBy(registryState)
	case s.Registry == nil:
		return newSkip("no state file or checkpoint exists yet")
	case s.err != nil:
		return failFromProblem(reasonCheckpoint, s.err)
	case s.Interrupted && s.Registry.Generation() == 1: // At generation 1, an interrupted save leaves no checkpoint.
		return newPass("no checkpoint exists yet: the provider writes it on its next start")
	case s.Interrupted:
		return newPass("the checkpoint is one generation behind the state file: a save is in progress, or was " +
			"interrupted and will be completed on the provider's next start")
	}
	return report.Check{}
}

// checkMetadata validates the registry against the key metadata, as a metadata probe does.
func checkMetadata(ctx context.Context, e *checkEnv) report.Check {
	r := e.registry
	err := r.Validate(e.metadata, e.config.Rules())
	if err != nil && !e.simulated {
		// The metadata was read before the state file. If a running provider observed a rotation in
		// between, the stale metadata looks like a rollback, so read it again before reporting a
		// failure.
		k, readErr := e.readKey(ctx)
		if readErr != nil {
			return e.diagnoseRereadError(readErr)
		}
		e.setKey(k)
		err = r.Validate(e.metadata, e.config.Rules())
	}
	if err != nil {
		p := asRegistryProblem(err)
		if p.Code == registry.VersionsBlocked && !e.config.State.InMemory() {
			p.NextStep += "; or, only if no data needs these versions, " + suggestCatchingUp(r, e.metadata)
		}
		return newFailure(p.Code, p.Message(), p.NextStep)
	}
	if r.EncryptionBlocked(e.metadata) {
		blocked := status.Problem(status.EncryptionBlocked, "")
		return newFailure(blocked.Code, fmt.Sprintf("%s (version %d)", blocked.Summary, r.Active().TransitVersion), blocked.NextStep)
	}
	newest := r.Entries()[len(r.Entries())-1].TransitVersion
	if e.metadata.Latest > newest {
		return newPass(fmt.Sprintf("OpenBao's latest version is %d; this node has observed up to version %d and will record "+
			"newer versions at the next metadata probe", e.metadata.Latest, newest))
	}
	return report.Check{}
}

// asRegistryProblem extracts the reason why a registry transition rejected the metadata. Any other
// error is a bug and is reported without its text.
func asRegistryProblem(err error) *problem.Error {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return p
	}
	return problem.New(reasonRegistryBroken, "a registry transition would violate an invariant", status.ReportDefect)
}

// diagnoseRereadError reports a metadata mismatch that could not be confirmed because the second
// read failed.
func (e *checkEnv) diagnoseRereadError(err error) report.Check {
	f := e.diagnoseKeyReadError(err)
	f.Message = "the registry does not match the key metadata, which may be stale, and rereading the metadata failed: " + f.Message
	return f
}

// suggestCatchingUp returns the remedy for a node that has missed a retirement. Such a node accepts no
// new version, and cannot retire its active one. See "Retirement and restoration" in docs/design/registry.md.
func suggestCatchingUp(r *registry.Registry, md registry.Metadata) string {
	if md.BlocksDecryption(r.Active().TransitVersion) {
		return "stop the provider, replace its state file and checkpoint with those of a healthy peer, and start it again"
	}
	return fmt.Sprintf("retire them on this node: %sbao-kms-provider retire-versions --before-version %d",
		RunAsPrefix(), max(md.MinDecryption, md.MinAvailable))
}

// checkKeyIDs recomputes every key_id from the configuration, using both the recorded creation time
// and the creation time in OpenBao.
func checkKeyIDs(_ context.Context, e *checkEnv) report.Check {
	scope := e.config.Scope()
	var localMismatches, remoteMismatches []int
	for _, entry := range e.registry.Entries() {
		v := entry.TransitVersion
		if scope.KeyID(v, entry.VersionCreatedAtUnix) != entry.KeyID {
			localMismatches = append(localMismatches, v)
		}
		created, listed := e.metadata.CreatedAtUnix[v]
		if e.key != nil && entry.State.Retained() && listed && scope.KeyID(v, created) != entry.KeyID {
			remoteMismatches = append(remoteMismatches, v)
		}
	}
	switch {
	case len(localMismatches) > 0:
		return newFailure(reasonKeyIDDiffers,
			"the key_id derived from the configuration does not match the state file for Transit "+formatVersions(localMismatches),
			"restore the identity fields of the configuration: openbao.instanceId, openbao.namespace "+
				"and transit.keyIdScope must be identical on all nodes and must never change")
	case len(remoteMismatches) > 0:
		return newFailure(reasonKeyIDDiffers,
			"the key_id derived from the creation time in OpenBao does not match the state file for Transit "+
				formatVersions(remoteMismatches),
			"the key was replaced; restore the original key in OpenBao"+identity.LostVersionHint)
	case e.key == nil:
		return newPass("checked against local state only: the creation times were not read from OpenBao")
	}
	return report.Check{}
}

// reasonKeyIDDiffers means that a recorded key_id does not match the derived key_id.
const reasonKeyIDDiffers = "key_id_differs"
