package manager

import (
	"context"
	"errors"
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

// A change between the reporter's read and its write must cause a conflict and a retry.
func TestReporterConflicts(t *testing.T) {
	t.Parallel()
	applyReporterRBAC(t)
	ctx := context.Background()
	cases := []struct {
		name, verb string
		before     func(o *v1alpha1.KMSNodeReport) error
	}{
		{"changed", http.MethodPatch, func(o *v1alpha1.KMSNodeReport) error {
			return managertest.Env.Client.Patch(ctx, o,
				client.RawPatch("application/merge-patch+json", []byte(`{"metadata":{"labels":{"writer":"other"}}}`)))
		}},
		{"replaced", http.MethodPatch, func(o *v1alpha1.KMSNodeReport) error {
			return errors.Join(managertest.Env.Client.Delete(ctx, o.DeepCopy()), managertest.Env.Client.Create(ctx, o))
		}},
		{"created concurrently", http.MethodPost, func(o *v1alpha1.KMSNodeReport) error { return managertest.Env.Client.Create(ctx, o) }},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			provider, node := managertest.UniqueName(t, "provider"), managertest.UniqueName(t, "cp-1")
			var once sync.Once
			var failed error
			rec := &managertest.RequestRecorder{Intercept: func(r *http.Request) *http.Response {
				if r.Method == c.verb && strings.Contains(r.URL.Path, "/kmsnodereports") {
					once.Do(func() { failed = c.before(managertest.EmptyReport(node, provider)) })
				}
				return nil
			}}
			runReporter(t, node, newReportSocket(t, provider), rec.WrapConfig(newReporterConfig(t, node)))
			o := waitForReport(t, node, func(g gomega.Gomega, o *v1alpha1.KMSNodeReport) {
				expectReachable(g, o, metav1.ConditionTrue, "Responding")
			})
			if failed != nil {
				t.Fatal(failed)
			}
			var errorCodes []int
			for _, e := range rec.RecordedRequests() {
				if e.Status >= http.StatusBadRequest && (e.Verb == "create" || e.Verb == "patch") {
					errorCodes = append(errorCodes, e.Status)
				}
			}
			if !slices.Equal(errorCodes, []int{http.StatusConflict}) {
				t.Errorf("writes failed with %v, want one conflict", errorCodes)
			}
			if c.name == "changed" && o.Labels["writer"] != "other" {
				t.Errorf("reporter overwrote the concurrent change; labels = %v", o.Labels)
			}
		})
	}
}
