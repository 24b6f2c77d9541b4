package node_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// TestOpenBaoClusterAsRoot tests the lifecycle of three OpenBaoClusters, starting from
// docs/openbao.md. Behavior numbers in this package refer to docs/design/openbao-cluster.md.
func TestOpenBaoClusterAsRoot(t *testing.T) {
	t.Parallel()
	f := nodetest.StartOpenBao(t)

	var initial *v1alpha1.OpenBaoCluster
	// Behaviors 1, 18, 19 and 24.
	f.RunStep("survives a controller crash during initialization", func() { initial = initializeWithCrash(f) })
	t.Run("clusters", func(t *testing.T) {
		for name, test := range map[string]func(*nodetest.OpenBao){
			"self-init":        func(f *nodetest.OpenBao) { testLifecycle(f, initial) },
			"operator init":    testOperatorInit,
			"failed self-init": testFailedSelfInit,
		} {
			t.Run(name, func(t *testing.T) { t.Parallel(); test(f.WithT(t)) })
		}
	})
	// Behavior 5.
	f.RunStep("is idle in steady state", func() { testSteadyState(f) })
}

// initializeWithCrash creates the "bao" and "token" clusters and kills the controller before it can
// record their initialization or store the root token. It returns the ready "bao" cluster.
func initializeWithCrash(f *nodetest.OpenBao) *v1alpha1.OpenBaoCluster {
	f.Apply(f.Spec + "---\n" + prepareTokenCluster(f))
	// OpenBao spends 5 seconds on leader election before it responds to sys/init. Suspend the
	// controller in that window, then kill it. Deleting the Lease saves its successor 15 seconds.
	f.Run(`until grep 'creating Raft' /var/log/pods/baokms-openbao_token-0_*/openbao/0.log; do sleep 0.1; done &>/dev/null
kill -STOP $(pgrep -f '^bao-kms-manager openbao$')
kubectl wait --for=create --timeout=2m pod/bao-0
kubectl scale deployment/bao-kms-openbao --replicas=0
kubectl delete pod --selector app.kubernetes.io/name=bao-kms-openbao --force --grace-period=0
kubectl delete lease bao-kms-openbao`)
	f.Run("kubectl wait --for=condition=Ready --timeout=2m pod/bao-0")
	got := f.Run("kubectl get pods --selector kms.baokms.io/openbao=bao -o name; kubectl get bao bao -o jsonpath='{.status.initialized}'")
	if strings.TrimSpace(got) != "pod/bao-0" {
		f.T.Errorf("pods and status.initialized = %q, want only pod/bao-0 and an unset status", got)
	}
	f.Run("kubectl scale deployment/bao-kms-openbao --replicas=1")
	f.WaitReady()
	// BestEffort pods are the first to be starved or evicted under node pressure.
	qosClasses := f.Run("kubectl get pods --selector kms.baokms.io/openbao=bao -o jsonpath='{.items[*].status.qosClass}'")
	if strings.Contains(qosClasses, "BestEffort") {
		f.T.Errorf("voter QoS classes = %s, want no BestEffort", qosClasses)
	}
	initial := f.GetCluster()
	if !initial.Status.SelfInitialized {
		f.T.Errorf("status = %+v, want selfInitialized", initial.Status)
	}
	if f.Run("kubectl get configmap bao-initialize -o yaml | grep -c 'request ' || true") != "0\n" {
		f.T.Error("ConfigMap bao-initialize still contains initialization requests")
	}
	if f.Run("kubectl get secret bao-root-token --ignore-not-found") != "" {
		f.T.Error("a self-initialized cluster has a root token Secret")
	}
	return initial
}

// testLifecycle runs maintenance scenarios on the initialized "bao" cluster. The longer recovery
// scenarios are in test/nightly/node.
func testLifecycle(f *nodetest.OpenBao, initial *v1alpha1.OpenBaoCluster) {
	t := f.T
	// Installing a provider creates the Transit key, which must survive all following steps.
	f.LogIn()
	f.InstallProvider()

	pods := f.ListVoterPods()
	// Behaviors 14, 15 and 17.
	f.RunStep("rotates the CA", func() {
		oldFingerprint := f.ServingFingerprint()
		f.Run("kubectl annotate secret bao-ca kms.baokms.io/replace-ca=0s")
		f.WaitFor("the new certificate to be served", func() bool { return f.ServingFingerprint() != oldFingerprint })
		f.WaitReady()
		f.LogIn()
	})
	f.RunStep("accepts writes after the leader is killed", func() {
		leader := f.GetCluster().Status.Voters.Leader
		f.Run(`kill -KILL $(openbao_pid ` + leader + `)`)
		f.Run("until bao write -f transit-kms/keys/workload-a/rotate; do sleep 0.1; done &>/dev/null")
	})
	f.WaitReady()
	if current := f.ListVoterPods(); current != pods {
		t.Errorf("CA rotation or failover replaced pods; before:\n%s\nafter:\n%s", pods, current)
	}
	// Behavior 25.
	f.RunStep("scales up to five voters", func() { scaleVoters(f, 5) })
	f.RunStep("scales down to three voters", func() { scaleVoters(f, 3) })
	if current := f.GetCluster(); current.Status.ClusterID != initial.Status.ClusterID {
		t.Errorf("OpenBao was reinitialized: cluster ID = %s, want %s", current.Status.ClusterID, initial.Status.ClusterID)
	}
	f.Run("bao read transit-kms/keys/workload-a")
}

func scaleVoters(f *nodetest.OpenBao, voters int) {
	f.T.Helper()
	f.RunAdaptedGuide("scale-voters", "5", fmt.Sprint(voters))
	f.WaitFor("the desired number of healthy voters", func() bool {
		v := f.GetCluster().Status.Voters
		return v != nil && int(v.Joined) == voters && int(v.Healthy) == voters
	})
	f.WaitReady()
	if got := strings.Count(f.Run("kubectl get pvc --selector kms.baokms.io/openbao=bao -o name"), "\n"); got != voters {
		f.T.Errorf("got %d PVCs, want %d", got, voters)
	}
}
