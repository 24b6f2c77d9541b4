package reporter

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
)

// onFirstCall returns a hook that runs action on the first request with the given verb.
func onFirstCall(verb string, action func() error) func(string) error {
	done := false
	return func(v string) error {
		if v != verb || done {
			return nil
		}
		done = true
		return action()
	}
}

// newEmptyReport returns the test node's KMSNodeReport for provider, without a status.
func newEmptyReport(provider string) *v1alpha1.KMSNodeReport {
	r := &v1alpha1.KMSNodeReport{Spec: v1alpha1.KMSNodeReportSpec{ProviderName: provider, NodeName: node}}
	r.Name = r.Spec.ReportName()
	return r
}

func TestReportWithMismatchedSpecIsNotModified(t *testing.T) {
	runScenario(t, func(t *testing.T, f *fixture) {
		o := newEmptyReport(providerName)
		o.Spec.ProviderName = "other"
		if err := f.client.Create(context.Background(), o); err != nil {
			t.Fatal(err)
		}
		f.start()
		if err := f.reporter.Ready(); err == nil || !strings.Contains(err.Error(), `"other"`) || !strings.Contains(err.Error(), o.Name) {
			t.Errorf("Ready() = %v, want an error naming the report and its provider", err)
		}
		if n := f.takeCount("apply"); n != 0 {
			t.Errorf("got %d writes, want 0", n)
		}
	})
}

// The reporter logs the remedy once and recovers when the CRD is installed.
func TestMissingCRD(t *testing.T) {
	for name, missing := range map[string]error{
		"path not found": apierrors.NewGenericServerResponse(http.StatusNotFound, "post",
			schema.GroupResource{Resource: "kmsnodereports"}, "", "404 page not found", 0, true),
		"kind not in discovery": &meta.NoKindMatchError{GroupKind: schema.GroupKind{Group: "kms.baokms.io", Kind: "KMSNodeReport"}},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, func(t *testing.T, f *fixture) {
				f.setHooks(func(verb string) error {
					if verb == "review" {
						return nil
					}
					return missing
				}, nil)
				f.start()
				f.advanceTime(10 * time.Minute)
				if err := f.reporter.Ready(); !errors.Is(err, errCRDMissing) {
					t.Errorf("Ready() = %v, want errCRDMissing", err)
				}
				f.assertLogCount("config/crd", 1)
				f.setHooks(nil, nil)
				f.advanceTime(time.Minute)
				f.requireCondition(metav1.ConditionTrue, "Responding")
			})
		})
	}
}

func TestPersistentConflictBacksOff(t *testing.T) {
	runScenario(t, func(t *testing.T, f *fixture) {
		f.setHooks(func(verb string) error {
			if verb == "apply" {
				return apierrors.NewConflict(v1alpha1.GroupVersion.WithResource("kmsnodereports").GroupResource(), node, errors.New("modified"))
			}
			return nil
		}, nil)
		f.start()
		f.advanceTime(10 * time.Minute)
		if n := f.takeCount("apply"); n > 40*maxSyncAttempts {
			t.Errorf("got %d attempts in ten minutes, want at most %d", n, 40*maxSyncAttempts)
		}
		if err := f.reporter.Ready(); !errors.Is(err, errConflict) {
			t.Errorf("Ready() = %v, want errConflict", err)
		}
	})
}

// The reporter backs off during the outage and writes the latest report after recovery.
func TestAPIServerOutage(t *testing.T) {
	runScenario(t, func(t *testing.T, f *fixture) {
		f.start()
		f.takeCount("get")
		failure := func(string) error { return errors.New("connection refused") }
		f.setHooks(failure, nil)
		f.provider.updateReport(func(r *report.NodeReport) { r.Registry.Generation = 8 })
		f.advanceTime(time.Hour)
		if n := f.takeCount("get"); n < 100 || n > 260 {
			t.Errorf("got %d attempts in an hour, want 100 to 260", n)
		}
		if err := f.reporter.Ready(); err == nil || !strings.Contains(err.Error(), "connection refused") {
			t.Errorf("Ready() = %v, want the connection error", err)
		}
		f.setHooks(nil, nil)
		f.advanceTime(DefaultInterval)
		if o := f.requireCondition(metav1.ConditionTrue, "Responding"); o.Status.Report.Registry.Generation != 8 {
			t.Errorf("generation = %d, want 8", o.Status.Report.Registry.Generation)
		}
		if err := f.reporter.Ready(); err != nil {
			t.Error(err)
		}
	})
}

// After a lost response, the reporter reads the object to learn whether the write succeeded.
func TestLostResponseDoesNotRepeatWrite(t *testing.T) {
	for _, verb := range []string{"create", "apply"} {
		t.Run(verb, func(t *testing.T) {
			runScenario(t, func(t *testing.T, f *fixture) {
				f.setHooks(nil, onFirstCall(verb, func() error { return context.DeadlineExceeded }))
				f.start()
				f.advanceTime(DefaultInterval)
				f.requireCondition(metav1.ConditionTrue, "Responding")
				if c, a := f.takeCount("create"), f.takeCount("apply"); c != 1 || a != 1 {
					t.Errorf("got %d creates and %d status writes, want 1 of each", c, a)
				}
				f.assertLogCount("msg=report.write_failed", 1)
				f.assertLogCount("msg=report.current", 1)
			})
		})
	}
}

// The reporter recovers from an interruption before or after any request, and restarting an idle
// reporter causes no writes.
func TestRestartAtEveryStep(t *testing.T) {
	for _, verb := range []string{"get", "create", "apply", "review"} {
		for _, when := range []string{"before", "after"} {
			t.Run(when+" "+verb, func(t *testing.T) {
				runScenario(t, func(t *testing.T, f *fixture) {
					interrupted := make(chan struct{})
					interrupt := onFirstCall(verb, func() error {
						close(interrupted)
						return context.Canceled
					})
					if when == "before" {
						f.setHooks(interrupt, nil)
					} else {
						f.setHooks(nil, interrupt)
					}
					go func() {
						<-interrupted
						f.setHooks(nil, nil)
					}()
					f.start()
					f.stop()
					f.start()
					o := f.requireCondition(metav1.ConditionTrue, "Responding")
					if o.Spec.ProviderName != "openbao-kms-workload-a" || o.Status.Report.Registry.Generation != 7 {
						t.Errorf("unexpected report: %+v", o)
					}
					f.takeCount("apply")
					for range 3 {
						f.stop()
						f.start()
					}
					if n := f.takeCount("apply"); n != 0 {
						t.Errorf("got %d writes from three idle restarts, want 0", n)
					}
					f.stop()
					f.provider.updateReport(func(r *report.NodeReport) { r.Registry.Generation = 8 })
					f.start()
					if o := f.getReport(); o.Status.Report.Registry.Generation != 8 {
						t.Errorf("generation = %d after the last restart, want 8", o.Status.Report.Registry.Generation)
					}
				})
			})
		}
	}
}

func TestHungRequestDoesNotDelayShutdown(t *testing.T) {
	runScenario(t, func(t *testing.T, f *fixture) {
		f.start()
		f.stop()
		f.blockVerb("get")
		f.start()
		begin := time.Now()
		f.stop()
		if d := time.Since(begin); d != 0 {
			t.Errorf("shutdown took %s of synthetic time, want 0", d)
		}
		f.start()
		f.advanceTime(callTimeout)
		if err := f.reporter.Ready(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Ready() = %v, want context.DeadlineExceeded", err)
		}
	})
}
