package node_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// TestOpenBaoMembershipAsRoot checks that bad changes cost at most one voter and that only Raft
// members receive traffic. The node's network does not enforce NetworkPolicies.
func TestOpenBaoMembershipAsRoot(t *testing.T) {
	t.Parallel()
	f := nodetest.StartOpenBao(t)
	binary := filepath.Join(t.TempDir(), "bao")
	if err := os.Symlink(f.ServerPath("bao-2.6"), binary); err != nil {
		t.Fatal(err)
	}
	f.Import(t, node.Image{Names: []string{"localhost/openbao:older"}, User: "100:1000", Binaries: []string{binary}, Entrypoint: []string{"bao"}})
	f.Apply(f.Spec + "  progressDeadlineSeconds: 10\n  logging: {requestLevel: info}\n")
	patchCluster(f, `{"kmsKeys": null}`)
	f.WaitReady()
	f.LogIn()
	f.Run("bao secrets enable transit; until bao write -f transit/keys/test; do sleep 1; done")

	f.RunStep("excludes a partitioned standby", func() { testPartitionedStandby(f) })
	f.RunStep("keeps quorum during a bad rollout", func() { testBadRollout(f) })
	f.RunStep("isolates and replaces a hijacked pod", func() { testHijackedPod(f) })
	f.RunStep("replaces all volumes, one at a time", func() { testReplacementOfAllVolumes(f) })
	f.RunStep("starts without the controller", func() { testColdStart(f) })
}

// nftCommand runs the node's nft binary, which is not installed on the host.
const nftCommand = "env LD_LIBRARY_PATH=/opt/tools/usr/lib/$(uname -m)-linux-gnu /opt/tools/usr/sbin/nft "

// patchCluster merges JSON into the spec of the "bao" cluster.
func patchCluster(f *nodetest.OpenBao, spec string) {
	f.T.Helper()
	f.Run(`kubectl patch openbaocluster bao --type merge --patch '{"spec": ` + spec + `}'`)
}

func waitDegraded(f *nodetest.OpenBao, reason, detail string) {
	f.T.Helper()
	f.WaitFor(reason+" with "+detail, func() bool {
		condition := f.GetCondition("bao", "Degraded")
		return strings.HasPrefix(condition, reason+": ") && strings.Contains(condition, detail)
	})
}

// listVotersByImage returns the voter pods that have the given image tag.
func listVotersByImage(f *nodetest.OpenBao, tag string) []string {
	f.T.Helper()
	return strings.Fields(f.Run(`kubectl get pods --selector kms.baokms.io/role=voter \
		-o jsonpath='{.items[?(@.spec.containers[0].image=="localhost/openbao:` + tag + `")].metadata.name}'`))
}

// waitForConsistentService rotates the test key and waits until 30 consecutive connections to the
// Service can decrypt with the new version, which a stale or foreign endpoint would prevent.
func waitForConsistentService(f *nodetest.OpenBao) {
	f.T.Helper()
	f.Run(`export BAO_CLIENT_TIMEOUT=10s
until version=$(bao write -f -field=latest_version transit/keys/test/rotate); do sleep 1; done
until ciphertext=$(bao write -field=ciphertext transit/encrypt/test plaintext=c2VlZA== key_version=$version); do sleep 1; done
token=$(bao print token)
decrypt() {
	curl --silent --max-time 10 --cacert ca.pem --header "X-Vault-Token: $token" \
		--data '{"ciphertext": "'$ciphertext'"}' $BAO_ADDR/v1/transit/decrypt/test
}
until [ "$(for _ in {1..30}; do decrypt; done | grep -c c2VlZA==)" = 30 ]; do sleep 1; done`)
}

// testPartitionedStandby blocks only inbound Raft traffic. The standby keeps sending heartbeats, so
// both its readiness probe and autopilot consider it healthy.
func testPartitionedStandby(f *nodetest.OpenBao) {
	leader := strings.TrimSpace(f.Run(`bao operator raft list-peers | awk '$3 == "leader" {print $1}'`))
	standby := slices.DeleteFunc(listVotersByImage(f, "test"), func(pod string) bool { return pod == leader })[0]
	nft := "nsenter --net --target $(openbao_pid " + standby + ") " + nftCommand
	f.Run(nft + `'table inet partition { chain input { type filter hook input priority 0; tcp dport 8201 reject with tcp reset; }; }'`)
	waitForConsistentService(f)
	f.WaitFor("the standby to leave the Service", func() bool { return !slices.Contains(f.ListEndpoints(), standby) })
	f.WaitFor("the eviction of a healthy voter to be denied", func() bool {
		return strings.Contains(f.Run(`kubectl create --raw '/api/v1/namespaces/baokms-openbao/pods/`+leader+`/eviction?dryRun=All' -f - \
			<<< '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "`+leader+`"}}' 2>&1 || true`), "disruption budget")
	})
	if pods := f.RunAdaptedGuide("list-serving-pods"); !strings.Contains(pods, "false") {
		f.T.Errorf("the documented command shows no excluded pod:\n%s", pods)
	}
	f.Run(nft + "delete table inet partition")
	f.WaitFor("the standby to return to the Service", func() bool { return len(f.ListEndpoints()) == 3 })
	f.WaitReady()
}

// testBadRollout changes the configuration together with an image that cannot be pulled, disrupts
// both remaining voters, and then tries an image of the wrong version.
func testBadRollout(f *nodetest.OpenBao) {
	patchCluster(f, `{"image": "localhost/openbao:misspelled", "metrics": true}`)
	waitDegraded(f, "ProgressDeadlineExceeded", "misspelled")
	good := listVotersByImage(f, "test")
	if len(good) != 2 {
		f.T.Fatalf("voters with the last good image = %v, want two", good)
	}
	f.Run("kill -KILL $(openbao_pid " + good[0] + "); kubectl delete pod " + good[1])
	waitForConsistentService(f)
	for _, pod := range good {
		f.Run("kubectl wait --for=condition=Ready --timeout=4m pod/" + pod)
		if config := f.Run("cat /proc/$(openbao_pid " + pod + ")/root/openbao/config/config.hcl"); strings.Contains(config, ":8202") {
			f.T.Errorf("%s restarted with the untested configuration", pod)
		}
	}

	patchCluster(f, `{"image": "localhost/openbao:older"}`)
	waitDegraded(f, "VersionMismatch", "2.6.")
	waitForConsistentService(f)
	if got := listVotersByImage(f, "test"); len(got) != 2 {
		f.T.Errorf("voters with the last good image = %v, want two", got)
	}

	patchCluster(f, `{"image": "localhost/openbao:test", "metrics": false}`)
	f.WaitFor("the revert to complete", func() bool { return len(listVotersByImage(f, "test")) == 3 })
	f.WaitReady()
}

// testHijackedPod keeps an empty bao-0 from joining. It cannot be initialized over the network, so the test
// uses the pod's socket. It also changes the volume size, which the replacement volume must receive.
func testHijackedPod(f *nodetest.OpenBao) {
	clusterID := f.GetCluster().Status.ClusterID
	f.RunAdaptedGuide("resize-volumes", "20Gi", "5Gi")
	f.Run(`kubectl wait --for=condition=Ready --timeout=4m openbaocluster/bao
service=$(kubectl get service bao -o jsonpath='{.spec.clusterIP}')
` + nftCommand + `"table ip join { chain prerouting { type filter hook prerouting priority -300; ip daddr $service drop; }; }"`)
	f.RunAdaptedGuide("replace-node", "bao-1", "bao-0")
	f.Run(`request() {
	curl --silent --insecure --connect-timeout 2 "${@:2}" https://$(kubectl get pod bao-0 -o jsonpath='{.status.podIP}'):8200/v1/sys/$1
}
until request health | grep '"initialized":false'; do sleep 1; done
request init --data '{}' | grep 'has not joined'
curl --silent --fail --unix-socket /proc/$(openbao_pid bao-0)/root/tmp/recovery.sock --data '{}' http://localhost/v1/sys/init
` + nftCommand + `delete table ip join
kubectl wait --for=condition=Ready --timeout=4m pod/bao-0`)
	waitDegraded(f, "ForeignNode", "data-bao-0")
	waitForConsistentService(f)

	log := f.Run(`cat /var/log/pods/baokms-openbao_bao-0_$(kubectl get pod bao-0 -o jsonpath='{.metadata.uid}')/openbao/*.log`)
	var paths []string
	for _, request := range nodetest.RequestLogPattern.FindAllStringSubmatch(log, -1) {
		paths = append(paths, request[1])
	}
	slices.Sort(paths)
	// The pod's own launcher asks for the leader.
	if got, want := slices.Compact(paths), []string{"/v1/sys/health", "/v1/sys/init", "/v1/sys/leader"}; !slices.Equal(got, want) {
		f.T.Errorf("the hijacked pod received requests for %v, want only %v", got, want)
	}
	if policy := f.Run("kubectl get networkpolicy bao -o jsonpath='{.spec.podSelector}'"); !strings.Contains(policy, `["bao-1","bao-2"]`) {
		f.T.Errorf("the NetworkPolicy admits clients to %s, want bao-1 and bao-2", policy)
	}

	f.RunAdaptedGuide("replace-node", "bao-1", "bao-0")
	f.WaitReady()
	if got := f.GetCluster().Status.ClusterID; got != clusterID {
		f.T.Errorf("cluster ID = %s, want %s", got, clusterID)
	}
	if got := f.Run("kubectl get pvc data-bao-0 -o jsonpath='{.spec.resources.requests.storage}'"); got != "5Gi" {
		f.T.Errorf("the replacement PVC requests %s, want 5Gi", got)
	}
}

// testReplacementOfAllVolumes marks every volume at once. OpenBao's own list of peers must never have fewer
// than two voters.
func testReplacementOfAllVolumes(f *nodetest.OpenBao) {
	listClaims := func() []string {
		return strings.Fields(f.Run("kubectl get pvc --ignore-not-found data-bao-{0..2} -o jsonpath='{.items[*].metadata.uid}'"))
	}
	original := listClaims()
	f.Run(`bao write -field=ciphertext transit/encrypt/test plaintext=c2VlZA== > ciphertext
kubectl annotate pvc data-bao-{0..2} kms.baokms.io/replace=yes`)
	for remaining := len(original) - 1; remaining >= 0; remaining-- {
		f.WaitFor("the next volume to be replaced", func() bool {
			// The request fails during an election.
			if peers := f.Run("bao operator raft list-peers || true"); strings.Count(peers, " true") == 1 {
				f.T.Fatalf("only one voter is left:\n%s", peers)
			}
			return len(slices.DeleteFunc(listClaims(), func(uid string) bool { return !slices.Contains(original, uid) })) <= remaining
		})
	}
	f.WaitReady()
	waitForConsistentService(f)
	f.Run("bao write -field=plaintext transit/decrypt/test ciphertext=@ciphertext | grep -x c2VlZA==")
}

// testColdStart forces a new revision, stops the controller and re-creates all pods.
func testColdStart(f *nodetest.OpenBao) {
	previous := f.GetCluster().Status.UpdateRevision
	patchCluster(f, `{"metrics": true}`)
	f.WaitFor("a new revision", func() bool { return f.GetCluster().Status.UpdateRevision != previous })
	f.RunGuide("accept-revision")
	f.WaitFor("the revision to be accepted", func() bool { return f.GetCluster().Status.LastGoodRevision != previous })
	f.Run(`kubectl scale deployment/bao-kms-openbao --replicas=0
while pgrep -f '^bao-kms-manager openbao$'; do sleep 0.5; done
kubectl delete pods --selector kms.baokms.io/openbao=bao --ignore-not-found`)
	waitForConsistentService(f)
	f.WaitFor("three endpoints", func() bool { return len(f.ListEndpoints()) == 3 })
	f.Run("for pod in bao-{0..2}; do grep :8202 /proc/$(openbao_pid $pod)/root/openbao/config/config.hcl; done")
}
