package watch

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	nodereport "github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/testutil/must"
)

const pinnedAccessor = "transit_1a2b3c4d"

// withPinnedNode is like withNode for a configuration with a pin. Package transit enforces the pin.
func withPinnedNode(t *testing.T, test func(t *testing.T, n *node, b *fakeTransit)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		b.accessor = pinnedAccessor
		n := newNode(t, b, statePath(t))
		n.watcher.opts.Pin = identity.NewPin(b.key.Observed(b.accessor))
		n.watcher.opts.Clock = func(context.Context) time.Time { return time.Unix(1715803200, 0).Add(time.Hour) }
		n.start()
		defer n.stop()
		test(t, n, b)
	})
}

// wantCheck requires that the node report's check with the given ID has the result and the reason.
func (n *node) wantCheck(id string, result nodereport.Result, reason string) {
	n.t.Helper()
	if got := n.report().Preflight.Checks[slices.Index(nodereport.CheckIDs, id)]; got.Result != result || got.Reason != reason {
		n.t.Errorf("check = %+v, want %s with the reason %q", got, result, reason)
	}
}

func TestClaimOnlyWarnsWithPin(t *testing.T) {
	for name, version := range map[string]int{"another creation time": 1, "above the latest version": 2} {
		t.Run(name, func(t *testing.T) {
			withPinnedNode(t, func(t *testing.T, n *node, _ *fakeTransit) {
				forged, err := testScope.Bind(version, 77)
				must.Succeed(t, err)
				must.Succeed(t, n.watcher.Discover(t.Context(), forged.KeyID(), forged.Annotations("v1")))
				n.wantHealthy(1)
				n.waitProbes(2)
				n.wantHealthy(1)
				n.wantCheck(nodereport.CheckKeyIDDeterministic, nodereport.Warn, "key_mismatch_suspected")
			})
		})
	}
}

// The claimed version appears later, and OpenBao's clock shows that it is older than the delay.
func TestClaimDoesNotShortenActivationDelayWithPin(t *testing.T) {
	withPinnedNode(t, func(t *testing.T, n *node, b *fakeTransit) {
		claimed, err := testScope.Bind(2, 1715803202)
		must.Succeed(t, err)
		must.Succeed(t, n.watcher.Discover(t.Context(), claimed.KeyID(), claimed.Annotations("v1")))
		b.rotate()
		n.waitProbes(requiredObservations + int(activationDelay/probeInterval) - 1)
		n.wantHealthy(1)
		n.waitProbes(1)
		n.wantHealthy(2)
	})
}

func TestWarningsAreLoggedOncePerChange(t *testing.T) {
	for reason, c := range map[string]struct {
		check          string
		inject, repair func(*fakeTransit)
	}{
		"key_safeguard_disabled": {nodereport.CheckTransitProfile,
			func(b *fakeTransit) { b.key.DeletionAllowed = true }, func(b *fakeTransit) { b.key.DeletionAllowed = false }},
		"pin_outdated": {nodereport.CheckTransitKey,
			func(b *fakeTransit) { b.accessor = "transit_00000000" }, func(b *fakeTransit) { b.accessor = pinnedAccessor }},
	} {
		t.Run(reason, func(t *testing.T) {
			withPinnedNode(t, func(t *testing.T, n *node, b *fakeTransit) {
				const twoDeepProbes = int(2 * deepProbeInterval / probeInterval)
				n.waitProbes(twoDeepProbes)
				n.wantCheck(c.check, nodereport.Pass, "")
				b.update(c.inject)
				n.waitProbes(twoDeepProbes)
				n.wantHealthy(1)
				n.wantCheck(c.check, nodereport.Warn, reason)
				b.update(c.repair)
				n.waitProbes(twoDeepProbes)
				n.wantCheck(c.check, nodereport.Pass, "")
				if records := n.logRecords(reason); len(records) != 2 || records[0]["level"] != "WARN" || records[1]["state"] != "ended" {
					t.Errorf("log records = %v, want one warning and its end", records)
				}
			})
		})
	}
}
