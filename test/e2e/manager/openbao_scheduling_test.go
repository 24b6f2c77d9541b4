package manager

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/onsi/gomega"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/managertest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestVoterPlacement runs kube-scheduler with three simulated nodes that have no zone label. One node
// has far more free resources, so the scheduler's scoring alone would put every voter there.
func TestVoterPlacement(t *testing.T) {
	t.Parallel()
	cluster := startScheduler(t)
	for name, cpu := range map[string]string{"a": "4", "b": "4", "c": "64"} {
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name}}}
		node.Status.Allocatable = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu), corev1.ResourcePods: resource.MustParse("100")}
		if _, err := cluster.CoreV1().Nodes().Create(t.Context(), node, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	for name, test := range map[string]struct {
		antiAffinity v1alpha1.AntiAffinity
		want         gomega.OmegaMatcher
	}{
		"default": {"", gomega.ConsistOf("a", "b", "c", corev1.PodReasonUnschedulable)},
		"opt-out": {v1alpha1.AntiAffinityPreferred, gomega.HaveEach(gomega.BeElementOf("a", "b", "c"))},
	} {
		c := &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}}
		c.Spec.Version, c.Spec.Pods.AntiAffinity = "2.7.2", test.antiAffinity
		c.Spec.Pods.Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")}
		pods := cluster.CoreV1().Pods(c.Namespace)
		for ordinal := range 4 {
			if _, err := pods.Create(t.Context(), newVoterPod(c, ordinal), metav1.CreateOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		managertest.Eventually(t, func(g gomega.Gomega) {
			list, err := pods.List(t.Context(), metav1.ListOptions{LabelSelector: render.LabelCluster + "=" + name})
			g.Expect(err).NotTo(gomega.HaveOccurred())
			var placements []string
			for _, pod := range list.Items {
				g.Expect(pod.Status.Conditions).To(gomega.HaveLen(1)) // Only the scheduler sets a condition.
				placements = append(placements, pod.Spec.NodeName+pod.Status.Conditions[0].Reason)
			}
			g.Expect(placements).To(test.want, name)
		})
	}

	// Every node now has a voter whose required anti-affinity must not repel a voter that opts out.
	c := &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "default"}}
	c.Spec.Version, c.Spec.Pods.AntiAffinity = "2.7.2", v1alpha1.AntiAffinityPreferred
	pods := cluster.CoreV1().Pods(c.Namespace)
	pod, err := pods.Create(t.Context(), newVoterPod(c, 4), metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	managertest.Eventually(t, func(g gomega.Gomega) {
		current, err := pods.Get(t.Context(), pod.Name, metav1.GetOptions{})
		g.Expect(err).NotTo(gomega.HaveOccurred())
		g.Expect(current.Spec.NodeName).NotTo(gomega.BeEmpty(), "conditions: %v", current.Status.Conditions)
	})
}

// startScheduler uses a separate API server, so that it does not see the pods and nodes of other tests.
func startScheduler(t *testing.T) kubernetes.Interface {
	t.Helper()
	api := testenv.APIServer(t, framework.APIServerOptions{Etcd: managertest.Env.Etcd, Flags: []string{
		"--etcd-prefix=/scheduler", "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition",
	}})
	scheduler, err := framework.Run(nil, filepath.Join(filepath.Dir(testenv.Binaries(t).APIServer), "kube-scheduler"),
		"--kubeconfig="+testenv.Kubectl(t, api, framework.User{}).Kubeconfig(), "--leader-elect=false", "--secure-port=0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(scheduler.Kill)
	cluster := testenv.Client(t, api)
	managertest.Eventually(t, func(g gomega.Gomega) {
		g.Expect(cluster.CoreV1().Namespaces().Get(t.Context(), "default", metav1.GetOptions{})).Error().NotTo(gomega.HaveOccurred())
	})
	return cluster
}

// newVoterPod returns a pod from the rendered voter template, with an emptyDir as its data volume.
func newVoterPod(c *v1alpha1.OpenBaoCluster, ordinal int) *corev1.Pod {
	pod := &corev1.Pod{}
	for _, object := range render.Objects(c, render.DesiredState{Voters: 3, ManagerImage: "bao-kms-manager"}) {
		if set, ok := object.(*appsv1.StatefulSet); ok && set.Name == render.VotersName(c) {
			pod.ObjectMeta, pod.Spec = set.Spec.Template.ObjectMeta, set.Spec.Template.Spec
		}
	}
	pod.Name = fmt.Sprintf("%s-%d", c.Name, ordinal)
	pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: "data"})
	return pod
}
