// Package retirement defines spec.retirement of a KMSRotationPlan: the reviewed decision to remove
// old Transit key versions from every node. The client generates it, the manager compares it with
// node reports, and the provider verifies it offline. See docs/design/evidence.md.
//
// The package performs no I/O and imports no Kubernetes packages, because the provider links it.
//
// # Digest
//
// The digest is "sha256:" followed by the hexadecimal SHA-256 hash of this document, as encoded by
// encoding/json:
//
//	{"providerName":"…","retirement":{…}}
//
// The retirement has its nodes sorted by name and no digest field. The JSON names and the order of
// existing fields must never change, and new fields must be omitted when empty.
//
// The digest detects edits. It is not a signature: anyone can compute it, and authorization comes
// from the right to write spec.retirement and from root access to each node.
//
// +kubebuilder:object:generate=true
// +groupName=retirement.baokms
// +versionName=v1
package retirement
