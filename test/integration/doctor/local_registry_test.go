package doctor

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/store"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
)

// stateFiles holds the content of a state file and its checkpoint.
type stateFiles struct{ state, checkpoint string }

func readStateFiles(t *testing.T, node *testNode) stateFiles {
	t.Helper()
	state, err := os.ReadFile(node.files.State)
	must.Succeed(t, err)
	checkpoint, err := os.ReadFile(node.files.State + ".checkpoint")
	must.Succeed(t, err)
	return stateFiles{string(state), string(checkpoint)}
}

// writeTo writes the non-empty files to the node's state directory.
func (s stateFiles) writeTo(t *testing.T, node *testNode) {
	t.Helper()
	for path, text := range map[string]string{node.files.State: s.state, node.files.State + ".checkpoint": s.checkpoint} {
		if text != "" {
			must.Succeed(t, os.WriteFile(path, []byte(text), 0o600))
		}
	}
}

// stateCase describes one fault in a node's state files.
type stateCase struct {
	name  string
	files stateFiles
	// mutate, if set, runs after the files are written.
	mutate func(t *testing.T, node *testNode)
	// id is the check that must fail with the given reason and substrings. If package store rejects
	// the files, the check must also contain that error.
	id, reason string
	substrings []string
}

func (c stateCase) run(t *testing.T, bao *framework.OpenBao) {
	t.Run(c.name, func(t *testing.T) {
		node := newNode(t, bao, nodeOptions{})
		c.files.writeTo(t, node)
		if c.mutate != nil {
			c.mutate(t, node)
		}
		r := runDoctor(t, node)
		assertCheck(t, r, c.id, report.Fail, c.reason, c.substrings...)
		if _, err := store.Inspect(node.files.State); err != nil {
			assertCheck(t, r, c.id, report.Fail, c.reason, problem.FromError(err).Error())
		}
		if c.files == (stateFiles{}) {
			assertFindings(t, r, c.id)
		} else {
			assertFindingsWhileStopped(t, r, c.id)
		}
	})
}

func onStateFile(f func(*testing.T, string)) func(*testing.T, *testNode) {
	return func(t *testing.T, node *testNode) { t.Helper(); f(t, node.files.State) }
}

func onCheckpoint(f func(*testing.T, string)) func(*testing.T, *testNode) {
	return func(t *testing.T, node *testNode) { t.Helper(); f(t, node.files.State+".checkpoint") }
}

func onStateDir(f func(*testing.T, string)) func(*testing.T, *testNode) {
	return func(t *testing.T, node *testNode) { t.Helper(); f(t, filepath.Dir(node.files.State)) }
}

func truncateFile(t *testing.T, file string) {
	t.Helper()
	info, err := os.Stat(file)
	must.Succeed(t, err)
	must.Succeed(t, os.Truncate(file, info.Size()/2))
}

// TestStateFiles follows the state through a rotation, then injects one fault at a time.
func TestStateFiles(t *testing.T) {
	t.Parallel()
	node := newIsolatedNode(t, nodeOptions{})
	r := runDoctor(t, node)
	assertCheck(t, r, "registry.state", report.Pass, "", "first start")
	assertCheck(t, r, "registry.checkpoint", report.Skip, "", "no state")
	assertPassed(t, r, "registry.metadata", "keyid.deterministic", "socket.path")
	assertFindings(t, r)

	node.startProvider(t)
	node.stopProvider(t)
	first := readStateFiles(t, node)
	r = runDoctor(t, node)
	assertCheck(t, r, "registry.state", report.Pass, "", "generation 1", "version 1")
	assertPassed(t, r, "registry.checkpoint", "registry.metadata", "keyid.deterministic")
	assertFindingsWhileStopped(t, r)

	node.rotateKey(t, 2)
	r = runDoctor(t, node)
	assertCheck(t, r, "registry.metadata", report.Pass, "", "version is 2", "version 1")
	assertFindingsWhileStopped(t, r)
	node.promoteVersion(t, 2)
	last := readStateFiles(t, node)
	assertFindingsWhileStopped(t, runDoctor(t, node))

	const state, checkpoint = "registry.state", "registry.checkpoint"
	for _, c := range []stateCase{
		{"required state is missing", stateFiles{},
			func(t *testing.T, node *testNode) { node.configure(t, map[string]any{"bootstrap.requireState": true}) },
			state, "state_unavailable", []string{"bootstrap.requireState", status.StateRequired().NextStep}},
		{"checkpoint without state file", stateFiles{checkpoint: last.checkpoint},
			nil, state, "state_unavailable", []string{"state file", "generation"}},
		{"truncated state file", last, onStateFile(truncateFile), state, "state_unavailable", []string{"state file"}},
		{"another configuration", last, func(t *testing.T, node *testNode) {
			node.configure(t, map[string]any{"transit.keyIdScope.clusterId": "another"})
		},
			state, "configuration_differs", []string{"fingerprint", "bao-kms-provider config"}},

		{"no checkpoint", stateFiles{state: last.state}, nil, checkpoint, "checkpoint_conflict", []string{"checkpoint"}},
		{"state file rolled back", stateFiles{first.state, last.checkpoint}, nil,
			checkpoint, "checkpoint_conflict", []string{"state file", "generation"}},
	} {
		c.run(t, node.bao)
	}

	bothTruncated := newNode(t, node.bao, nodeOptions{})
	last.writeTo(t, bothTruncated)
	onStateFile(truncateFile)(t, bothTruncated)
	onCheckpoint(truncateFile)(t, bothTruncated)
	r = runDoctor(t, bothTruncated)
	assertCheck(t, r, state, report.Fail, "state_unavailable", "state file")
	assertCheck(t, r, checkpoint, report.Fail, "checkpoint_conflict", "checkpoint")

	// A control-plane node that joins after the rotation adopts the key.
	assertCheck(t, runDoctor(t, newNode(t, node.bao, nodeOptions{})), state, report.Pass, "", "adopts", "version 2")
}

func TestStateDirectoryOwnedByAnotherUserAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "the test changes the owner of the state directory")
	t.Parallel()
	node := newNode(t, sharedOpenBao(t), nodeOptions{})
	node.startProvider(t)
	node.stopProvider(t)
	stateCase{
		name:   "wrong owner",
		files:  readStateFiles(t, node),
		mutate: onStateDir(func(t *testing.T, dir string) { must.Succeed(t, os.Chown(dir, 12345, -1)) }),
		id:     "registry.state", reason: "state_unavailable", substrings: []string{"state directory", "12345"},
	}.run(t, node.bao)
}

// An interrupted save is not a failure, because the next start completes it.
func TestInterruptedSavePasses(t *testing.T) {
	t.Parallel()
	node := newNode(t, sharedOpenBao(t), nodeOptions{})
	node.startProvider(t)
	node.stopProvider(t)
	removeFile(t, node.files.State+".checkpoint")
	r := runDoctor(t, node)
	assertCheck(t, r, "registry.checkpoint", report.Pass, "", "no checkpoint", "next start")
	assertFindingsWhileStopped(t, r)
	node.startProvider(t)
	if r := runDoctor(t, node); findCheck(t, r, "registry.checkpoint").Message != "" {
		t.Errorf("registry.checkpoint still has a message after the restart: %s", formatCheck(findCheck(t, r, "registry.checkpoint")))
	}
}

// The systemd unit creates these directories, so they may be missing before the first start.
func TestMissingServiceDirectoriesWarn(t *testing.T) {
	t.Parallel()
	node := newNode(t, sharedOpenBao(t), nodeOptions{})
	onStateDir(removeFile)(t, node)
	removeFile(t, filepath.Dir(node.files.Socket))
	r := runDoctor(t, node)
	assertCheck(t, r, "registry.state", report.Warn, "state_directory_missing", "state.path", "mode 0700", "systemd-tmpfiles")
	assertCheck(t, r, "socket.path", report.Warn, "socket_directory_missing", "server.socketPath", "systemd-tmpfiles")
	assertPassed(t, r, "registry.metadata", "keyid.deterministic", "transit.roundtrip")
	assertFindings(t, r, "registry.state", "socket.path")
}

// OpenBao rejects a minimum below a trim, so a node that has missed one needs another remedy.
func TestTrimmedVersions(t *testing.T) {
	t.Parallel()
	node := newIsolatedNode(t, nodeOptions{})
	node.startProvider(t)
	node.stopProvider(t)
	node.rotateKey(t, 2)
	node.promoteVersion(t, 2)
	node.rotateKey(t, 3)
	for _, step := range []struct {
		minDecryption, minAvailable int
		want                        []string
	}{
		{2, 2, []string{"cannot be undone", "retire-versions --before-version 2"}},
		{3, 2, []string{"lower min_decryption_version to 2", "healthy peer"}},
		{3, 3, []string{"cannot be undone", "healthy peer"}},
	} {
		must.Succeed(t, node.bao.ConfigureKey(t.Context(), key,
			map[string]any{"min_encryption_version": step.minDecryption, "min_decryption_version": step.minDecryption}))
		must.Succeed(t, node.bao.Root().Do(t.Context(), http.MethodPost, node.bao.Mount()+"/keys/"+key+"/trim",
			map[string]any{"min_available_version": step.minAvailable}, nil))
		r := runDoctor(t, node)
		assertCheck(t, r, "registry.metadata", report.Fail, "versions_blocked", step.want...)
		if text := formatCheck(findCheck(t, r, "registry.metadata")); step.minAvailable == step.minDecryption && strings.Contains(text, "lower") {
			t.Errorf("the remedy lowers the minimum below a trim: %s", text)
		}
	}
}

func TestRaisedMinimumVersions(t *testing.T) {
	t.Parallel()
	node := newIsolatedNode(t, nodeOptions{})
	node.startProvider(t)
	node.stopProvider(t)
	configure := func(fields map[string]any) {
		t.Helper()
		must.Succeed(t, node.bao.ConfigureKey(t.Context(), key, fields))
	}

	node.rotateKey(t, 2)
	configure(map[string]any{"min_encryption_version": 2})
	r := runDoctor(t, node)
	assertCheck(t, r, "registry.metadata", report.Fail, "encryption_blocked",
		"min_encryption_version", "version 1", status.Problem(status.EncryptionBlocked, "").NextStep)
	assertFindingsWhileStopped(t, r, "registry.metadata", "transit.roundtrip")
	configure(map[string]any{"min_encryption_version": 0})

	configure(map[string]any{"min_decryption_version": 2})
	r = runDoctor(t, node)
	assertCheck(t, r, "registry.metadata", report.Fail, "versions_blocked", "version 1", "min_decryption_version")
	if text := formatCheck(findCheck(t, r, "registry.metadata")); strings.Contains(text, "retire-versions") {
		t.Errorf("the remedy suggests retiring the active version: %s", text)
	}
	configure(map[string]any{"min_decryption_version": 1})

	node.promoteVersion(t, 2)
	configure(map[string]any{"min_decryption_version": 2})
	r = runDoctor(t, node)
	assertCheck(t, r, "registry.metadata", report.Fail, "versions_blocked",
		"version 1", "min_decryption_version", "retire-versions --before-version 2")
	assertPassed(t, r, "transit.roundtrip", "keyid.deterministic")
	assertFindingsWhileStopped(t, r, "registry.metadata")
	configure(map[string]any{"min_decryption_version": 1})
	assertFindingsWhileStopped(t, runDoctor(t, node))

	// If OpenBao is unreachable, the local state is still checked and the comparison is skipped.
	must.Succeed(t, node.bao.Stop())
	r = runDoctor(t, node)
	assertPassed(t, r, "registry.state", "registry.checkpoint")
	assertCheck(t, r, "keyid.deterministic", report.Pass, "", "local state only")
	assertBlockedBy(t, r, "registry.metadata", "openbao.reachable")
}

// Doctor must report a lock file that the provider would reject on its next start.
func TestUnsafeLockFile(t *testing.T) {
	t.Parallel()
	node := newNode(t, sharedOpenBao(t), nodeOptions{})
	node.startProvider(t)
	assertFindings(t, runDoctor(t, node)) // A held lock is not a problem.
	setMode(0o660)(t, node.files.State+".lock")
	r := runDoctor(t, node)
	assertCheck(t, r, "registry.state", report.Fail, "lock_file_unusable", "0660", "next start", "chmod 0600")
	assertFindings(t, r, "registry.state")
	node.stopProvider(t)
	if p, err := framework.StartProvider(t.Context(), framework.ProviderOptions{Files: node.files}); err == nil {
		t.Error("the provider started with a group-writable lock file, want an error")
		_ = p.Stop()
	}
	setMode(0o600)(t, node.files.State+".lock")
	assertFindingsWhileStopped(t, runDoctor(t, node))
}

// The key is re-created under the same name, first with fewer versions and then with the same
// number.
func TestReplacedKeyIsDetected(t *testing.T) {
	t.Parallel()
	node := newIsolatedNode(t, nodeOptions{})
	node.startProvider(t)
	node.stopProvider(t)
	node.rotateKey(t, 2)
	node.promoteVersion(t, 2)
	// Creation times have a resolution of one second, and the new key needs a different one.
	created := time.Now().Unix()
	poll.Until(t, "the next second", func() bool { return time.Now().Unix() > created })
	must.Succeed(t, node.bao.DeleteKey(t.Context(), key))
	must.Succeed(t, node.bao.CreateKey(t.Context(), key, map[string]any{"type": "aes256-gcm96"}))
	r := runDoctor(t, node)
	assertCheck(t, r, "registry.metadata", report.Fail, "version_rollback", "version 2", "1")
	node.rotateKey(t, 2)
	r = runDoctor(t, node)
	assertCheck(t, r, "registry.metadata", report.Fail, "identity_drift", "versions 1, 2", "restore")
	assertCheck(t, r, "keyid.deterministic", report.Fail, "key_id_differs", "versions 1, 2", "restore")
	assertCheck(t, r, "transit.roundtrip", report.Fail, "endpoint_unverified", "decrypt", "restore")
	assertFindingsWhileStopped(t, r, "registry.metadata", "keyid.deterministic", "transit.roundtrip")
}
