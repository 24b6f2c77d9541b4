package node_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// TestOpenBaoRecoveryAsRoot removes volumes, pods and the OpenBaoCluster itself, and recovers from
// each loss. Behavior numbers refer to docs/design/openbao-cluster.md.
func TestOpenBaoRecoveryAsRoot(t *testing.T) {
	t.Parallel()
	f := nodetest.StartOpenBao(t)
	f.Apply(f.Spec)
	f.WaitReady()
	// Installing a provider creates the Transit key, which must survive all following steps.
	f.LogIn()
	f.InstallProvider()
	initial, pods := f.GetCluster(), f.ListVoterPods()

	// Behavior 19.
	f.RunStep("rejoins the first voter with an empty volume", func() {
		f.Run("kubectl annotate pvc data-bao-0 kms.baokms.io/replace=yes")
		f.WaitFor("pod bao-0 to be replaced", func() bool {
			return !strings.Contains(pods, strings.Fields(f.Run("kubectl get pod bao-0 -o jsonpath='{.metadata.uid}' || true") + " none")[0])
		})
		f.WaitReady()
	})
	// Behavior 25.
	f.RunStep("allows only one eviction at a time", func() {
		evict := func(pod string) string {
			return f.Run(`kubectl create --raw /api/v1/namespaces/baokms-openbao/pods/` + pod + `/eviction -f - \
				<<< '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "` + pod + `"}}' 2>&1 || true`)
		}
		first, second := evict("bao-1"), evict("bao-2")
		if !strings.Contains(first, "Success") || !strings.Contains(second, "disruption budget") {
			f.T.Errorf("evictions returned %q and %q, want a success and a disruption budget violation", first, second)
		}
		f.WaitFor("three healthy voters", func() bool {
			return f.GetCluster().Status.Summary == "3/3" && strings.Count(f.ListVoterPods(), "\n") == 3
		})
		f.WaitReady()
	})
	f.RunStep("reverts scaling the StatefulSet to zero", func() {
		f.Run("kubectl scale statefulset/bao --replicas=0")
		f.WaitFor("three healthy voters", func() bool {
			return f.GetCluster().Status.Summary == "3/3" && strings.Count(f.ListVoterPods(), "\n") == 3
		})
		f.WaitReady()
	})
	f.RunStep("recovers from retained volumes after deletion", func() {
		if out := f.Run("! kubectl delete bao bao 2>&1"); !strings.Contains(out, "kms.baokms.io/confirm-deletion=bao") {
			f.T.Errorf("deletion error = %q, want it to name the confirm-deletion annotation", out)
		}
		f.Run(`kubectl annotate bao bao kms.baokms.io/confirm-deletion=bao
kubectl delete bao bao
kubectl wait --for=delete --timeout=2m pod --selector kms.baokms.io/openbao=bao
kubectl delete pvc --selector kms.baokms.io/openbao=bao`)
		f.Apply(f.Spec)
		f.WaitFor("DataLost", func() bool { return strings.HasPrefix(f.GetCondition("bao", "Initialized"), "DataLost: ") })
		f.RunGuide("rebind-volumes")
		f.WaitReady()
		f.Run("until bao status; do sleep 0.2; done &>/dev/null") // the load balancer was also re-created
	})
	if current := f.GetCluster(); current.Status.ClusterID != initial.Status.ClusterID {
		t.Errorf("OpenBao was reinitialized: cluster ID = %s, want %s", current.Status.ClusterID, initial.Status.ClusterID)
	}
	f.RunStep("recovers from quorum loss", func() { testQuorumRecovery(f) })
	f.Run("bao read transit-kms/keys/workload-a")
}

// testQuorumRecovery destroys the volumes of two of the three voters and follows the recovery
// procedure in docs/openbao/recover-quorum.md. The surviving read replica must rejoin too.
func testQuorumRecovery(f *nodetest.OpenBao) {
	f.T.Helper()
	f.RunGuide("scale-read-replicas")
	f.WaitReady()
	f.Run(`
for pod in bao-1 bao-2; do
	volume=$(kubectl get pvc data-$pod -o jsonpath='{.spec.volumeName}')
	rm -r "$(kubectl get pv $volume -o jsonpath='{.spec.local.path}')"
	kill -KILL $(openbao_pid $pod)
done
kubectl delete pod bao-1 bao-2 --force --grace-period=0
kubectl wait --for=condition=Available=false --timeout=4m openbaocluster/bao`)
	f.RunGuide("recover-quorum")
	f.WaitFor("the former read replica to leave the Service", func() bool { return slices.Equal(f.ListEndpoints(), []string{"bao-0"}) })
	f.RunGuide("replace-former-members")
	f.WaitFor("all nodes to rejoin", func() bool { return len(f.ListEndpoints()) == 4 })
	f.Run("bao operator raft list-peers | grep bao-read-0")
}
