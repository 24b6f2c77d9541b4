package doctor

import (
	"net"
	"path/filepath"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
)

func TestSocketPath(t *testing.T) {
	t.Parallel()
	shared := sharedOpenBao(t)
	onSocketDir := func(f func(*testing.T, string)) func(*testing.T, *testNode) {
		return func(t *testing.T, node *testNode) { t.Helper(); f(t, filepath.Dir(node.files.Socket)) }
	}
	onSocket := func(f func(*testing.T, string)) func(*testing.T, *testNode) {
		return func(t *testing.T, node *testNode) { t.Helper(); f(t, node.files.Socket) }
	}
	for _, c := range []struct {
		name       string
		mutate     func(t *testing.T, node *testNode)
		fields     map[string]any
		result     report.Result
		reason     string
		substrings []string
	}{
		{"valid", nil, nil, report.Pass, "", nil},
		{"world-writable directory", onSocketDir(setMode(0o777)), nil, report.Fail,
			"socket_path_unsafe", []string{"server.socketPath: ", "writable", "chmod go-w"}},
		{"stale socket", onSocket(createStaleSocket), nil, report.Pass, "", []string{"stale", "next start"}},
		{"no such group", nil, map[string]any{"server.socketGroup": "doctor-no-such-group"},
			report.Fail, "socket_group_invalid", []string{"server.socketGroup"}},
		{"world-writable report socket directory", func(t *testing.T, node *testNode) {
			t.Helper()
			setMode(0o777)(t, filepath.Dir(node.files.ReportSocket))
		}, nil,
			report.Fail, "socket_path_unsafe", []string{"server.reportSocketPath: ", "writable"}},
		{"no report socket",
			func(t *testing.T, node *testNode) { t.Helper(); removeFile(t, filepath.Dir(node.files.ReportSocket)) },
			map[string]any{"server.reportSocketPath": nil}, report.Pass, "", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			node := newNode(t, shared, nodeOptions{fields: c.fields})
			if c.mutate != nil {
				c.mutate(t, node)
			}
			r := runDoctor(t, node)
			assertCheck(t, r, "socket.path", c.result, c.reason, c.substrings...)
			var failing []string
			if c.reason != "" {
				failing = []string{"socket.path"}
			}
			assertFindings(t, r, failing...)
			assertCheck(t, r, "socket.kms", report.Skip, "", "server.socketPath")
			assertBlockedBy(t, r, "status.consistency", "socket.kms")
		})
	}
}

// createStaleSocket leaves a socket file without a listener, as a killed provider does.
func createStaleSocket(t *testing.T, path string) {
	t.Helper()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: path})
	must.Succeed(t, err)
	l.SetUnlinkOnClose(false)
	must.Succeed(t, l.Close())
}

// The subtests share one provider and run in order.
func TestRunningProvider(t *testing.T) {
	t.Parallel()
	node, parent := newIsolatedNode(t, nodeOptions{}), t
	node.startProvider(t)
	r := runDoctor(t, node)
	assertCheck(t, r, "socket.kms", report.Pass, "", "healthy")
	assertPassed(t, r, "socket.path", "status.consistency", "registry.state", "registry.checkpoint")
	assertFindings(t, r)

	t.Run("socket mode differs from the configuration", func(t *testing.T) {
		node.configure(t, map[string]any{"server.socketMode": "0600"})
		r := runDoctor(t, node)
		assertCheck(t, r, "socket.path", report.Warn, "socket_permissions_differ", "mode 0660", "0600", "restart the provider")
		assertFindings(t, r, "socket.path")
		node.configure(t, map[string]any{"server.socketMode": nil})
	})
	t.Run("frozen", func(t *testing.T) {
		must.Succeed(t, node.provider.Suspend())
		r := runDoctor(t, node)
		verified := runCommand(t, node, doctor.VerifyRotation)
		must.Succeed(t, node.provider.Resume())
		assertCheck(t, verified, "socket.kms", report.Fail, "status_no_response", "server.socketPath")
		assertCheck(t, verified, "status.consistency", report.Skip, "", "key_id")
		assertCheck(t, r, "socket.kms", report.Fail, "status_no_response", "3s", "restart the provider")
		assertFindings(t, r, "socket.kms")
		assertPassed(t, r, "socket.path")
		poll.UntilSuccess(t, "the provider to recover", func() error { return node.provider.Ready(t.Context()) })
	})
	t.Run("state files deleted", func(t *testing.T) {
		// With manualProbes, the provider checks its files only at startup, so it does not notice
		// the deletion.
		originalFields := node.fields
		restart := func() {
			node.stopProvider(t)
			must.Succeed(t, node.files.WriteConfig(node.bao, node.fields))
			node.startProvider(parent)
		}
		node.fields = manualProbes
		restart()
		files := readStateFiles(t, node)
		deleteState := func() { removeFile(t, node.files.State); removeFile(t, node.files.State+".checkpoint") }
		deleteState()
		r := runDoctor(t, node)
		assertCheck(t, r, "status.consistency", report.Fail, "status_inconsistent", "state.path", "do not restart")
		assertFindings(t, r, "status.consistency")
		files.writeTo(t, node)
		assertFindings(t, runDoctor(t, node))

		node.fields = originalFields
		restart()
		deleteState()
		poll.Until(t, "the provider to detect the missing files", func() bool { return node.provider.Ready(t.Context()) != nil })
		files.writeTo(t, node)
		poll.UntilSuccess(t, "the provider to recover", func() error { return node.provider.Ready(t.Context()) })
		assertFindings(t, runDoctor(t, node))
	})
	t.Run("sealed", func(t *testing.T) {
		must.Succeed(t, node.bao.Seal(t.Context()))
		poll.Until(t, "the provider to become unhealthy", func() bool { return node.provider.Ready(t.Context()) != nil })
		r := runDoctor(t, node)
		c := findCheck(t, r, "socket.kms")
		if c.Result != report.Fail ||
			c.Reason != "metadata_read_failed" && c.Reason != "deep_probe_failed" && c.Reason != "circuit_breaker_open" {
			t.Errorf("socket.kms is %s %q, want a probe failure: %s", c.Result, c.Reason, formatCheck(c))
		}
		assertCheck(t, r, "socket.kms", report.Fail, c.Reason, status.Problem(status.Reason(c.Reason), "").Summary)
		assertFindings(t, r, "openbao.reachable", "socket.kms")
		assertBlockedBy(t, r, "status.consistency", "socket.kms")
		must.Succeed(t, node.bao.Unseal(t.Context()))
		poll.UntilSuccess(t, "the provider to recover", func() error { return node.provider.Ready(t.Context()) })
		assertFindings(t, runDoctor(t, node))
	})
	t.Run("killed", func(t *testing.T) {
		node.provider.Kill()
		node.provider = nil
		r := runDoctor(t, node)
		assertCheck(t, r, "socket.path", report.Pass, "", "stale")
		assertCheck(t, r, "socket.kms", report.Fail, "provider_not_running", "connection refused")
		assertFindingsWhileStopped(t, r)
	})
}

// The state files are rolled back while the provider serves a newer version.
func TestStatusInconsistentWithRolledBackState(t *testing.T) {
	t.Parallel()
	node := newIsolatedNode(t, nodeOptions{})
	node.startProvider(t)
	node.stopProvider(t)
	first := readStateFiles(t, node)
	node.rotateKey(t, 2)
	node.promoteVersion(t, 2)
	node.configure(t, manualProbes) // Prevent the provider from detecting the rollback itself.
	node.startProvider(t)
	last := readStateFiles(t, node)
	assertFindings(t, runDoctor(t, node))
	first.writeTo(t, node)
	r := runDoctor(t, node)
	assertCheck(t, r, "status.consistency", report.Fail, "status_inconsistent", "not in the state file", "keep both state files")
	assertFindings(t, r, "status.consistency")
	last.writeTo(t, node)
	assertFindings(t, runDoctor(t, node))
}
