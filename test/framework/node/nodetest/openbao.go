package nodetest

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/onsi/gomega"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework/node"
)

// OpenBao binds an OpenBao node to the current test or subtest.
type OpenBao struct {
	*node.OpenBao
	T *testing.T
}

// StartOpenBao starts a node with the OpenBaoCluster controller and no cluster.
func StartOpenBao(t *testing.T) *OpenBao {
	t.Helper()
	RequireRoot(t)
	return &OpenBao{OpenBao: node.StartOpenBao(t), T: t}
}

// Apply applies YAML manifests in the controller's namespace.
func (f *OpenBao) Apply(spec string) {
	f.T.Helper()
	f.Run("kubectl apply -f - <<'END'\n" + spec + "END\n")
}

// LogIn logs in to the "bao" cluster as an administrator, for all later scripts.
func (f *OpenBao) LogIn() {
	f.T.Helper()
	f.RunGuide("fetch-ca", "login")
}

// WaitReady waits for the Ready condition of the "bao" cluster and logs the duration.
func (f *OpenBao) WaitReady() {
	f.T.Helper()
	start := time.Now()
	f.Run(`kubectl wait --for=condition=Ready --timeout=4m openbaocluster/bao ||
		{ kubectl get pods,pvc; kubectl describe openbaocluster bao; false; }`)
	f.T.Logf("ready after %.1f s: %s", time.Since(start).Seconds(), f.Run("kubectl get openbaocluster bao"))
}

// GetCluster returns the "bao" cluster.
func (f *OpenBao) GetCluster() *v1alpha1.OpenBaoCluster {
	f.T.Helper()
	return f.getCluster("bao")
}

func (f *OpenBao) getCluster(name string) *v1alpha1.OpenBaoCluster {
	f.T.Helper()
	c := &v1alpha1.OpenBaoCluster{}
	if err := json.Unmarshal([]byte(f.Run("kubectl get openbaocluster "+name+" -o json")), c); err != nil {
		f.T.Fatal(err)
	}
	return c
}

// GetCondition returns a condition as "reason: message".
func (f *OpenBao) GetCondition(cluster, condition string) string {
	f.T.Helper()
	c := `{.status.conditions[?(@.type=="` + condition + `")]`
	return f.Run("kubectl get bao " + cluster + " -o jsonpath='" + c + ".reason}: " + c + ".message}'")
}

// ListVoterPods returns one line per voter with the pod's name and UID.
func (f *OpenBao) ListVoterPods() string {
	f.T.Helper()
	return f.Run(`kubectl get pods --selector kms.baokms.io/openbao=bao,kms.baokms.io/role=voter \
		-o jsonpath='{range .items[*]}{.metadata.name} {.metadata.uid}{"\n"}{end}'`)
}

// ListEndpoints returns the pods to which the client Service routes.
func (f *OpenBao) ListEndpoints() []string {
	f.T.Helper()
	return strings.Fields(f.Run(`kubectl get endpointslices --selector kubernetes.io/service-name=bao \
		-o jsonpath='{.items[*].endpoints[?(@.conditions.ready==true)].targetRef.name}'`))
}

// ServingFingerprint returns the fingerprint of the certificate presented to clients.
func (f *OpenBao) ServingFingerprint() string {
	f.T.Helper()
	return f.Run(`openssl s_client -connect ${BAO_ADDR#https://} </dev/null 2>/dev/null | openssl x509 -noout -fingerprint`)
}

// RunAdaptedGuide runs a documentation block after replacing pairs of old and new strings.
func (f *OpenBao) RunAdaptedGuide(marker string, replacements ...string) string {
	f.T.Helper()
	return f.Run(strings.NewReplacer(replacements...).Replace(doctest.Code(f.T, f.Guide, marker)))
}

// WithT returns a copy of the fixture that reports to t.
func (f *OpenBao) WithT(t *testing.T) *OpenBao {
	return &OpenBao{OpenBao: f.OpenBao.WithT(t), T: t}
}

// RunStep runs step as a subtest. A fatal failure also stops the parent, because later steps depend
// on earlier ones.
func (f *OpenBao) RunStep(description string, step func()) {
	f.T.Helper()
	outer := *f
	finished := false
	passed := f.T.Run(description, func(t *testing.T) { *f = *outer.WithT(t); step(); finished = true })
	if *f = outer; !passed && !finished {
		f.T.FailNow()
	}
}

// WaitFor polls condition. After a timeout, it prints the pods and the "bao" cluster.
func (f *OpenBao) WaitFor(description string, condition func() bool) {
	f.T.Helper()
	poll.Eventually(f.T, condition).WithTimeout(node.OperationTimeout).WithPolling(time.Second).Should(gomega.BeTrue(), func() string {
		return fmt.Sprintf("waiting for %s:\n%s", description, f.Run("kubectl get pods,pvc; kubectl describe openbaocluster bao"))
	})
}

// RequestLogPattern matches the path and the method in OpenBao's request log.
var RequestLogPattern = regexp.MustCompile(`request_path=(\S+) request_method=(\S+)`)
