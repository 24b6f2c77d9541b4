package manager

import (
	"context"
	"testing"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework/managertest"
)

// The manager backs off when another writer keeps reverting the status, as a second manager with a
// skewed clock would.
func TestCompetingWriterBackoff(t *testing.T) {
	t.Parallel()
	f := managertest.NewFleet(t)
	p := f.CreatePlan("plan", 1, nil)
	f.WriteReport(f.NodeName(1), f.HealthyStatus(3, 7))
	rec := &managertest.RequestRecorder{}
	f.StartManager(rec.WrapConfig(managertest.Env.RESTConfig()), nil)
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	undo := client.RawPatch("application/merge-patch+json", []byte(`{"status":{"phase":"Observing","conditions":[]}}`))
	events, err := managertest.Env.Client.Watch(ctx, &v1alpha1.KMSRotationPlanList{}, client.MatchingFields{"metadata.name": p.Name})
	if err != nil {
		t.Fatal(err)
	}
	reverts := 0
	for e := range events.ResultChan() {
		if o, ok := e.Object.(*v1alpha1.KMSRotationPlan); ok && len(o.Status.Conditions) > 0 {
			if err := managertest.Env.Client.Status().Patch(ctx, o, undo); err != nil && ctx.Err() == nil {
				t.Fatal(err)
			}
			// Start the measurement only after the writers compete, because startup may be slow.
			if reverts++; reverts == 3 {
				time.AfterFunc(6*time.Second, cancel)
			}
		}
	}
	writes := 0
	for _, e := range rec.RecordedRequests() {
		if e.Resource == "kmsrotationplans/status" {
			writes++
		}
	}
	if writes < 3 || writes > 20 {
		t.Errorf("got %d status writes, want 3 to 20", writes)
	}
}
