package planclient

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/util/flowcontrol"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
)

// rateLimitedAPI delays List calls like a real client.
type rateLimitedAPI struct {
	client.Client
	limiter flowcontrol.RateLimiter
}

func (r rateLimitedAPI) List(ctx context.Context, list client.ObjectList, options ...client.ListOption) error {
	if err := r.limiter.Wait(ctx); err != nil {
		return err
	}
	return r.Client.List(ctx, list, options...)
}

func TestTimeoutDuringReadKeepsReasonForWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stale := newPlan("a", 1, v1alpha1.WaitingForNothing, v1alpha1.ConditionReady)
		stale.Generation++
		// The second read would have to wait until after the timeout.
		api := rateLimitedAPI{newFakeAPI(t, plans{stale}, nil), flowcontrol.NewTokenBucketRateLimiter(0.1, 1)}
		_, err := New(api).WaitForPlans(t.Context(), plans{stale}, WaitOptions{
			Requirement: Requirement{Condition: v1alpha1.ConditionReady},
			Timeout:     2*StatusPollInterval + time.Second,
			OnWait:      func(error) {},
		})
		if !errors.Is(err, ErrUnknown) {
			t.Errorf("error = %v, want ErrUnknown for the stale plan", err)
		}
	})
}
