package node

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/prereq"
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
	f := newFixture(t)
	t.Run("static", func(t *testing.T) { t.Parallel(); f.withT(t).testStaticSeal() })
	t.Run("transit", func(t *testing.T) { t.Parallel(); f.withT(t).testTransitSeal() })
}

const (
	encryptSample = `bao secrets enable -path=sample transit
bao write -field=ciphertext sample/encrypt/key plaintext=c2FtcGxl > sample.enc
`
	decryptSample = `test "$(bao write -field=plaintext sample/decrypt/key ciphertext=- < sample.enc)" = c2FtcGxl
`
	waitForActiveNode = "until bao status -format=json | grep '\"is_self\": true'; do sleep 0.5; done &>/dev/null\n"
)

func (f *fixture) testStaticSeal() {
	f.createSingleVoter("bao", `seal: {static: {secretName: bao-seal, key: "2026"}}
init: {adminCASecretName: bao-admins}
service: {type: LoadBalancer}
tls: {extraNames: [openbao.example.net]}`)
	f.logIn()
	f.run(encryptSample)
	f.runStep("runs a restore drill", func() { f.RunGuide("enable-restore-drills", "read-drill-log") })
	f.runStep("restarts nothing while the seal key is overwritten", f.testOverwrittenSealKey)
	// Recovery keys must not exist yet, because they make OpenBao rewrap the root key by itself.
	f.runStep("rotates the seal key", func() {
		f.RunGuide("generate-seal-key", "start-seal-rotation")
		if verified := f.getCluster().Status.RestoreDrills.LastVerified; verified.SealKeyID != "2027" {
			f.t.Errorf("last verified restore = %+v, want seal key 2027", verified)
		}
		f.RunGuide("finish-seal-rotation")
	})
	f.runStep("replaces the administrator CA with recovery keys", f.testAdminRecovery)
	f.runStep("replaces the TLS CA", func() {
		oldFingerprint := f.servingFingerprint()
		f.run("cp ca.pem old-ca.pem")
		f.RunGuide("publish-tls-ca", "activate-tls-ca")
		f.waitFor("the new certificate to be served", func() bool { return f.servingFingerprint() != oldFingerprint })
		f.run(decryptSample)
		f.RunGuide("discard-tls-ca")
		f.run(`until kubectl get secret bao-tls -o jsonpath='{.data.ca\.crt}' | base64 -d | cmp - ca.pem; do sleep 1; done`)
	})
	f.runStep("decrypts after a restart without the old keys", func() {
		f.run("kubectl delete pod --selector kms.baokms.io/openbao=bao\n" + waitForActiveNode)
		f.run("! bao status -ca-cert=old-ca.pem")
		f.run("! bao login -method=cert -path=baokms-admin -client-cert=alice.pem -client-key=alice-key.pem")
		f.run("mv new-alice.pem alice.pem; mv new-alice-key.pem alice-key.pem")
		f.logIn()
		f.run(decryptSample)
	})
}

// createSingleVoter creates a cluster with snapshots and the given spec fields, and waits until it is
// ready.
func (f *fixture) createSingleVoter(name, fields string) {
	f.t.Helper()
	f.apply(strings.ReplaceAll(`apiVersion: v1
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
	f.run("kubectl wait --for=condition=Ready --timeout=4m bao/" + name + " || { kubectl describe bao " + name + "; false; }")
}

func (f *fixture) testOverwrittenSealKey() {
	pods := f.listVoterPods()
	f.run(`kubectl patch secret bao-seal --patch "data: {'2026': '$(openssl rand -base64 32)'}"
kubectl patch bao bao --type merge --patch 'spec: {metrics: true}'`)
	f.waitFor("the rollout to be suspended", func() bool {
		return strings.HasPrefix(f.getCondition("bao", "Degraded"), "SealKeyChanged: ") &&
			strings.Contains(f.getCondition("bao", "UpToDate"), "SealReady")
	})
	f.run(decryptSample + "kubectl patch bao bao --type merge --patch 'spec: {metrics: false}'")
	f.RunGuide("restore-seal-key")
	f.waitReady()
	if current := f.listVoterPods(); current != pods {
		f.t.Errorf("pods = %q, want the original %q", current, pods)
	}
}

func (f *fixture) testAdminRecovery() {
	const useKeyring = "export GNUPGHOME=$PWD/gnupg\n"
	f.run(useKeyring + `mkdir -m 700 gnupg
for holder in alice bob carol; do gpg --batch --passphrase '' --quick-generate-key $holder@example.net future-default; done
` + doctest.Code(f.t, f.guide, "create-recovery-keys"))

	// The new CA both expires soon and locks out the administrator.
	f.run(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 11 -subj /CN=lost -keyout /dev/null -out lost.pem
bao write auth/baokms-admin/certs/admin certificate=@lost.pem
bao token revoke -self
kubectl annotate bao bao example.net/reconcile=1`)
	f.waitFor("CAExpiring", func() bool { return strings.HasPrefix(f.getCondition("bao", "Degraded"), "CAExpiring: ") })
	if seal := f.getCluster().Status.Seal; seal.RecoveryShares != 3 || seal.RecoveryThreshold != 2 {
		f.t.Errorf("status.seal = %+v, want 2 of 3 recovery shares", seal)
	}
	f.run("! bao read sys/generate-root/attempt")
	f.run(useKeyring + doctest.Code(f.t, f.guide, "define-recovery-command", "start-root-generation", "submit-recovery-shares",
		"use-root-token", "generate-admin-ca", "add-admin-ca", "discard-admin-ca", "revoke-root-token"))
	f.waitReady()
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

func (f *fixture) testTransitSeal() {
	guide := func(markers ...string) string {
		return strings.NewReplacer("openbaocluster/bao", "bao/remote", "openbaocluster bao", "bao/remote", "seal.example.net", sealServerAddress).
			Replace(doctest.Code(f.t, f.guide, markers...))
	}
	f.run("mkdir transit\n" + onSealServer + `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=seal \
	-addext subjectAltName=IP:10.88.0.1 -keyout key.pem -out seal-server-ca.pem
echo 'listener "tcp" { address = "` + sealServerAddress + `", tls_cert_file = "seal-server-ca.pem", tls_key_file = "key.pem" }' > seal.hcl
setsid bao server -dev -dev-no-store-token -dev-root-token-id=root -dev-listen-address=127.0.0.1:8310 -config=seal.hcl \
	</dev/null &>server.log &
until bao token lookup; do sleep 0.5; done &>/dev/null
` + guide("create-transit-seal-key", "create-transit-seal-secret"))
	f.createSingleVoter("remote", guide("transit-seal")+"init: {mode: Operator}\nrestoreDrills: {}")
	f.run(onTransitCluster + encryptSample)

	f.runStep("decrypts after a restart without the old key version", func() {
		f.run(onSealServer + guide("rotate-transit-seal-key", "request-snapshot"))
		f.waitFor("RewrapRequired", func() bool { return strings.HasPrefix(f.getCondition("remote", "SealReady"), "RewrapRequired: ") })
		f.run(onTransitCluster + guide("rewrap-root-key", "verify-transit-seal-key"))
		f.run(onSealServer + guide("retire-transit-seal-key") + "kubectl delete pod remote-0")
		f.run(onTransitCluster + decryptSample)
	})
	f.runStep("detects a revoked seal token in a drill", func() {
		f.run(onSealServer + "bao token revoke $(cat seal-token)\n" + guide("run-restore-drill"))
		f.waitFor("the drill to fail", func() bool {
			return strings.Contains(f.getCondition("remote", "RestoreVerified"), "initializing the temporary server")
		})
	})
}
