package retirement

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/baokms/baokms/api/report"
)

// Retirement approves the removal of old Transit key versions from every node. Generate it with
// `kubectl baokms retire`, and do not edit it.
type Retirement struct {
	// BeforeVersion is the lowest Transit version to keep. It must be at least 2.
	//
	// +required
	// +kubebuilder:validation:Minimum=2
	// +kubebuilder:validation:Maximum=2147483647
	BeforeVersion int32 `json:"beforeVersion"`
	// PlannedAt is the time at which the retirement was generated, in UTC.
	//
	// +required
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=20
	// +kubebuilder:validation:Pattern=`^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}Z$`
	PlannedAt report.Time `json:"plannedAt"`
	// Backups states why no backup requires the old versions, for example by naming a change ticket.
	// It must be a single line that contains a letter or digit.
	//
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=1024
	Backups string `json:"backups"`
	// Scans contains one scan of each etcd cluster that the API servers use. The manager rejects a
	// retirement without scans.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=16
	Scans []Scan `json:"scans,omitempty"`
	// Nodes contains the approved change of each node.
	//
	// +required
	// +listType=atomic
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=1000
	Nodes []Node `json:"nodes"`
	// Digest is a checksum of the provider name and the other fields, which detects edits.
	//
	// +required
	// +kubebuilder:validation:MaxLength=71
	// +kubebuilder:validation:Pattern=`^sha256:[0-9a-f]{64}$`
	Digest string `json:"digest,omitempty"`
}

// Node is the approved change to one node's registry.
type Node struct {
	// Name is the name of the node.
	//
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// Fingerprint is the provider's configuration fingerprint, which identifies the cluster and its
	// Transit key.
	//
	// +required
	// +kubebuilder:validation:MaxLength=128
	Fingerprint string `json:"fingerprint"`
	// ActiveKeyIDHash is the hash of the key_id that the node uses for encryption.
	//
	// +required
	// +kubebuilder:validation:MaxLength=128
	ActiveKeyIDHash string `json:"activeKeyIDHash"`
	// RemovedVersions lists the Transit versions to remove, in ascending order. It is empty if the
	// node has already removed them.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=8192
	// +kubebuilder:validation:items:Minimum=1
	// +kubebuilder:validation:items:Maximum=2147483647
	RemovedVersions []int32 `json:"removedVersions,omitempty"`
	// InMemory is true if the provider runs with state.mode memory. Such a node has no state hashes,
	// and applies the retirement through the state.retiredBefore setting.
	//
	// +optional
	InMemory bool `json:"inMemory,omitempty"`
	// StateHash is the registry hash before the retirement.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=71
	StateHash string `json:"stateHash,omitempty"`
	// NextStateHash is the registry hash after the retirement. It equals stateHash if there is
	// nothing to remove.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=71
	NextStateHash string `json:"nextStateHash,omitempty"`
}

// ComputeDigest returns the value that r.Digest must have in a plan for the given provider.
func (r *Retirement) ComputeDigest(providerName string) string {
	content := *r
	content.Digest = ""
	content.Nodes = slices.SortedFunc(slices.Values(r.Nodes), func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
	// Encoding strings, integers and Booleans cannot fail.
	document, _ := json.Marshal(map[string]any{"providerName": providerName, "retirement": content})
	return fmt.Sprintf("sha256:%x", sha256.Sum256(document))
}

// FindNode returns the entry for the named node, or nil.
func (r *Retirement) FindNode(name string) *Node {
	for i := range r.Nodes {
		if r.Nodes[i].Name == name {
			return &r.Nodes[i]
		}
	}
	return nil
}

// NewNode returns the change that retiring the versions below before makes on the node that
// produced r. plan is the node's reported plan for that version and can be nil. It is needed only
// if the node has a state file and versions to remove.
//
// NewNode returns false if the node has no registry, its active version is below before, or a
// needed plan is missing, invalid or based on a different registry.
func NewNode(name string, r *report.NodeReport, plan *report.RetirementPlan, before int32) (Node, bool) {
	if r == nil || r.Registry == nil || r.ActiveKey == nil || r.ActiveKey.TransitVersion < int(before) {
		return Node{}, false
	}
	n := Node{Name: name, Fingerprint: r.Provider.Fingerprint, ActiveKeyIDHash: r.ActiveKey.KeyIDHash}
	for _, s := range r.Snapshots {
		if s.State == report.SnapshotRetired && s.TransitVersion < int(before) {
			n.RemovedVersions = append(n.RemovedVersions, int32(s.TransitVersion))
		}
	}
	switch {
	case r.Registry.Checkpoint == report.CheckpointNone:
		n.InMemory = true
	case len(n.RemovedVersions) == 0:
		n.StateHash, n.NextStateHash = r.Registry.StateHash, r.Registry.StateHash
	case plan == nil || plan.Validate() != nil || plan.BeforeVersion != int(before) || plan.StateHash != r.Registry.StateHash:
		return Node{}, false
	default:
		n.StateHash, n.NextStateHash = plan.StateHash, plan.NextStateHash
	}
	return n, true
}
