package cluster

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

const (
	remotePlan = `
apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata: {name: workload}
spec: {providerName: workload, nodes: {names: [cp-1]}, rewrite: {resources: [secrets, configmaps]}}
`
	remotePlanStatus = `
status:
  observedGeneration: 1
  validUntil: "2999-01-01T00:00:00Z"
  activeKeyIDHash: %q
  next: {action: Rewrite, waitingFor: Operator, reason: RemoteCluster, message: Rewrite the data.}
  conditions: [{type: RewriteSafe, status: "True", reason: Settled, message: "", lastTransitionTime: "2026-01-01T00:00:00Z"}]
`
)

// Only a real rewrite of the plan's own cluster may be recorded in a management cluster.
func TestRewriteWithPlanInManagementCluster(t *testing.T) {
	t.Parallel()
	cluster := kmstest.NewCluster(t)
	node := cluster.StartNode(kmstest.FastRotationConfig("1s"))
	node.MustCreateSecret("old")
	cluster.RotateKey(2, node)
	node.MustCreateSecret("new")
	keyID := cluster.StoredSecret("new").KeyID
	sum := sha256.Sum256([]byte(keyID))
	keyIDHash := base64.RawURLEncoding.EncodeToString(sum[:])

	workload := testenv.Kubectl(t, node.APIServer, framework.User{})
	management := testenv.Kubectl(t, kmstest.NewCluster(t).StartNode(nil).APIServer, framework.User{})
	kubectl := func(input string, args ...string) string {
		t.Helper()
		output, err := management.RunWithInput(t.Context(), input, args...)
		must.Succeed(t, err)
		return output
	}
	assertRecord := func(want string) {
		t.Helper()
		if got := kubectl("", "get", "krp", "workload", `-o=jsonpath={.metadata.annotations.kms\.baokms\.io/rewritten}`); got != want {
			t.Errorf("the plan records %q, want %q", got, want)
		}
	}
	kubectl("", "apply", "--server-side", "-f", "../../../config/crd/bases")
	poll.UntilSuccess(t, "the plan to be created", func() error {
		_, err := management.RunWithInput(t.Context(), remotePlan, "apply", "-f", "-")
		return err
	})

	args := []string{"secrets", "--plan-name=workload", "--plan-kubeconfig=" + management.Kubeconfig()}
	kmstest.StartRewrite(t, workload, args...).AssertExit(t, 6, "KMSRotationPlan workload") // the plan has no status yet
	kubectl("", "patch", "krp", "workload", "--subresource=status", "--type=merge", "--patch", fmt.Sprintf(remotePlanStatus, keyIDHash))
	kmstest.StartRewrite(t, management, args...).AssertExit(t, 4, "--plan-context")
	kmstest.StartRewrite(t, workload, append(args, "--dry-run")...).AssertExit(t, 0)
	assertRecord("")

	kmstest.StartRewrite(t, workload, args...).AssertExit(t, 0)
	assertRecord(keyIDHash + ":secrets")
	if got := cluster.StoredSecret("old").KeyID; got != keyID {
		t.Errorf("the old Secret is stored with key %s, want %s", got, keyID)
	}
}
