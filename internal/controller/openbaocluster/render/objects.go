package render

import (
	"cmp"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/baokms/baokms/api/v1alpha1"
)

// OpenBao's ports.
const (
	PortAPI     = 8200
	portRaft    = 8201
	portMetrics = 8202
)

// DesiredState holds the rendering inputs that the controller computes in addition to the spec.
type DesiredState struct {
	// StartOrdinal and Voters are the first ordinal and the replica count of the voter StatefulSet.
	StartOrdinal, Voters int
	// InitConfig is the initialization file of pod 0: the result of InitStanza, OperatorInitConfig or
	// EmptyInitConfig.
	InitConfig string
	// Initializing sets AnnotationInitMarker. It is true from before the first pod is created until
	// initialization completes.
	Initializing bool
	// AuthRequests are published as login.sh, which an administrator can run to restore the
	// controller's auth method.
	AuthRequests []Request
	// ApprovalPolicy is published as approval.hcl for an administrator to review and apply.
	ApprovalPolicy string
	// ManagerImage is the bao-kms-manager image.
	ManagerImage string
	// LastGood, if set, provides the pod templates instead of the spec. UpdateVoters and
	// UpdateReadReplicas override that for one StatefulSet each.
	LastGood                         *Revision
	UpdateVoters, UpdateReadReplicas bool
	// Members lists, in sorted order, the pods that clients may connect to.
	Members []string
	// Excluded lists, in sorted order, the pods that are not serving.
	Excluded []string
	// BlockEvictions means that an evicted voter could not start again.
	BlockEvictions bool
	// ControllerNamespace is the namespace of the controller's pods.
	ControllerNamespace string
}

// Object is a Kubernetes API object.
type Object interface {
	metav1.Object
	runtime.Object
}

// Objects returns a cluster's objects in the order in which to apply them: the dependencies of the
// pods come before the StatefulSets.
func Objects(c *v1alpha1.OpenBaoCluster, desired DesiredState) []Object {
	update := NewRevision(c, desired)
	shared := []Object{
		newConfigMap(c, ConfigMapName(c), map[string]string{
			"login.sh":     renderScript(desired.AuthRequests),
			"approval.hcl": desired.ApprovalPolicy,
		}),
		InitConfigMap(c, desired),
		newHeadlessService(c),
		newClientService(c),
		newServiceAccount(c, c.Name, c.Spec.ServiceAccount),
		SnapshotServiceAccount(c),
		newDrillServiceAccount(c),
		DisruptionBudget(c, desired),
	}
	return slices.Concat(
		newServerConfigMaps(c, update, desired.LastGood), shared, newNetworkPolicies(c, desired), newStatefulSets(c, desired, update))
}

// readReplicaCount returns 0 until there is an initialized cluster to join.
func readReplicaCount(c *v1alpha1.OpenBaoCluster) int {
	if !c.Status.Initialized {
		return 0
	}
	return int(c.Spec.ReadReplicas.Replicas)
}

func objectMeta(c *v1alpha1.OpenBaoCluster, name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Name: name, Namespace: c.Namespace, Labels: Labels(c)}
}

func newConfigMap(c *v1alpha1.OpenBaoCluster, name string, data map[string]string) *corev1.ConfigMap {
	return &corev1.ConfigMap{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "ConfigMap"}, ObjectMeta: objectMeta(c, name), Data: data}
}

// AnnotationInitMarker on the initialization ConfigMap holds the UID of the OpenBaoCluster whose
// initialization is in progress. The key is persisted and must not change.
const AnnotationInitMarker = "kms.baokms.io/founding"

// InitConfigMap returns a ConfigMap with one file per voter, named after its pod. Only the file of
// pod 0 can contain the stanza, because every empty node that reads it initializes a new cluster.
func InitConfigMap(c *v1alpha1.OpenBaoCluster, desired DesiredState) *corev1.ConfigMap {
	data := map[string]string{PodName(c, 0) + ".hcl": desired.InitConfig}
	for i := max(1, desired.StartOrdinal); i < desired.StartOrdinal+desired.Voters; i++ {
		data[PodName(c, i)+".hcl"] = EmptyInitConfig
	}
	m := newConfigMap(c, InitConfigMapName(c), data)
	if desired.Initializing {
		m.Annotations = map[string]string{AnnotationInitMarker: string(c.UID)}
	}
	return m
}

func newService(c *v1alpha1.OpenBaoCluster, name string, spec corev1.ServiceSpec) *corev1.Service {
	spec.Ports = []corev1.ServicePort{{Name: "https", Port: PortAPI, TargetPort: intstr.FromInt32(PortAPI), Protocol: corev1.ProtocolTCP}}
	return &corev1.Service{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Service"}, ObjectMeta: objectMeta(c, name), Spec: spec}
}

// newHeadlessService provides the pods' DNS names and the targets of a ServiceMonitor.
func newHeadlessService(c *v1alpha1.OpenBaoCluster) *corev1.Service {
	s := newService(c, headlessServiceName(c), corev1.ServiceSpec{
		ClusterIP: corev1.ClusterIPNone, Selector: selector(c, ""),
		// Peers and the controller must reach a node before it is ready.
		PublishNotReadyAddresses: true,
	})
	if c.Spec.Metrics {
		s.Spec.Ports = append(s.Spec.Ports,
			corev1.ServicePort{Name: "metrics", Port: portMetrics, TargetPort: intstr.FromInt32(portMetrics), Protocol: corev1.ProtocolTCP})
	}
	return s
}

// newClientService selects all healthy members, because each either serves or forwards a request.
func newClientService(c *v1alpha1.OpenBaoCluster) *corev1.Service {
	s := newService(c, c.Name, corev1.ServiceSpec{Type: c.Spec.Service.Type, Selector: withServingLabel(selector(c, ""))})
	addMetadata(&s.ObjectMeta, nil, c.Spec.Service.Annotations)
	return s
}

// SnapshotServiceAccount returns the account of the Jobs that take, check and restore backups. It differs
// from that of the servers, so that neither has the other's cloud permissions.
func SnapshotServiceAccount(c *v1alpha1.OpenBaoCluster) *corev1.ServiceAccount {
	return newServiceAccount(c, SnapshotCronJobName(c), cmp.Or(c.Spec.Snapshots, &v1alpha1.Snapshots{}).ServiceAccount)
}

// newDrillServiceAccount returns the only account that may need both the seal and the backup store.
func newDrillServiceAccount(c *v1alpha1.OpenBaoCluster) *corev1.ServiceAccount {
	return newServiceAccount(c, DrillName(c), cmp.Or(c.Spec.RestoreDrills, &v1alpha1.RestoreDrills{}).ServiceAccount)
}

// newServiceAccount returns an account whose pods must request an API token explicitly.
func newServiceAccount(c *v1alpha1.OpenBaoCluster, name string, settings v1alpha1.ServiceAccount) *corev1.ServiceAccount {
	account := &corev1.ServiceAccount{
		TypeMeta:                     metav1.TypeMeta{APIVersion: "v1", Kind: "ServiceAccount"},
		ObjectMeta:                   objectMeta(c, name),
		AutomountServiceAccountToken: new(false),
	}
	addMetadata(&account.ObjectMeta, settings.Labels, settings.Annotations)
	return account
}

// DisruptionBudget allows evicting one voter at a time, and always allows evicting an unhealthy one. A
// voter that is not serving uses up the budget, because Kubernetes takes the expected number of pods
// from the StatefulSet. With desired.BlockEvictions, it allows evicting no running voter.
func DisruptionBudget(c *v1alpha1.OpenBaoCluster, desired DesiredState) *policyv1.PodDisruptionBudget {
	spec := policyv1.PodDisruptionBudgetSpec{
		MaxUnavailable:             new(intstr.FromInt32(1)),
		Selector:                   &metav1.LabelSelector{MatchLabels: selector(c, roleVoter)},
		UnhealthyPodEvictionPolicy: new(policyv1.AlwaysAllow),
	}
	switch {
	case desired.BlockEvictions:
		spec.MaxUnavailable, spec.UnhealthyPodEvictionPolicy = new(intstr.FromInt32(0)), new(policyv1.IfHealthyBudget)
	case len(desired.Excluded) > 0:
		// Selecting LabelServing would not work: Kubernetes does not recompute a budget when a pod loses
		// a label.
		spec.Selector.MatchExpressions = []metav1.LabelSelectorRequirement{
			{Key: appsv1.StatefulSetPodNameLabel, Operator: metav1.LabelSelectorOpNotIn, Values: desired.Excluded},
		}
	}
	return &policyv1.PodDisruptionBudget{
		TypeMeta: metav1.TypeMeta{APIVersion: "policy/v1", Kind: "PodDisruptionBudget"}, ObjectMeta: objectMeta(c, c.Name), Spec: spec,
	}
}

// BlocksEvictions reports whether a budget was rendered with DesiredState.BlockEvictions.
func BlocksEvictions(budget *policyv1.PodDisruptionBudget) bool {
	return budget.Spec.MaxUnavailable != nil && *budget.Spec.MaxUnavailable == intstr.FromInt32(0)
}

// Image returns spec.image, or the official image for spec.version.
func Image(c *v1alpha1.OpenBaoCluster) string {
	return cmp.Or(c.Spec.Image, "openbao/openbao:"+c.Spec.Version)
}
