// Package approval defines the review document for a retirement and computes its digest. The
// document combines every node's retirement plan with the evidence. The manager publishes the
// digest, "plan export" writes the document, and "plan verify" recomputes the digest. The package
// performs no I/O. See docs/design/evidence.md.
//
// # Digest format
//
// The digest is "sha256:" followed by the hexadecimal SHA-256 hash of a Retirement, encoded as
// UTF-8 JSON without whitespace and with the fields in this order:
//
//	{"providerName":"…","beforeVersion":3,"plannedAt":"2026-11-28T12:00:00Z",
//	 "nodes":[{"name":"cp-1","activeKeyIDHash":"…","removedVersions":[1,2],
//	  "stateHash":"sha256:…","nextStateHash":"sha256:…"},…],
//	 "evidence":{"rewriteStartedAt":"2026-11-28T09:00:00Z","rewrite":"…","backups":"…",
//	  "scans":[{"sha256":"…","revision":4711,"plans":["…"],"afterRevision":1,
//	   "needs":[{"providerName":"…","keyIDHash":"…","transitVersion":3,"resource":"secrets",
//	    "live":60,"retained":0},…],"unknown":1},…]}}
//
// Nodes are sorted bytewise by name, and versions are in ascending order. Scans and their plans and
// needs keep the order of the spec. The scan fields plans, afterRevision, needs and unknown are
// omitted if empty or zero, as are the fields that follow them in v1alpha1.Scan: source,
// incomplete, prefix, outsidePrefix, encryptionConfigSHA256 and unprotected. Timestamps are RFC 3339
// in UTC. Strings are escaped as by encoding/json with HTML escaping disabled.
//
// plannedAt advances whenever a node's plan changes, even to an earlier value, and when an edit to
// approved evidence is reverted. A digest therefore never repeats, and neither an invalidated
// approval nor the approval in a re-created plan can become valid again.
package approval

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/v1alpha1"
)

// The document's version and kind.
const (
	APIVersion = "manager.kms.baokms.io/v1alpha1"
	Kind       = "RetirementReview"
)

// hashPrefix precedes the hexadecimal digits of a digest.
const hashPrefix = "sha256:"

// Retirement is the data covered by a digest. The JSON names and field order of this type and of
// v1alpha1.Evidence must never change, because existing approvals depend on them.
type Retirement struct {
	ProviderName  string `json:"providerName"`
	BeforeVersion int32  `json:"beforeVersion"`
	// PlannedAt is the time since which no node's retirement plan has changed.
	PlannedAt metav1.Time       `json:"plannedAt"`
	Nodes     []Node            `json:"nodes"`
	Evidence  v1alpha1.Evidence `json:"evidence"`
}

// Node is the retirement plan of one node.
type Node struct {
	Name            string  `json:"name"`
	ActiveKeyIDHash string  `json:"activeKeyIDHash"`
	RemovedVersions []int32 `json:"removedVersions"` // ascending
	StateHash       string  `json:"stateHash"`
	NextStateHash   string  `json:"nextStateHash"`
}

// Digest returns the digest of r. The order of r.Nodes does not affect it.
func (r Retirement) Digest() string {
	r.Nodes = slices.SortedFunc(slices.Values(r.Nodes), func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
	if r.Nodes == nil {
		r.Nodes = []Node{}
	}
	for i := range r.Nodes {
		r.Nodes[i].RemovedVersions = append([]int32{}, r.Nodes[i].RemovedVersions...)
	}
	var doc bytes.Buffer
	enc := json.NewEncoder(&doc)
	enc.SetEscapeHTML(false)
	// Encoding strings, numbers and timestamps into a buffer cannot fail.
	_ = enc.Encode(r)
	sum := sha256.Sum256(bytes.TrimSuffix(doc.Bytes(), []byte("\n")))
	return hashPrefix + hex.EncodeToString(sum[:])
}

// Review is the document that approvers review: a retirement and its digest.
type Review struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Retirement
	Digest string `json:"digest"`
}

var (
	errNoRetirement   = errors.New("the plan does not request a retirement; set spec.retirement")
	errRetired        = errors.New("the plan is retired and no longer contains per-node retirement data")
	errNoDigest       = errors.New("there is nothing to review yet")
	errDigestOutdated = errors.New("status.retirement.digest does not match the current plan; wait for the manager to reconcile it, " +
		"and if this persists, use a client from the same release as the manager")
)

// NewReview builds the review document for plan. It returns an error if the plan requests no
// retirement, is already retired, or has a missing or outdated digest.
func NewReview(plan *v1alpha1.KMSRotationPlan) (*Review, error) {
	spec, status := plan.Spec.Retirement, plan.Status.Retirement
	switch {
	case spec == nil:
		return nil, errNoRetirement
	case plan.Status.Phase == v1alpha1.Retired:
		return nil, errRetired
	case status == nil || status.Digest == "" || status.PlannedAt == nil || spec.Evidence == nil:
		return nil, errNoDigest
	}
	r := &Review{APIVersion: APIVersion, Kind: Kind, Digest: status.Digest,
		Retirement: Retirement{ProviderName: plan.Spec.ProviderName, BeforeVersion: spec.BeforeVersion,
			PlannedAt: *status.PlannedAt, Evidence: *spec.Evidence}}
	for _, n := range plan.Status.Nodes {
		if p := n.Retirement; p != nil {
			r.Nodes = append(r.Nodes,
				Node{n.Name, p.ActiveKeyIDHash, append([]int32{}, p.RemovedVersions...), p.StateHash, p.NextStateHash})
		}
	}
	if r.Retirement.Digest() != status.Digest {
		return nil, errDigestOutdated
	}
	return r, nil
}

// YAML returns the canonical file content of the review.
func (r *Review) YAML() ([]byte, error) { return yaml.Marshal(r) }

// ignoredLine matches the comments and document separators that reviewers can add. It excludes the
// other characters that YAML treats as line breaks, which could hide content in a comment.
var ignoredLine = regexp.MustCompile(`(?m)^(#[^\r\x{85}\x{2028}\x{2029}\n]*|---)\n`)

// Parse decodes a review. Apart from comments and separators, file must be identical to the output
// of Review.YAML. Otherwise a reviewer could be misled by content that the digest does not cover or
// by ambiguous YAML syntax.
func Parse(file []byte) (*Review, error) {
	r := &Review{}
	if err := yaml.Unmarshal(file, r); err != nil {
		return nil, err
	}
	if r.APIVersion != APIVersion || r.Kind != Kind {
		return nil, fmt.Errorf("unexpected kind %q and apiVersion %q; expected %s and %s", r.Kind, r.APIVersion, Kind, APIVersion)
	}
	written, err := r.YAML()
	if err != nil {
		return nil, err
	}
	wanted := strings.SplitAfter(string(written), "\n")
	for i, line := range strings.SplitAfter(string(ignoredLine.ReplaceAll(file, nil)), "\n") {
		if i >= len(wanted) || line != wanted[i] {
			return nil, fmt.Errorf("line %q differs from the exported format; "+
				"export the review again and add only comment lines that start with #", line)
		}
	}
	return r, nil
}

// Verify returns an error if the recorded digest does not match the content.
func (r *Review) Verify() error {
	if computed := r.Retirement.Digest(); r.Digest != computed {
		return fmt.Errorf("the content was modified: the computed digest is %s, but the digest field is %q; export the review again",
			computed, r.Digest)
	}
	return nil
}
