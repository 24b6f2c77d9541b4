package assess_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

func (m *fakeNode) failDecryption(version int, errorClass string) {
	m.failed = []report.FailedDecryption{{Key: report.Key{KeyIDHash: keyHash("", version), TransitVersion: version}, ErrorClass: errorClass}}
}

// unrecorded keeps the steps of a test's setup out of its golden file.
type unrecorded struct{ *testing.T }

func (unrecorded) Name() string { return "" }

// newFinishedFixture returns a ready plan whose nodes and OpenBao have retired the versions below 3.
func newFinishedFixture(t *testing.T, setup func(*fixture)) *fixture {
	t.Helper()
	f := newFixture(unrecorded{t}).withAPIServers()
	setup(f)
	f.followAdvice()
	f.t = t
	f.expectPhase(v1alpha1.Steady)
	return f
}

func TestRefusedDecryptionLeadsToRestoreRewriteAndScan(t *testing.T) {
	checkGoldenMessages(t)
	restore := []v1alpha1.Action{v1alpha1.ActionLowerMinDecryptionVersion, v1alpha1.ActionRestoreVersions, v1alpha1.ActionRestoreVersions}
	retire := []v1alpha1.Action{v1alpha1.ActionPlanRetirement, v1alpha1.ActionApplyRetirement, v1alpha1.ActionApplyRetirement,
		v1alpha1.ActionRaiseMinDecryptionVersion}
	manual := []v1alpha1.Action{v1alpha1.ActionRewrite}
	for _, c := range []struct {
		name           string
		setup          func(*fixture)
		rewrite        []v1alpha1.Action
		wantMigrations int
	}{
		{"without spec.rewrite", func(*fixture) {}, manual, 0},
		{"manual rewrite", func(f *fixture) { f.withRewrite().migrator.UnavailableReason = assess.ReasonNoMigrationAPI }, manual, 0},
		{"migrations", func(f *fixture) { f.withRewrite() }, nil, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFinishedFixture(t, c.setup)
			f.migrator.Migrations = nil
			f.nodes["cp-2"].failDecryption(2, "key_id_unknown")
			f.nodes["cp-3"].failDecryption(2, "key_id_unknown")
			f.evaluate()
			f.expectCondition(v1alpha1.ConditionStalled, isTrue, assess.ReasonDecryptionRefused, "Version 2", "cp-2, cp-3")
			f.expectCondition(v1alpha1.ConditionMinimumSafe, isFalse, assess.ReasonDecryptionRefused)
			f.expectAdvice(slices.Concat(restore, c.rewrite, retire)...)
			if got := len(f.migrator.Migrations); got != c.wantMigrations {
				t.Errorf("%d migrations after the restoration, want %d", got, c.wantMigrations)
			}
		})
	}
}

func TestFailingReloadStallsPlanWithoutStoppingSettleTimer(t *testing.T) {
	f := newFinishedFixture(t, func(*fixture) {})
	f.nodes["cp-2"].apiServer.ReloadFailing = true
	f.evaluate()
	f.expectCondition(v1alpha1.ConditionReady, isFalse, assess.ReasonReloadFailing, "cp-2")
	f.advance(5 * time.Minute)
	f.expectCondition(v1alpha1.ConditionStalled, isTrue, assess.ReasonReloadFailing, "cp-2")
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isTrue, assess.ReasonSettled)
	f.nodes["cp-2"].apiServer.ReloadFailing = false
	f.evaluate()
	f.expectPhase(v1alpha1.Steady)
}

func TestRefusedDecryptionClearsWhenRequestsStop(t *testing.T) {
	f := newFinishedFixture(t, func(*fixture) {})
	f.nodes["cp-2"].failDecryption(1, "key_id_unknown")
	f.advance(5 * time.Minute)
	f.nodes["cp-2"].failed = nil
	f.evaluate()
	f.expectNext(v1alpha1.ActionNone, v1alpha1.WaitingForNothing)
}

func TestRefusedDecryptionWithoutCommand(t *testing.T) {
	checkGoldenMessages(t)
	f := newRetiredFixture(t)
	m := f.nodes["cp-2"]
	m.inMemory = true
	m.failDecryption(2, "key_id_unknown")
	f.evaluate()
	f.expectNext(v1alpha1.ActionRestoreVersions, v1alpha1.WaitingForRepair)
	m.failed[0].KeyIDHash = keyHash("another key", 2)
	f.evaluate()
	f.expectNext(v1alpha1.ActionInvestigate, v1alpha1.WaitingForRepair)
}

// An outage or a restart causes these faults too. Reports show a failed decryption for five minutes
// after the outage has ended.
func TestTransientFaultsStallOnlyAfterGracePeriod(t *testing.T) {
	checkGoldenMessages(t)
	const hostile = "\x1b[2J$(reboot)"
	for _, c := range []struct {
		name  string
		fault func(*fakeNode)
		grace time.Duration
	}{
		{"provider failed to decrypt", func(m *fakeNode) { m.failDecryption(3, hostile) }, 10 * time.Minute},
		{"new version is unknown", func(m *fakeNode) { m.failDecryption(4, "unavailable") }, 10 * time.Minute},
		{"API server failed to read", func(m *fakeNode) { m.apiServer.UnreadableResources = []string{"secrets"} }, 10 * time.Minute},
		{"API server is not ready", func(m *fakeNode) { m.apiServer.Readiness = failing(hostile) }, 5 * time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, f := range []*fixture{newApprovedFixture(t), newFinishedFixture(t, func(*fixture) {})} {
				before := *f.withAPIServers().evaluate().Next
				c.fault(f.nodes["cp-2"])
				if got := f.evaluate().SafeMinDecryptionVersion; got != 0 {
					t.Errorf("safeMinDecryptionVersion = %d during the fault", got)
				}
				f.advance(c.grace - time.Second)
				f.expectNext(v1alpha1.ActionWait, v1alpha1.WaitingForTime)
				next := f.advance(time.Second).Next
				f.expectNext(v1alpha1.ActionInvestigate, v1alpha1.WaitingForRepair)
				if next.Node != "cp-2" || strings.Contains(next.Command, "reboot") || strings.Contains(next.Message, "\x1b") {
					t.Errorf("next step = %+v, want a step on cp-2 without raw text from the report", next)
				}
				f.expectCondition(v1alpha1.ConditionRewriteSafe, isTrue, assess.ReasonSettled)
				f.nodes["cp-2"].failed = nil
				f.withAPIServers().evaluate()
				f.expectNext(before.Action, before.WaitingFor)
			}
		})
	}
}

func TestPartialRestorationOfUnapprovedRetirement(t *testing.T) {
	f := newSettledFixture(t)
	f.nodes["cp-1"].retire(3)
	f.evaluate()
	f.nodes["cp-1"].failDecryption(1, "key_id_unknown")
	f.expectAdvice(slices.Concat([]v1alpha1.Action{v1alpha1.ActionRestoreVersions, v1alpha1.ActionRewrite}, fullRetirement[1:])...)
}
