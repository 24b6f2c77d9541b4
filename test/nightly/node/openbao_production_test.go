package node_test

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
	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// auditedPlaintext is base64-encoded data that must not appear in the audit log.
const auditedPlaintext = "YXVkaXQtbG9nLWNhbmFyeQ=="

// TestOpenBaoProductionAsRoot runs a cluster with the settings from docs/openbao/production.md and
// expose.md, and then follows install.md until everything is deleted.
func TestOpenBaoProductionAsRoot(t *testing.T) {
	t.Parallel()
	f := nodetest.StartOpenBao(t)
	f.RunStep("initializes without anonymous access to the API server", func() { createProductionCluster(f) })
	f.RunStep("applies the pod settings", func() { testPodSettings(f) })
	f.RunStep("serves the ServiceMonitor's endpoint", func() { testServerMetrics(f) })
	f.RunStep("audits requests and replaces a changed device", func() { testAuditDevices(f) })
	f.RunStep("restores its own policy", func() { testControllerPolicyRepair(f) })
	f.RunStep("writes the policy of a new key after approval", func() { testNewKeyApproval(f) })
	f.RunStep("restarts and decrypts after the controller is uninstalled", func() {
		f.RunGuide("uninstall-controller")
		f.Run(`kubectl wait --for=delete --timeout=2m pod --selector app.kubernetes.io/name=bao-kms-openbao
kubectl delete pod bao-0`)
		waitForSampleDecrypt(f)
	})
	f.RunStep("deletes everything after confirmation", func() {
		f.Run("kubectl apply --server-side -k overlay")
		f.RunGuide("delete-volumes", "delete-cluster")
		f.WaitFor("the PVCs to be deleted", func() bool { return f.Run("kubectl get pvc -o name") == "" })
		f.Run(strings.ReplaceAll(doctest.Code(f.T, f.Guide, "uninstall-controller", "delete-base"), node.BaseURL, "config/openbao-base"))
		remaining := f.Run("kubectl get crd,namespace,clusterrole,clusterrolebinding,validatingadmissionpolicy -o name")
		gomega.NewWithT(f.T).Expect(remaining).NotTo(gomega.ContainSubstring("openbao"))
	})
}

func createProductionCluster(f *nodetest.OpenBao) {
	if out := f.Run("! kubectl --as=system:anonymous get --raw /openid/v1/jwks 2>&1"); !strings.Contains(out, "forbidden") {
		f.T.Fatalf("an anonymous JWKS request returned %q, want it to be forbidden", out)
	}
	f.Apply(strings.NewReplacer("replicas: 3", "replicas: 1", "pods: {antiAffinity: Preferred}", "paused: true").Replace(f.Spec))
	for _, marker := range []string{
		"production-placement", "production-audit", "production-identity", "production-volumes", "production-user", "production-metrics",
		"expose-load-balancer", "expose-clients",
	} {
		mergeManifest(f, doctest.Code(f.T, f.Guide, marker))
	}
	mergeManifest(f, "spec: {paused: false, upgrade: {acceptOutage: true}}")
	f.WaitReady()
	f.RunGuide("fetch-ca")
	f.Run("until bao status; do sleep 0.2; done &>/dev/null")
	f.RunGuide("verify-exposure", "login")
	f.Run(`bao secrets enable -path=transit-kms transit
bao write -f transit-kms/keys/workload-a
bao write -field=ciphertext transit-kms/encrypt/workload-a plaintext=` + auditedPlaintext + ` > ciphertext`)
}

// mergeManifest merges a YAML fragment into the "bao" cluster and fails on unknown fields.
func mergeManifest(f *nodetest.OpenBao, fragment string) {
	f.T.Helper()
	f.Run("kubectl patch bao bao --warnings-as-errors --type merge --patch-file /dev/stdin <<'END'\n" + fragment + "\nEND\n")
}

func waitForSampleDecrypt(f *nodetest.OpenBao) {
	f.T.Helper()
	f.WaitFor("OpenBao to decrypt", func() bool {
		return f.Run("bao write -field=plaintext transit-kms/decrypt/workload-a ciphertext=@ciphertext 2>&1 || true") == auditedPlaintext
	})
}

func testPodSettings(f *nodetest.OpenBao) {
	g, process := gomega.NewWithT(f.T), "/proc/"+strings.TrimSpace(f.Run("openbao_pid bao-0"))
	g.Expect(f.Run("cat " + process + "/status")).To(gomega.ContainSubstring("Uid:\t2000\t"))
	g.Expect(f.Run("cat " + process + "/environ")).To(gomega.ContainSubstring("AWS_WEB_IDENTITY_TOKEN_FILE=/identity/token"))
	g.Expect(f.Run("head -c 3 " + process + "/root/identity/token")).To(gomega.Equal("eyJ"))
	g.Expect(f.Run("kubectl get pods -l azure.workload.identity/use=true -o name")).To(gomega.ContainSubstring("pod/bao-0"))
	g.Expect(f.Run("kubectl get serviceaccount bao -o yaml")).To(gomega.ContainSubstring("role/openbao"))
	g.Expect(f.Run("kubectl logs bao-0")).To(gomega.ContainSubstring(`"@level":"info"`))
}

// testServerMetrics discovers and scrapes a target as the Prometheus Operator would.
func testServerMetrics(f *nodetest.OpenBao) {
	g := gomega.NewWithT(f.T)
	manifests, err := os.ReadFile(filepath.Join(f.BinDir, "../config/openbao/prometheus/service-monitor.yaml"))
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
	port := f.Run(fmt.Sprintf(`kubectl get endpointslices -l %s -o jsonpath='{.items[*].ports[?(@.name==%q)].port}'`,
		monitor.Spec.Selector.MatchLabels, endpoint.Port))
	address := f.Run("kubectl get pod bao-0 -o jsonpath='{.status.podIP}'") + ":" + port
	response := f.Run(fmt.Sprintf(`printf 'GET %s?%s HTTP/1.0\r\n\r\n' | openssl s_client -quiet -connect %s`,
		endpoint.Path, endpoint.Params.Encode(), address))
	g.Expect(response).To(gomega.ContainSubstring("# TYPE vault_core_"))
}

func testAuditDevices(f *nodetest.OpenBao) {
	waitForEntry := func(hashedAccessor bool) {
		f.WaitFor("an audit entry for a decrypt request", func() bool {
			waitForSampleDecrypt(f)
			entries := f.Run(`kubectl logs bao-0 2>&1 | grep '"path":"transit-kms/decrypt/workload-a"' || true`)
			if strings.Contains(entries, auditedPlaintext) {
				f.T.Fatal("the audit log contains plaintext")
			}
			return strings.Contains(entries, `"plaintext":"hmac-`) && strings.Contains(entries, `"accessor":"hmac-`) == hashedAccessor
		})
	}
	waitForEntry(true)
	mergeManifest(f, "spec: {audit: [{name: stdout, type: file, options: {file_path: stdout, hmac_accessor: 'false'}}]}")
	waitForEntry(false)
	f.WaitReady()
	if devices := f.Run("bao audit list"); strings.Count(devices, "stdout-") != 1 {
		f.T.Errorf("got audit devices\n%s\nwant one", devices)
	}
}

// skipPolicyDelay makes the next policy verification due now instead of in five minutes.
func skipPolicyDelay(f *nodetest.OpenBao) {
	f.T.Helper()
	f.Run(`kubectl patch bao bao --subresource=status --type merge -p '{"status":{"policies":null}}'`)
}

func testControllerPolicyRepair(f *nodetest.OpenBao) {
	const readPolicies = "for name in baokms-controller transit-kms/workload-a; do bao policy read $name 2>&1 || true; done"
	original := f.Run(readPolicies)
	f.Run("bao policy delete baokms-controller; bao policy delete transit-kms/workload-a")
	skipPolicyDelay(f)
	f.WaitFor("the policies to be restored", func() bool { return f.Run(readPolicies) == original })
	f.WaitReady()
}

func testNewKeyApproval(f *nodetest.OpenBao) {
	f.Run("bao write -f transit-kms/keys/workload-b")
	mergeManifest(f, "spec: {kmsKeys: [{mountPath: transit-kms, keyName: workload-a}, {mountPath: transit-kms, keyName: workload-b}]}")
	f.WaitFor("ApprovalMissing", func() bool {
		return strings.HasPrefix(f.GetCondition("bao", "PolicyReconciliationReady"), "ApprovalMissing: ")
	})
	f.RunGuide("approve-key-policies")
	skipPolicyDelay(f)
	f.WaitReady()
	f.Run("bao policy read transit-kms/workload-b")
}
