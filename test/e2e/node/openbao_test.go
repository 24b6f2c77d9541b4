package node

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onsi/gomega"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/poll"
)

// TestOpenBaoClusterAsRoot tests the lifecycle of three OpenBaoClusters, starting from
// docs/openbao.md. Behavior numbers in this package refer to docs/design/openbao-cluster.md.
func TestOpenBaoClusterAsRoot(t *testing.T) {
	t.Parallel()
	f := newFixture(t)

	var initial *v1alpha1.OpenBaoCluster
	// Behaviors 1, 18, 19 and 24.
	f.runStep("survives a controller crash during initialization", func() { initial = f.initializeWithCrash() })
	t.Run("clusters", func(t *testing.T) {
		for name, test := range map[string]func(*fixture){
			"self-init":        func(f *fixture) { f.testLifecycle(initial) },
			"operator init":    (*fixture).testOperatorInit,
			"failed self-init": (*fixture).testFailedSelfInit,
		} {
			t.Run(name, func(t *testing.T) { t.Parallel(); test(f.withT(t)) })
		}
	})
	// Behavior 5.
	f.runStep("is idle in steady state", f.testSteadyState)
}

// initializeWithCrash creates the "bao" and "token" clusters and kills the controller before it can
// record their initialization or store the root token. It returns the ready "bao" cluster.
func (f *fixture) initializeWithCrash() *v1alpha1.OpenBaoCluster {
	f.apply(f.spec + "---\n" + f.prepareTokenCluster())
	// OpenBao spends 5 seconds on leader election before it responds to sys/init. Suspend the
	// controller in that window, then kill it. Deleting the Lease saves its successor 15 seconds.
	f.run(`until grep 'creating Raft' /var/log/pods/baokms-openbao_token-0_*/openbao/0.log; do sleep 0.1; done &>/dev/null
kill -STOP $(pgrep -f '^bao-kms-manager openbao$')
kubectl wait --for=create --timeout=2m pod/bao-0
kubectl scale deployment/bao-kms-openbao --replicas=0
kubectl delete pod --selector app.kubernetes.io/name=bao-kms-openbao --force --grace-period=0
kubectl delete lease bao-kms-openbao`)
	f.run("kubectl wait --for=condition=Ready --timeout=2m pod/bao-0")
	got := f.run("kubectl get pods --selector kms.baokms.io/openbao=bao -o name; kubectl get bao bao -o jsonpath='{.status.initialized}'")
	if strings.TrimSpace(got) != "pod/bao-0" {
		f.t.Errorf("pods and status.initialized = %q, want only pod/bao-0 and an unset status", got)
	}
	f.run("kubectl scale deployment/bao-kms-openbao --replicas=1")
	f.waitReady()
	// BestEffort pods are the first to be starved or evicted under node pressure.
	qosClasses := f.run("kubectl get pods --selector kms.baokms.io/openbao=bao -o jsonpath='{.items[*].status.qosClass}'")
	if strings.Contains(qosClasses, "BestEffort") {
		f.t.Errorf("voter QoS classes = %s, want no BestEffort", qosClasses)
	}
	initial := f.getCluster()
	if !initial.Status.SelfInitialized {
		f.t.Errorf("status = %+v, want selfInitialized", initial.Status)
	}
	if f.run("kubectl get configmap bao-initialize -o yaml | grep -c 'request ' || true") != "0\n" {
		f.t.Error("ConfigMap bao-initialize still contains initialization requests")
	}
	if f.run("kubectl get secret bao-root-token --ignore-not-found") != "" {
		f.t.Error("a self-initialized cluster has a root token Secret")
	}
	return initial
}

// testLifecycle runs maintenance and failure scenarios on the initialized "bao" cluster.
func (f *fixture) testLifecycle(initial *v1alpha1.OpenBaoCluster) {
	t := f.t
	// Installing a provider creates the Transit key, which must survive all following steps.
	f.logIn()
	f.InstallProvider()

	pods := f.listVoterPods()
	// Behaviors 14, 15 and 17.
	f.runStep("rotates the CA", func() {
		oldFingerprint := f.servingFingerprint()
		f.run("kubectl annotate secret bao-ca kms.baokms.io/replace-ca=0s")
		f.waitFor("the new certificate to be served", func() bool { return f.servingFingerprint() != oldFingerprint })
		f.waitReady()
		f.logIn()
	})
	f.runStep("accepts writes after the leader is killed", func() {
		leader := f.getCluster().Status.Voters.Leader
		f.run(`kill -KILL $(openbao_pid ` + leader + `)`)
		f.run("until bao write -f transit-kms/keys/workload-a/rotate; do sleep 0.1; done &>/dev/null")
	})
	f.waitReady()
	if current := f.listVoterPods(); current != pods {
		t.Errorf("CA rotation or failover replaced pods; before:\n%s\nafter:\n%s", pods, current)
	}
	// Behavior 19.
	f.runStep("rejoins the first voter with an empty volume", func() {
		f.run("kubectl annotate pvc data-bao-0 kms.baokms.io/replace=yes")
		f.waitFor("pod bao-0 to be replaced", func() bool {
			return !strings.Contains(pods, strings.Fields(f.run("kubectl get pod bao-0 -o jsonpath='{.metadata.uid}' || true") + " none")[0])
		})
		f.waitReady()
	})
	// Behavior 25 covers scaling and eviction.
	f.runStep("scales up to five voters", func() { f.scaleVoters(5) })
	f.runStep("scales down to three voters", func() { f.scaleVoters(3) })
	f.runStep("allows only one eviction at a time", func() {
		evict := func(pod string) string {
			return f.run(`kubectl create --raw /api/v1/namespaces/baokms-openbao/pods/` + pod + `/eviction -f - \
				<<< '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "` + pod + `"}}' 2>&1 || true`)
		}
		first, second := evict("bao-1"), evict("bao-2")
		if !strings.Contains(first, "Success") || !strings.Contains(second, "disruption budget") {
			f.t.Errorf("evictions returned %q and %q, want a success and a disruption budget violation", first, second)
		}
		f.waitFor("three healthy voters", func() bool {
			return f.getCluster().Status.Summary == "3/3" && strings.Count(f.listVoterPods(), "\n") == 3
		})
		f.waitReady()
	})
	f.runStep("reverts scaling the StatefulSet to zero", func() {
		f.run("kubectl scale statefulset/bao --replicas=0")
		f.waitFor("three healthy voters", func() bool {
			return f.getCluster().Status.Summary == "3/3" && strings.Count(f.listVoterPods(), "\n") == 3
		})
		f.waitReady()
	})
	f.runStep("recovers from retained volumes after deletion", func() {
		if out := f.run("! kubectl delete bao bao 2>&1"); !strings.Contains(out, "kms.baokms.io/confirm-deletion=bao") {
			f.t.Errorf("deletion error = %q, want it to name the confirm-deletion annotation", out)
		}
		f.run(`kubectl annotate bao bao kms.baokms.io/confirm-deletion=bao
kubectl delete bao bao
kubectl wait --for=delete --timeout=2m pod --selector kms.baokms.io/openbao=bao
kubectl delete pvc --selector kms.baokms.io/openbao=bao`)
		f.apply(f.spec)
		f.waitFor("DataLost", func() bool { return strings.HasPrefix(f.getCondition("bao", "Initialized"), "DataLost: ") })
		f.RunGuide("rebind-volumes")
		f.waitReady()
		f.run("until bao status; do sleep 0.2; done &>/dev/null") // the load balancer was also re-created
	})
	if current := f.getCluster(); current.Status.ClusterID != initial.Status.ClusterID {
		t.Errorf("OpenBao was reinitialized: cluster ID = %s, want %s", current.Status.ClusterID, initial.Status.ClusterID)
	}
	f.runStep("recovers from quorum loss", f.testQuorumRecovery)
	f.run("bao read transit-kms/keys/workload-a")
}

// fixture binds an OpenBao node to the current test or subtest.
type fixture struct {
	*OpenBao
	t    *testing.T
	spec string
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	requireRoot(t)
	o := StartOpenBao(t)
	return &fixture{OpenBao: o, t: t, spec: o.Spec}
}

func (f *fixture) run(script string) string {
	f.t.Helper()
	return f.Run(script)
}

func (f *fixture) apply(spec string) {
	f.t.Helper()
	f.run("kubectl apply -f - <<'END'\n" + spec + "END\n")
}

func (f *fixture) logIn() {
	f.t.Helper()
	f.RunGuide("fetch-ca", "login")
}

// waitReady waits for the Ready condition of the "bao" cluster and logs the duration.
func (f *fixture) waitReady() {
	f.t.Helper()
	start := time.Now()
	f.run(`kubectl wait --for=condition=Ready --timeout=4m openbaocluster/bao ||
		{ kubectl get pods,pvc; kubectl describe openbaocluster bao; false; }`)
	f.t.Logf("ready after %.1f s: %s", time.Since(start).Seconds(), f.run("kubectl get openbaocluster bao"))
}

func (f *fixture) getCluster() *v1alpha1.OpenBaoCluster {
	f.t.Helper()
	c := &v1alpha1.OpenBaoCluster{}
	if err := json.Unmarshal([]byte(f.run("kubectl get openbaocluster bao -o json")), c); err != nil {
		f.t.Fatal(err)
	}
	return c
}

// listVoterPods returns one line per voter with the pod's name and UID.
func (f *fixture) listVoterPods() string {
	f.t.Helper()
	return f.run(`kubectl get pods --selector kms.baokms.io/openbao=bao,kms.baokms.io/role=voter \
		-o jsonpath='{range .items[*]}{.metadata.name} {.metadata.uid}{"\n"}{end}'`)
}

// servingFingerprint returns the fingerprint of the certificate presented to clients.
func (f *fixture) servingFingerprint() string {
	f.t.Helper()
	return f.run(`openssl s_client -connect ${BAO_ADDR#https://} </dev/null 2>/dev/null | openssl x509 -noout -fingerprint`)
}

func (f *fixture) scaleVoters(voters int) {
	f.t.Helper()
	f.runAdaptedGuide("scale-voters", "5", fmt.Sprint(voters))
	f.waitFor("the desired number of healthy voters", func() bool {
		v := f.getCluster().Status.Voters
		return v != nil && int(v.Joined) == voters && int(v.Healthy) == voters
	})
	f.waitReady()
	if got := strings.Count(f.run("kubectl get pvc --selector kms.baokms.io/openbao=bao -o name"), "\n"); got != voters {
		f.t.Errorf("got %d PVCs, want %d", got, voters)
	}
}

// withT returns a copy of the fixture that reports to t.
func (f *fixture) withT(t *testing.T) *fixture {
	o := *f.OpenBao
	o.t = t
	return &fixture{OpenBao: &o, t: t, spec: f.spec}
}

// runStep runs step as a subtest. A fatal failure also stops the parent, because later steps depend
// on earlier ones.
func (f *fixture) runStep(description string, step func()) {
	f.t.Helper()
	outer := *f
	finished := false
	passed := f.t.Run(description, func(t *testing.T) { *f = *outer.withT(t); step(); finished = true })
	if *f = outer; !passed && !finished {
		f.t.FailNow()
	}
}

func (f *fixture) waitFor(description string, condition func() bool) {
	f.t.Helper()
	poll.Eventually(f.t, condition).WithTimeout(operationTimeout).WithPolling(time.Second).Should(gomega.BeTrue(), func() string {
		return fmt.Sprintf("waiting for %s:\n%s", description, f.run("kubectl get pods,pvc; kubectl describe openbaocluster bao"))
	})
}
