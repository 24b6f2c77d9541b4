package manager

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	selection "k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan"
	"github.com/baokms/baokms/internal/process"
	"github.com/baokms/baokms/internal/testutil/poll"
)

// startManager runs an in-process manager until stop is called or the test finishes. The manager
// sees only this fleet's objects, so that tests can run in parallel. change may be nil.
func (f *fleet) startManager(cluster *rest.Config, change func(*process.Options)) (stop func()) {
	t := f.t
	t.Helper()
	cluster.Wrap(func(next http.RoundTripper) http.RoundTripper { return &fleetFilter{f.provider, next} })
	o := kmsrotationplan.Options{Options: process.Options{Concurrency: 2, Logger: slog.New(slog.DiscardHandler)}, AllowShortSettleTime: true}
	if change != nil {
		change(&o.Options)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- kmsrotationplan.Run(ctx, cluster, o) }()
	stopped := false
	stop = func() {
		t.Helper()
		if stopped {
			return
		}
		stopped = true
		cancel()
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("the manager returned an error: %v", err)
			}
		case <-time.After(poll.Timeout):
			t.Fatal("the manager did not stop")
		}
	}
	t.Cleanup(stop)
	return stop
}

// fleetFilter hides other fleets' plans and reports by adding selectors to list and watch requests.
type fleetFilter struct {
	provider string
	next     http.RoundTripper
}

func (b *fleetFilter) RoundTrip(r *http.Request) (*http.Response, error) {
	parameter, value := "", ""
	switch {
	case r.Method != http.MethodGet:
	case strings.HasSuffix(r.URL.Path, "/kmsrotationplans"):
		parameter, value = "fieldSelector", selection.OneTermEqualSelector("spec.providerName", b.provider).String()
	case strings.HasSuffix(r.URL.Path, "/kmsnodereports"):
		parameter, value = "labelSelector", labels.SelectorFromSet(fleetLabels(b.provider)).String()
	}
	if parameter != "" {
		r = r.Clone(r.Context())
		query := r.URL.Query()
		query.Set(parameter, value)
		r.URL.RawQuery = query.Encode()
	}
	return b.next.RoundTrip(r)
}

// fleetLabels returns the labels of a fleet's reports.
func fleetLabels(provider string) map[string]string {
	sum := sha256.Sum256([]byte(provider))
	return map[string]string{"fleet": hex.EncodeToString(sum[:16])}
}

// fleet simulates the node reporters of one provider.
type fleet struct {
	t        testing.TB
	provider string
}

func newFleet(t *testing.T) *fleet { return &fleet{t, uniqueName(t, "provider")} }

func (f *fleet) nodeName(n int) string { return uniqueName(f.t, fmt.Sprintf("cp-%d", n)) }

func (f *fleet) nodeNames(n int) []string {
	var names []string
	for i := range n {
		names = append(names, f.nodeName(i+1))
	}
	return names
}

// keyID returns a key ID that is unique to the fleet and version.
func (f *fleet) keyID(version int) string { return fmt.Sprintf("%s %d", f.provider, version) }

func (f *fleet) keyHash(version int) string {
	sum := sha256.Sum256([]byte(f.keyID(version)))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

func stateHash(generation int) string { return fmt.Sprintf("sha256:%064x", generation) }

// healthyStatus returns a current, healthy report status with the given active Transit version and
// registry generation.
func (f *fleet) healthyStatus(version, generation int) v1alpha1.KMSNodeReportStatus {
	now := time.Now().UTC().Truncate(time.Second)
	r := loadDocument[report.NodeReport](f.t, "node-healthy.json")
	r.Provider.Name = f.provider
	r.ActiveKey = &report.Key{KeyIDHash: f.keyHash(version), TransitVersion: version}
	r.Registry.Generation, r.Registry.StateHash = uint64(generation), stateHash(generation)
	r.Observations.Metadata.Seen.MinEncryptionVersion, r.Observations.Metadata.Seen.MinDecryptionVersion = 0, 1
	r.Snapshots = nil
	for v := 1; v <= version; v++ {
		state := report.SnapshotRetired
		if v == version {
			state = report.SnapshotActive
		}
		r.Snapshots = append(r.Snapshots, report.Snapshot{Key: report.Key{KeyIDHash: f.keyHash(v), TransitVersion: v}, State: state})
	}
	keys := []string{f.keyHash(version)}
	return v1alpha1.KMSNodeReportStatus{ObservedAt: &metav1.Time{Time: now}, Report: r,
		APIServer: &v1alpha1.APIServerReport{KeyIDHashes: keys, WriteKeyIDHashes: keys}}
}

// writeReport creates or updates a node's report.
func (f *fleet) writeReport(node string, status v1alpha1.KMSNodeReportStatus) {
	f.t.Helper()
	o := emptyReport(node, f.provider)
	o.Labels = fleetLabels(f.provider)
	if err := client.IgnoreNotFound(env.client.Get(f.t.Context(), client.ObjectKeyFromObject(o), o)); err != nil {
		f.t.Fatal(err)
	}
	if o.UID == "" {
		createObject(f.t, o)
	}
	o.Status = status
	if err := env.client.Status().Update(f.t.Context(), o); err != nil {
		f.t.Fatal(err)
	}
}

// createPlan creates a plan with n named nodes and a settle time of one second.
func (f *fleet) createPlan(suffix string, n int, change func(*v1alpha1.KMSRotationPlanSpec)) *v1alpha1.KMSRotationPlan {
	f.t.Helper()
	p := &v1alpha1.KMSRotationPlan{ObjectMeta: metav1.ObjectMeta{Name: uniqueName(f.t, suffix)}}
	p.Spec = v1alpha1.KMSRotationPlanSpec{
		ProviderName: f.provider,
		Nodes:        v1alpha1.NodeSet{Names: f.nodeNames(n)},
		ReportMaxAge: metav1.Duration{Duration: 10 * time.Minute},
		SettleTime:   metav1.Duration{Duration: time.Second},
	}
	if change != nil {
		change(&p.Spec)
	}
	return createObject(f.t, p)
}

// createSettlingPlan creates a plan that remains in the Settling phase until finishSettling.
func (f *fleet) createSettlingPlan() *v1alpha1.KMSRotationPlan {
	f.t.Helper()
	return f.createPlan("plan", 1, func(s *v1alpha1.KMSRotationPlanSpec) { s.SettleTime.Duration = time.Hour })
}

// finishSettling reduces the settle time to one second, waits for RewriteSafe, and checks that the
// settle period has not restarted since the status before was read.
func (f *fleet) finishSettling(p *v1alpha1.KMSRotationPlan, before v1alpha1.KMSRotationPlanStatus) v1alpha1.KMSRotationPlanStatus {
	f.t.Helper()
	const settle = time.Second
	// Timestamps have a resolution of one second, so an earlier restart would not be detectable.
	eventually(f.t, func(g gomega.Gomega) {
		g.Expect(time.Since(before.ConvergedSince.Time)).To(gomega.BeNumerically(">", settle))
	})
	f.updateSpec(p, func(s *v1alpha1.KMSRotationPlanSpec) { s.SettleTime.Duration = settle })
	after := f.waitForPhase(p, v1alpha1.Steady)
	if !after.ConvergedSince.Equal(before.ConvergedSince) || after.RewriteSafeAfter.Sub(after.ConvergedSince.Time) != settle {
		f.t.Errorf("settle period changed from [%v, %v] to [%v, %v]", before.ConvergedSince,
			before.RewriteSafeAfter, after.ConvergedSince, after.RewriteSafeAfter)
	}
	return after
}

func (f *fleet) updateSpec(p *v1alpha1.KMSRotationPlan, change func(*v1alpha1.KMSRotationPlanSpec)) {
	f.t.Helper()
	err := retry.RetryOnConflict(retry.DefaultRetry, func() error {
		getObject(f.t, p)
		change(&p.Spec)
		return env.client.Update(f.t.Context(), p)
	})
	if err != nil {
		f.t.Fatal(err)
	}
}

// waitForStatus waits until the status reflects the current generation and passes check.
func (f *fleet) waitForStatus(
	p *v1alpha1.KMSRotationPlan, check func(g gomega.Gomega, s v1alpha1.KMSRotationPlanStatus),
) v1alpha1.KMSRotationPlanStatus {
	f.t.Helper()
	eventually(f.t, func(g gomega.Gomega) {
		g.Expect(env.client.Get(f.t.Context(), client.ObjectKeyFromObject(p), p)).To(gomega.Succeed())
		g.Expect(p.Status.ObservedGeneration).To(gomega.Equal(p.Generation))
		check(g, p.Status)
	})
	return p.Status
}

func (f *fleet) waitForPhase(p *v1alpha1.KMSRotationPlan, want v1alpha1.Phase) v1alpha1.KMSRotationPlanStatus {
	f.t.Helper()
	return f.waitForStatus(p, func(g gomega.Gomega, s v1alpha1.KMSRotationPlanStatus) {
		g.Expect(s.Phase).To(gomega.Equal(want), "%v", s.Conditions)
	})
}

// conditionState returns a condition's status and reason, such as "False NotConverged".
func conditionState(s v1alpha1.KMSRotationPlanStatus, condition string) string {
	c := meta.FindStatusCondition(s.Conditions, condition)
	if c == nil {
		return ""
	}
	return string(c.Status) + " " + c.Reason
}
