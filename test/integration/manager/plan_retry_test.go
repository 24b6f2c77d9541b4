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
)

// isStatusPatch reports whether r patches the status of the named plan.
func isStatusPatch(r *http.Request, plan string) bool {
	return r.Method == http.MethodPatch && strings.HasSuffix(r.URL.Path, "/kmsrotationplans/"+plan+"/status")
}

// The manager must not write a status that it computed from an outdated plan.
func TestConflictTriggersReevaluation(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	p := f.createPlan("plan", 1, nil)
	f.writeReport(f.nodeName(1), f.healthyStatus(3, 7))
	rec, target := &requestRecorder{}, p.Name
	var once sync.Once
	rec.intercept = func(r *http.Request) *http.Response {
		if isStatusPatch(r, target) {
			once.Do(func() {
				// The spec changes after it was read and before the status is written.
				change := []byte(`{"spec":{"nodes":{"names":["absent"]}}}`)
				o := &v1alpha1.KMSRotationPlan{ObjectMeta: metav1.ObjectMeta{Name: target}}
				if err := env.client.Patch(context.Background(), o, client.RawPatch("application/merge-patch+json", change)); err != nil {
					t.Error(err)
				}
			})
		}
		return nil
	}
	f.startManager(rec.wrapConfig(env.api.RESTConfig()), nil)
	s := f.waitForStatus(p, func(g gomega.Gomega, s v1alpha1.KMSRotationPlanStatus) {
		g.Expect(conditionState(s, v1alpha1.ConditionConverged)).To(gomega.Equal("False NodesNotReporting"))
	})
	if len(s.History) != 0 {
		t.Errorf("history = %+v, which comes from the outdated plan", s.History)
	}
	var statusCodes []int
	for _, e := range rec.recordedRequests() {
		if e.resource == "kmsrotationplans/status" {
			statusCodes = append(statusCodes, e.status)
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
	f := newFleet(t)
	p := f.createPlan("plan", 1, nil)
	f.writeReport(f.nodeName(1), f.healthyStatus(3, 7))
	var mu sync.Mutex
	hidden, rejected := true, 0
	rec := &requestRecorder{intercept: func(r *http.Request) *http.Response {
		mu.Lock()
		defer mu.Unlock()
		if !hidden || !strings.HasPrefix(r.URL.Path, "/apis/"+v1alpha1.GroupVersion.Group) {
			return nil
		}
		rejected++
		return &http.Response{StatusCode: http.StatusNotFound, Header: http.Header{}, Request: r,
			Body: io.NopCloser(strings.NewReader("404 page not found"))}
	}}
	f.startManager(rec.wrapConfig(env.api.RESTConfig()), nil)
	eventually(t, func(g gomega.Gomega) {
		mu.Lock()
		defer mu.Unlock()
		g.Expect(rejected).To(gomega.BeNumerically(">", 0))
		hidden = false
	})
	f.waitForPhase(p, v1alpha1.Steady)
}
