package planclient

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/rewrite"
)

// fakeRewriter represents a cluster that serves Secrets and encrypts with key-2.
type fakeRewriter struct {
	metricsErr, runErr error
	duringRun          func()
	hasRun             bool
	readProviders      func(context.Context) []health.Node
}

func (*fakeRewriter) DiscoverResources(context.Context) ([]*metav1.APIResourceList, error) {
	return []*metav1.APIResourceList{{GroupVersion: "v1",
		APIResources: []metav1.APIResource{{Name: "secrets", Verbs: metav1.Verbs{"list", "patch"}}}}}, nil
}

func (f *fakeRewriter) ReadProviderKeys(context.Context) (map[string]string, error) {
	return map[string]string{"provider": "key-2"}, f.metricsErr
}

func (f *fakeRewriter) RequireProviders(read func(context.Context) []health.Node) {
	f.readProviders = read
}

func (f *fakeRewriter) Run(context.Context, []schema.GroupVersionResource, rewrite.RunOptions) error {
	f.hasRun = true
	if f.duringRun != nil {
		f.duringRun()
	}
	return f.runErr
}

func newSafePlan(keyIDHash string) v1alpha1.KMSRotationPlan {
	plan := newPlan("a", 2, v1alpha1.WaitingForNothing, v1alpha1.ConditionRewriteSafe)
	plan.Status.ActiveKeyIDHash = keyIDHash
	return plan
}

// isRecorded reports whether plan "a" records a rewrite of Secrets with any key.
func isRecorded(t *testing.T, c *Client) bool {
	t.Helper()
	stored, err := c.ReadPlans(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	annotation, found := stored[0].Annotations[v1alpha1.AnnotationRewritten]
	if found && annotation != "key-2:secrets" {
		t.Errorf("the plan records %q, want Secrets with key-2", annotation)
	}
	return found
}

func TestRewriteRunsAndIsRecordedOnlyIfPlansAllowIt(t *testing.T) {
	safe, settling := newSafePlan("key-2"), newPlan("a", 2, v1alpha1.WaitingForTime, v1alpha1.ConditionReconciling)
	remote, unowned := newLocalReport("cp-1", "another"), newLocalReport("cp-1", "key-2")
	unowned.OwnerReferences = nil
	remote.OwnerReferences, remote.Status.Report.Rotation.Pending = nil, &report.Pending{}
	unrelated := remote
	unrelated.Spec.ProviderName = "b"
	named, dryRun := RewriteOptions{PlanName: "a"}, RewriteOptions{Options: rewrite.Options{DryRun: true}}
	for _, c := range []struct {
		name          string
		plan          v1alpha1.KMSRotationPlan
		reports       reports
		options       RewriteOptions
		refusal       string
		ran, recorded bool
	}{
		{"safe", safe, nil, RewriteOptions{}, "", true, true},
		{"settling", settling, nil, RewriteOptions{}, "KMSRotationPlan a", false, false},
		{"dry run", safe, nil, dryRun, "", true, false},
		{"dry run while settling", settling, nil, dryRun, "KMSRotationPlan a", true, false},
		{"plans ignored", settling, nil, RewriteOptions{IgnorePlans: true}, "", true, false},
		{"plaintext allowed", safe, nil, RewriteOptions{Options: rewrite.Options{AllowPlaintext: true}}, "", true, false},
		{"unnamed plan of another cluster", safe, reports{remote}, RewriteOptions{}, "", true, false},
		{"unnamed plan whose report no Node owns", settling, reports{unowned}, RewriteOptions{}, "KMSRotationPlan a", false, false},
		{"named plan", safe, reports{unrelated}, named, "", true, true},
		{"named plan with a rotating node", safe, reports{remote}, named, "cp-1", false, false},
		{"named plan of another cluster", newSafePlan("other"), nil, named, "--plan-context", false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			client, r := New(newFakeAPI(t, plans{c.plan}, c.reports)), &fakeRewriter{}
			c.options.Resources, c.options.Log = []string{"secrets"}, func(message string) { t.Error(message) }
			assertRefusal(t, client.rewriteResources(t.Context(), r, c.options), c.refusal)
			if recorded := isRecorded(t, client); r.hasRun != c.ran || recorded != c.recorded {
				t.Errorf("ran: %t, recorded: %t; want %t, %t", r.hasRun, recorded, c.ran, c.recorded)
			}
		})
	}
}

func TestRewriteDoesNotStartIfSafetyIsUnknown(t *testing.T) {
	for name, c := range map[string]struct {
		client   *Client
		rewriter *fakeRewriter
	}{
		"unreadable reports": {New(failingAPI{err: errUnreachable}), &fakeRewriter{}},
		"unreadable metrics": {New(newFakeAPI(t, plans{newSafePlan("key-2")}, nil)), &fakeRewriter{metricsErr: errUnreachable}},
	} {
		err := c.client.rewriteResources(t.Context(), c.rewriter, RewriteOptions{Resources: []string{"secrets"}, PlanName: "a"})
		if !errors.Is(err, errUnreachable) || IsRefusal(err) || c.rewriter.hasRun {
			t.Errorf("%s: error %v, ran: %t; want the failed request and no rewrite", name, err, c.rewriter.hasRun)
		}
	}
}

func TestRewriteRunsWithoutCRDs(t *testing.T) {
	client, r := New(failingAPI{err: &meta.NoKindMatchError{}}), &fakeRewriter{}
	if err := client.rewriteResources(t.Context(), r, RewriteOptions{Resources: []string{"secrets"}}); err != nil || !r.hasRun {
		t.Errorf("error %v, ran: %t; want a rewrite", err, r.hasRun)
	}
}

func TestFailedRewriteIsNotRecorded(t *testing.T) {
	client, r := New(newFakeAPI(t, plans{newSafePlan("key-2")}, nil)), &fakeRewriter{runErr: rewrite.ErrPlaintextWrites}
	err := client.rewriteResources(t.Context(), r, RewriteOptions{Resources: []string{"secrets"}})
	if recorded := isRecorded(t, client); !errors.Is(err, rewrite.ErrPlaintextWrites) || recorded {
		t.Errorf("error %v, recorded: %t; want the rewriter's error and no record", err, recorded)
	}
}

func TestRewriteIsNotRecordedAfterRotation(t *testing.T) {
	api := newFakeAPI(t, plans{newSafePlan("key-2")}, nil)
	r := &fakeRewriter{duringRun: func() {
		updatePlan(t, api, "a", func(p *v1alpha1.KMSRotationPlan) { p.Status.ActiveTransitVersion = 3 })
	}}
	var log []string
	o := RewriteOptions{Resources: []string{"secrets"}}
	o.Log = func(message string) { log = append(log, message) }
	assertRefusal(t, New(api).rewriteResources(t.Context(), r, o), "")
	hasWarning := slices.ContainsFunc(log, func(message string) bool { return strings.Contains(message, "version 3") })
	if recorded := isRecorded(t, New(api)); recorded || !hasWarning {
		t.Errorf("recorded: %t, log: %q; want only a warning about version 3", recorded, log)
	}
}
