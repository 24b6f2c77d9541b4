package manager

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/onsi/gomega"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/test/framework/managertest"
)

// isStatusPatch reports whether r patches the status of the named plan.
func isStatusPatch(r *http.Request, plan string) bool {
	return r.Method == http.MethodPatch && strings.HasSuffix(r.URL.Path, "/kmsrotationplans/"+plan+"/status")
}

// The manager must not write a status that it computed from an outdated plan.
func TestConflictTriggersReevaluation(t *testing.T) {
	t.Parallel()
	f := managertest.NewFleet(t)
	p := f.CreatePlan("plan", 1, nil)
	f.WriteReport(f.NodeName(1), f.HealthyStatus(3, 7))
	rec, target := &managertest.RequestRecorder{}, p.Name
	var once sync.Once
	rec.Intercept = func(r *http.Request) *http.Response {
		if isStatusPatch(r, target) {
			once.Do(func() {
				// The spec changes after it was read and before the status is written.
				change := []byte(`{"spec":{"nodes":{"names":["absent"]}}}`)
				o := &v1alpha1.KMSRotationPlan{ObjectMeta: metav1.ObjectMeta{Name: target}}
				if err := managertest.Env.Client.Patch(context.Background(), o, client.RawPatch("application/merge-patch+json", change)); err != nil {
					t.Error(err)
				}
			})
		}
		return nil
	}
	f.StartManager(rec.WrapConfig(managertest.Env.RESTConfig()), nil)
	s := f.WaitForStatus(p, func(g gomega.Gomega, s v1alpha1.KMSRotationPlanStatus) {
		g.Expect(managertest.ConditionState(s, v1alpha1.ConditionConverged)).To(gomega.Equal("False NodesNotReporting"))
	})
	if len(s.History) != 0 {
		t.Errorf("history = %+v, which comes from the outdated plan", s.History)
	}
	var statusCodes []int
	for _, e := range rec.RecordedRequests() {
		if e.Resource == "kmsrotationplans/status" {
			statusCodes = append(statusCodes, e.Status)
		}
	}
	// A stale cache can cause additional conflicts.
	if len(statusCodes) < 2 || statusCodes[0] != http.StatusConflict || !slices.Contains(statusCodes[1:], http.StatusOK) {
		t.Errorf("status writes returned %v, want a conflict followed by a success", statusCodes)
	}
	for _, e := range listPlanEvents(t, p) {
		if e == "Normal Converged" {
			t.Error("manager emitted an Event for a status that it failed to write")
		}
	}
}

// A manager that starts before the CRDs are installed reconciles plans once they are available.
func TestManagerWaitsForCRDs(t *testing.T) {
	t.Parallel()
	f := managertest.NewFleet(t)
	p := f.CreatePlan("plan", 1, nil)
	f.WriteReport(f.NodeName(1), f.HealthyStatus(3, 7))
	var mu sync.Mutex
	hidden, rejected := true, 0
	rec := &managertest.RequestRecorder{Intercept: func(r *http.Request) *http.Response {
		mu.Lock()
		defer mu.Unlock()
		if !hidden || !strings.HasPrefix(r.URL.Path, "/apis/"+v1alpha1.GroupVersion.Group) {
			return nil
		}
		rejected++
		return &http.Response{StatusCode: http.StatusNotFound, Header: http.Header{}, Request: r,
			Body: io.NopCloser(strings.NewReader("404 page not found"))}
	}}
	f.StartManager(rec.WrapConfig(managertest.Env.RESTConfig()), nil)
	managertest.Eventually(t, func(g gomega.Gomega) {
		mu.Lock()
		defer mu.Unlock()
		g.Expect(rejected).To(gomega.BeNumerically(">", 0))
		hidden = false
	})
	f.WaitForPhase(p, v1alpha1.Steady)
}
