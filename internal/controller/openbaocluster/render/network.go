package render

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/baokms/baokms/api/v1alpha1"
)

// LabelServing is "true" on the pods that receive client traffic. Pods are created with "true", so
// that a cold start does not need the controller, which sets "false" on pods that are not healthy
// Raft members.
const LabelServing = "kms.baokms.io/serving"

// controllerName is the value of labelName on the controller's pods.
const controllerName = "bao-kms-openbao"

func withServingLabel(labels map[string]string) map[string]string {
	labels[LabelServing] = "true"
	return labels
}

// NetworkPolicyNames returns the names of a cluster's NetworkPolicies.
func NetworkPolicyNames(c *v1alpha1.OpenBaoCluster) []string {
	return []string{headlessServiceName(c), c.Name}
}

// newNetworkPolicies returns the client policy first, so that enabling the policies on a running
// cluster does not interrupt clients.
func newNetworkPolicies(c *v1alpha1.OpenBaoCluster, desired DesiredState) []Object {
	if c.Spec.NetworkPolicy.Disabled {
		return nil
	}
	return []Object{newClientPolicy(c, desired.Members), newInternalPolicy(c, desired.ControllerNamespace)}
}

// newInternalPolicy isolates all pods, including the first one of a cluster in Operator mode, which any
// client could initialize.
func newInternalPolicy(c *v1alpha1.OpenBaoCluster, controllerNamespace string) *networkingv1.NetworkPolicy {
	pods := metav1.LabelSelector{MatchLabels: selector(c, "")}
	jobs := networkingv1.NetworkPolicyPeer{PodSelector: matchLabel(LabelClient, c.Name)}
	controller := networkingv1.NetworkPolicyPeer{
		NamespaceSelector: matchLabel(corev1.LabelMetadataName, controllerNamespace),
		PodSelector:       matchLabel(labelName, controllerName),
	}
	return newIngressPolicy(c, headlessServiceName(c), pods,
		newIngressRule([]networkingv1.NetworkPolicyPeer{{PodSelector: &pods}}, PortAPI, portRaft),
		newIngressRule([]networkingv1.NetworkPolicyPeer{controller, jobs}, PortAPI),
		newIngressRule(c.Spec.NetworkPolicy.MetricsClients, portMetrics))
}

// newClientPolicy admits clients to the members. It lists them by name, which isolates a new node
// from its first moment and admits a re-created member without the controller.
func newClientPolicy(c *v1alpha1.OpenBaoCluster, members []string) *networkingv1.NetworkPolicy {
	pods := metav1.LabelSelector{MatchLabels: withServingLabel(selector(c, ""))}
	if len(members) == 0 { // The In operator requires a value.
		return newIngressPolicy(c, c.Name, pods)
	}
	pods.MatchExpressions = []metav1.LabelSelectorRequirement{
		{Key: appsv1.StatefulSetPodNameLabel, Operator: metav1.LabelSelectorOpIn, Values: members},
	}
	return newIngressPolicy(c, c.Name, pods, newIngressRule(c.Spec.NetworkPolicy.Clients, PortAPI))
}

func newIngressPolicy(
	c *v1alpha1.OpenBaoCluster, name string, pods metav1.LabelSelector, rules ...networkingv1.NetworkPolicyIngressRule,
) *networkingv1.NetworkPolicy {
	return &networkingv1.NetworkPolicy{
		TypeMeta:   metav1.TypeMeta{APIVersion: "networking.k8s.io/v1", Kind: "NetworkPolicy"},
		ObjectMeta: objectMeta(c, name),
		Spec: networkingv1.NetworkPolicySpec{
			PodSelector: pods,
			PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress},
			Ingress:     rules,
		},
	}
}

// newIngressRule admits all sources if from is empty.
func newIngressRule(from []networkingv1.NetworkPolicyPeer, ports ...int32) networkingv1.NetworkPolicyIngressRule {
	rule := networkingv1.NetworkPolicyIngressRule{From: from}
	for _, port := range ports {
		rule.Ports = append(rule.Ports, networkingv1.NetworkPolicyPort{Protocol: new(corev1.ProtocolTCP), Port: new(intstr.FromInt32(port))})
	}
	return rule
}

func matchLabel(key, value string) *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchLabels: map[string]string{key: value}}
}
