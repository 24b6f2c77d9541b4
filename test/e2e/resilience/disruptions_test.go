package resilience

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
)

// disruption is a step of TestDisruptions. Its run function injects a fault and reverts it.
type disruption struct {
	name    string
	allowed []allowedFailure
	run     func(f *fixture, b *framework.Balancer)
}

// listDisruptions returns the steps of TestDisruptions in order.
func listDisruptions() []disruption {
	return []disruption{
		{"encrypt denied", []allowedFailure{allow(encrypt, deniedCodes...)}, func(f *fixture, _ *framework.Balancer) {
			must.Succeed(f.t, f.waitForLeader().WritePolicy(f.t.Context(), framework.PolicyName, policyAllowing("decrypt", "keys", "config")))
			f.runLoadFor(2 * time.Second)
			must.Succeed(f.t, f.waitForLeader().WritePolicy(f.t.Context(), framework.PolicyName, policy.Render(framework.DefaultMount, framework.DefaultKey)))
		}},
		{"connections cut", outageFailures(), func(_ *fixture, b *framework.Balancer) { b.ResetConnections() }},
		{"leader killed", failoverFailures(), func(f *fixture, _ *framework.Balancer) {
			old := f.waitForLeader()
			old.Kill()
			f.waitForLeader()
			f.startAndUnseal(old)
			must.Succeed(f.t, f.cluster.WaitStable(f.t.Context()))
		}},
		{"token revoked", nil, func(f *fixture, _ *framework.Balancer) {
			_, err := f.waitForLeader().RevokeLogins(f.t.Context())
			must.Succeed(f.t, err)
		}},
		{"leader sealed", failoverFailures(), func(f *fixture, _ *framework.Balancer) {
			old := f.waitForLeader()
			must.Succeed(f.t, old.Seal(f.t.Context()))
			f.waitForLeader()
			must.Succeed(f.t, old.Unseal(f.t.Context()))
			must.Succeed(f.t, f.cluster.WaitStable(f.t.Context()))
		}},
		{"rate limited", []allowedFailure{allow(encrypt, codes.ResourceExhausted, codes.FailedPrecondition), allow(decrypt, codes.ResourceExhausted)},
			func(f *fixture, _ *framework.Balancer) {
				must.Succeed(f.t, f.waitForLeader().SetRateLimit(f.t.Context(), "disruptions", framework.DefaultMount, 5, time.Second))
				f.runLoadFor(2 * time.Second)
				must.Succeed(f.t, f.waitForLeader().RemoveRateLimit(f.t.Context(), "disruptions"))
			}},
		{"leader steps down", failoverFailures(), func(f *fixture, _ *framework.Balancer) {
			// Count elections, because the same server can become active again.
			before := f.countElections()
			must.Succeed(f.t, f.waitForLeader().StepDown(f.t.Context()))
			poll.Until(f.t, "an election", func() bool { return f.countElections() > before })
			must.Succeed(f.t, f.cluster.WaitStable(f.t.Context()))
		}},
		{"JWT expired", loginFailures(), func(f *fixture, _ *framework.Balancer) {
			must.Succeed(f.t, f.openbao.WriteJWT(f.provider.Files.JWT, map[string]any{"exp": time.Now().Add(-time.Hour).Unix()}))
			_, err := f.waitForLeader().RevokeLogins(f.t.Context())
			must.Succeed(f.t, err)
			f.runLoadFor(2 * time.Second)
			must.Succeed(f.t, f.openbao.WriteJWT(f.provider.Files.JWT, nil))
		}},
		{"leader frozen", failoverFailures(), func(f *fixture, _ *framework.Balancer) {
			old := f.waitForLeader()
			f.freezeServer(old)
			poll.Until(f.t, "a new leader", func() bool { return f.waitForLeader() != old })
			f.resumeAndRestart(old)
			must.Succeed(f.t, f.cluster.WaitStable(f.t.Context()))
		}},
		{"all servers restarted", failoverFailures(), func(f *fixture, _ *framework.Balancer) {
			must.Succeed(f.t, f.cluster.Stop())
			for _, node := range f.cluster.Nodes() {
				f.startAndUnseal(node)
			}
			must.Succeed(f.t, f.cluster.WaitStable(f.t.Context()))
		}},
	}
}

// startAndUnseal restarts a stopped cluster member.
func (f *fixture) startAndUnseal(node *framework.OpenBao) {
	f.t.Helper()
	must.Succeed(f.t, node.StartSealed(f.t.Context()))
	must.Succeed(f.t, node.Unseal(f.t.Context()))
}

// TestDisruptions applies each disruption to a load-balanced cluster under steady load. Afterward, the
// provider's resource usage must return to its baseline.
func TestDisruptions(t *testing.T) {
	t.Parallel()
	interval := 5 * time.Second
	if isLongRun() {
		interval = time.Minute
	}
	// The timeout is short enough for requests to the frozen leader to time out.
	f, balancer := newClusterFixture(t, options{fields: map[string]any{"openbao.timeout": "4s"}, pause: 100 * time.Millisecond})
	f.runLoadFor(2 * time.Second)
	before, err := readResourceUsage(t.Context(), f.provider)
	must.Succeed(f.t, err)
	open := balancer.OpenConnections()
	f.addNote("before: %v, %d connections to the cluster", before, open)

	f.startPhase("disruptions")
	logins := f.metrics().sum(loginsTotal, `status="ok"`)
	for _, d := range listDisruptions() {
		start := time.Now()
		f.startPhase(d.name, d.allowed...)
		d.run(f, balancer)
		f.waitForRecovery(time.Now())
		if remaining := interval - time.Since(start); remaining > 0 {
			f.runLoadFor(remaining)
		}
	}
	// Three logins for the denied operation, one for the revoked token, and two for the expired JWT.
	f.assertAtMost("total logins", int(f.metrics().sum(loginsTotal, `status="ok"`)-logins), 6)

	var after resourceUsage
	poll.UntilSuccess(t, "resource usage to return to its baseline", func() error {
		var err error
		after, err = readResourceUsage(t.Context(), f.provider)
		switch {
		case err != nil:
			return err
		case after.goroutines > before.goroutines+20, after.descriptors > before.descriptors+8, after.sockets > before.sockets+8,
			after.memory > before.memory+(16<<20):
			return fmt.Errorf("before: %v; now: %v", before, after)
		}
		return nil
	})
	f.addNote("after: %v, %d connections to the cluster", after, balancer.OpenConnections())
	if now := balancer.OpenConnections(); now > open+8 {
		t.Errorf("%d connections to the cluster are open, want at most 8 more than the initial %d", now, open)
	}
	f.stopAndVerify()
}
