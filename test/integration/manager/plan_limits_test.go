package manager

import (
	"strings"
	"testing"

	"github.com/onsi/gomega"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
	"github.com/baokms/baokms/test/framework/managertest"
)

// expectNotEvaluated checks that every condition reports why the plan was not evaluated.
func expectNotEvaluated(g gomega.Gomega, s v1alpha1.KMSRotationPlanStatus, reason, detail string) {
	g.Expect(s.Conditions).To(gomega.HaveLen(9))
	for _, c := range s.Conditions {
		want := metav1.ConditionUnknown
		switch c.Type {
		case v1alpha1.ConditionReconciling:
			continue
		case v1alpha1.ConditionStalled:
			want = metav1.ConditionTrue
		case v1alpha1.ConditionReady:
			want = metav1.ConditionFalse
		}
		g.Expect([]any{c.Status, c.Reason}).To(gomega.Equal([]any{want, reason}), c.Type)
		g.Expect(c.Message).To(gomega.ContainSubstring(detail))
	}
	g.Expect(s.Nodes).To(gomega.BeEmpty())
	g.Expect(s.ConvergedSince).To(gomega.BeNil())
}

// A plan whose status exceeds the etcd size limit reports StatusTooLarge and does not block other
// plans. Like TestLargestReport, this test is too CPU-intensive to run in parallel.
func TestStatusTooLarge(t *testing.T) {
	const nodes, size = 2, 900_000 // The total exceeds etcd's limit of 1.5 MiB.
	f := managertest.NewFleet(t)
	oversized := f.CreatePlan("oversized", nodes, func(s *v1alpha1.KMSRotationPlanSpec) { s.Nodes.Except = []string{f.NodeName(nodes + 1)} })
	small := f.CreatePlan("small", 0, func(s *v1alpha1.KMSRotationPlanSpec) {
		s.Nodes = v1alpha1.NodeSet{Names: []string{f.NodeName(nodes + 1)}, Except: f.NodeNames(nodes)}
	})
	f.WriteReport(f.NodeName(nodes+1), f.HealthyStatus(3, 7))
	for _, n := range f.NodeNames(nodes) {
		// The reason is unrealistic, but the schema accepts it.
		status := f.HealthyStatus(3, 7)
		status.Report.Readiness = report.Readiness{Reasons: []string{strings.Repeat("r", size)}}
		f.WriteReport(n, status)
	}
	rec := &managertest.RequestRecorder{}
	f.StartManager(rec.WrapConfig(managertest.Env.RESTConfig()), nil)
	f.WaitForStatus(oversized, func(g gomega.Gomega, s v1alpha1.KMSRotationPlanStatus) {
		expectNotEvaluated(g, s, assess.ReasonStatusTooLarge, "2 nodes")
	})
	f.WaitForPhase(small, v1alpha1.Steady)
	// Retries must be limited, because a rejected write is as expensive as a successful one.
	rejected := 0
	for _, e := range rec.RecordedRequests() {
		if e.Resource == "kmsrotationplans/status" && e.Status >= 400 && e.Status != 409 {
			rejected++
		}
	}
	if rejected < 1 || rejected > 3 {
		t.Errorf("API server rejected the status %d times, want 1 to 3", rejected)
	}
	for _, n := range f.NodeNames(nodes) {
		f.WriteReport(n, f.HealthyStatus(3, 7))
	}
	f.WaitForPhase(oversized, v1alpha1.Steady)
}
