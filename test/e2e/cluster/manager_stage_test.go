package cluster

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
)

// planName is the name of the KMSRotationPlan in every scenario.
const planName = "workload-a"

// planManifest describes a KMSRotationPlan as a user would store it in Git. String renders the
// YAML.
type planManifest struct {
	nodes          string // defaults to all three nodes
	maxAge         string
	settleTime     time.Duration
	requestRewrite bool
	// retirement is the value of spec.retirement as JSON, if any.
	retirement string
}

func (p planManifest) String() string {
	s := fmt.Sprintf(`apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata:
  name: %s
spec:
  providerName: %s
  nodes:
    names: [%s]
  reportMaxAge: %s
  settleTime: %s
`, planName, framework.ProviderName, cmp.Or(p.nodes, "cp-1, cp-2, cp-3"), p.maxAge, p.settleTime)
	if p.requestRewrite {
		s += "  rewrite: {resources: [secrets, configmaps]}\n"
	}
	if p.retirement != "" {
		s += "  retirement: " + p.retirement + "\n"
	}
	return s
}

// stage is the expected plan status at one point of a scenario.
type stage struct {
	name       string
	phase      v1alpha1.Phase
	conditions conditions
}

// wantCondition is the expected status and reason of a condition, and substrings of its message.
type wantCondition struct {
	status     metav1.ConditionStatus
	reason     string
	substrings []string
}

// conditions maps condition types to their expected values.
type conditions map[string]wantCondition

func isTrue(reason string, substrings ...string) wantCondition {
	return wantCondition{metav1.ConditionTrue, reason, substrings}
}

func isFalse(reason string, substrings ...string) wantCondition {
	return wantCondition{metav1.ConditionFalse, reason, substrings}
}

func isUnknown(reason string, substrings ...string) wantCondition {
	return wantCondition{metav1.ConditionUnknown, reason, substrings}
}

// scenario drives one plan.
type scenario struct {
	*managerFixture
}

// applyPlan applies the manifest with server-side apply, like a GitOps controller.
func (s *scenario) applyPlan(p planManifest) {
	s.t.Helper()
	o := &unstructured.Unstructured{}
	must.Succeed(s.t, yaml.Unmarshal([]byte(p.String()), &o.Object))
	must.Succeed(s.t, s.client.Apply(s.t.Context(), client.ApplyConfigurationFromUnstructured(o), client.FieldOwner("git"), client.ForceOwnership))
}

func (s *scenario) getPlan() (*v1alpha1.KMSRotationPlan, error) {
	p := &v1alpha1.KMSRotationPlan{ObjectMeta: metav1.ObjectMeta{Name: planName}}
	return p, s.client.Get(s.t.Context(), client.ObjectKeyFromObject(p), p)
}

// matchPlan returns an error that describes how the plan's status differs from the stage.
func (s stage) matchPlan(p *v1alpha1.KMSRotationPlan) error {
	if p.Status.Phase != s.phase || p.Status.ObservedGeneration != p.Generation {
		return fmt.Errorf("phase is %s at observed generation %d of %d", p.Status.Phase, p.Status.ObservedGeneration, p.Generation)
	}
	for name, want := range s.conditions {
		c := meta.FindStatusCondition(p.Status.Conditions, name)
		if c == nil || c.Status != want.status || c.Reason != want.reason {
			return fmt.Errorf("%s is %+v, want %s %s", name, c, want.status, want.reason)
		}
		for _, substring := range want.substrings {
			if !strings.Contains(c.Message, substring) {
				return fmt.Errorf("%s message %q does not contain %q", name, c.Message, substring)
			}
		}
	}
	return nil
}

// waitForStage waits until the plan matches want, and returns its status.
func (s *scenario) waitForStage(want stage) v1alpha1.KMSRotationPlanStatus {
	s.t.Helper()
	var status v1alpha1.KMSRotationPlanStatus
	poll.UntilSuccess(s.t, "the plan to reach stage "+want.name, func() error {
		p, err := s.getPlan()
		status = p.Status
		if err == nil {
			err = want.matchPlan(p)
		}
		return err
	})
	s.t.Logf("%s: %s, %+v", want.name, status.Phase, status.Summary)
	return status
}
