package planclient

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/rewrite"
)

// newLocalReport returns a current report of provider "a" that a Node owns.
func newLocalReport(node, keyIDHash string) v1alpha1.KMSNodeReport {
	return v1alpha1.KMSNodeReport{
		ObjectMeta: metav1.ObjectMeta{Name: "a." + node, OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: node}}},
		Spec:       v1alpha1.KMSNodeReportSpec{ProviderName: "a", NodeName: node},
		Status: v1alpha1.KMSNodeReportStatus{
			ObservedAt: new(metav1.Now()),
			Report:     &report.NodeReport{ActiveKey: &report.Key{KeyIDHash: keyIDHash}},
		},
	}
}

func TestRewriteIsBlockedByPlansAndReports(t *testing.T) {
	now := time.Now()
	settling := newPlan("a", 2, v1alpha1.WaitingForTime, v1alpha1.ConditionReconciling)
	safe := newPlan("a", 2, v1alpha1.WaitingForNothing, v1alpha1.ConditionRewriteSafe)
	safe.Status.ActiveKeyIDHash = "key-2"
	excluding := safe
	excluding.Spec.Nodes.Except = []string{"cp-3"}

	settled, promoted, pending := newLocalReport("cp-1", "key-2"), newLocalReport("cp-2", "key-3"), newLocalReport("cp-3", "key-2")
	pending.Status.Report.Rotation.Pending = &report.Pending{}
	remote, expired := pending, pending
	unowned := promoted
	remote.OwnerReferences, unowned.OwnerReferences = nil, nil
	expired.Status.ObservedAt = &metav1.Time{Time: now.Add(-time.Hour)}
	stale, starting := safe, pending
	stale.Generation++
	starting.Status.Report = &report.NodeReport{}

	for _, c := range []struct {
		name    string
		plans   plans
		reports reports
		blocker string
	}{
		{"settled", plans{safe}, reports{settled}, ""},
		{"settling", plans{settling}, reports{settled}, "KMSRotationPlan a"},
		{"stale status", plans{stale}, reports{settled}, "KMSRotationPlan a"},
		{"node without a key", plans{safe}, reports{settled, starting}, ""},
		{"no plans or reports", nil, nil, ""},
		{"no reports", plans{settling}, nil, "KMSRotationPlan a"},
		{"status predates a rotation", plans{safe}, reports{settled, pending}, "cp-3"},
		{"status predates a promotion", plans{safe}, reports{promoted}, "cp-2"},
		{"excluded node", plans{excluding}, reports{settled, pending}, ""},
		{"another cluster", plans{settling}, reports{remote}, ""},
		{"no Node owns the report of the API server's key", plans{settling}, reports{unowned}, "KMSRotationPlan a"},
		{"pending without a plan", nil, reports{pending}, "cp-3"},
		{"different keys without a plan", nil, reports{settled, promoted}, "cp-2"},
		{"expired report without a plan", nil, reports{settled, expired}, ""},
	} {
		got := strings.Join(dropRemoteProviders(c.plans, c.reports, map[string]string{"provider": "key-3"}).findBlockers(now), "\n")
		if (got == "") != (c.blocker == "") || !strings.Contains(got, c.blocker) {
			t.Errorf("%s: blockers = %q, want %q", c.name, got, c.blocker)
		}
	}
}

// The rewrite command and `status --require RewriteSafe` must exit with the same code.
func TestRewriteRefusalIsUnknownOnlyWithoutAnswer(t *testing.T) {
	settling := newPlan("a", 2, v1alpha1.WaitingForTime, v1alpha1.ConditionReconciling)
	stale := newPlan("b", 2, v1alpha1.WaitingForNothing, v1alpha1.ConditionRewriteSafe)
	stale.Generation++
	for name, c := range map[string]struct {
		plans       plans
		wantUnknown bool
	}{
		"stale":              {plans{stale}, true},
		"settling":           {plans{settling}, false},
		"stale and settling": {plans{stale, settling}, false},
	} {
		err := rotationState{plans: c.plans}.checkRewriteSafe(time.Now())
		if !IsRefusal(err) || errors.Is(err, ErrUnknown) != c.wantUnknown {
			t.Errorf("%s: error = %v, want a refusal with unknown = %t", name, err, c.wantUnknown)
		}
	}
}

// The manager does not count a report from the future as valid. The gate must still consider it,
// because it is the only sign of a rotation if the node's clock is ahead or the user's is behind.
func TestPendingVersionBlocksRewriteUntilReportExpires(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		name        string
		maxAge, age time.Duration
		refusal     string
	}{
		{"younger than the default", 0, 3*time.Minute - time.Second, "cp-1"},
		{"as old as the default", 0, 3 * time.Minute, ""},
		{"younger than reportMaxAge", time.Hour, time.Hour - time.Second, "cp-1"},
		{"as old as reportMaxAge", time.Minute, time.Minute, ""},
		{"negative reportMaxAge means the default", -time.Minute, time.Minute, "cp-1"},
		{"from the future", time.Minute, -time.Hour, "cp-1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			plan := newPlan("a", 2, v1alpha1.WaitingForNothing, v1alpha1.ConditionRewriteSafe)
			plan.Spec.ReportMaxAge.Duration = c.maxAge
			pending := newLocalReport("cp-1", "key-2")
			pending.Status.Report.Rotation.Pending = &report.Pending{}
			pending.Status.ObservedAt.Time = now.Add(-c.age)
			assertRefusal(t, rotationState{plans{plan}, reports{pending}}.checkRewriteSafe(now), c.refusal)
		})
	}
}

func TestRewriteIsRecordedUnderNamesFromPlan(t *testing.T) {
	verbs := metav1.Verbs{"list", "patch"}
	served := []*metav1.APIResourceList{{GroupVersion: "v1",
		APIResources: []metav1.APIResource{{Name: "services", Verbs: verbs}, {Name: "secrets", Verbs: verbs}}}}
	rewritten, err := rewrite.ResolveResources([]string{"services"}, served)
	if err != nil {
		t.Fatal(err)
	}
	plan := &v1alpha1.KMSRotationPlan{}
	plan.Spec.Rewrite = &v1alpha1.Rewrite{Resources: []string{"secrets", "services/specs", "things"}}
	if got, want := nameResources(plan, rewritten, served), []string{"services/specs"}; !slices.Equal(got, want) {
		t.Errorf("recorded resources = %q, want %q", got, want)
	}
}
