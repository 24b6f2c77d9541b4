package node

import "slices"

// testQuorumRecovery destroys the volumes of two of the three voters and follows the recovery
// procedure in docs/openbao/recover-quorum.md. The surviving read replica must rejoin too.
func (f *fixture) testQuorumRecovery() {
	f.t.Helper()
	f.RunGuide("scale-read-replicas")
	f.waitReady()
	f.run(`
for pod in bao-1 bao-2; do
	volume=$(kubectl get pvc data-$pod -o jsonpath='{.spec.volumeName}')
	rm -r "$(kubectl get pv $volume -o jsonpath='{.spec.local.path}')"
	kill -KILL $(openbao_pid $pod)
done
kubectl delete pod bao-1 bao-2 --force --grace-period=0
kubectl wait --for=condition=Available=false --timeout=4m openbaocluster/bao`)
	f.RunGuide("recover-quorum")
	f.waitFor("the former read replica to leave the Service", func() bool { return slices.Equal(f.listEndpoints(), []string{"bao-0"}) })
	f.RunGuide("replace-former-members")
	f.waitFor("all nodes to rejoin", func() bool { return len(f.listEndpoints()) == 4 })
	f.run("bao operator raft list-peers | grep bao-read-0")
}
