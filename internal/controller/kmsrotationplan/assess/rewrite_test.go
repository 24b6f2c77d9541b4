package assess_test

import (
	"slices"
	"testing"
	"time"

	storagemigrationv1 "k8s.io/api/storagemigration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

// withRewrite requests a rewrite in a cluster that supports migrations.
func (f *fixture) withRewrite() *fixture {
	f.plan.UID = "u1"
	f.plan.Spec.Rewrite = &v1alpha1.Rewrite{Start: v1alpha1.WhenSafe, Resources: []string{"secrets", "example.org/things"}}
	f.migrator.Resources = map[string]metav1.GroupResource{"secrets": {Resource: "secrets"},
		"example.org/things": {Group: "example.org", Resource: "things"}}
	return f
}

// createMigrations creates the migrations from the last evaluation and returns their names.
func (f *fixture) createMigrations() []string {
	var names []string
	for _, m := range f.out.Migrations {
		names = append(names, m.Name)
		f.migrator.Migrations = append(f.migrator.Migrations, storagemigrationv1.StorageVersionMigration{
			ObjectMeta: metav1.ObjectMeta{Name: m.Name}, Spec: storagemigrationv1.StorageVersionMigrationSpec{Resource: m.Resource}})
	}
	return names
}

// setMigrationCondition sets a condition on the i-th migration and advances time.
func (f *fixture) setMigrationCondition(i int, conditionType storagemigrationv1.MigrationConditionType, message string) {
	f.t.Helper()
	m := &f.migrator.Migrations[i]
	m.Status.Conditions = append(m.Status.Conditions, metav1.Condition{Type: string(conditionType), Status: isTrue, Message: message})
	f.advance(30 * time.Second)
}

// startMigrations advances until a rewrite is safe and creates both migrations.
func startMigrations(t testingT, f *fixture) *fixture {
	t.Helper()
	f.evaluate()
	f.expectCondition(v1alpha1.ConditionRewritten, isFalse, assess.ReasonNotSafe, "secrets", "example.org/things", "RewriteSafe")
	f.advance(5*time.Minute - time.Second)
	if created := f.createMigrations(); created != nil || f.plan.Status.Rewrite != nil {
		t.Fatalf("created migrations %q before RewriteSafe", created)
	}
	f.advance(time.Second)
	f.expectPhase(v1alpha1.RewriteSafe)
	if created := f.createMigrations(); len(created) != 2 || created[0] == created[1] {
		t.Fatalf("created migrations %q, want two distinct names", created)
	}
	return f
}

func TestRewriteLifecycle(t *testing.T) {
	checkGoldenMessages(t)
	f := startMigrations(t, newFixture(t).withRewrite())
	startedAt := f.now
	f.expectCondition(v1alpha1.ConditionRewritten, isFalse, assess.ReasonRewriting,
		"secrets", "example.org/things", "kube-controller-manager")
	if f.evaluate(); len(f.out.Migrations) != 0 {
		t.Errorf("requested existing migrations again: %v", f.out.Migrations)
	}
	f.setMigrationCondition(0, storagemigrationv1.MigrationRunning, "3/7 objects not yet migrated; transient error: no route")
	f.expectCondition(v1alpha1.ConditionRewritten, isFalse, assess.ReasonRewriting, "secrets", "example.org/things")
	f.expectCondition(v1alpha1.ConditionReady, isFalse, string(v1alpha1.RewriteSafe), "secrets")
	f.setMigrationCondition(0, storagemigrationv1.MigrationSucceeded, "done")
	f.setMigrationCondition(1, storagemigrationv1.MigrationSucceeded, "done")
	ended := f.now
	f.advance(time.Minute)
	f.expectCondition(v1alpha1.ConditionRewritten, isUnknown, assess.ReasonRewriteUnverified,
		"`bao-kms-manager evidence`", "2026-11-30T06:05:00Z", "2026-11-30T06:06:30Z")
	f.expectCondition(v1alpha1.ConditionReady, isTrue, string(v1alpha1.RewriteSafe))
	r := f.plan.Status.Rewrite
	if !r.StartedAt.Time.Equal(startedAt) || !r.EndedAt.Time.Equal(ended) || len(r.Resources) != 2 ||
		r.Resources[0] != (v1alpha1.ResourceRewrite{Resource: "secrets", Migration: f.migrator.Migrations[0].Name,
			State: v1alpha1.MigrationSucceeded, Message: "done"}) {
		t.Errorf("unexpected rewrite status %+v", r)
	}

	// Neither deleting the migrations nor restarting the settle timer repeats the rewrite.
	f.migrator.Migrations = nil
	f.advance(5*time.Minute, "cp-2")
	f.advance(10 * time.Minute)
	f.expectCondition(v1alpha1.ConditionRewritten, isUnknown, assess.ReasonRewriteUnverified)
	if created := f.createMigrations(); created != nil {
		t.Errorf("re-created successful migrations %q", created)
	}
}

// Each new key and each new evidenceFrom requires its own migrations.
func TestRewriteRunsOncePerTrigger(t *testing.T) {
	checkGoldenMessages(t)
	f := startMigrations(t, newFixture(t).withRewrite())
	expectNewRewrite := func(trigger string) {
		t.Helper()
		for i := range f.migrator.Migrations {
			f.setMigrationCondition(i, storagemigrationv1.MigrationSucceeded, "")
		}
		f.expectCondition(v1alpha1.ConditionRewritten, isUnknown, assess.ReasonRewriteUnverified)
		before := f.migrator.Migrations
		switch trigger {
		case "rotation":
			for _, m := range f.nodes {
				m.active = 4
			}
		case "retirement request":
			f.withRetirement(4)
		case "lowered minimum":
			f.minEncryptionVersion = 0
			f.advance(30 * time.Second)
			f.minEncryptionVersion = 4
		}
		f.evaluate()
		f.expectCondition(v1alpha1.ConditionRewritten, isFalse, assess.ReasonNotSafe)
		if f.plan.Status.Rewrite != nil {
			t.Errorf("after the %s, rewrite status = %+v, want nil", trigger, f.plan.Status.Rewrite)
		}
		f.advance(5 * time.Minute)
		created := f.createMigrations()
		if len(created) != 2 ||
			slices.ContainsFunc(before,
				func(m storagemigrationv1.StorageVersionMigration) bool { return slices.Contains(created, m.Name) }) {
			t.Errorf("after the %s, created %q, want two new migrations", trigger, created)
		}
	}
	expectNewRewrite("rotation")
	expectNewRewrite("retirement request")
	expectNewRewrite("lowered minimum")
	for i := range f.migrator.Migrations {
		f.setMigrationCondition(i, storagemigrationv1.MigrationSucceeded, "")
	}
	from := f.plan.Status.Retirement.EvidenceFrom
	if f.plan.Status.Rewrite.StartedAt.Before(from) {
		t.Errorf("the rewrite started at %s, before evidenceFrom %s", f.plan.Status.Rewrite.StartedAt, from)
	}
	f.expectCondition(v1alpha1.ConditionReady, isFalse, string(v1alpha1.RewriteSafe),
		"spec.retirement.evidence.scans", from.UTC().Format(time.RFC3339))
	f.submitValidEvidence()
	f.expectCondition(v1alpha1.ConditionRewritten, isTrue, assess.ReasonRewriteVerified)
	f.expectCondition(v1alpha1.ConditionReady, isFalse, string(v1alpha1.AwaitingReview), "spec.retirement.approvedDigest")
}

func TestFailedMigrationIsRetriedOnlyAfterDeletion(t *testing.T) {
	checkGoldenMessages(t)
	f := startMigrations(t, newFixture(t).withRewrite())
	f.setMigrationCondition(0, storagemigrationv1.MigrationFailed, "3/7 not yet migrated\nthe webhook is gone.")
	f.expectCondition(v1alpha1.ConditionRewritten, isFalse, assess.ReasonRewriteFailed, "secrets",
		"`kubectl delete storageversionmigrations "+f.migrator.Migrations[0].Name+"`",
		"`bao-kms-manager rewrite secrets`", "example.org/things")
	f.setMigrationCondition(1, storagemigrationv1.MigrationSucceeded, "")
	f.advance(10 * time.Minute)
	if created := f.createMigrations(); created != nil || f.plan.Status.Rewrite.EndedAt == nil {
		t.Errorf("created %q with status %+v, want no retry and endedAt set", created, f.plan.Status.Rewrite)
	}
	failed := f.migrator.Migrations[0].Name
	f.migrator.Migrations = f.migrator.Migrations[1:]
	f.evaluate()
	if created := f.createMigrations(); !slices.Equal(created, []string{failed}) || f.plan.Status.Rewrite.EndedAt != nil {
		t.Errorf("created %q after the deletion, want %s and endedAt unset: %+v", created, failed, f.plan.Status.Rewrite)
	}
}

func TestRewriteInProgressWarnsWhenNoLongerSafe(t *testing.T) {
	checkGoldenMessages(t)
	for name, c := range map[string]struct {
		retirement    bool
		wantInMessage string
	}{
		"without a retirement": {false, "`bao-kms-manager evidence`"},
		"with a retirement":    {true, "below 3"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t).withRewrite()
			if c.retirement {
				f.withRetirement(3)
			}
			startMigrations(t, f)
			f.nodes["cp-2"].reasons = []string{"status_stale"}
			f.setMigrationCondition(0, storagemigrationv1.MigrationRunning, "")
			f.expectCondition(v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonNotConverged)
			f.expectCondition(v1alpha1.ConditionRewritten, isFalse, assess.ReasonRewriting, "RewriteSafe", c.wantInMessage)
		})
	}
}

func TestRewritePreconditions(t *testing.T) {
	checkGoldenMessages(t)
	for _, c := range []struct {
		name          string
		setup         func(*fixture)
		status        metav1.ConditionStatus
		reason        string
		wantInMessage []string
		wantCreated   int
	}{
		{"not requested", func(f *fixture) { f.plan.Spec.Rewrite = nil }, isUnknown, assess.ReasonNotRequested, nil, 0},
		{"no nodes", func(f *fixture) { f.nodes = map[string]*fakeNode{} }, isUnknown, assess.ReasonNoNodes, nil, 0},
		{"another cluster", func(f *fixture) { f.nodes["cp-2"].remote = true }, isFalse, assess.ReasonRemoteCluster,
			[]string{"cp-2", "`bao-kms-manager rewrite secrets example.org/things`", "kubeconfig", "spec.rewrite"}, 0},
		{"no API", func(f *fixture) { f.migrator.UnavailableReason = assess.ReasonNoMigrationAPI }, isFalse, assess.ReasonNoMigrationAPI,
			[]string{"1.37", "StorageVersionMigrator", "`bao-kms-manager rewrite secrets example.org/things`"}, 0},
		{"no RBAC permission", func(f *fixture) { f.migrator.UnavailableReason = assess.ReasonMigrationsUnreadable },
			isFalse, assess.ReasonMigrationsUnreadable, []string{"config/rbac"}, 0},
		{"an unknown resource", func(f *fixture) {
			delete(f.migrator.Resources, "example.org/things")
			f.migrator.ResourceErrors = map[string]string{"example.org/things": "example.org/things: the API server has no such resource"}
		}, isFalse, assess.ReasonInvalidResources, []string{"spec.rewrite.resources", "secrets"}, 1},
		{"too little space", func(f *fixture) {
			f.migrator.SpaceProblem = &assess.SpaceProblem{Reason: assess.ReasonInsufficientSpace, Cause: "etcd is full"}
		}, isFalse, assess.ReasonInsufficientSpace, []string{"etcd is full", "assumed", "spec.rewrite.etcdQuotaBytes"}, 0},
		{"unknown database size", func(f *fixture) {
			f.migrator.SpaceProblem = &assess.SpaceProblem{Reason: assess.ReasonEtcdSizeUnknown, Cause: "forbidden"}
		}, isFalse, assess.ReasonEtcdSizeUnknown, []string{"forbidden", "config/rbac"}, 0},
		{"an unrelated migration exists", func(f *fixture) {
			other := storagemigrationv1.StorageVersionMigration{ObjectMeta: metav1.ObjectMeta{Name: "secrets"},
				Spec: storagemigrationv1.StorageVersionMigrationSpec{Resource: metav1.GroupResource{Resource: "secrets"}}}
			other.Status.Conditions = []metav1.Condition{{Type: string(storagemigrationv1.MigrationSucceeded), Status: isTrue}}
			f.migrator.Migrations = append(f.migrator.Migrations, other)
		}, isFalse, assess.ReasonRewriting, []string{"secrets", "example.org/things", "`kubectl get storageversionmigrations`"}, 2},
		{"a plan that is being deleted", func(f *fixture) { f.plan.DeletionTimestamp = &metav1.Time{Time: f.now} },
			isFalse, assess.ReasonNotSafe, nil, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t).withRewrite()
			c.setup(f)
			f.evaluate()
			f.advance(5 * time.Minute)
			f.expectCondition(v1alpha1.ConditionRewritten, c.status, c.reason, c.wantInMessage...)
			if created := f.createMigrations(); len(created) != c.wantCreated {
				t.Errorf("created %q, want %d migrations", created, c.wantCreated)
			}
		})
	}
}

func TestRewriteStatusSurvivesListFailures(t *testing.T) {
	f := startMigrations(t, newFixture(t).withRewrite())
	f.setMigrationCondition(0, storagemigrationv1.MigrationRunning, "")
	previous := f.plan.Status.Rewrite.DeepCopy()
	expectPreserved := func(description string) {
		t.Helper()
		if r := f.plan.Status.Rewrite; r == nil || !r.StartedAt.Equal(previous.StartedAt) ||
			!slices.Equal(r.Resources, previous.Resources) {
			t.Errorf("%s: %+v, want %+v", description, r, previous)
		}
	}
	all := f.migrator.Migrations
	f.migrator.UnavailableReason, f.migrator.Migrations = assess.ReasonMigrationsUnreadable, nil
	f.evaluate()
	expectPreserved("migrations that cannot be listed")
	f.migrator.UnavailableReason, f.migrator.Migrations = "", all
	f.plan.Status = assess.NodesUnreadable(f.input()).Status
	expectPreserved("nodes that cannot be listed")
	f.advance(5 * time.Minute)
	expectPreserved("after recovery")
}
