package openbaocluster

import (
	"strings"
	"testing"

	"github.com/hashicorp/hcl"

	"github.com/baokms/baokms/api/v1alpha1"
)

// Changing a managed policy invalidates the approval on every existing cluster and requires a
// migration. The digests are not in a golden file, so that -update cannot accept such a change.
func TestPoliciesAreFrozenAndCommentFree(t *testing.T) {
	want := map[string]string{
		"baokms-controller": "sha256:b2a1f99a4a4a09b2907c2ecd62c425260f8832325367ffa876a66f44f51a4877",
		"baokms-snapshot":   "sha256:84af105c666312712a0d6809e0a4c037ed66e7157027e94ac1d79c132131a608",
		"baokms-approval":   "sha256:9785ad478e6d51dbebb67b91c5ea6b9067e4d60d839c3acfb5b4c9bca853d6da",
		"baokms-ca":         "sha256:3385428ba10efc35e5b8ae10d952ff8965c8f8df5227d52e7ce84e21e65195c6",
		"baokms-kms-keys":   "sha256:a8a6f75a00cddd7184a5436c96d44cc25979ed21316f507fd3eaba8b95ca9588",
		"baokms-admin":      "sha256:e0506ab6e68290954e3684eba0a68808fac1189701c9aac24763ae39a5f23269",
		"transit/workload":  "sha256:1f031a4329f3e824d21cfa9fdae323f0469afd2c413eab204669cc1924c8008f",
	}
	rc := newClusterScope(&Reconciler{}, &v1alpha1.OpenBaoCluster{})
	rc.cluster.Spec.KMSKeys = []v1alpha1.KMSKey{{MountPath: "transit", KeyName: "workload"}}
	policies := rc.managedPolicies()
	policies[approvalPolicyName] = renderApprovalPolicy(rc.managedPolicies())
	policies[adminMount] = adminPolicy
	if len(policies) != len(want) {
		t.Errorf("got %d policies, want %d", len(policies), len(want))
	}
	for name, text := range policies {
		if got := digest(text); got != want[name] {
			t.Errorf("policy %s has digest %s, want %s:\n%s", name, got, want[name], text)
		}
		file, err := hcl.Parse(text)
		if err != nil {
			t.Fatalf("parsing policy %s: %v", name, err)
		}
		if len(file.Comments) > 0 {
			t.Errorf("policy %s contains a comment", name)
		}
		if strings.Trim(text, "*") != text {
			t.Errorf("policy %s starts or ends with *, which the approval policy would treat as a glob", name)
		}
	}
}
