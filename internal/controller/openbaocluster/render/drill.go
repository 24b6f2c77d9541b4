package render

import (
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/baokms/baokms/api/v1alpha1"
)

const (
	roleDrill  = "restore-drill"
	mountDrill = "/drill"
	// labelDrill holds the cluster's name on drill pods. They must not have the cluster label, which
	// the Services and NetworkPolicies select.
	labelDrill = "kms.baokms.io/openbao-drill"
)

// DrillName returns the name of the drills' NetworkPolicy and ServiceAccount, which is also the prefix of
// their Jobs.
func DrillName(c *v1alpha1.OpenBaoCluster) string { return c.Name + "-drill" }

// DrillJobSelector returns the labels that select a cluster's restore drill Jobs.
func DrillJobSelector(c *v1alpha1.OpenBaoCluster) map[string]string { return selector(c, roleDrill) }

// DrillJob returns a restore drill Job. spec.snapshots must be set. image is the bao-kms-manager image,
// and canary is the ciphertext to decrypt. Only the init container can access the backup store, and
// only the main container can access the seal.
func DrillJob(c *v1alpha1.OpenBaoCluster, name, image, canary string) *batchv1.Job {
	args := []string{"--work-dir=" + mountDrill, "--openbao-cluster-id=" + c.Status.ClusterID, "--owner=" + string(c.UID)}
	spec := newStoreJobSpec(c, roleDrill, image, "prepare-drill", args)
	spec.BackoffLimit = new(int32(1))
	spec.Template.Labels[labelDrill] = c.Name
	pod := &spec.Template.Spec
	pod.ServiceAccountName = DrillName(c)
	emptyDir := corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}

	prepare := pod.Containers[0]
	prepare.Name = "prepare"
	addJobVolume(pod, &prepare, "drill", mountDrill, emptyDir)

	server := corev1.Container{
		Name:            roleDrill,
		Image:           Image(c),
		Command:         []string{mountDrill + "/" + ManagerExecutable},
		Args:            []string{"openbao", "drill", "--work-dir=" + mountDrill, "--canary=" + canary},
		Resources:       c.Spec.Pods.Resources,
		SecurityContext: containerSecurityContext(),
		VolumeMounts:    []corev1.VolumeMount{{Name: "drill", MountPath: mountDrill}},
	}
	addJobVolume(pod, &server, "server-tmp", "/tmp", emptyDir)
	addCurrentSeal(c, pod, &server)

	pod.InitContainers, pod.Containers = []corev1.Container{prepare}, []corev1.Container{server}
	return newJob(c, name, roleDrill, spec)
}

// addCurrentSeal configures the seal of a drill without the previous static key.
func addCurrentSeal(c *v1alpha1.OpenBaoCluster, pod *corev1.PodSpec, server *corev1.Container) {
	seal := c.Spec.Seal.DeepCopy()
	secret := &corev1.SecretVolumeSource{SecretName: SealSecretName(c), DefaultMode: new(int32(0o440))}
	if seal.Static != nil {
		seal.Static.PreviousKey = ""
		secret.Items = []corev1.KeyToPath{{Key: seal.Static.Key, Path: seal.Static.Key}}
	} else {
		server.Args = append(server.Args, "--allow-connections")
		if seal.SecretName != "" {
			reference := corev1.LocalObjectReference{Name: seal.SecretName}
			server.EnvFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: reference}}}
		}
		applyServerSettings(c, pod, server)
	}
	if secret.SecretName != "" {
		addJobVolume(pod, server, volumeSeal, mountSeal, corev1.VolumeSource{Secret: secret})
	}
	// The kubelet expands $(NAME) and $$ in arguments.
	server.Args = append(server.Args, "--seal-config="+strings.ReplaceAll(sealStanza(*seal)+pluginConfig(c), "$", "$$"))
}

// DrillNetworkPolicy denies all ingress to drill pods and restricts their egress. spec.restoreDrills
// must be set.
func DrillNetworkPolicy(c *v1alpha1.OpenBaoCluster) *networkingv1.NetworkPolicy {
	policy := newIngressPolicy(c, DrillName(c), *matchLabel(labelDrill, c.Name))
	policy.Spec.PolicyTypes = append(policy.Spec.PolicyTypes, networkingv1.PolicyTypeEgress)
	policy.Spec.Egress = c.Spec.RestoreDrills.Egress
	if len(policy.Spec.Egress) == 0 {
		policy.Spec.Egress = defaultDrillEgress(c)
	}
	return policy
}

// defaultDrillEgress excludes the live cluster by port, because the addresses of the store and the seal
// are unknown. Another OpenBaoCluster may provide a transit seal.
func defaultDrillEgress(c *v1alpha1.OpenBaoCluster) []networkingv1.NetworkPolicyEgressRule {
	const maxPort = 65535
	portRange := func(protocol corev1.Protocol, first, last int32) networkingv1.NetworkPolicyPort {
		return networkingv1.NetworkPolicyPort{Protocol: &protocol, Port: new(intstr.FromInt32(first)), EndPort: &last}
	}
	otherClusters := &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{
		{Key: LabelCluster, Operator: metav1.LabelSelectorOpExists},
		{Key: LabelCluster, Operator: metav1.LabelSelectorOpNotIn, Values: []string{c.Name}},
	}}
	return []networkingv1.NetworkPolicyEgressRule{
		{Ports: []networkingv1.NetworkPolicyPort{
			portRange(corev1.ProtocolUDP, 1, maxPort),
			portRange(corev1.ProtocolTCP, 1, PortAPI-1),
			portRange(corev1.ProtocolTCP, portMetrics+1, maxPort),
		}},
		{To: []networkingv1.NetworkPolicyPeer{{NamespaceSelector: &metav1.LabelSelector{}, PodSelector: otherClusters}}},
	}
}
