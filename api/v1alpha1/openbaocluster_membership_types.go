package v1alpha1

import (
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// NetworkPolicy configures the NetworkPolicies of the OpenBao pods. Until a pod has joined Raft,
// only its peers, the controller and the controller's Jobs can connect to it.
type NetworkPolicy struct {
	// Disabled removes the NetworkPolicies. Any client that can reach a pod with an empty volume
	// can then initialize it.
	//
	// +optional
	Disabled bool `json:"disabled,omitempty"`
	// Clients lists the sources that may connect to the API port of Raft members. If it is empty,
	// all sources may connect.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=200
	Clients []networkingv1.NetworkPolicyPeer `json:"clients,omitempty"`
	// MetricsClients lists the sources that may connect to the metrics port. If it is empty, all
	// sources may connect.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=50
	MetricsClients []networkingv1.NetworkPolicyPeer `json:"metricsClients,omitempty"`
}

// RaftRole is the role of a Raft member.
//
// +kubebuilder:validation:Enum=Leader;Voter;NonVoter
type RaftRole string

const (
	// RaftLeader is the active node.
	RaftLeader RaftRole = "Leader"
	// RaftVoter is a standby that counts toward quorum.
	RaftVoter RaftRole = "Voter"
	// RaftNonVoter is a read replica, or a new node that has not been promoted yet.
	RaftNonVoter RaftRole = "NonVoter"
)

// RaftMember describes a node in the Raft configuration.
type RaftMember struct {
	// Name is the Raft node ID, which is also the name of the pod.
	Name string `json:"name"`
	// Role is Leader, Voter or NonVoter.
	Role RaftRole `json:"role"`
	// Healthy is true if the node is in contact with the leader and replicates its log.
	Healthy bool `json:"healthy"`
	// Version is the OpenBao version that the node reports.
	//
	// +optional
	Version string `json:"version,omitempty"`
	// ClaimUID is the UID of the PersistentVolumeClaim with which the node last reported the
	// cluster's ID. A pod with a different claim receives no traffic until it has joined.
	//
	// +optional
	ClaimUID types.UID `json:"claimUID,omitempty"`
}

// LeaderTransferStatus records the attempts to move leadership away from a pod that must be
// restarted or removed. The controller stops after three attempts.
type LeaderTransferStatus struct {
	// From is the name of the leader's pod.
	From string `json:"from"`
	// ObservedGeneration is the metadata.generation for which the attempts were made.
	ObservedGeneration int64 `json:"observedGeneration"`
	// Attempts is the number of step-down requests that the leader accepted.
	Attempts int32 `json:"attempts"`
	// LastAttemptTime is the time of the most recent request.
	LastAttemptTime metav1.Time `json:"lastAttemptTime"`
	// Failed is true if no other voter took over. The controller then returns updated voters to the
	// last good revision, and makes no further attempt until the spec changes.
	//
	// +optional
	Failed bool `json:"failed,omitempty"`
}
