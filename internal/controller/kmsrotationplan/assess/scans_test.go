package assess_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

// secretsUsing returns a scan entry for Secrets. An empty key selects the plan's Transit key.
func secretsUsing(name, key string, version int32, live, retained int64) retirement.ScanNeed {
	return retirement.ScanNeed{ProviderName: name, KeyIDHash: keyHash(key, int(version)), TransitVersion: version,
		Resource: "secrets", Live: live, Retained: retained}
}

// newSettledFixture returns a fixture in which min_encryption_version=3 has just settled.
func newSettledFixture(t testingT) *fixture {
	f := newFixture(t).withMinimum(3)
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

func TestInvalidScansPreventApproval(t *testing.T) {
	checkGoldenMessages(t)
	type change func(*fixture, *retirement.Scan)
	addUsage := func(more ...retirement.ScanNeed) change {
		return func(_ *fixture, s *retirement.Scan) { s.Needs = append(s.Needs, more...) }
	}
	fromOtherEtcd := func(after int64) change {
		return func(_ *fixture, s *retirement.Scan) { s.Plans, s.Revision, s.AfterRevision = nil, 70, after }
	}
	addOutsidePrefix := func(key string, version int32, live, retained int64) change {
		return func(_ *fixture, s *retirement.Scan) {
			s.Prefix = "/registry"
			s.OutsidePrefix = []retirement.ScanKey{{ProviderName: "kms", KeyIDHash: keyHash(key, int(version)),
				TransitVersion: version, Live: live, Retained: retained}}
		}
	}
	addUnprotected := func(encryption string, live, retained int64) change {
		return func(_ *fixture, s *retirement.Scan) {
			s.Unprotected = []retirement.ScanUnprotected{{Encryption: encryption, Resource: "secrets", Live: live, Retained: retained}}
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
		{"no scans", func(f *fixture, _ *retirement.Scan) { f.plan.Spec.Retirement.Scans = nil }, nil, assess.ReasonScanMissing,
			"`kubectl baokms retire`"},
		{"revision equals encryptionMinimum.revision",
			func(f *fixture, s *retirement.Scan) { s.Revision = f.plan.Status.EncryptionMinimum.Revision },
			nil, assess.ReasonScanTooOld, "revision 10"},
		{"before etcd was restored", func(f *fixture, s *retirement.Scan) { s.Revision = f.revision }, nil, assess.ReasonEtcdRestored, ""},
		{"local etcd not scanned", fromOtherEtcd(69), nil, assess.ReasonScanMissing, "--etcd-prefix"},
		{"remote etcd", fromOtherEtcd(70), inputChanges(makeNodesRemote), "", ""},
		{"remote etcd without afterRevision", fromOtherEtcd(0), inputChanges(makeNodesRemote),
			assess.ReasonAfterRevisionMissing, "revision 70"},
		{"remote etcd below afterRevision", fromOtherEtcd(71), inputChanges(makeNodesRemote), assess.ReasonScanTooOld, "revision 70"},
		{"remote etcd with a plan of the same name", func(_ *fixture, s *retirement.Scan) { s.Revision, s.AfterRevision = 70, 69 },
			inputChanges(makeNodesRemote), "", ""},
		{"a low afterRevision for the plan's own etcd", func(_ *fixture, s *retirement.Scan) { s.Revision, s.AfterRevision = 70, 69 },
			nil, assess.ReasonScanTooOld, ""},
		{"wrong cluster", func(_ *fixture, s *retirement.Scan) { s.Needs[0].KeyIDHash = keyHash("other", 3) },
			nil, assess.ReasonActiveKeyNotFound, ""},
		{"live objects", addUsage(secretsUsing("kms", "", 1, 2, 9), secretsUsing("kms", "", 2, 1, 0)), nil, assess.ReasonOldVersionsInUse,
			"`kubectl baokms rewrite secrets`"},
		{"older revisions", addUsage(secretsUsing("kms", "", 2, 0, 61)), nil, assess.ReasonOldVersionsRetained, "version 2 (61 secrets)"},
		{"an old version of a former key", addUsage(secretsUsing("kms", "former", 1, 1, 0)), nil,
			assess.ReasonOldVersionsInUse, "version 1 (1 secrets)"},
		{"under the provider's former name", addUsage(secretsUsing("old-kms", "", 1, 1, 0)), nil,
			assess.ReasonOldVersionsInUse, "version 1 (1 secrets)"},
		{"old versions of another provider", addUsage(secretsUsing("other-kms", "other", 1, 1, 1)), nil, "", ""},
		{"unknown key", addUsage(secretsUsing("kms", "other", 7, 1, 1)), nil, assess.ReasonUnknownKeyInUse, "version 7 (2 secrets)"},
		{"unknown encryption", func(_ *fixture, s *retirement.Scan) { s.Unknown = 2 }, nil, assess.ReasonEncryptionUnknown, ""},
		{"incomplete source", func(_ *fixture, s *retirement.Scan) { s.Incomplete = "the -wal file is missing" }, nil,
			assess.ReasonScanIncomplete, "-wal"},
		{"old version outside the prefix", addOutsidePrefix("", 1, 1, 0), nil, assess.ReasonOldVersionsExcluded, "/registry"},
		{"old revision outside the prefix", addOutsidePrefix("", 2, 0, 1), nil, assess.ReasonOldVersionsExcluded, "version 2"},
		{"active version outside the prefix", addOutsidePrefix("", 3, 1, 0), nil, "", "only prefix /registry"},
		{"unrelated key outside the prefix", addOutsidePrefix("other", 1, 1, 0), nil, "", "only prefix /registry"},
		{"live plaintext", addUnprotected("identity", 2, 0), nil, assess.ReasonPlaintextFound, "2 secrets"},
		{"uncompacted plaintext", addUnprotected("identity", 0, 4), nil, "", "identity: 0 live, 4 uncompacted"},
		{"objects of another provider", addUnprotected("aescbc", 3, 0), nil, "", "aescbc: 3 live"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newSettledFixture(t)
			s := f.scan()
			f.submitScans(s)
			c.change(f, &f.plan.Spec.Retirement.Scans[0])
			f.plan.Spec.Retirement.Digest = f.plan.Spec.Retirement.ComputeDigest(provider)
			in := f.input()
			for _, change := range c.inputChanges {
				change(in)
			}
			f.evaluateInput(in)
			f.expectCondition(v1alpha1.ConditionRetired, isFalse, cmp.Or(c.reason, assess.ReasonApproved), c.wantInMessage)
		})
	}
}

// An etcd cluster dedicated to Events need not contain the active key, but is still checked for old
// versions.
func TestAdditionalEtcdScanIsValidated(t *testing.T) {
	checkGoldenMessages(t)
	f := newSettledFixture(t)
	events := retirement.Scan{Revision: 20, AfterRevision: 10}
	f.submitScans(f.scan(), events)
	f.evaluate()
	f.expectApplyOn("cp-1")
	events.Needs = []retirement.ScanNeed{secretsUsing("kms", "", 1, 3, 0)}
	f.submitScans(f.scan(), events)
	f.evaluate()
	f.expectCondition(v1alpha1.ConditionRetired, isFalse, assess.ReasonOldVersionsInUse, "version 1 (3 secrets)")
}

// If Secrets are in a separate etcd cluster, a resource stored with the plan must be encrypted too.
func TestLocalScanMustContainActiveKey(t *testing.T) {
	checkGoldenMessages(t)
	f := newSettledFixture(t)
	local := f.scan()
	secrets := retirement.Scan{Revision: 20, AfterRevision: 10, Needs: local.Needs}
	local.Needs = nil
	f.submitScans(local, secrets)
	f.evaluate()
	f.expectCondition(v1alpha1.ConditionRetired, isFalse, assess.ReasonActiveKeyNotFound, "kmsrotationplans.kms.baokms.io")
	local = f.scan()
	local.Needs[0].Resource = "kms.baokms.io/kmsrotationplans"
	f.submitScans(local, secrets)
	f.evaluate()
	f.expectApplyOn("cp-1")
}

// The plan must still warn about the other provider before a minimum version is raised.
func TestOtherProvidersDoNotBlockRetirement(t *testing.T) {
	checkGoldenMessages(t)
	f := newSettledFixture(t)
	s := f.scan()
	s.Needs = append(s.Needs, secretsUsing("other-kms", "other", 1, 1, 0))
	f.submitScans(s)
	f.evaluate()
	for _, m := range f.nodes {
		m.retire(3)
	}
	f.advance(30 * time.Second)
	f.expectNext(v1alpha1.ActionNone, v1alpha1.WaitingForNothing)
	f.expectCondition(v1alpha1.ConditionMinimumSafe, isUnknown, assess.ReasonOtherProvidersFound, "other-kms", "min_decryption_version")
}

func TestScanRevisionFollowsEncryptionMinimum(t *testing.T) {
	f := newSettledFixture(t)
	first := f.plan.Status.EncryptionMinimum.Revision
	if first == 0 || first > f.revision {
		t.Fatalf("encryptionMinimum.revision = %d, want between 1 and %d", first, f.revision)
	}
	f.advance(time.Hour)
	if got := f.plan.Status.EncryptionMinimum.Revision; got != first {
		t.Errorf("encryptionMinimum.revision changed from %d to %d", first, got)
	}
	f.minEncryptionVersion = 2
	f.advance(time.Minute)
	if r := f.plan.Status.EncryptionMinimum; r.Settled || r.Revision != 0 {
		t.Errorf("evidence bounds were not cleared after lowering min_encryption_version: %+v", r)
	}
	f.minEncryptionVersion = 3
	f.advance(6 * time.Minute)
	if got := f.plan.Status.EncryptionMinimum.Revision; got <= first {
		t.Errorf("encryptionMinimum.revision = %d after raising the minimum again, want above %d", got, first)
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
	f.submitScans(before)
	f.advance(time.Minute)
	f.expectCondition(v1alpha1.ConditionRetired, isFalse, assess.ReasonScanTooOld)
	f.advance(5 * time.Minute)
	f.approve()
	f.expectApplyOn("cp-1")
}

// Under random scans, a retirement is approved only if its scan is recent and free of old versions.
func TestApprovedScansNeverContainOldVersions(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		f := newSettledFixture(t)
		f.approve()
		f.expectApplyOn("cp-1")
		s := f.scan()
		for range rapid.IntRange(0, 2).Draw(t, "needs") {
			s.Needs = append(s.Needs, secretsUsing(rapid.SampledFrom([]string{"kms", "old-kms"}).Draw(t, "name"),
				rapid.SampledFrom([]string{"", "other"}).Draw(t, "key"), rapid.Int32Range(1, 3).Draw(t, "version"),
				rapid.Int64Range(0, 1).Draw(t, "live"), rapid.Int64Range(0, 1).Draw(t, "retained")))
		}
		age := rapid.SampledFrom([]int64{0, 0, 0, 20}).Draw(t, "age")
		s.Revision -= age
		s.Unknown = rapid.SampledFrom([]int64{0, 0, 0, 1}).Draw(t, "unknown")
		f.applyRandomEvent(t)
		f.submitScans(s)
		old := slices.ContainsFunc(s.Needs, func(n retirement.ScanNeed) bool {
			ours := n.ProviderName == "kms" || n.KeyIDHash == keyHash("", int(n.TransitVersion))
			return ours && n.TransitVersion < 3 && n.Live+n.Retained > 0
		})
		if f.advance(time.Minute).Retirement.State == v1alpha1.ApprovalApproved && (old || s.Unknown > 0 || age > 0) {
			t.Fatalf("approved invalid scan %+v", s)
		}
	})
}

// Missing reports must not invalidate scans that the digest already covers.
func TestScansAreNotRevalidatedAfterApproval(t *testing.T) {
	f := newApprovedFixture(t)
	in := f.input()
	clear(in.Reports)
	f.evaluateInput(in)
	f.expectCondition(v1alpha1.ConditionRetired, isFalse, assess.ReasonApproved)
}
