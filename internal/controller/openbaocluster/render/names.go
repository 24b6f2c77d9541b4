package render

import (
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/baokms/baokms/api/v1alpha1"
)

// Label keys of a cluster's objects. Selectors use the first two, so they must never change.
const (
	LabelCluster = "kms.baokms.io/openbao"
	labelRole    = "kms.baokms.io/role"
	labelName    = "app.kubernetes.io/name"
	labelManager = "app.kubernetes.io/managed-by"
)

// LabelClient on a Job's pod holds the name of the cluster whose NetworkPolicy admits the pod.
const LabelClient = "kms.baokms.io/openbao-client"

// Values of labelRole.
const (
	roleVoter       = "voter"
	roleReadReplica = "read-replica"
)

// VotersName returns the name of the voter StatefulSet.
func VotersName(c *v1alpha1.OpenBaoCluster) string { return c.Name }

// ReadReplicasName returns the name of the read replica StatefulSet.
func ReadReplicasName(c *v1alpha1.OpenBaoCluster) string { return c.Name + "-read" }

// ConfigMapName returns the name of the ConfigMap that holds the files for administrators.
func ConfigMapName(c *v1alpha1.OpenBaoCluster) string { return c.Name + "-config" }

// InitConfigMapName returns the name of the ConfigMap that holds the initialize stanza.
func InitConfigMapName(c *v1alpha1.OpenBaoCluster) string { return c.Name + "-initialize" }

// CASecretName returns the name of the CA Secret in the Managed TLS mode.
func CASecretName(c *v1alpha1.OpenBaoCluster) string { return c.Name + "-ca" }

// RootTokenSecretName returns the name of the root token Secret in the Operator init mode.
func RootTokenSecretName(c *v1alpha1.OpenBaoCluster) string { return c.Name + "-root-token" }

// TLSSecretName returns the name of the Secret that holds the serving certificate.
func TLSSecretName(c *v1alpha1.OpenBaoCluster) string {
	if c.Spec.TLS.Mode == v1alpha1.TLSSecret {
		return c.Spec.TLS.SecretName
	}
	return c.Name + "-tls"
}

// PodName returns the name of a voter pod, which is also its Raft node ID.
func PodName(c *v1alpha1.OpenBaoCluster, ordinal int) string {
	return fmt.Sprintf("%s-%d", VotersName(c), ordinal)
}

// PVCName returns the name of a pod's data PVC.
func PVCName(pod string) string { return volumeData + "-" + pod }

// VoterOrdinal parses a pod name or Raft node ID. It returns false if the name is not that of a
// voter.
func VoterOrdinal(c *v1alpha1.OpenBaoCluster, pod string) (int, bool) {
	number, ok := strings.CutPrefix(pod, VotersName(c)+"-")
	n, err := strconv.Atoi(number)
	return n, ok && err == nil && n >= 0 && strconv.Itoa(n) == number
}

// ServerName returns the DNS name that every serving certificate of the cluster must include.
func ServerName(c *v1alpha1.OpenBaoCluster) string {
	return c.Name + "." + c.Namespace + ".svc"
}

// PodHost returns a pod's DNS name under the headless Service.
func PodHost(c *v1alpha1.OpenBaoCluster, pod string) string {
	return pod + "." + headlessServiceName(c) + "." + c.Namespace + ".svc"
}

// ServerNames returns the DNS names and IP addresses of a managed certificate.
func ServerNames(c *v1alpha1.OpenBaoCluster) []string {
	return append([]string{ServerName(c), c.Name, "*." + headlessServiceName(c) + "." + c.Namespace + ".svc", "localhost", "127.0.0.1",
		"::1"}, c.Spec.TLS.ExtraNames...)
}

func headlessServiceName(c *v1alpha1.OpenBaoCluster) string { return c.Name + "-internal" }

// Labels returns the labels that all of a cluster's objects carry.
func Labels(c *v1alpha1.OpenBaoCluster) map[string]string {
	return map[string]string{LabelCluster: c.Name, labelName: "openbao", labelManager: "bao-kms-manager"}
}

// selector returns the labels that select a cluster's pods. An empty role selects all roles.
func selector(c *v1alpha1.OpenBaoCluster, role string) map[string]string {
	s := map[string]string{LabelCluster: c.Name}
	if role != "" {
		s[labelRole] = role
	}
	return s
}

// NodeSelectorLabels returns the labels by which a node's pod and PVC are found.
func NodeSelectorLabels(c *v1alpha1.OpenBaoCluster, pod string) map[string]string {
	if _, isVoter := VoterOrdinal(c, pod); isVoter {
		return selector(c, roleVoter)
	}
	return selector(c, roleReadReplica)
}

func podLabels(c *v1alpha1.OpenBaoCluster, role string) map[string]string {
	l := Labels(c)
	maps.Copy(l, selector(c, role))
	return l
}
