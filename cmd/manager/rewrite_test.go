package main

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/cli"
)

func TestResolveResources(t *testing.T) {
	served := []*metav1.APIResourceList{{GroupVersion: "v1",
		APIResources: []metav1.APIResource{{Name: "services", Verbs: metav1.Verbs{"list", "patch"}}}}}
	if got, err := resolveResources([]string{"services/specs", "services"}, served); err != nil || len(got) != 1 {
		t.Errorf("two names for one resource resolved to %v, %v; want one resource", got, err)
	}
	if _, err := resolveResources([]string{"services", "things"}, served); err == nil {
		t.Error("an unknown resource did not cause an error")
	}
}

// Only unfinished plans for this cluster's keys can block a rewrite.
func TestFindRewriteBlockers(t *testing.T) {
	plan := func(name, provider string, phase v1alpha1.Phase, safe metav1.ConditionStatus) v1alpha1.KMSRotationPlan {
		p := v1alpha1.KMSRotationPlan{ObjectMeta: metav1.ObjectMeta{Name: name}}
		p.Spec.ProviderName = provider
		p.Status.Phase, p.Status.ValidUntil = phase, &metav1.Time{Time: time.Now().Add(time.Minute)}
		p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionRewriteSafe, Status: safe, Message: "Wait."}}
		return p
	}
	report := func(provider string, owners ...metav1.OwnerReference) v1alpha1.KMSNodeReport {
		r := v1alpha1.KMSNodeReport{ObjectMeta: metav1.ObjectMeta{OwnerReferences: owners}}
		r.Spec.ProviderName = provider
		return r
	}
	got := findRewriteBlockers([]v1alpha1.KMSRotationPlan{
		plan("safe", "local", v1alpha1.RewriteSafe, metav1.ConditionTrue),
		plan("settling", "local", v1alpha1.Settling, metav1.ConditionFalse),
		plan("retired", "local", v1alpha1.Retired, metav1.ConditionUnknown),
		plan("other-cluster", "remote", v1alpha1.Settling, metav1.ConditionFalse),
		plan("no-reports", "unreported", v1alpha1.Observing, metav1.ConditionFalse),
	}, []v1alpha1.KMSNodeReport{
		report("remote"), report("local"), report("local", metav1.OwnerReference{APIVersion: "v1", Kind: "Node", Name: "cp-1"}),
	}, time.Now())
	if want := []string{"KMSRotationPlan settling: Wait.", "KMSRotationPlan no-reports: Wait."}; !slices.Equal(got, want) {
		t.Errorf("blockers = %q, want %q", got, want)
	}
}

func TestRewriteFailsIfDiscoveryIsEmpty(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Write([]byte("{}"))
	}))
	defer server.Close()
	result := execute(t, nil, "rewrite", "secrets", "--kubeconfig", writeKubeconfig(t, server.URL))
	if result.code != cli.ExitRuntime || !strings.Contains(result.stderr, "no resources") {
		t.Errorf("exit code %d, stderr %q", result.code, result.stderr)
	}
}
