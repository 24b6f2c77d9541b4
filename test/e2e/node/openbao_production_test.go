package node

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/internal/testutil/doctest"
)

// auditedPlaintext is base64-encoded data that must not appear in the audit log.
const auditedPlaintext = "YXVkaXQtbG9nLWNhbmFyeQ=="

// TestOpenBaoProductionAsRoot runs a cluster with the settings from docs/openbao/production.md and
// expose.md, and then follows install.md until everything is deleted.
func TestOpenBaoProductionAsRoot(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.runStep("initializes without anonymous access to the API server", f.createProductionCluster)
	f.runStep("applies the pod settings", f.testPodSettings)
	f.runStep("serves the ServiceMonitor's endpoint", f.testServerMetrics)
	f.runStep("audits requests and replaces a changed device", f.testAuditDevices)
	f.runStep("restores its own policy", f.testControllerPolicyRepair)
	f.runStep("writes the policy of a new key after approval", f.testNewKeyApproval)
	f.runStep("restarts and decrypts after the controller is uninstalled", func() {
		f.RunGuide("uninstall-controller")
		f.run(`kubectl wait --for=delete --timeout=2m pod --selector app.kubernetes.io/name=bao-kms-openbao
kubectl delete pod bao-0`)
		f.waitForSampleDecrypt()
	})
	f.runStep("deletes everything after confirmation", func() {
		f.run("kubectl apply --server-side -k overlay")
		f.RunGuide("delete-volumes", "delete-cluster")
		f.waitFor("the PVCs to be deleted", func() bool { return f.run("kubectl get pvc -o name") == "" })
		f.run(strings.ReplaceAll(doctest.Code(f.t, f.guide, "uninstall-controller", "delete-base"), baseURL, "config/openbao-base"))
		remaining := f.run("kubectl get crd,namespace,clusterrole,clusterrolebinding,validatingadmissionpolicy -o name")
		gomega.NewWithT(f.t).Expect(remaining).NotTo(gomega.ContainSubstring("openbao"))
	})
}

func (f *fixture) createProductionCluster() {
	if out := f.run("! kubectl --as=system:anonymous get --raw /openid/v1/jwks 2>&1"); !strings.Contains(out, "forbidden") {
		f.t.Fatalf("an anonymous JWKS request returned %q, want it to be forbidden", out)
	}
	f.apply(strings.NewReplacer("replicas: 3", "replicas: 1", "pods: {antiAffinity: Preferred}", "paused: true").Replace(f.spec))
	for _, marker := range []string{
		"production-placement", "production-audit", "production-identity", "production-volumes", "production-user", "production-metrics",
		"expose-load-balancer", "expose-clients",
	} {
		f.mergeManifest(doctest.Code(f.t, f.guide, marker))
	}
	f.mergeManifest("spec: {paused: false, upgrade: {acceptOutage: true}}")
	f.waitReady()
	f.RunGuide("fetch-ca")
	f.run("until bao status; do sleep 0.2; done &>/dev/null")
	f.RunGuide("verify-exposure", "login")
	f.run(`bao secrets enable -path=transit-kms transit
bao write -f transit-kms/keys/workload-a
bao write -field=ciphertext transit-kms/encrypt/workload-a plaintext=` + auditedPlaintext + ` > ciphertext`)
}

// mergeManifest merges a YAML fragment into the "bao" cluster and fails on unknown fields.
func (f *fixture) mergeManifest(fragment string) {
	f.t.Helper()
	f.run("kubectl patch bao bao --warnings-as-errors --type merge --patch-file /dev/stdin <<'END'\n" + fragment + "\nEND\n")
}

func (f *fixture) waitForSampleDecrypt() {
	f.t.Helper()
	f.waitFor("OpenBao to decrypt", func() bool {
		return f.run("bao write -field=plaintext transit-kms/decrypt/workload-a ciphertext=@ciphertext 2>&1 || true") == auditedPlaintext
	})
}

func (f *fixture) testPodSettings() {
	g, process := gomega.NewWithT(f.t), "/proc/"+strings.TrimSpace(f.run("openbao_pid bao-0"))
	g.Expect(f.run("cat " + process + "/status")).To(gomega.ContainSubstring("Uid:\t2000\t"))
	g.Expect(f.run("cat " + process + "/environ")).To(gomega.ContainSubstring("AWS_WEB_IDENTITY_TOKEN_FILE=/identity/token"))
	g.Expect(f.run("head -c 3 " + process + "/root/identity/token")).To(gomega.Equal("eyJ"))
	g.Expect(f.run("kubectl get pods -l azure.workload.identity/use=true -o name")).To(gomega.ContainSubstring("pod/bao-0"))
	g.Expect(f.run("kubectl get serviceaccount bao -o yaml")).To(gomega.ContainSubstring("role/openbao"))
	g.Expect(f.run("kubectl logs bao-0")).To(gomega.ContainSubstring(`"@level":"info"`))
}

// testServerMetrics discovers and scrapes a target as the Prometheus Operator would.
func (f *fixture) testServerMetrics() {
	g := gomega.NewWithT(f.t)
	manifests, err := os.ReadFile(filepath.Join(f.binDir, "../config/openbao/prometheus/service-monitor.yaml"))
	g.Expect(err).NotTo(gomega.HaveOccurred())
	var monitor struct {
		Spec struct {
			Selector  struct{ MatchLabels labels.Set }
			Endpoints []struct {
				Port, Path string
				Params     url.Values
			}
		}
	}
	_, servers, _ := strings.Cut(string(manifests), "\n---\n")
	g.Expect(yaml.Unmarshal([]byte(servers), &monitor)).To(gomega.Succeed())
	endpoint := monitor.Spec.Endpoints[0]
	port := f.run(fmt.Sprintf(`kubectl get endpointslices -l %s -o jsonpath='{.items[*].ports[?(@.name==%q)].port}'`,
		monitor.Spec.Selector.MatchLabels, endpoint.Port))
	address := f.run("kubectl get pod bao-0 -o jsonpath='{.status.podIP}'") + ":" + port
	response := f.run(fmt.Sprintf(`printf 'GET %s?%s HTTP/1.0\r\n\r\n' | openssl s_client -quiet -connect %s`,
		endpoint.Path, endpoint.Params.Encode(), address))
	g.Expect(response).To(gomega.ContainSubstring("# TYPE vault_core_"))
}

func (f *fixture) testAuditDevices() {
	waitForEntry := func(hashedAccessor bool) {
		f.waitFor("an audit entry for a decrypt request", func() bool {
			f.waitForSampleDecrypt()
			entries := f.run(`kubectl logs bao-0 2>&1 | grep '"path":"transit-kms/decrypt/workload-a"' || true`)
			if strings.Contains(entries, auditedPlaintext) {
				f.t.Fatal("the audit log contains plaintext")
			}
			return strings.Contains(entries, `"plaintext":"hmac-`) && strings.Contains(entries, `"accessor":"hmac-`) == hashedAccessor
		})
	}
	waitForEntry(true)
	f.mergeManifest("spec: {audit: [{name: stdout, type: file, options: {file_path: stdout, hmac_accessor: 'false'}}]}")
	waitForEntry(false)
	f.waitReady()
	if devices := f.run("bao audit list"); strings.Count(devices, "stdout-") != 1 {
		f.t.Errorf("got audit devices\n%s\nwant one", devices)
	}
}

// skipPolicyDelay makes the next policy verification due now instead of in five minutes.
func (f *fixture) skipPolicyDelay() {
	f.t.Helper()
	f.run(`kubectl patch bao bao --subresource=status --type merge -p '{"status":{"policies":null}}'`)
}

func (f *fixture) testControllerPolicyRepair() {
	const readPolicies = "for name in baokms-controller transit-kms/workload-a; do bao policy read $name 2>&1 || true; done"
	original := f.run(readPolicies)
	f.run("bao policy delete baokms-controller; bao policy delete transit-kms/workload-a")
	f.skipPolicyDelay()
	f.waitFor("the policies to be restored", func() bool { return f.run(readPolicies) == original })
	f.waitReady()
}

func (f *fixture) testNewKeyApproval() {
	f.run("bao write -f transit-kms/keys/workload-b")
	f.mergeManifest("spec: {kmsKeys: [{mountPath: transit-kms, keyName: workload-a}, {mountPath: transit-kms, keyName: workload-b}]}")
	f.waitFor("ApprovalMissing", func() bool {
		return strings.HasPrefix(f.getCondition("bao", "PolicyReconciliationReady"), "ApprovalMissing: ")
	})
	f.RunGuide("approve-key-policies")
	f.skipPolicyDelay()
	f.waitReady()
	f.run("bao policy read transit-kms/workload-b")
}
