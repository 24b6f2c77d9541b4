package assess_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/approval"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

// secretsUsing returns a scan entry for Secrets. An empty key selects the plan's Transit key.
func secretsUsing(name, key string, version int32, live, retained int64) v1alpha1.ScanNeed {
	return v1alpha1.ScanNeed{ProviderName: name, KeyIDHash: keyHash(key, int(version)), TransitVersion: version,
		Resource: "secrets", Live: live, Retained: retained}
}

// newSettledFixture returns a fixture in which evidenceFrom has just been set.
func newSettledFixture(t testingT) *fixture {
	f := newFixture(t).withRetirement(3)
	f.evaluate()
	f.advance(5 * time.Minute)
	return f
}

// makeNodesRemote places the nodes in a different cluster than the plan.
func makeNodesRemote(in assess.Input) {
	for i := range in.Reports {
		in.Reports[i].OwnerReferences = nil
	}
}

func TestInvalidScansPreventDigest(t *testing.T) {
	checkGoldenMessages(t)
	type change func(*fixture, *v1alpha1.Scan)
	addUsage := func(more ...v1alpha1.ScanNeed) change {
		return func(_ *fixture, s *v1alpha1.Scan) { s.Needs = append(s.Needs, more...) }
	}
	fromOtherEtcd := func(after int64) change {
		return func(_ *fixture, s *v1alpha1.Scan) { s.Plans, s.Revision, s.AfterRevision = nil, 70, after }
	}
	addOutsidePrefix := func(key string, version int32, live, retained int64) change {
		return func(_ *fixture, s *v1alpha1.Scan) {
			s.Prefix = "/registry"
			s.OutsidePrefix = []v1alpha1.ScanKey{{ProviderName: "kms", KeyIDHash: keyHash(key, int(version)),
				TransitVersion: version, Live: live, Retained: retained}}
		}
	}
	addUnprotected := func(encryption string, live, retained int64) change {
		return func(_ *fixture, s *v1alpha1.Scan) {
			s.Unprotected = []v1alpha1.ScanUnprotected{{Encryption: encryption, Resource: "secrets", Live: live, Retained: retained}}
		}
	}
	inputChanges := func(changes ...func(assess.Input)) []func(assess.Input) { return changes }
	for _, c := range []struct {
		name          string
		change        change
		inputChanges  []func(assess.Input)
		reason        string // empty if the scans are valid
		wantInMessage string
	}{
		{"valid", addUsage(), nil, "", ""},
		{"no scans", func(f *fixture, _ *v1alpha1.Scan) { f.setEvidence() }, nil, assess.ReasonScanMissing,
			"`bao-kms-manager evidence URL --output evidence`"},
		{"revision equals evidenceRevision",
			func(f *fixture, s *v1alpha1.Scan) { s.Revision = f.plan.Status.Retirement.EvidenceRevision },
			nil, assess.ReasonScanTooOld, "revision 10"},
		{"before etcd was restored", func(f *fixture, s *v1alpha1.Scan) { s.Revision = f.revision }, nil, assess.ReasonScanTooOld, ""},
		{"local etcd not scanned", fromOtherEtcd(69), nil, assess.ReasonScanMissing, "--etcd-prefix"},
		{"remote etcd", fromOtherEtcd(69), inputChanges(makeNodesRemote), "", ""},
		{"remote etcd without afterRevision", fromOtherEtcd(0), inputChanges(makeNodesRemote),
			assess.ReasonAfterRevisionMissing, "2026-11-30T06:05:00Z"},
		{"remote etcd at afterRevision", fromOtherEtcd(70), inputChanges(makeNodesRemote), assess.ReasonScanTooOld, "revision 70"},
		{"remote etcd with a plan of the same name", func(_ *fixture, s *v1alpha1.Scan) { s.Revision, s.AfterRevision = 70, 69 },
			inputChanges(makeNodesRemote), "", ""},
		{"a low afterRevision for the plan's own etcd", func(_ *fixture, s *v1alpha1.Scan) { s.Revision, s.AfterRevision = 70, 69 },
			nil, assess.ReasonScanTooOld, ""},
		{"wrong cluster", func(_ *fixture, s *v1alpha1.Scan) { s.Needs[0].KeyIDHash = keyHash("other", 3) },
			nil, assess.ReasonActiveKeyNotFound, ""},
		{"live objects", addUsage(secretsUsing("kms", "", 1, 2, 9), secretsUsing("kms", "", 2, 1, 0)), nil, assess.ReasonOldVersionsInUse,
			"`bao-kms-manager rewrite secrets`"},
		{"older revisions", addUsage(secretsUsing("kms", "", 2, 0, 61)), nil, assess.ReasonOldVersionsRetained, "version 2 (61 secrets)"},
		{"an old version of a former key", addUsage(secretsUsing("kms", "former", 1, 1, 0)), nil,
			assess.ReasonOldVersionsInUse, "version 1 (1 secrets)"},
		{"under the provider's former name", addUsage(secretsUsing("old-kms", "", 1, 1, 0)), nil,
			assess.ReasonOldVersionsInUse, "version 1 (1 secrets)"},
		{"old versions of another provider", addUsage(secretsUsing("other-kms", "other", 1, 1, 1)), nil, "", ""},
		{"unknown key", addUsage(secretsUsing("kms", "other", 7, 1, 1)), nil, assess.ReasonUnknownKeyInUse, "version 7 (2 secrets)"},
		{"unknown encryption", func(_ *fixture, s *v1alpha1.Scan) { s.Unknown = 2 }, nil, assess.ReasonEncryptionUnknown, ""},
		{"incomplete source", func(_ *fixture, s *v1alpha1.Scan) { s.Incomplete = "the -wal file is missing" }, nil,
			assess.ReasonScanIncomplete, "-wal"},
		{"old version outside the prefix", addOutsidePrefix("", 1, 1, 0), nil, assess.ReasonOldVersionsExcluded, "/registry"},
		{"old revision outside the prefix", addOutsidePrefix("", 2, 0, 1), nil, assess.ReasonOldVersionsExcluded, "version 2"},
		{"active version outside the prefix", addOutsidePrefix("", 3, 1, 0), nil, "", "only prefix /registry"},
		{"unrelated key outside the prefix", addOutsidePrefix("other", 1, 1, 0), nil, "", "only prefix /registry"},
		{"live plaintext", addUnprotected("identity", 2, 0), nil, assess.ReasonPlaintextFound, "2 secrets"},
		{"uncompacted plaintext", addUnprotected("identity", 0, 4), nil, "", "identity: 0 live, 4 uncompacted"},
		{"objects of another provider", addUnprotected("aescbc", 3, 0), nil, "", "aescbc: 3 live"},
		{"no reports", addUsage(), inputChanges(func(in assess.Input) { clear(in.Reports) }), assess.ReasonNotApproved, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newSettledFixture(t)
			s := f.scan()
			f.setEvidence(s)
			f.now = f.now.Add(time.Second)
			c.change(f, &f.plan.Spec.Retirement.Evidence.Scans[0])
			in := f.input()
			for _, change := range c.inputChanges {
				change(in)
			}
			f.evaluateInput(in)
			if got := f.plan.Status.Retirement.Digest; (got == "") != (c.reason != "") {
				t.Errorf("digest = %q, want one only for valid scans", got)
			}
			reason := c.reason
			if reason == "" {
				reason = assess.ReasonNotApproved
			}
			f.expectCondition(v1alpha1.ConditionRetirementApproved, isFalse, reason, c.wantInMessage)
		})
	}
}

// An etcd cluster dedicated to Events need not contain the active key, but is still checked for old
// versions.
func TestAdditionalEtcdScanIsValidated(t *testing.T) {
	checkGoldenMessages(t)
	f := newSettledFixture(t)
	events := v1alpha1.Scan{Revision: 20, AfterRevision: 10}
	f.setEvidence(f.scan(), events)
	f.now = f.now.Add(time.Second)
	f.evaluate()
	f.expectPhase(v1alpha1.AwaitingReview)
	events.Needs = []v1alpha1.ScanNeed{secretsUsing("kms", "", 1, 3, 0)}
	f.setEvidence(f.scan(), events)
	f.now = f.now.Add(time.Second)
	f.evaluate()
	f.expectCondition(v1alpha1.ConditionRetirementApproved, isFalse, assess.ReasonOldVersionsInUse, "version 1 (3 secrets)")
}

// If Secrets are in a separate etcd cluster, a resource stored with the plan must be encrypted too.
func TestLocalScanMustContainActiveKey(t *testing.T) {
	checkGoldenMessages(t)
	f := newSettledFixture(t)
	local := f.scan()
	secrets := v1alpha1.Scan{Revision: 20, AfterRevision: 10, Needs: local.Needs}
	local.Needs = nil
	f.setEvidence(local, secrets)
	f.now = f.now.Add(time.Second)
	f.evaluate()
	f.expectCondition(v1alpha1.ConditionRetirementApproved, isFalse, assess.ReasonActiveKeyNotFound, "kmsrotationplans.kms.baokms.io")
	local = f.scan()
	local.Needs[0].Resource = "kms.baokms.io/kmsrotationplans"
	f.setEvidence(local, secrets)
	f.now = f.now.Add(time.Second)
	f.evaluate()
	f.expectPhase(v1alpha1.AwaitingReview)
}

// The final message must still warn about the other provider before a minimum version is raised.
func TestOtherProvidersDoNotBlockRetirement(t *testing.T) {
	checkGoldenMessages(t)
	f := newSettledFixture(t)
	s := f.scan()
	s.Needs = append(s.Needs, secretsUsing("other-kms", "other", 1, 1, 0))
	f.setEvidence(s)
	f.now = f.now.Add(time.Second)
	f.evaluate()
	f.approve()
	for _, m := range f.nodes {
		m.retire(3)
	}
	f.advance(30 * time.Second)
	f.expectPhase(v1alpha1.Retired)
	f.expectCondition(v1alpha1.ConditionRetirementApplied, isTrue, assess.ReasonAllApplied, "other-kms", "min_decryption_version")
}

func TestEvidenceRevisionFollowsEvidenceFrom(t *testing.T) {
	f := newSettledFixture(t)
	first := f.plan.Status.Retirement.EvidenceRevision
	if first == 0 || first > f.revision {
		t.Fatalf("evidenceRevision = %d, want between 1 and %d", first, f.revision)
	}
	f.advance(time.Hour)
	if got := f.plan.Status.Retirement.EvidenceRevision; got != first {
		t.Errorf("evidenceRevision changed from %d to %d", first, got)
	}
	f.minEncryptionVersion = 2
	f.advance(time.Minute)
	if r := f.plan.Status.Retirement; r.EvidenceFrom != nil || r.EvidenceRevision != 0 {
		t.Errorf("evidence bounds were not cleared after lowering min_encryption_version: %+v", r)
	}
	f.minEncryptionVersion = 3
	f.advance(6 * time.Minute)
	if got := f.plan.Status.Retirement.EvidenceRevision; got <= first {
		t.Errorf("evidenceRevision = %d after raising the minimum again, want above %d", got, first)
	}
}

// A restore brings back an old status, along with old data that the submitted scan did not see.
func TestEtcdRestoreInvalidatesScan(t *testing.T) {
	checkGoldenMessages(t)
	f := newSettledFixture(t)
	backup := f.plan.Status.DeepCopy()
	f.advance(30 * time.Minute)
	before := f.scan()
	f.plan.Status, f.revision = *backup, f.revision+1000 // as with --bump-revision
	f.setEvidence(before)
	f.advance(time.Minute)
	f.expectCondition(v1alpha1.ConditionRetirementApproved, isFalse, assess.ReasonScanTooOld)
	f.submitValidEvidence()
	f.expectPhase(v1alpha1.AwaitingReview)
}

// This test approves every published digest under random scans and node events. It independently
// verifies that approved evidence contains no old version and is above evidenceRevision.
func TestApprovedEvidenceNeverContainsOldVersions(t *testing.T) {
	t.Parallel()
	approvals := 0
	rapid.Check(t, func(t *rapid.T) {
		f := newSettledFixture(t)
		for range rapid.IntRange(1, 10).Draw(t, "steps") {
			if r := f.plan.Status.Retirement; r != nil && r.EvidenceFrom != nil && rapid.Bool().Draw(t, "scans") {
				s := f.scan()
				for range rapid.IntRange(0, 2).Draw(t, "needs") {
					s.Needs = append(s.Needs, secretsUsing(rapid.SampledFrom([]string{"kms", "old-kms"}).Draw(t, "name"),
						rapid.SampledFrom([]string{"", "other"}).Draw(t, "key"),
						rapid.Int32Range(1, 3).Draw(t, "version"), rapid.Int64Range(0, 1).Draw(t, "live"),
						rapid.Int64Range(0, 1).Draw(t, "retained")))
				}
				s.Revision -= rapid.SampledFrom([]int64{0, 0, 0, 20}).Draw(t, "older")
				s.Unknown = rapid.SampledFrom([]int64{0, 0, 0, 1}).Draw(t, "unknown")
				f.setEvidence(s)
				f.now = f.now.Add(time.Second)
			}
			f.applyRandomEvent(t)
			f.advance(time.Duration(rapid.IntRange(1, 300).Draw(t, "seconds"))*time.Second,
				rapid.SampledFrom([]string{"", "cp-1", "cp-2"}).Draw(t, "offline"))
			r := f.plan.Status.Retirement
			if r.Digest == "" {
				continue
			}
			if _, err := approval.NewReview(f.plan); err != nil && f.plan.Status.Phase != v1alpha1.Retired {
				t.Fatalf("building the review: %v", err)
			}
			f.plan.Spec.Retirement.ApprovedDigest = r.Digest
			f.evaluate()
			if findCondition(t, &f.plan.Status, v1alpha1.ConditionRetirementApproved).Status != isTrue {
				continue
			}
			approvals++
			s := f.plan.Spec.Retirement.Evidence.Scans[0]
			old := slices.ContainsFunc(s.Needs, func(n v1alpha1.ScanNeed) bool {
				ours := n.ProviderName == "kms" || n.KeyIDHash == keyHash("", int(n.TransitVersion))
				return ours && n.TransitVersion < 3 && n.Live+n.Retained > 0
			})
			if old || s.Unknown > 0 || s.Revision <= r.EvidenceRevision {
				t.Fatalf("approved invalid scan %+v with evidenceRevision %d", s, r.EvidenceRevision)
			}
		}
	})
	if approvals == 0 {
		t.Error("no generated scenario reached an approval")
	}
}

// Missing reports must not invalidate scans that the digest already covers.
func TestScansAreNotRevalidatedAfterDigest(t *testing.T) {
	f := newApprovedFixture(t)
	in := f.input()
	clear(in.Reports)
	f.evaluateInput(in)
	f.expectCondition(v1alpha1.ConditionRetirementApproved, isTrue, assess.ReasonApproved)
	if strings.Contains(findCondition(t, &f.plan.Status, v1alpha1.ConditionRetirementApproved).Message, "NodesReporting") {
		t.Error("the scans were validated again")
	}
}
