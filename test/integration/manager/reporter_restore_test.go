package manager

import (
	"testing"
	"time"

	"github.com/onsi/gomega"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework/managertest"
)

// The reporter completely replaces a status from another writer, such as a restore, without failing
// on field ownership conflicts.
func TestReporterReplacesRestoredStatus(t *testing.T) {
	t.Parallel()
	applyReporterRBAC(t)
	provider, node := managertest.UniqueName(t, "provider"), managertest.UniqueName(t, "cp-1")
	failedPlan := func(before int32) v1alpha1.NodeRetirement {
		return v1alpha1.NodeRetirement{BeforeVersion: before, Problem: managertest.LoadDocument[report.Problem](t, "problem.json")}
	}
	restore := func() {
		t.Helper()
		old := v1alpha1.KMSNodeReportStatus{
			ObservedAt: &metav1.Time{Time: time.Now().Add(-time.Hour)}, Report: managertest.LoadDocument[report.NodeReport](t, "node-rotating.json"),
			RetirementPlans: []v1alpha1.NodeRetirement{failedPlan(2), failedPlan(3)},
			Conditions:      []metav1.Condition{newCondition(v1alpha1.ConditionProviderReachable, metav1.ConditionFalse)},
		}
		old.Report.Provider.Name = provider
		if old.Report.Rotation.Pending == nil {
			t.Fatalf("fixture has no pending rotation: %+v", old.Report.Rotation)
		}
		// The reporter may write between the read and the update.
		managertest.Eventually(t, func(g gomega.Gomega) {
			o := managertest.EmptyReport(node, provider)
			g.Expect(managertest.Env.Client.Get(t.Context(), client.ObjectKeyFromObject(o), o)).To(gomega.Succeed())
			o.Status = old
			g.Expect(managertest.Env.Client.Status().Update(t.Context(), o, client.FieldOwner("restore"))).To(gomega.Succeed())
		})
	}
	waitForCurrentStatus := func(want ...int32) {
		t.Helper()
		waitForReport(t, node, func(g gomega.Gomega, o *v1alpha1.KMSNodeReport) {
			expectReachable(g, o, metav1.ConditionTrue, "Responding")
			g.Expect(time.Since(o.Status.ObservedAt.Time)).To(gomega.BeNumerically("<", poll.Timeout))
			g.Expect(o.Status.Report.Rotation).To(gomega.Equal(report.Rotation{State: report.RotationActive}))
			var got []int32
			for _, p := range o.Status.RetirementPlans {
				got = append(got, p.BeforeVersion)
				g.Expect(p.Problem).To(gomega.BeNil())
				g.Expect(p.Plan.StateHash).To(gomega.Equal(o.Status.Report.Registry.StateHash))
			}
			g.Expect(got).To(gomega.Equal(want))
		})
	}
	managertest.CreateObject(t, managertest.EmptyReport(node, provider))
	restore()
	socket := newReportSocket(t, provider)
	r := runReporter(t, node, socket, newReporterConfig(t, node))
	waitForCurrentStatus(2)
	// Repeat the restore while the reporter is running.
	restore()
	waitForCurrentStatus(2)
	socket.mu.Lock()
	socket.nodeReport.Snapshots[0].State = report.SnapshotRemoved
	socket.mu.Unlock()
	waitForCurrentStatus()
	restore()
	waitForCurrentStatus()
	for _, line := range warningLines(r.log) {
		t.Errorf("unexpected warning: %s", line)
	}
}

// A status field that another field manager owns must not cause a write on every poll.
func TestReporterIgnoresUnownedFields(t *testing.T) {
	t.Parallel()
	applyReporterRBAC(t)
	provider, node := managertest.UniqueName(t, "provider"), managertest.UniqueName(t, "cp-1")
	o := managertest.CreateObject(t, managertest.EmptyReport(node, provider))
	o.Status.Conditions = []metav1.Condition{newCondition(v1alpha1.ConditionAPIServerReadable, metav1.ConditionTrue)}
	if err := managertest.Env.Client.Status().Update(t.Context(), o, client.FieldOwner("restore")); err != nil {
		t.Fatal(err)
	}
	rec := &managertest.RequestRecorder{}
	socket := newReportSocket(t, provider)
	started := time.Now()
	runReporter(t, node, socket, rec.WrapConfig(newReporterConfig(t, node)))
	waitForReport(t, node, func(g gomega.Gomega, o *v1alpha1.KMSNodeReport) { g.Expect(o.Status.Report).NotTo(gomega.BeNil()) })
	poll.Until(t, "40 polls of the report socket", func() bool { return socket.requests.Load() >= 40 })
	writes := 0
	for _, e := range rec.RecordedRequests() {
		if e.Verb == "patch" {
			writes++
		}
	}
	// Heartbeats account for one write per second.
	if limit := 16 + int(time.Since(started).Seconds()); writes > limit {
		t.Errorf("got %d writes in 40 polls, want at most %d", writes, limit)
	}
}
