package manager

import (
	"encoding/json"
	"testing"

	"github.com/onsi/gomega"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/test/framework/managertest"
)

// patchSpec applies a JSON merge patch to the spec of a plan.
func patchSpec(t *testing.T, c client.Client, plan *v1alpha1.KMSRotationPlan, spec managertest.Fields, opts ...client.PatchOption) error {
	t.Helper()
	patch, err := json.Marshal(managertest.Fields{"spec": spec})
	if err != nil {
		t.Fatal(err)
	}
	return c.Patch(t.Context(), plan.DeepCopy(), client.RawPatch("application/merge-patch+json", patch), opts...)
}

// With the sample admission policy, an administrator outside the approver group can edit a plan but
// cannot approve it.
func TestApproverGroupPolicy(t *testing.T) {
	t.Parallel()
	plan := managertest.CreateObject(t, &v1alpha1.KMSRotationPlan{ObjectMeta: metav1.ObjectMeta{Name: managertest.UniqueName(t, "plan")},
		Spec: v1alpha1.KMSRotationPlanSpec{
			ProviderName: managertest.UniqueName(t, "p"), Nodes: v1alpha1.NodeSet{Names: []string{"cp-1"}}}})
	objects, err := managertest.ReadManifests("admission/approvers.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range objects {
		if o.GetKind() == "ValidatingAdmissionPolicy" { // Limit the policy to this plan; other tests also approve plans.
			conditions, _, err := unstructured.NestedSlice(o.Object, "spec", "matchConditions")
			if err != nil {
				t.Fatal(err)
			}
			conditions = append(conditions, managertest.Fields{"name": "test-plan-only", "expression": "object.metadata.name == '" + plan.Name + "'"})
			if err := unstructured.SetNestedSlice(o.Object, conditions, "spec", "matchConditions"); err != nil {
				t.Fatal(err)
			}
		}
		managertest.CreateObject(t, o)
	}
	newUserClient := func(groups ...string) client.Client {
		return managertest.Env.ClientFor(t, rest.ImpersonationConfig{UserName: "admin", Groups: append(groups, "system:masters")})
	}
	managertest.Eventually(t, func(g gomega.Gomega) { // Policies take effect asynchronously.
		err := patchSpec(t, newUserClient(), plan, withRetirement(nil), client.DryRunAll)
		g.Expect(err).To(managertest.BeDeniedByPolicy("bao-kms-approvers", " kms-approvers", plan.Name))
	})
	if err := patchSpec(t, newUserClient("kms-approvers"), plan, withRetirement(nil)); err != nil {
		t.Errorf("approving as a group member: %v", err)
	}
	if err := patchSpec(t, newUserClient(), plan, withRetirement(managertest.Fields{"backups": "edited"})); !apierrors.IsForbidden(err) {
		t.Errorf("changing the approval as a non-member: got %v, want Forbidden", err)
	}
	if err := patchSpec(t, newUserClient(), plan, managertest.Fields{"settleTime": "6m"}); err != nil {
		t.Errorf("editing an approved plan: %v", err)
	}
	if err := patchSpec(t, newUserClient(), plan, managertest.Fields{"retirement": nil}); err != nil {
		t.Errorf("withdrawing the approval: %v", err)
	}
}

// The editor role allows withdrawing an approval but not granting one.
func TestApprovalRequiresApproverRole(t *testing.T) {
	t.Parallel()
	if err := managertest.ApplyManifests("rbac/user-roles.yaml"); err != nil {
		t.Fatal(err)
	}
	newUserClient := func(user string, roles ...string) client.Client {
		for _, role := range roles {
			managertest.CreateObject(t, &rbacv1.ClusterRoleBinding{ObjectMeta: metav1.ObjectMeta{Name: managertest.UniqueName(t, user+"-"+role)},
				RoleRef:  rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: role},
				Subjects: []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.UserKind, Name: user}}})
		}
		return managertest.Env.ClientFor(t, rest.ImpersonationConfig{UserName: user, Groups: []string{"system:authenticated"}})
	}
	viewer := newUserClient("vera", "bao-kms-viewer")
	editor := newUserClient("edgar", "bao-kms-viewer", "bao-kms-editor")
	approver := newUserClient("ada", "bao-kms-viewer", "bao-kms-editor", "bao-kms-approver")
	plan := &v1alpha1.KMSRotationPlan{ObjectMeta: metav1.ObjectMeta{Name: managertest.UniqueName(t, "plan")}, Spec: v1alpha1.KMSRotationPlanSpec{
		ProviderName: managertest.UniqueName(t, "p"), Nodes: v1alpha1.NodeSet{Names: []string{"cp-1"}}}}
	managertest.Eventually(t, func(g gomega.Gomega) { // Roles take effect asynchronously.
		g.Expect(client.IgnoreAlreadyExists(editor.Create(t.Context(), plan))).To(gomega.Succeed())
	})
	managertest.DeleteOnCleanup(t, plan)
	managertest.Eventually(t, func(g gomega.Gomega) {
		err := patchSpec(t, editor, plan, withRetirement(nil), client.DryRunAll) // The policy may not be in effect yet.
		g.Expect(apierrors.IsForbidden(err)).To(gomega.BeTrue())
		g.Expect(err).To(managertest.BeDeniedByPolicy("bao-kms-approval", "bao-kms-approver", "edgar"))
	})
	managertest.Eventually(t, func(g gomega.Gomega) {
		g.Expect(patchSpec(t, approver, plan, withRetirement(nil))).To(gomega.Succeed())
	})
	g := gomega.NewWithT(t)
	g.Expect(patchSpec(t, editor, plan, withRetirement(managertest.Fields{"beforeVersion": 3}))).To(managertest.BeDeniedByPolicy("bao-kms-approval"))
	approved := managertest.NewObject(planCRD, managertest.UniqueName(t, "approved"), managertest.Fields{"spec": planSpec(withRetirement(nil))})
	g.Expect(editor.Create(t.Context(), approved, client.DryRunAll)).To(managertest.BeDeniedByPolicy("bao-kms-approval"))
	labeled := managertest.GetObject(t, plan.DeepCopy())
	labeled.Labels = map[string]string{"a": "b"}
	if err := editor.Update(t.Context(), labeled); err != nil {
		t.Errorf("labeling an approved plan as an editor: %v", err)
	}
	if err := patchSpec(t, editor, plan, managertest.Fields{"retirement": nil}); err != nil {
		t.Errorf("withdrawing the approval as an editor: %v", err)
	}
	if err := viewer.List(t.Context(), &v1alpha1.KMSNodeReportList{}); err != nil {
		t.Errorf("listing reports as a viewer: %v", err)
	}
	if err := patchSpec(t, viewer, plan, managertest.Fields{"retirement": nil}); !apierrors.IsForbidden(err) {
		t.Errorf("editing as a viewer: got %v, want Forbidden", err)
	}
}
