package argocd

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/fluxcd/cli-utils/pkg/kstatus/status"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/plantest"
)

// computeKstatus returns the result of Flux's default health check (kstatus).
func computeKstatus(t *testing.T, plan *v1alpha1.KMSRotationPlan) *status.Result {
	t.Helper()
	o := &unstructured.Unstructured{Object: toJSONValue(t, plan).(map[string]any)}
	// JSON decoding yields float64, but kstatus requires int64 generations.
	o.SetGeneration(plan.Generation)
	if plan.Status.ObservedGeneration != 0 {
		if err := unstructured.SetNestedField(o.Object, plan.Status.ObservedGeneration, "status", "observedGeneration"); err != nil {
			t.Fatal(err)
		}
	}
	result, err := status.Compute(o)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func TestKstatusWaitsForObservedGeneration(t *testing.T) {
	stages := plantest.Stages(t, startTime)
	plan := stages[len(stages)-1].Plan
	plan.Generation++
	if got := computeKstatus(t, plan); got.Status != status.InProgressStatus {
		t.Errorf("status = %s (%s), want InProgress", got.Status, got.Message)
	}
}

// newUnreconciledPlan returns a plan with the default status from the CRD.
func newUnreconciledPlan(t *testing.T) *v1alpha1.KMSRotationPlan {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(argoCDDir, "..", "..", "config", "crd", "bases", "kms.baokms.io_kmsrotationplans.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	var crd struct {
		Spec struct {
			Versions []struct {
				Schema struct {
					OpenAPIV3Schema struct {
						Properties struct {
							Status struct {
								Default v1alpha1.KMSRotationPlanStatus
							}
						}
					}
				}
			}
		}
	}
	if err := yaml.Unmarshal(text, &crd); err != nil {
		t.Fatal(err)
	}
	if len(crd.Spec.Versions) != 1 {
		t.Fatalf("the CRD has %d versions, want 1", len(crd.Spec.Versions))
	}
	plan := plantest.Stages(t, startTime)[0].Plan
	plan.Status = crd.Spec.Versions[0].Schema.OpenAPIV3Schema.Properties.Status.Default
	return plan
}

func TestUnreconciledPlanIsProgressing(t *testing.T) {
	plan := newUnreconciledPlan(t)
	if got := computeKstatus(t, plan); got.Status != status.InProgressStatus {
		t.Errorf("kstatus = %s (%s), want InProgress", got.Status, got.Message)
	}
	checkHealth(t, "", runHealthCheck(t, planScript, plan), "Progressing")
}
