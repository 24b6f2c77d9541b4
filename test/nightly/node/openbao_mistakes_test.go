package node_test

import (
	"strings"
	"testing"

	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// TestOpenBaoMistakesAsRoot makes the mistakes that TestOpenBaoSystematicMistakesAsRoot does not generate,
// because they involve OpenBao's data, several objects or evictions. After each, a client that trusts only
// the original CA must decrypt an earlier ciphertext through the Service.
func TestOpenBaoMistakesAsRoot(t *testing.T) {
	t.Parallel()
	f := nodetest.StartOpenBao(t)
	f.Apply(f.Spec)
	f.RunGuide("enable-snapshots")
	f.WaitReady()
	f.LogIn()
	f.Run(`bao secrets enable -path=transit-kms transit
		bao write -f transit-kms/keys/workload-a
		bao write -field=ciphertext transit-kms/encrypt/workload-a plaintext=Y2FuYXJ5 > ciphertext`)
	for _, step := range []struct {
		name string
		run  func(*nodetest.OpenBao)
	}{
		{"a key outside the spec is replaced", testReplacedKey},
		{"the labels are removed", testRemovedLabels},
		{"the seal key is deleted", testDeletedSealKey},
		{"the TLS Secrets are deleted", testDeletedCA},
		{"the TLS Secrets and the pods are deleted", testDeletedCAAndPods},
	} {
		f.RunStep(step.name, func() {
			step.run(f)
			f.WaitFor("the ciphertext to be decrypted", func() bool {
				return f.Run("bao write -field=plaintext transit-kms/decrypt/workload-a ciphertext=@ciphertext 2>&1 || true") == "Y2FuYXJ5"
			})
			f.WaitReady()
		})
	}
}

func waitForReason(f *nodetest.OpenBao, condition, reason string) (message string) {
	f.T.Helper()
	f.WaitFor(condition+" to have the reason "+reason, func() bool {
		message = f.GetCondition("bao", condition)
		return strings.HasPrefix(message, reason+": ")
	})
	return message
}

// inBackupVolume is a script prefix that changes to the directory of the snapshot PVC.
const inBackupVolume = `volume=$(kubectl get pvc bao-snapshots -o jsonpath='{.spec.volumeName}')
cd "$(kubectl get pv $volume -o jsonpath='{.spec.local.path}')"
`

func waitForBackupOf(f *nodetest.OpenBao, key string) {
	f.T.Helper()
	f.WaitFor("a backup of "+key, func() bool {
		return f.Run(inBackupVolume+"grep -l keys/"+key+"'\",' */*.json 2> /dev/null || true") != ""
	})
	waitForReason(f, "KMSKeysReady", "KeysBackedUp")
}

// whileControllerIsStopped runs a script that the controller cannot observe.
func whileControllerIsStopped(f *nodetest.OpenBao, script string) {
	f.T.Helper()
	f.Run(`kubectl scale deployment/bao-kms-openbao --replicas=0
		kubectl wait --for=delete --timeout=2m pod --selector app.kubernetes.io/name=bao-kms-openbao
		` + script + `
		kubectl scale deployment/bao-kms-openbao --replicas=1`)
}

func testReplacedKey(f *nodetest.OpenBao) {
	f.Run("bao write -f transit-kms/keys/workload-b")
	waitForBackupOf(f, "workload-b")
	good := f.GetCluster().Status.LastSnapshot.File
	// Only the backups remember the key.
	whileControllerIsStopped(f, `bao write transit-kms/keys/workload-b/config deletion_allowed=true
		bao delete transit-kms/keys/workload-b
		bao write -f transit-kms/keys/workload-b
		kubectl delete jobs --all
		kubectl patch bao bao --subresource=status --type=merge --patch '{"status": {"kmsKeys": null, "lastSnapshot": null}}'`)
	nodetest.AssertContains(f.T, waitForReason(f, "Degraded", "KeyVersionLost"), good, "transit-kms/workload-b")
	f.RunGuide("accept-key-loss")
	f.WaitFor("the request to be removed", func() bool { return f.GetCluster().Annotations["kms.baokms.io/accept-key-loss"] == "" })
	waitForReason(f, "KMSKeysReady", "KeysBackedUp")
}

func testRemovedLabels(f *nodetest.OpenBao) {
	const count = "kubectl get pvc,pods,secrets --selector kms.baokms.io/openbao=bao -o name | wc -l"
	objects, pods := f.Run(count), f.ListVoterPods()
	f.Run("kubectl label pvc,pods,secrets --selector kms.baokms.io/openbao=bao kms.baokms.io/openbao-")
	f.WaitFor("the labels to be restored", func() bool { return f.Run(count) == objects && len(f.ListEndpoints()) == 3 })
	if current := f.ListVoterPods(); current != pods {
		f.T.Errorf("the pods changed from\n%sto\n%s", pods, current)
	}
}

func testDeletedSealKey(f *nodetest.OpenBao) {
	isEvictionAllowed := func() bool {
		return strings.Contains(f.Run(`kubectl create --raw '/api/v1/namespaces/baokms-openbao/pods/bao-1/eviction?dryRun=All' -f - \
			<<< '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "bao-1"}}' 2>&1 || true`), "Success")
	}
	f.WaitFor("evictions to be allowed", isEvictionAllowed)
	f.Run("kubectl delete secret bao-seal")
	waitForReason(f, "SealReady", "SecretMissing")
	if isEvictionAllowed() {
		f.T.Error("a voter that could not start again may be evicted")
	}
	f.RunGuide("restore-seal-secret")
	f.WaitFor("evictions to be allowed again", isEvictionAllowed)
}

func waitForOriginalCA(f *nodetest.OpenBao) {
	f.T.Helper()
	f.WaitFor("the original CA", func() bool {
		return f.Run(`kubectl get secret bao-tls --ignore-not-found -o jsonpath='{.data.ca\.crt}' | base64 -d`) == f.Run("cat ca.pem")
	})
}

func testDeletedCA(f *nodetest.OpenBao) {
	f.Run("kubectl delete secret --selector kms.baokms.io/openbao=bao")
	waitForOriginalCA(f)
}

func testDeletedCAAndPods(f *nodetest.OpenBao) {
	whileControllerIsStopped(f, "kubectl delete secret,pods --selector kms.baokms.io/openbao=bao")
	nodetest.AssertContains(f.T, waitForReason(f, "Degraded", "SecretMissing"), "temporary-ca")
	if secrets := f.Run("kubectl get secret bao-ca bao-tls --ignore-not-found -o name"); secrets != "" {
		f.T.Fatalf("the controller generated %s without a request", secrets)
	}
	f.RunGuide("request-temporary-ca")
	waitForOriginalCA(f)
}
