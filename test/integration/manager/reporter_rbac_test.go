package manager

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/onsi/gomega"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/test/framework/managertest"
)

// loadReporterRole reads the reporter's ClusterRole from config/rbac.
func loadReporterRole(t *testing.T) *rbacv1.ClusterRole {
	t.Helper()
	all := managertest.MustReadManifests(t, "rbac/reporter-role.yaml")
	if len(all) != 1 {
		t.Fatalf("%d objects, want one", len(all))
	}
	role := &rbacv1.ClusterRole{}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(all[0].Object, role); err != nil {
		t.Fatal(err)
	}
	return role
}

// The reporter must use exactly the permissions that config/rbac grants.
func TestReporterRBACIsMinimal(t *testing.T) {
	t.Parallel()
	applyReporterRBAC(t)
	var granted []string
	for _, rule := range loadReporterRole(t).Rules {
		for _, resource := range rule.Resources {
			for _, verb := range rule.Verbs {
				granted = append(granted, managertest.APIRequest{Group: rule.APIGroups[0], Resource: resource, Verb: verb}.String())
			}
		}
	}
	slices.Sort(granted)
	provider, node := managertest.UniqueName(t, "provider"), managertest.UniqueName(t, "cp-1")
	rec := &managertest.RequestRecorder{}
	s := newReportSocket(t, provider)
	s.stop() // Without a provider, the reporter looks up its existing report.
	r := runReporter(t, node, s, rec.WrapConfig(newReporterConfig(t, node)))
	managertest.Eventually(t, func(g gomega.Gomega) { g.Expect(rec.RecordedRequests()).NotTo(gomega.BeEmpty()) })
	s.start(t)
	waitForReport(t, node, func(g gomega.Gomega, o *v1alpha1.KMSNodeReport) {
		expectReachable(g, o, metav1.ConditionTrue, "Responding")
		g.Expect(o.Status.RetirementPlans).To(gomega.HaveLen(1))
	})
	managertest.Eventually(t, func(g gomega.Gomega) {
		used := map[string]bool{}
		for _, e := range rec.RecordedRequests() {
			used[e.String()] = true
		}
		g.Expect(slices.Sorted(maps.Keys(used))).To(gomega.Equal(granted))
	})
	for _, line := range warningLines(r.log) {
		if !strings.Contains(line, "server.reportSocketPath") {
			t.Errorf("unexpected warning: %s", line)
		}
	}
}

func TestReporterForbiddenRequests(t *testing.T) {
	t.Parallel()
	applyReporterRBAC(t)
	node := managertest.UniqueName(t, "cp-1")
	c := newClient(t, newReporterConfig(t, node))
	own := managertest.CreateObject(t, managertest.EmptyReport(node, "p"))
	plan := managertest.CreateObject(t, &v1alpha1.KMSRotationPlan{ObjectMeta: metav1.ObjectMeta{Name: managertest.UniqueName(t, "plan")},
		Spec: v1alpha1.KMSRotationPlanSpec{ProviderName: "p"}})
	merge := client.RawPatch("application/merge-patch+json", []byte(`{"metadata":{"labels":{"a":"b"}}}`))
	ctx := t.Context()
	for description, err := range map[string]error{
		"patch its report":      c.Patch(ctx, own.DeepCopy(), merge),
		"update its report":     c.Update(ctx, own.DeepCopy()),
		"delete its report":     c.Delete(ctx, own.DeepCopy()),
		"read a plan":           c.Get(ctx, client.ObjectKeyFromObject(plan), &v1alpha1.KMSRotationPlan{}),
		"patch a plan":          c.Patch(ctx, plan.DeepCopy(), merge),
		"patch a plan's status": c.Status().Patch(ctx, plan.DeepCopy(), merge),
		"delete a plan":         c.Delete(ctx, plan.DeepCopy()),
		"read nodes":            c.List(ctx, &corev1.NodeList{}),
		"read secrets":          c.List(ctx, &corev1.SecretList{}),
	} {
		if !apierrors.IsForbidden(err) {
			t.Errorf("%s: got %v, want Forbidden", description, err)
		}
	}
}

// The admission policy restricts a reporter to the node in its token. It does not affect other
// users.
func TestReporterIsRestrictedToOwnNode(t *testing.T) {
	t.Parallel()
	applyReporterRBAC(t)
	ownNode, other := managertest.UniqueName(t, "cp-1"), managertest.UniqueName(t, "cp-2")
	pod := newReporterConfig(t, ownNode)
	nodeObject := managertest.GetObject(t, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: ownNode}})
	onNode := configWithToken(managertest.CreateToken(t, managertest.ManagerNamespace, reporterAccount,
		&authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Node", Name: ownNode, UID: nodeObject.UID}))
	unbound := configWithToken(managertest.CreateToken(t, managertest.ManagerNamespace, reporterAccount, nil))
	managertest.CreateObject(t, managertest.EmptyReport(other, "p"))
	beDenied := managertest.BeDeniedByPolicy(reporterPolicy, ownNode, other, "--node-name")
	status := client.RawPatch("application/merge-patch+json", []byte(`{"status":{"observedAt":"2026-11-30T06:15:00Z"}}`))

	for boundTo, token := range map[string]*rest.Config{"pod": pod, "node": onNode} {
		t.Run(boundTo, func(t *testing.T) {
			c := newClient(t, token)
			own := managertest.EmptyReport(ownNode, "p")
			if err := c.Create(t.Context(), own); err != nil {
				t.Fatalf("creating the node's own report: %v", err)
			}
			managertest.DeleteOnCleanup(t, own)
			if err := c.Status().Patch(t.Context(), own, status); err != nil {
				t.Fatalf("patching the status of the node's own report: %v", err)
			}
			for description, err := range map[string]error{
				"create": c.Create(t.Context(), managertest.EmptyReport(other, "p")),
				"status": c.Status().Patch(t.Context(), managertest.EmptyReport(other, "p"), status),
			} {
				gomega.NewWithT(t).Expect(err).To(gomega.And(gomega.Satisfy(apierrors.IsForbidden), beDenied), description)
			}
			misnamed := managertest.EmptyReport(ownNode, "p")
			misnamed.Name = managertest.EmptyReport(other, "q").Name
			assertRejected(t, c.Create(t.Context(), misnamed), "", ruleMessage(t, reportCRD, "", false))
			if err := managertest.Env.Client.Delete(t.Context(), own); err != nil {
				t.Fatal(err)
			}
		})
	}
	if o := managertest.GetObject(t, managertest.EmptyReport(other, "p")); o.Status.ObservedAt != nil {
		t.Error("another node's report was written")
	}
	err := newClient(t, unbound).Create(t.Context(), managertest.EmptyReport(ownNode, "p"))
	gomega.NewWithT(t).Expect(err).To(gomega.And(gomega.Satisfy(apierrors.IsForbidden), managertest.BeDeniedByPolicy(reporterPolicy, "token")))

	// A reporter with the wrong node name exposes the denial through its readiness check.
	r := runReporter(t, other, newReportSocket(t, "p"), pod)
	managertest.Eventually(t, func(g gomega.Gomega) { g.Expect(r.Ready()).To(beDenied) })
}
