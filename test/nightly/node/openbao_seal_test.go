package node_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// TestOpenBaoSealAsRoot follows the seal, certificate, recovery key and restore drill guides until the
// old keys are gone, then restarts OpenBao and decrypts earlier data.
func TestOpenBaoSealAsRoot(t *testing.T) {
	t.Parallel()
	for _, tool := range []string{"gpg", "jq"} {
		if _, err := exec.LookPath(tool); err != nil {
			prereq.Missing(t, "%s is not installed", tool)
		}
	}
	f := nodetest.StartOpenBao(t)
	t.Run("static", func(t *testing.T) { t.Parallel(); testStaticSeal(f.WithT(t)) })
	t.Run("transit", func(t *testing.T) { t.Parallel(); testTransitSeal(f.WithT(t)) })
}

const (
	encryptSample = `bao secrets enable -path=sample transit
bao write -field=ciphertext sample/encrypt/key plaintext=c2FtcGxl > sample.enc
`
	decryptSample = `test "$(bao write -field=plaintext sample/decrypt/key ciphertext=- < sample.enc)" = c2FtcGxl
`
	waitForActiveNode = "until bao status -format=json | grep '\"is_self\": true'; do sleep 0.5; done &>/dev/null\n"
)

func testStaticSeal(f *nodetest.OpenBao) {
	createSingleVoter(f, "bao", `seal: {static: {secretName: bao-seal, key: "2026"}}
init: {adminCASecretName: bao-admins}
service: {type: LoadBalancer}
tls: {extraNames: [openbao.example.net]}`)
	f.LogIn()
	f.Run(encryptSample)
	f.RunStep("runs a restore drill", func() { f.RunGuide("enable-restore-drills", "read-drill-log") })
	f.RunStep("restarts nothing while the seal key is overwritten", func() { testOverwrittenSealKey(f) })
	// Recovery keys must not exist yet, because they make OpenBao rewrap the root key by itself.
	f.RunStep("rotates the seal key", func() {
		f.RunGuide("generate-seal-key", "start-seal-rotation")
		if verified := f.GetCluster().Status.RestoreDrills.LastVerified; verified.SealKeyID != "2027" {
			f.T.Errorf("last verified restore = %+v, want seal key 2027", verified)
		}
		f.RunGuide("finish-seal-rotation")
	})
	f.RunStep("replaces the administrator CA with recovery keys", func() { testAdminRecovery(f) })
	f.RunStep("replaces the TLS CA", func() {
		oldFingerprint := f.ServingFingerprint()
		f.Run("cp ca.pem old-ca.pem")
		f.RunGuide("publish-tls-ca", "activate-tls-ca")
		f.WaitFor("the new certificate to be served", func() bool { return f.ServingFingerprint() != oldFingerprint })
		f.Run(decryptSample)
		f.RunGuide("discard-tls-ca")
		f.Run(`until kubectl get secret bao-tls -o jsonpath='{.data.ca\.crt}' | base64 -d | cmp - ca.pem; do sleep 1; done`)
	})
	f.RunStep("decrypts after a restart without the old keys", func() {
		f.Run("kubectl delete pod --selector kms.baokms.io/openbao=bao\n" + waitForActiveNode)
		f.Run("! bao status -ca-cert=old-ca.pem")
		f.Run("! bao login -method=cert -path=baokms-admin -client-cert=alice.pem -client-key=alice-key.pem")
		f.Run("mv new-alice.pem alice.pem; mv new-alice-key.pem alice-key.pem")
		f.LogIn()
		f.Run(decryptSample)
	})
}

// createSingleVoter creates a cluster with snapshots and the given spec fields, and waits until it is
// ready.
func createSingleVoter(f *nodetest.OpenBao, name, fields string) {
	f.T.Helper()
	f.Apply(strings.ReplaceAll(`apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: NAME-snapshots}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: kms.baokms.io/v1alpha1
kind: OpenBaoCluster
metadata: {name: NAME}
spec:
  version: 2.7.2
  image: localhost/openbao:test
  replicas: 1
  storage: {size: 1Gi}
  snapshots: {claimName: NAME-snapshots}
  `, "NAME", name) + strings.ReplaceAll(fields, "\n", "\n  ") + "\n")
	f.Run("kubectl wait --for=condition=Ready --timeout=4m bao/" + name + " || { kubectl describe bao " + name + "; false; }")
}

func testOverwrittenSealKey(f *nodetest.OpenBao) {
	pods := f.ListVoterPods()
	f.Run(`kubectl patch secret bao-seal --patch "data: {'2026': '$(openssl rand -base64 32)'}"
kubectl patch bao bao --type merge --patch 'spec: {metrics: true}'`)
	f.WaitFor("the rollout to be suspended", func() bool {
		return strings.HasPrefix(f.GetCondition("bao", "Degraded"), "SealKeyChanged: ") &&
			strings.Contains(f.GetCondition("bao", "UpToDate"), "SealReady")
	})
	f.Run(decryptSample + "kubectl patch bao bao --type merge --patch 'spec: {metrics: false}'")
	f.RunGuide("restore-seal-key")
	f.WaitReady()
	if current := f.ListVoterPods(); current != pods {
		f.T.Errorf("pods = %q, want the original %q", current, pods)
	}
}

func testAdminRecovery(f *nodetest.OpenBao) {
	const useKeyring = "export GNUPGHOME=$PWD/gnupg\n"
	f.Run(useKeyring + `mkdir -m 700 gnupg
for holder in alice bob carol; do gpg --batch --passphrase '' --quick-generate-key $holder@example.net future-default; done
` + doctest.Code(f.T, f.Guide, "create-recovery-keys"))

	// The new CA both expires soon and locks out the administrator.
	f.Run(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 11 -subj /CN=lost -keyout /dev/null -out lost.pem
bao write auth/baokms-admin/certs/admin certificate=@lost.pem
bao token revoke -self
kubectl annotate bao bao example.net/reconcile=1`)
	f.WaitFor("CAExpiring", func() bool { return strings.HasPrefix(f.GetCondition("bao", "Degraded"), "CAExpiring: ") })
	if seal := f.GetCluster().Status.Seal; seal.RecoveryShares != 3 || seal.RecoveryThreshold != 2 {
		f.T.Errorf("status.seal = %+v, want 2 of 3 recovery shares", seal)
	}
	f.Run("! bao read sys/generate-root/attempt")
	f.Run(useKeyring + doctest.Code(f.T, f.Guide, "define-recovery-command", "start-root-generation", "submit-recovery-shares",
		"use-root-token", "generate-admin-ca", "add-admin-ca", "discard-admin-ca", "revoke-root-token"))
	f.WaitReady()
}

// onSealServer and onTransitCluster direct the bao commands of a script.
const (
	sealServerAddress = "10.88.0.1:8300"
	onSealServer      = "cd transit; export BAO_ADDR=https://" + sealServerAddress + " BAO_CACERT=seal-server-ca.pem BAO_TOKEN=root\n"
	onTransitCluster  = `cd transit
kubectl get secret remote-tls -o jsonpath='{.data.ca\.crt}' | base64 -d > ca.pem
export BAO_ADDR=https://$(kubectl get service remote -o jsonpath='{.spec.clusterIP}'):8200 BAO_TLS_SERVER_NAME=remote
export BAO_TOKEN=$(kubectl get secret remote-root-token -o jsonpath='{.data.token}' | base64 -d)
` + waitForActiveNode
)

func testTransitSeal(f *nodetest.OpenBao) {
	guide := func(markers ...string) string {
		return strings.NewReplacer("openbaocluster/bao", "bao/remote", "openbaocluster bao", "bao/remote", "seal.example.net", sealServerAddress).
			Replace(doctest.Code(f.T, f.Guide, markers...))
	}
	f.Run("mkdir transit\n" + onSealServer + `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=seal \
	-addext subjectAltName=IP:10.88.0.1 -keyout key.pem -out seal-server-ca.pem
echo 'listener "tcp" { address = "` + sealServerAddress + `", tls_cert_file = "seal-server-ca.pem", tls_key_file = "key.pem" }' > seal.hcl
setsid bao server -dev -dev-no-store-token -dev-root-token-id=root -dev-listen-address=127.0.0.1:8310 -config=seal.hcl \
	</dev/null &>server.log &
until bao token lookup; do sleep 0.5; done &>/dev/null
` + guide("create-transit-seal-key", "create-transit-seal-secret"))
	createSingleVoter(f, "remote", guide("transit-seal")+"init: {mode: Operator}\nrestoreDrills: {}")
	f.Run(onTransitCluster + encryptSample)

	f.RunStep("decrypts after a restart without the old key version", func() {
		f.Run(onSealServer + guide("rotate-transit-seal-key", "request-snapshot"))
		f.WaitFor("RewrapRequired", func() bool { return strings.HasPrefix(f.GetCondition("remote", "SealReady"), "RewrapRequired: ") })
		f.Run(onTransitCluster + guide("rewrap-root-key", "verify-transit-seal-key"))
		f.Run(onSealServer + guide("retire-transit-seal-key") + "kubectl delete pod remote-0")
		f.Run(onTransitCluster + decryptSample)
	})
	f.RunStep("detects a revoked seal token in a drill", func() {
		f.Run(onSealServer + "bao token revoke $(cat seal-token)\n" + guide("run-restore-drill"))
		f.WaitFor("the drill to fail", func() bool {
			return strings.Contains(f.GetCondition("remote", "RestoreVerified"), "initializing the temporary server")
		})
	})
}
