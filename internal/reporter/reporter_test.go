package reporter

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
)

// Although every poll returns new timestamps, an idle reporter writes once per heartbeat and sends
// no other API requests.
func TestIdleReporterWritesOnlyHeartbeats(t *testing.T) {
	runScenario(t, func(t *testing.T, f *fixture) {
		f.start()
		o := f.requireCondition(metav1.ConditionTrue, "Responding")
		if o.Spec.ProviderName != "openbao-kms-workload-a" || o.Status.Report.Registry.Generation != 7 {
			t.Errorf("unexpected report: %+v", o)
		}
		if c, a := f.takeCount("create"), f.takeCount("apply"); c != 1 || a != 1 {
			t.Errorf("got %d creates and %d status writes at startup, want 1 of each", c, a)
		}
		f.takeCount("get")
		f.takeCount("list")
		polls := f.provider.requestCount("/v1/report")
		for range 60 * 60 {
			f.advanceTime(time.Second)
			if age := time.Since(f.getReport().Status.ObservedAt.Time); age > DefaultHeartbeat+time.Second {
				t.Fatalf("report age = %s, want at most one heartbeat", age)
			}
		}
		// With jitter, a heartbeat is 108 to 120 seconds. An interval is 24 to 30 seconds, or less
		// if a heartbeat is due.
		if n := f.takeCount("apply"); n < 30 || n > 33 {
			t.Errorf("got %d writes in an idle hour, want 30 to 33", n)
		}
		if n := f.provider.requestCount("/v1/report") - polls; n < 120 || n > 180 {
			t.Errorf("got %d polls in an hour, want 120 to 180", n)
		}
		if n := f.takeCount("get"); n != 60*60 {
			t.Errorf("the reporter read its object %d times, want 0", n-60*60)
		}
		if n := f.takeCount("create") + f.takeCount("list"); n != 0 {
			t.Errorf("got %d create and list requests, want 0", n)
		}
		if err := f.reporter.Ready(); err != nil {
			t.Error(err)
		}
	})
}

func TestChangeIsWrittenOnceAtNextPoll(t *testing.T) {
	runScenario(t, func(t *testing.T, f *fixture) {
		f.start()
		f.takeCount("apply")
		for generation := uint64(8); generation < 20; generation++ {
			f.provider.updateReport(func(r *report.NodeReport) { r.Registry.Generation = generation })
			f.advanceTime(DefaultInterval)
			if got := f.getReport().Status.Report.Registry.Generation; got != generation {
				t.Fatalf("generation %d, want %d", got, generation)
			}
		}
		if n := f.takeCount("apply"); n != 12 {
			t.Errorf("got %d writes for 12 changes, want 12", n)
		}
	})
}

// The last report and its timestamp are preserved during the outage. The outage and the recovery
// are each reported once, at the next poll.
func TestProviderOutageAndRecovery(t *testing.T) {
	runScenario(t, func(t *testing.T, f *fixture) {
		f.start()
		f.advanceTime(time.Minute)
		up := f.getReport()
		f.takeCount("apply")
		f.provider.stop()
		f.advanceTime(DefaultInterval)
		down := f.requireCondition(metav1.ConditionFalse, "SocketMissing")
		transitionTime := down.Status.Conditions[0].LastTransitionTime
		f.advanceTime(time.Hour)
		later := f.requireCondition(metav1.ConditionFalse, "SocketMissing")
		for _, o := range []*v1alpha1.KMSNodeReport{down, later} {
			if !o.Status.ObservedAt.Equal(up.Status.ObservedAt) || o.Status.Report.GeneratedAt != up.Status.Report.GeneratedAt {
				t.Errorf("observedAt = %s during the outage, want the unchanged report from %s", o.Status.ObservedAt, up.Status.ObservedAt)
			}
			if !o.Status.Conditions[0].LastTransitionTime.Equal(&transitionTime) {
				t.Error("lastTransitionTime changed without a transition")
			}
		}
		if n := f.takeCount("apply"); n < 31 || n > 35 {
			t.Errorf("got %d writes in a one-hour outage, want 31 to 35", n)
		}
		if err := f.reporter.Ready(); err != nil {
			t.Errorf("Ready() = %v during a provider outage, want nil", err)
		}
		f.provider.start(t)
		f.advanceTime(DefaultInterval)
		recovered := f.requireCondition(metav1.ConditionTrue, "Responding")
		if age := time.Since(recovered.Status.ObservedAt.Time); age > DefaultInterval+time.Second {
			t.Errorf("report age = %s after recovery, want at most one interval", age)
		}
		f.assertLogCount("msg=provider.unreachable", 1)
		f.assertLogCount("msg=provider.reachable", 1)
	})
}

// The report cannot be created earlier, because its name includes the provider's name.
func TestReportIsCreatedOnceProviderResponds(t *testing.T) {
	runScenario(t, func(t *testing.T, f *fixture) {
		f.provider.stop()
		f.start()
		f.advanceTime(10 * time.Minute)
		if o := f.getReport(); o != nil {
			t.Fatalf("report created without a provider: %+v", o)
		}
		if err := f.reporter.Ready(); err == nil || !strings.Contains(err.Error(), f.provider.path) {
			t.Errorf("Ready() = %v, want an error naming the socket", err)
		}
		f.provider.start(t)
		f.advanceTime(DefaultInterval)
		f.requireCondition(metav1.ConditionTrue, "Responding")
		if err := f.reporter.Ready(); err != nil {
			t.Error(err)
		}
		f.assertLogCount("msg=report.write_failed", 1)
	})
}

// Each provider has its own report.
func TestProviderNameChange(t *testing.T) {
	runScenario(t, func(t *testing.T, f *fixture) {
		f.start()
		first := f.getReport()
		f.provider.updateReport(func(r *report.NodeReport) { r.Provider.Name, r.Registry.Generation = "other", 99 })
		f.advanceTime(DefaultInterval)
		f.advanceTime(time.Second)
		if o := f.getReport(); o.ResourceVersion != first.ResourceVersion {
			t.Errorf("the first provider's report changed: %+v", o)
		}
		o := f.getReportFor("other")
		if o.Status.Report.Registry.Generation != 99 {
			t.Errorf("unexpected report for the second provider: %+v", o)
		}
	})
}

// A reporter that starts while its provider is down finds its report by its own identity. A
// management cluster may hold reports for identically named nodes of other clusters.
func TestRestartWithoutProvider(t *testing.T) {
	for name, self := range map[string]authenticationv1.UserInfo{
		"pod-bound token":           {Extra: map[string]authenticationv1.ExtraValue{nodeNameExtra: {node}, nodeUIDExtra: {"u1"}}},
		"dedicated service account": {Username: "system:serviceaccount:baokms-reporters:" + newEmptyReport(providerName).Name},
		"unrelated user":            {Username: "admin"},
	} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, func(t *testing.T, f *fixture) {
				f.userInfo = self
				if err := f.client.Create(context.Background(), newEmptyReport("other")); err != nil {
					t.Fatal(err)
				}
				assertUnidentified := func() {
					t.Helper()
					f.start()
					if err := f.reporter.Ready(); !errors.Is(err, errReportUnidentified) || !strings.Contains(err.Error(), f.provider.path) {
						t.Errorf("Ready() = %v, want errReportUnidentified and the socket path", err)
					}
					if n := f.takeCount("apply"); n != 0 {
						t.Errorf("got %d writes to another cluster's report, want 0", n)
					}
					f.stop()
				}
				f.provider.stop()
				assertUnidentified()
				f.provider.start(t)
				f.start()
				f.requireCondition(metav1.ConditionTrue, "Responding")
				f.stop()
				f.provider.stop()
				f.takeCount("apply")
				if self.Username == "admin" {
					assertUnidentified()
					return
				}
				f.start()
				f.requireCondition(metav1.ConditionFalse, "SocketMissing")
			})
		})
	}
}

func TestRetirementPlansFollowRegistry(t *testing.T) {
	runScenario(t, func(t *testing.T, f *fixture) {
		assertPlans := func(want ...int) {
			t.Helper()
			f.advanceTime(DefaultInterval)
			var got []int
			for _, entry := range f.getReport().Status.RetirementPlans {
				got = append(got, entry.Plan.BeforeVersion)
			}
			if !slices.Equal(got, want) {
				t.Errorf("reported plans = %v, want %v", got, want)
			}
		}
		f.start()
		assertPlans()
		f.provider.updateReport(retainTwoOldVersions)
		assertPlans(2, 3)
		f.provider.stop()
		assertPlans(2, 3)
		f.provider.updateReport(func(r *report.NodeReport) {
			r.Snapshots[0].State, r.Snapshots[1].State = report.SnapshotRemoved, report.SnapshotRemoved
		})
		f.provider.start(t)
		assertPlans()
	})
}

// retainTwoOldVersions changes the healthy report so that versions 1 and 2 can be retired.
func retainTwoOldVersions(r *report.NodeReport) {
	r.ActiveKey.TransitVersion, r.Observations.Metadata.Seen.LatestVersion = 3, 3
	r.Snapshots = []report.Snapshot{
		{Key: r.Snapshots[0].Key, State: report.SnapshotRetired},
		{Key: report.Key{KeyIDHash: strings.Repeat("E", 43), TransitVersion: 2}, State: report.SnapshotRetired},
		{Key: *r.ActiveKey, State: report.SnapshotActive},
	}
}
