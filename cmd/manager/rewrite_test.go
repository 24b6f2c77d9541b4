package main

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/cli"
)

func TestResolveResources(t *testing.T) {
	served := []*metav1.APIResourceList{{GroupVersion: "v1",
		APIResources: []metav1.APIResource{{Name: "services", Verbs: metav1.Verbs{"list", "patch"}}}}}
	if got, err := resolveResources([]string{"services/specs", "services"}, served); err != nil || len(got) != 1 {
		t.Errorf("two names for one resource resolved to %v, %v; want one resource", got, err)
	}
	if _, err := resolveResources([]string{"services", "things"}, served); err == nil {
		t.Error("an unknown resource did not cause an error")
	}
}

// newLocalReport returns a current report of provider "a" that a Node owns.
func newLocalReport(node, keyIDHash string) v1alpha1.KMSNodeReport {
	return v1alpha1.KMSNodeReport{
		ObjectMeta: metav1.ObjectMeta{OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: node}}},
		Spec:       v1alpha1.KMSNodeReportSpec{ProviderName: "a", NodeName: node},
		Status: v1alpha1.KMSNodeReportStatus{
			ObservedAt: new(metav1.Now()),
			Report:     &report.NodeReport{ActiveKey: &report.Key{KeyIDHash: keyIDHash}},
		},
	}
}

func TestRewriteIsBlockedByPlansAndReports(t *testing.T) {
	type (
		plans   = []v1alpha1.KMSRotationPlan
		reports = []v1alpha1.KMSNodeReport
	)
	now := time.Now()
	settling := newPlan("a", 2, v1alpha1.WaitingForTime, v1alpha1.ConditionReconciling)
	safe := newPlan("a", 2, v1alpha1.WaitingForNothing, v1alpha1.ConditionRewriteSafe)
	safe.Status.ActiveKeyIDHash = "key-2"
	excluding := safe
	excluding.Spec.Nodes.Except = []string{"cp-3"}

	settled, promoted, pending := newLocalReport("cp-1", "key-2"), newLocalReport("cp-2", "key-3"), newLocalReport("cp-3", "key-2")
	pending.Status.Report.Rotation.Pending = &report.Pending{}
	remote, expired := pending, pending
	remote.OwnerReferences = nil
	expired.Status.ObservedAt = &metav1.Time{Time: now.Add(-time.Hour)}

	for _, c := range []struct {
		name    string
		plans   plans
		reports reports
		blocker string
	}{
		{"settled", plans{safe}, reports{settled}, ""},
		{"settling", plans{settling}, reports{settled}, "KMSRotationPlan a"},
		{"no reports", plans{settling}, nil, "KMSRotationPlan a"},
		{"status predates a rotation", plans{safe}, reports{settled, pending}, "cp-3"},
		{"status predates a promotion", plans{safe}, reports{promoted}, "cp-2"},
		{"excluded node", plans{excluding}, reports{settled, pending}, ""},
		{"another cluster", plans{settling}, reports{remote}, ""},
		{"pending without a plan", nil, reports{pending}, "cp-3"},
		{"different keys without a plan", nil, reports{settled, promoted}, "cp-2"},
		{"expired report without a plan", nil, reports{settled, expired}, ""},
	} {
		got := strings.Join(selectLocalProviders(c.plans, c.reports).findBlockers(now), "\n")
		if (got == "") != (c.blocker == "") || !strings.Contains(got, c.blocker) {
			t.Errorf("%s: blockers = %q, want %q", c.name, got, c.blocker)
		}
	}
}

func TestRewriteIsRecordedUnderNamesFromPlan(t *testing.T) {
	verbs := metav1.Verbs{"list", "patch"}
	served := []*metav1.APIResourceList{{GroupVersion: "v1",
		APIResources: []metav1.APIResource{{Name: "services", Verbs: verbs}, {Name: "secrets", Verbs: verbs}}}}
	rewritten, err := resolveResources([]string{"services"}, served)
	if err != nil {
		t.Fatal(err)
	}
	plan := &v1alpha1.KMSRotationPlan{}
	plan.Spec.Rewrite = &v1alpha1.Rewrite{Resources: []string{"secrets", "services/specs", "things"}}
	if got, want := nameResources(plan, rewritten, served), []string{"services/specs"}; !slices.Equal(got, want) {
		t.Errorf("recorded resources = %q, want %q", got, want)
	}
}

func TestRewriteFailsIfDiscoveryIsEmpty(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Write([]byte("{}"))
	}))
	defer server.Close()
	result := execute(t, nil, "rewrite", "secrets", "--kubeconfig", writeKubeconfig(t, server.URL))
	if result.code != cli.ExitRuntime || !strings.Contains(result.stderr, "no resources") {
		t.Errorf("exit code %d, stderr %q", result.code, result.stderr)
	}
}
