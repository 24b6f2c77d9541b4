package cluster

import (
	"cmp"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// These names must match the manifests in config/.
const (
	managerNamespace = "baokms-system"
	managerAccount   = "bao-kms-manager"
	reporterAccount  = "bao-kms-node-reporter"
)

// managerFixture is a three-node control plane with the manager's manifests installed and a
// background load running. Every node has a provider, but only the first has an API server.
type managerFixture struct {
	*kmstest.Cluster
	t *testing.T
	// release is the directory that contains bin/ and config/.
	release string
	// apiNode is the node that runs the API server.
	apiNode *kmstest.Node
	// kubectl and client have administrator permissions.
	kubectl *framework.Kubectl
	client  client.WithWatch
	load    *backgroundLoad
	// reporters holds the started reporters by node name.
	reporters map[string]*framework.Reporter
	manager   *framework.Manager
}

type fixtureOptions struct {
	// rotated activates key version 2 before the API server writes any data.
	rotated bool
	// flags are extra API server flags.
	flags []string
	// release defaults to the repository root.
	release string
	// startAPIServer, if set, replaces the default way to start the API server of a node.
	startAPIServer func(f *managerFixture, node int)
}

// nodeName returns the name of the node with zero-based index i.
func nodeName(i int) string { return fmt.Sprintf("cp-%d", i+1) }

// newManagerFixture starts the servers and the load and installs the manifests. It does not start
// the manager or the reporters. The third node promotes keys later than the others.
func newManagerFixture(t *testing.T, o fixtureOptions) *managerFixture {
	t.Helper()
	current := testenv.Binaries(t).Root
	f := &managerFixture{Cluster: kmstest.NewCluster(t), t: t, release: cmp.Or(o.release, current),
		reporters: map[string]*framework.Reporter{}}
	for _, delay := range []string{"1s", "1s", "4s"} {
		p := testenv.StartProvider(t, framework.ProviderOptions{Binary: f.binaryPath("bao-kms-provider"),
			Files: testenv.ProviderFiles(t, f.OpenBao, framework.ProviderConfig{Fields: kmstest.FastRotationConfig(delay)})})
		f.AddNode(p)
	}
	f.apiNode = f.Nodes[0]
	if o.rotated {
		if _, err := f.OpenBao.Rotate(t.Context(), f.OpenBao.Key()); err != nil {
			t.Fatal(err)
		}
		kmstest.WaitForActiveVersion(t, f.apiNode.Provider, 2)
	}
	if o.startAPIServer != nil {
		o.startAPIServer(f, 0)
	} else {
		// Without a grace period, the API server waits a minute for open watches during shutdown.
		f.apiNode.StartAPIServer(append(o.flags, "--shutdown-watch-termination-grace-period=1s")...)
	}
	f.kubectl = testenv.Kubectl(t, f.apiNode.APIServer, framework.User{})
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	var err error
	if f.client, err = client.NewWithWatch(testenv.RESTConfig(f.apiNode.APIServer), client.Options{Scheme: scheme}); err != nil {
		t.Fatal(err)
	}
	f.load = f.startLoad()
	f.installManifests()
	if o.rotated {
		for _, n := range f.Nodes {
			kmstest.WaitForActiveVersion(t, n.Provider, 2)
		}
	}
	return f
}

// runKubectl runs kubectl and fails the test on error.
func (f *managerFixture) runKubectl(args ...string) string {
	f.t.Helper()
	return f.runKubectlWithInput("", args...)
}

func (f *managerFixture) runKubectlWithInput(input string, args ...string) string {
	f.t.Helper()
	out, err := f.kubectl.RunWithInput(f.t.Context(), input, args...)
	if err != nil {
		f.t.Fatal(err)
	}
	return out
}

func (f *managerFixture) binaryPath(name string) string { return filepath.Join(f.release, "bin", name) }

// manifestDir returns the path of a subdirectory of the release's config/.
func (f *managerFixture) manifestDir(name string) string {
	return filepath.Join(f.release, "config", name)
}

// installManifests applies config/default, creates the Nodes, and waits until the reporter
// admission policy is enforced.
func (f *managerFixture) installManifests() {
	f.t.Helper()
	f.runKubectl("apply", "--server-side", "-k", f.manifestDir("default"))
	f.waitForCRDs()
	for i := range f.Nodes {
		f.createNodeObject(i)
	}
	config := rest.AnonymousClientConfig(testenv.RESTConfig(f.apiNode.APIServer))
	config.BearerToken = f.createToken(reporterAccount, nil)
	unboundClient, err := client.New(config, client.Options{Scheme: f.client.Scheme()})
	must.Succeed(f.t, err)
	poll.UntilSuccess(f.t, "the admission policy to be enforced", func() error {
		report := &v1alpha1.KMSNodeReport{ObjectMeta: metav1.ObjectMeta{Name: framework.ProviderName + ".cp-1"},
			Spec: v1alpha1.KMSNodeReportSpec{ProviderName: framework.ProviderName, NodeName: "cp-1"}}
		err := unboundClient.Create(f.t.Context(), report, client.DryRunAll)
		if err == nil || !strings.Contains(err.Error(), "ValidatingAdmissionPolicy '"+reporterAccount+"'") {
			return fmt.Errorf("want a policy denial for a token that is not bound to a node, got: %w", err)
		}
		return nil
	})
}

// createNodeObject creates the Node of node i unless it exists.
func (f *managerFixture) createNodeObject(i int) {
	f.t.Helper()
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{
		Name: nodeName(i), Labels: map[string]string{"node-role.kubernetes.io/control-plane": ""},
	}}
	if _, err := f.apiNode.Client().CoreV1().Nodes().Create(f.t.Context(), node, metav1.CreateOptions{}); !apierrors.IsAlreadyExists(err) {
		must.Succeed(f.t, err)
	}
}

// waitForCRDs waits until the report and plan CRDs are established.
func (f *managerFixture) waitForCRDs() {
	f.t.Helper()
	f.runKubectl("wait", "--for=condition=Established", "--timeout=60s", "crd/kmsnodereports.kms.baokms.io",
		"crd/kmsrotationplans.kms.baokms.io")
}

// createToken returns a service account token, which is bound to a Node unless bound is nil.
func (f *managerFixture) createToken(account string, bound *corev1.Node) string {
	f.t.Helper()
	request := &authenticationv1.TokenRequest{}
	if bound != nil {
		request.Spec.BoundObjectRef = &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Node", Name: bound.Name, UID: bound.UID}
	}
	response, err := f.apiNode.Client().CoreV1().ServiceAccounts(managerNamespace).CreateToken(f.t.Context(), account, request,
		metav1.CreateOptions{})
	must.Succeed(f.t, err)
	return response.Status.Token
}

// writeKubeconfig returns the path of a new kubeconfig that authenticates with token.
func (f *managerFixture) writeKubeconfig(token string) string {
	f.t.Helper()
	return testenv.Kubectl(f.t, f.apiNode.APIServer, framework.User{Token: token, Namespace: managerNamespace}).Kubeconfig()
}

// startManager starts the manager with the RBAC permissions of its service account.
func (f *managerFixture) startManager(args ...string) {
	f.t.Helper()
	f.manager = testenv.Manager(f.t, framework.ManagerOptions{
		Binary: f.binaryPath("bao-kms-manager"), Kubeconfig: f.writeKubeconfig(f.createToken(managerAccount, nil)), Args: args,
	})
}

// startReporters starts a reporter on every node. A polling interval of 0 selects the minimum.
func (f *managerFixture) startReporters(interval time.Duration) {
	f.t.Helper()
	for i := range f.Nodes {
		f.startReporter(i, framework.ReporterOptions{Interval: interval, Heartbeat: 2 * interval})
	}
}

// startReporter starts the reporter of node i. Like a pod's projected token, its token identifies
// the Node.
func (f *managerFixture) startReporter(i int, o framework.ReporterOptions) {
	f.t.Helper()
	name := nodeName(i)
	node, err := f.apiNode.Client().CoreV1().Nodes().Get(f.t.Context(), name, metav1.GetOptions{})
	must.Succeed(f.t, err)
	o.Binary, o.Kubeconfig = f.binaryPath("bao-kms-manager"), f.writeKubeconfig(f.createToken(reporterAccount, node))
	o.Node, o.Socket = name, f.Nodes[i].Provider.Files.ReportSocket
	if f.Nodes[i].APIServer == nil {
		kmstest.PollStatus(f.t, f.Nodes[i].Provider)
	}
	f.reporters[name] = testenv.Reporter(f.t, o)
}

// runManagerCommand runs a bao-kms-manager subcommand and returns its stdout.
func (f *managerFixture) runManagerCommand(args ...string) string {
	f.t.Helper()
	cmd := exec.CommandContext(f.t.Context(), f.binaryPath("bao-kms-manager"), args...)
	cmd.Stderr = f.t.Output()
	out, err := cmd.Output()
	if err != nil {
		f.t.Fatalf("bao-kms-manager %s: %v", strings.Join(args, " "), err)
	}
	return string(out)
}

// getReport returns the KMSNodeReport of a node.
func (f *managerFixture) getReport(node string) (*v1alpha1.KMSNodeReport, error) {
	name, o := v1alpha1.KMSNodeReportSpec{ProviderName: framework.ProviderName, NodeName: node}.ReportName(), &v1alpha1.KMSNodeReport{}
	return o, f.client.Get(f.t.Context(), client.ObjectKey{Name: name}, o)
}
