package node

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/doctest"
)

// TestOpenBaoMembershipAsRoot checks that bad changes cost at most one voter and that only Raft
// members receive traffic. The node's network does not enforce NetworkPolicies.
func TestOpenBaoMembershipAsRoot(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	binary := filepath.Join(t.TempDir(), "bao")
	if err := os.Symlink(f.serverPath("bao-2.6"), binary); err != nil {
		t.Fatal(err)
	}
	f.Import(t, Image{Names: []string{"localhost/openbao:older"}, User: "100:1000", Binaries: []string{binary}, Entrypoint: []string{"bao"}})
	f.apply(f.spec + "  progressDeadlineSeconds: 10\n  logging: {requestLevel: info}\n")
	f.patchCluster(`{"kmsKeys": null}`)
	f.waitReady()
	f.logIn()
	f.run("bao secrets enable transit; until bao write -f transit/keys/test; do sleep 1; done")

	f.runStep("excludes a partitioned standby", f.testPartitionedStandby)
	f.runStep("keeps quorum during a bad rollout", f.testBadRollout)
	f.runStep("isolates and replaces a hijacked pod", f.testHijackedPod)
	f.runStep("starts without the controller", f.testColdStart)
}

// nftCommand runs the node's nft binary, which is not installed on the host.
const nftCommand = "env LD_LIBRARY_PATH=/opt/tools/usr/lib/$(uname -m)-linux-gnu /opt/tools/usr/sbin/nft "

// patchCluster merges JSON into the spec of the "bao" cluster.
func (f *fixture) patchCluster(spec string) {
	f.t.Helper()
	f.run(`kubectl patch openbaocluster bao --type merge --patch '{"spec": ` + spec + `}'`)
}

// runAdaptedGuide runs a documentation block after replacing pairs of old and new strings.
func (f *fixture) runAdaptedGuide(marker string, replacements ...string) string {
	f.t.Helper()
	return f.run(strings.NewReplacer(replacements...).Replace(doctest.Code(f.t, f.guide, marker)))
}

func (f *fixture) waitDegraded(reason, detail string) {
	f.t.Helper()
	f.waitFor(reason+" with "+detail, func() bool {
		condition := f.getCondition("bao", "Degraded")
		return strings.HasPrefix(condition, reason+": ") && strings.Contains(condition, detail)
	})
}

// listEndpoints returns the pods to which the client Service routes.
func (f *fixture) listEndpoints() []string {
	f.t.Helper()
	return strings.Fields(f.run(`kubectl get endpointslices --selector kubernetes.io/service-name=bao \
		-o jsonpath='{.items[*].endpoints[?(@.conditions.ready==true)].targetRef.name}'`))
}

// listVotersByImage returns the voter pods that have the given image tag.
func (f *fixture) listVotersByImage(tag string) []string {
	f.t.Helper()
	return strings.Fields(f.run(`kubectl get pods --selector kms.baokms.io/role=voter \
		-o jsonpath='{.items[?(@.spec.containers[0].image=="localhost/openbao:` + tag + `")].metadata.name}'`))
}

// waitForConsistentService rotates the test key and waits until 30 consecutive connections to the
// Service can decrypt with the new version, which a stale or foreign endpoint would prevent.
func (f *fixture) waitForConsistentService() {
	f.t.Helper()
	f.run(`export BAO_CLIENT_TIMEOUT=10s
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
func (f *fixture) testPartitionedStandby() {
	leader := strings.TrimSpace(f.run(`bao operator raft list-peers | awk '$3 == "leader" {print $1}'`))
	standby := slices.DeleteFunc(f.listVotersByImage("test"), func(pod string) bool { return pod == leader })[0]
	nft := "nsenter --net --target $(openbao_pid " + standby + ") " + nftCommand
	f.run(nft + `'table inet partition { chain input { type filter hook input priority 0; tcp dport 8201 reject with tcp reset; }; }'`)
	f.waitForConsistentService()
	f.waitFor("the standby to leave the Service", func() bool { return !slices.Contains(f.listEndpoints(), standby) })
	f.waitFor("the eviction of a healthy voter to be denied", func() bool {
		return strings.Contains(f.run(`kubectl create --raw '/api/v1/namespaces/baokms-openbao/pods/`+leader+`/eviction?dryRun=All' -f - \
			<<< '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "`+leader+`"}}' 2>&1 || true`), "disruption budget")
	})
	if pods := f.runAdaptedGuide("list-serving-pods"); !strings.Contains(pods, "false") {
		f.t.Errorf("the documented command shows no excluded pod:\n%s", pods)
	}
	f.run(nft + "delete table inet partition")
	f.waitFor("the standby to return to the Service", func() bool { return len(f.listEndpoints()) == 3 })
	f.waitReady()
}

// testBadRollout changes the configuration together with an image that cannot be pulled, disrupts
// both remaining voters, and then tries an image of the wrong version.
func (f *fixture) testBadRollout() {
	f.patchCluster(`{"image": "localhost/openbao:misspelled", "metrics": true}`)
	f.waitDegraded("ProgressDeadlineExceeded", "misspelled")
	good := f.listVotersByImage("test")
	if len(good) != 2 {
		f.t.Fatalf("voters with the last good image = %v, want two", good)
	}
	f.run("kill -KILL $(openbao_pid " + good[0] + "); kubectl delete pod " + good[1])
	f.waitForConsistentService()
	for _, pod := range good {
		f.run("kubectl wait --for=condition=Ready --timeout=4m pod/" + pod)
		if config := f.run("cat /proc/$(openbao_pid " + pod + ")/root/openbao/config/config.hcl"); strings.Contains(config, ":8202") {
			f.t.Errorf("%s restarted with the untested configuration", pod)
		}
	}

	f.patchCluster(`{"image": "localhost/openbao:older"}`)
	f.waitDegraded("VersionMismatch", "2.6.")
	f.waitForConsistentService()
	if got := f.listVotersByImage("test"); len(got) != 2 {
		f.t.Errorf("voters with the last good image = %v, want two", got)
	}

	f.patchCluster(`{"image": "localhost/openbao:test", "metrics": false}`)
	f.waitFor("the revert to complete", func() bool { return len(f.listVotersByImage("test")) == 3 })
	f.waitReady()
}

// testHijackedPod keeps an empty bao-0 from joining and initializes it without credentials. It also
// changes the volume size, which the replacement volume must receive.
func (f *fixture) testHijackedPod() {
	clusterID := f.getCluster().Status.ClusterID
	f.runAdaptedGuide("resize-volumes", "20Gi", "5Gi")
	f.run(`kubectl wait --for=condition=Ready --timeout=4m openbaocluster/bao
service=$(kubectl get service bao -o jsonpath='{.spec.clusterIP}')
` + nftCommand + `"table ip join { chain prerouting { type filter hook prerouting priority -300; ip daddr $service drop; }; }"`)
	f.runAdaptedGuide("replace-node", "bao-1", "bao-0")
	f.run(`until curl --silent --fail --insecure --connect-timeout 2 --data '{}' \
	https://$(kubectl get pod bao-0 -o jsonpath='{.status.podIP}'):8200/v1/sys/init; do sleep 1; done
` + nftCommand + `delete table ip join
kubectl wait --for=condition=Ready --timeout=4m pod/bao-0`)
	f.waitDegraded("ForeignNode", "data-bao-0")
	f.waitForConsistentService()

	log := f.run(`cat /var/log/pods/baokms-openbao_bao-0_$(kubectl get pod bao-0 -o jsonpath='{.metadata.uid}')/openbao/*.log`)
	var paths []string
	for _, request := range requestLogPattern.FindAllStringSubmatch(log, -1) {
		paths = append(paths, request[1])
	}
	slices.Sort(paths)
	if got, want := slices.Compact(paths), []string{"/v1/sys/health", "/v1/sys/init"}; !slices.Equal(got, want) {
		f.t.Errorf("the hijacked pod received requests for %v, want only %v", got, want)
	}
	if policy := f.run("kubectl get networkpolicy bao -o jsonpath='{.spec.podSelector}'"); !strings.Contains(policy, `["bao-1","bao-2"]`) {
		f.t.Errorf("the NetworkPolicy admits clients to %s, want bao-1 and bao-2", policy)
	}

	f.runAdaptedGuide("replace-node", "bao-1", "bao-0")
	f.waitReady()
	if got := f.getCluster().Status.ClusterID; got != clusterID {
		f.t.Errorf("cluster ID = %s, want %s", got, clusterID)
	}
	if got := f.run("kubectl get pvc data-bao-0 -o jsonpath='{.spec.resources.requests.storage}'"); got != "5Gi" {
		f.t.Errorf("the replacement PVC requests %s, want 5Gi", got)
	}
}

// testColdStart forces a new revision, stops the controller and re-creates all pods.
func (f *fixture) testColdStart() {
	previous := f.getCluster().Status.UpdateRevision
	f.patchCluster(`{"metrics": true}`)
	f.waitFor("a new revision", func() bool { return f.getCluster().Status.UpdateRevision != previous })
	f.RunGuide("accept-revision")
	f.waitFor("the revision to be accepted", func() bool { return f.getCluster().Status.LastGoodRevision != previous })
	f.run(`kubectl scale deployment/bao-kms-openbao --replicas=0
while pgrep -f '^bao-kms-manager openbao$'; do sleep 0.5; done
kubectl delete pods --selector kms.baokms.io/openbao=bao --ignore-not-found`)
	f.waitForConsistentService()
	f.waitFor("three endpoints", func() bool { return len(f.listEndpoints()) == 3 })
	f.run("for pod in bao-{0..2}; do grep :8202 /proc/$(openbao_pid $pod)/root/openbao/config/config.hcl; done")
}
