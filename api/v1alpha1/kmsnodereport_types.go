package v1alpha1

import (
	"crypto/sha256"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/baokms/baokms/api/report"
)

// KMSNodeReport is the most recent key state reported by the provider on one control-plane node.
// Its name is PROVIDER.NODE. Only the node reporter on that node writes it.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:scope=Cluster,shortName=knr,categories=baokms
// +kubebuilder:validation:XValidation:rule="self.metadata.name == self.spec.providerName + '.' + self.spec.nodeName || (size(self.spec.providerName) > 63 || !self.spec.providerName.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')) && self.metadata.name.startsWith('x') && self.metadata.name.endsWith('.' + self.spec.nodeName) && size(self.metadata.name) == 18 + size(self.spec.nodeName)",message="metadata.name must be PROVIDER.NODE; if spec.providerName is not a DNS label, PROVIDER must be 'x' followed by the first 16 hexadecimal digits of its SHA-256 hash"
// +kubebuilder:selectablefield:JSONPath=`.spec.nodeName`
// +kubebuilder:printcolumn:name="Provider",type=string,JSONPath=`.spec.providerName`,priority=1
// +kubebuilder:printcolumn:name="Node",type=string,JSONPath=`.spec.nodeName`,priority=1
// +kubebuilder:printcolumn:name="Reachable",type=string,JSONPath=`.status.conditions[?(@.type=="ProviderReachable")].status`
// +kubebuilder:printcolumn:name="Ready",type=boolean,JSONPath=`.status.report.readiness.ready`
// +kubebuilder:printcolumn:name="Version",type=integer,JSONPath=`.status.report.activeKey.transitVersion`
// +kubebuilder:printcolumn:name="Rotation",type=string,JSONPath=`.status.report.rotation.state`
// +kubebuilder:printcolumn:name="Preflight",type=string,JSONPath=`.status.report.preflight.result`
// +kubebuilder:printcolumn:name="Encrypting",type=string,JSONPath=`.status.conditions[?(@.type=="APIServerEncrypting")].status`
// +kubebuilder:printcolumn:name="Seen",type=date,JSONPath=`.status.observedAt`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type KMSNodeReport struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitzero"`

	// Spec identifies the provider and the node.
	//
	// +required
	Spec KMSNodeReportSpec `json:"spec,omitzero"`
	// Status is the most recently observed state. Only the node reporter writes it.
	//
	// +optional
	Status KMSNodeReportStatus `json:"status,omitzero"`
}

// KMSNodeReportSpec identifies the provider and the node that a report describes.
type KMSNodeReportSpec struct {
	// ProviderName is transit.keyIdScope.providerName from the provider configuration. It must be a
	// single line of at most 1024 characters without leading or trailing whitespace.
	//
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=1024
	// +kubebuilder:validation:XValidation:rule="self.matches('^[^\\\\p{Cc}]*$') && self.trim() == self",message="providerName must be a single line without leading or trailing whitespace; use the provider's transit.keyIdScope.providerName"
	ProviderName string `json:"providerName"`
	// NodeName is the node that the provider runs on.
	//
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	NodeName string `json:"nodeName"`
}

// ReportName returns the required object name, PROVIDER.NODE. A provider name that is not a DNS
// label is replaced by "x" and the first 16 hexadecimal digits of its SHA-256 hash.
func (s KMSNodeReportSpec) ReportName() string {
	provider := s.ProviderName
	if len(validation.IsDNS1123Label(provider)) > 0 {
		provider = fmt.Sprintf("x%x", sha256.Sum256([]byte(provider)))[:17]
	}
	return provider + "." + s.NodeName
}

// IsOwnedByNode reports whether a Node owns the report, which means that the node belongs to the
// cluster that stores the report.
func (r *KMSNodeReport) IsOwnedByNode() bool {
	return slices.ContainsFunc(r.OwnerReferences, func(o metav1.OwnerReference) bool { return o.APIVersion == "v1" && o.Kind == "Node" })
}

// KMSNodeReportStatus is the state most recently observed by the node reporter.
type KMSNodeReportStatus struct {
	// ObservedAt is the time of the provider's last response. It does not advance while the
	// provider is unreachable, so the report eventually expires.
	//
	// +optional
	ObservedAt *metav1.Time `json:"observedAt,omitempty"`
	// Report is the document that the provider returned at observedAt. It is replaced atomically,
	// so no fields remain from an earlier report or another writer.
	//
	// +optional
	// +structType=atomic
	Report *report.NodeReport `json:"report,omitempty"`
	// RetirementPlans has one entry for each beforeVersion requested by a KMSRotationPlan that
	// includes this node, in ascending order. The list is replaced atomically.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:XValidation:rule="self.all(a, self.exists_one(b, b.beforeVersion == a.beforeVersion))",message="beforeVersion must be unique within retirementPlans"
	RetirementPlans []NodeRetirement `json:"retirementPlans,omitempty"`
	// APIServer is the encryption state of the node's API server. It is unset while the API
	// server's metrics are unavailable, and is replaced atomically.
	//
	// +optional
	// +structType=atomic
	APIServer *APIServerReport `json:"apiServer,omitempty"`
	// Conditions describe the reporter's data sources. If ProviderReachable is False, the provider
	// is not responding and the report dates from observedAt. APIServerReadable is present if the
	// reporter is configured to read the API server's metrics. APIServerEncrypting reports whether
	// the API server encrypts with this provider.
	//
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// NodeRetirement contains the provider's retirement plan for one beforeVersion, or the error that
// prevented planning.
//
// +kubebuilder:validation:XValidation:rule="has(self.plan) != has(self.problem)",message="exactly one of plan and problem must be specified"
type NodeRetirement struct {
	// BeforeVersion is the requested lowest Transit version to keep. It must be at least 2.
	//
	// +required
	// +kubebuilder:validation:Minimum=2
	// +kubebuilder:validation:Maximum=2147483647
	BeforeVersion int32 `json:"beforeVersion"`
	// Plan is the retirement plan, identical to the one computed by the retire-versions command.
	//
	// +optional
	Plan *report.RetirementPlan `json:"plan,omitempty"`
	// Problem explains why the provider returned no plan.
	//
	// +optional
	Problem *report.Problem `json:"problem,omitempty"`
}

// ConditionProviderReachable is True while the provider responds on its report socket.
const ConditionProviderReachable = "ProviderReachable"

// KMSNodeReportList is a list of KMSNodeReports.
//
// +kubebuilder:object:root=true
type KMSNodeReportList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitzero"`
	Items           []KMSNodeReport `json:"items"`
}
