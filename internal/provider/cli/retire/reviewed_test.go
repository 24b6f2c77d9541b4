package retire

import (
	"net"
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/testutil/must"
)

// If the request or the registry does not match the reviewed hashes, Apply saves nothing and
// reports neither a change nor next steps.
func TestApplyRejectsUnreviewedChange(t *testing.T) {
	differs := []string{"state.lock pass", "plan.outcome plan_differs"}
	differsAfterPlanning := []string{"state.lock pass", "plan.reviewed pass", "retirement.allowed pass", "plan.outcome plan_differs"}
	stale := []string{"state.lock pass", "plan.reviewed plan_stale"}
	type registries struct{ initial, below2, below3, restored *registry.Registry }
	cases := []struct {
		name     string
		current  func(r registries) *registry.Registry
		job      func(f *fixture, r registries) job
		checks   []string
		wantText string
	}{
		{"different bound", func(r registries) *registry.Registry { return r.initial },
			func(f *fixture, r registries) job { return f.newRetireJob(3, reviewTransition(r.initial, r.below2)) },
			differsAfterPlanning, "--before-version 3"},
		{"no-op instead of the reviewed change", func(r registries) *registry.Registry { return r.below3 },
			func(f *fixture, r registries) job { return f.newRetireJob(3, reviewTransition(r.below3, r.restored)) },
			differsAfterPlanning, "generation 6"},
		{"already applied with a different bound", func(r registries) *registry.Registry { return r.below2 },
			func(f *fixture, r registries) job { return f.newRetireJob(3, reviewTransition(r.initial, r.below2)) },
			differs, "already applied"},
		{"already applied, invalid bound", func(r registries) *registry.Registry { return r.below3 },
			func(f *fixture, r registries) job { return f.newRetireJob(4, reviewTransition(r.initial, r.below3)) },
			differs, "already applied"},
		{"already applied, invalid bound, no next hash", func(r registries) *registry.Registry { return r.below3 },
			func(f *fixture, r registries) job { return f.newRetireJob(4, reviewState(r.initial)) }, stale, planAgain},
		{"restored other versions", func(r registries) *registry.Registry { return r.restored },
			func(f *fixture, r registries) job {
				return f.newRestoreJob([]int{1, 2}, reviewTransition(r.below3, r.restored))
			}, differs, "--versions 1,2"},
		{"nonexistent version", func(r registries) *registry.Registry { return r.restored },
			func(f *fixture, r registries) job {
				return f.newRestoreJob([]int{9}, reviewTransition(r.below3, r.restored))
			}, differs, ""},
		{"next hash matches but previous hash does not", func(r registries) *registry.Registry { return r.restored },
			func(f *fixture, r registries) job {
				return f.newRestoreJob([]int{1}, reviewTransition(r.initial, r.restored))
			}, stale, "generation 7"},
		{"unreviewed successor", func(r registries) *registry.Registry { return r.below3 },
			func(f *fixture, r registries) job { return f.newRetireJob(2, reviewTransition(r.initial, r.below2)) }, stale, planAgain},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			r := registries{initial: f.rotateTo(3)}
			r.below2 = f.mustTransition(r.initial.Retire(f.md, rules, 2))
			r.below3 = f.mustTransition(r.initial.Retire(f.md, rules, 3))
			r.restored = f.mustTransition(r.below3.Restore(f.md, rules, []int{1}))
			f.writeState(c.current(r))
			before := f.readStateDir()
			outcome := f.mustRun(c.job(f, r), c.checks...)
			last := outcome.Checks[len(outcome.Checks)-1]
			if !strings.Contains(last.Message+"; "+last.NextStep, c.wantText) ||
				outcome.Result != report.Fail || outcome.Change != nil || len(outcome.Next) > 0 {
				t.Errorf("got change %+v, next %+v, last check %+v; want %q", outcome.Change, outcome.Next, last, c.wantText)
			}
			f.assertStateUnchanged(before)
		})
	}
}

// A provider whose lock file was deleted no longer holds the lock but still listens on the socket.
func TestApplyDetectsRunningProviderWithoutLock(t *testing.T) {
	f := newFixture(t)
	initial := f.rotateTo(2)
	path := f.config.Server.SocketPath
	listener, err := net.Listen("unix", path)
	must.Succeed(f.t, err)
	server := grpc.NewServer() // responds to Status with Unimplemented
	go server.Serve(listener)
	defer server.Stop()
	before := f.readStateDir()
	c := f.mustRun(f.newRetireJob(2, reviewState(initial)), "state.lock provider_running").Checks[0]
	if !strings.Contains(c.Message, "server.socketPath") || !strings.Contains(c.NextStep, "systemctl stop bao-kms-provider") {
		t.Errorf("got check %+v, want server.socketPath and advice to stop the provider", c)
	}
	f.assertStateUnchanged(before)
	server.Stop()

	// Other dial errors do not prove that the provider is stopped.
	must.Succeed(f.t, os.Symlink(path, path))
	f.mustRun(f.newRetireJob(2, reviewState(initial)), "state.lock socket_access_denied")
	f.assertStateUnchanged(before)
	must.Succeed(f.t, os.Remove(path))

	// A stale socket from a killed provider does not block Apply.
	stale, err := net.Listen("unix", path)
	must.Succeed(f.t, err)
	stale.(*net.UnixListener).SetUnlinkOnClose(false)
	must.Succeed(f.t, stale.Close())
	f.mustRun(f.newRetireJob(2, reviewState(initial)), savedChecks...)
}
