package manager

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onsi/gomega"
	eventsv1 "k8s.io/api/events/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan"
	"github.com/baokms/baokms/test/framework/managertest"
)

// listPlanEvents returns the sorted types and reasons of a plan's Events.
func listPlanEvents(t *testing.T, p *v1alpha1.KMSRotationPlan) []string {
	t.Helper()
	list := &eventsv1.EventList{}
	if err := managertest.Env.Client.List(t.Context(), list, client.InNamespace("default")); err != nil {
		t.Fatal(err)
	}
	var all []string
	for _, e := range list.Items {
		if e.Regarding.UID != p.UID {
			continue
		}
		if e.ReportingController != kmsrotationplan.FieldOwner || e.Regarding.Kind != "KMSRotationPlan" ||
			e.Regarding.Name != p.Name || e.Note == "" {
			t.Errorf("Event has the wrong controller or object, or no note: %+v", e)
		}
		all = append(all, e.Type+" "+e.Reason)
	}
	slices.Sort(all)
	return all
}

// writeStatus updates a plan's status as another field manager, like a restore or a manual edit.
func writeStatus(f *managertest.Fleet, p *v1alpha1.KMSRotationPlan, change func(*v1alpha1.KMSRotationPlanStatus)) {
	f.T.Helper()
	err := retry.RetryOnConflict(retry.DefaultRetry, func() error {
		change(&managertest.GetObject(f.T, p).Status)
		return managertest.Env.Client.Status().Update(f.T.Context(), p, client.FieldOwner("other-writer"))
	})
	if err != nil {
		f.T.Fatal(err)
	}
}

// After another writer changes the status, the manager restores its own values, removes the extra
// ones, and then stops writing.
func TestManagerRevertsExternalStatus(t *testing.T) {
	t.Parallel()
	f := managertest.NewFleet(t)
	p := f.CreatePlan("plan", 1, nil)
	f.WriteReport(f.NodeName(1), f.HealthyStatus(3, 7))
	f.StartManager(managertest.Env.RESTConfig(), nil)
	f.WaitForPhase(p, v1alpha1.Steady)
	want := p.Status.DeepCopy()
	writeStatus(f, p, func(s *v1alpha1.KMSRotationPlanStatus) {
		s.Phase, s.ActiveTransitVersion, s.Summary = v1alpha1.Retiring, 9, nil
		s.Nodes = append(s.Nodes, v1alpha1.NodeStatus{Name: "ghost", Ready: true})
		s.Retirement = &v1alpha1.RetirementStatus{BeforeVersion: 3, Digest: "sha256:" + strings.Repeat("0", 64)}
		s.Conditions = append(s.Conditions,
			metav1.Condition{Type: "External", Status: metav1.ConditionTrue, Reason: "ByHand", LastTransitionTime: metav1.Now()})
	})
	f.WaitForStatus(p, func(g gomega.Gomega, s v1alpha1.KMSRotationPlanStatus) {
		want.ValidUntil = s.ValidUntil // It depends on the evaluation time.
		g.Expect(equality.Semantic.DeepEqual(s, *want)).To(gomega.BeTrue(), "%+v", s)
	})
	for _, m := range p.ManagedFields {
		if m.Subresource == "status" &&
			(m.Manager != kmsrotationplan.FieldOwner || m.Operation != metav1.ManagedFieldsOperationApply) &&
			strings.Contains(m.FieldsV1.GetRawString(), "ghost") {
			t.Errorf("%s still owns the extra node through an %s operation", m.Manager, m.Operation)
		}
	}
	waitForNoWrites(f, p)
}

// waitForNoWrites waits until the plan has been unchanged for one second.
func waitForNoWrites(f *managertest.Fleet, p *v1alpha1.KMSRotationPlan) {
	f.T.Helper()
	version, since := managertest.GetObject(f.T, p).ResourceVersion, time.Now()
	managertest.Eventually(f.T, func(g gomega.Gomega) {
		if v := managertest.GetObject(f.T, p).ResourceVersion; v != version {
			version, since = v, time.Now()
		}
		g.Expect(time.Since(since)).To(gomega.BeNumerically(">", time.Second))
	})
}

// Losing convergence must reset the settle period even if another field manager co-owns its
// timestamps, as happens when a plan is restored with its status.
func TestRestoredSettlePeriodIsReset(t *testing.T) {
	t.Parallel()
	f := managertest.NewFleet(t)
	p := f.CreatePlan("plan", 1, nil)
	f.WriteReport(f.NodeName(1), f.HealthyStatus(3, 7))
	stop := f.StartManager(managertest.Env.RESTConfig(), nil)
	f.WaitForPhase(p, v1alpha1.Steady)
	stop()
	own := managertest.GetObject(t, p).Status.DeepCopy()
	if err := managertest.Env.Client.Delete(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	p.ObjectMeta = metav1.ObjectMeta{Name: p.Name}
	managertest.CreateObject(t, p)
	writeStatus(f, p, func(s *v1alpha1.KMSRotationPlanStatus) { *s = *own })
	f.StartManager(managertest.Env.RESTConfig(), nil)
	unhealthy := f.HealthyStatus(3, 8)
	unhealthy.Report.Readiness.Ready, unhealthy.Report.Readiness.Reasons = false, []string{"status_stale"}
	f.WriteReport(f.NodeName(1), unhealthy)
	s := f.WaitForStatus(p, func(g gomega.Gomega, s v1alpha1.KMSRotationPlanStatus) {
		g.Expect(managertest.ConditionState(s, v1alpha1.ConditionRewriteSafe)).To(gomega.Equal("False NotConverged"))
		g.Expect(s.ConvergedSince).To(gomega.BeNil())
	})
	if s.RewriteSafeAfter != nil {
		t.Errorf("rewriteSafeAfter = %v after losing convergence, want nil", s.RewriteSafeAfter)
	}
	waitForNoWrites(f, p)
}
