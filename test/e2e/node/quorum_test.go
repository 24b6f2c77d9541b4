package node_test

import (
	"slices"

	"github.com/baokms/baokms/test/framework/node/nodetest"
)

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
