package manager

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onsi/gomega"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/reporter"
	"github.com/baokms/baokms/internal/testutil/logtest"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework/managertest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// reporterAccount is the reporter's service account in config/rbac.
const reporterAccount = "bao-kms-node-reporter"

// reporterPolicy is the ValidatingAdmissionPolicy in config/admission/reporter-policy.yaml.
const reporterPolicy = "bao-kms-node-reporter"

// reportSocket simulates a provider's report socket.
type reportSocket struct {
	path     string
	requests atomic.Int64

	mu         sync.Mutex
	nodeReport *report.NodeReport
	server     *http.Server
}

// newReportSocket serves a healthy report with the given provider name.
func newReportSocket(t *testing.T, provider string) *reportSocket {
	t.Helper()
	s := &reportSocket{path: filepath.Join(testenv.Dir(t), "report.sock"),
		nodeReport: managertest.LoadDocument[report.NodeReport](t, "node-healthy.json")}
	s.nodeReport.Provider.Name = provider
	s.nodeReport.Snapshots[0].State = report.SnapshotRetired // so that the node has a retirement plan
	s.start(t)
	t.Cleanup(s.stop)
	return s
}

func (s *reportSocket) start(t *testing.T) {
	t.Helper()
	l, err := net.Listen("unix", s.path)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: s}
	s.mu.Lock()
	s.server = server
	s.mu.Unlock()
	go func() { _ = server.Serve(l) }()
}

func (s *reportSocket) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.server.Close()
}

func (s *reportSocket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.requests.Add(1)
	s.mu.Lock()
	nodeReport := s.nodeReport.DeepCopy()
	s.mu.Unlock()
	now := report.NewTime(time.Now())
	nodeReport.GeneratedAt, nodeReport.Observations.Metadata.ProbedAt, nodeReport.Observations.Metadata.ValidatedAt = now, now, now
	var response any = nodeReport
	if r.URL.Path == "/v1/retirement-plan" {
		before, _ := strconv.Atoi(r.URL.Query().Get("before-version"))
		response = &report.RetirementPlan{
			APIVersion: report.APIVersion, Kind: report.KindRetirementPlan, BeforeVersion: before, RemovedVersions: []int{},
			ActiveKeyIDHash: nodeReport.ActiveKey.KeyIDHash, StateHash: nodeReport.Registry.StateHash,
			NextGeneration: nodeReport.Registry.Generation, NextStateHash: nodeReport.Registry.StateHash,
		}
	}
	_ = json.NewEncoder(w).Encode(response)
}

var applyReporterRBACOnce = sync.OnceValue(func() error {
	return managertest.ApplyManifests("rbac/reporter-role.yaml", "rbac/reporter-binding.yaml", "admission/reporter-policy.yaml")
})

// applyReporterRBAC installs the reporter's RBAC manifests and admission policy, and waits until
// the API server enforces them.
func applyReporterRBAC(t *testing.T) {
	t.Helper()
	if err := applyReporterRBACOnce(); err != nil {
		t.Fatal(err)
	}
	unbound := managertest.Env.ClientFor(t, rest.ImpersonationConfig{
		UserName: "system:serviceaccount:" + managertest.ManagerNamespace + ":" + reporterAccount, Groups: []string{"system:authenticated"}})
	managertest.Eventually(t, func(g gomega.Gomega) {
		err := unbound.Create(t.Context(), managertest.EmptyReport(managertest.UniqueName(t, "policy"), "p"), client.DryRunAll)
		g.Expect(err).To(managertest.BeDeniedByPolicy(reporterPolicy, "token"))
	})
}

// newReporterConfig creates a Node and a reporter Pod, and returns a client configuration with a
// Pod-bound token like the one that the kubelet mounts.
func newReporterConfig(t *testing.T, node string) *rest.Config {
	t.Helper()
	managertest.CreateObject(t, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node}})
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: node, Namespace: managertest.ManagerNamespace}}
	pod.Spec = corev1.PodSpec{
		NodeName: node, ServiceAccountName: reporterAccount,
		Containers: []corev1.Container{{Name: "node-reporter", Image: "reporter"}},
	}
	if err := managertest.Env.Client.Create(t.Context(), pod); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := managertest.Env.Client.Delete(context.Background(), pod, client.GracePeriodSeconds(0)); err != nil {
			t.Errorf("removing the pod: %v", err)
		}
	})
	return configWithToken(managertest.CreateToken(t, managertest.ManagerNamespace, reporterAccount,
		&authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID}))
}

func configWithToken(token string) *rest.Config {
	c := rest.AnonymousClientConfig(managertest.Env.RESTConfig())
	c.BearerToken = token
	c.QPS, c.Burst = 1000, 2000
	return c
}

func newClient(t *testing.T, c *rest.Config) client.WithWatch {
	t.Helper()
	watchClient, err := client.NewWithWatch(c, client.Options{Scheme: managertest.Env.Scheme})
	if err != nil {
		t.Fatal(err)
	}
	return watchClient
}

// runningReporter is a reporter that runs until stop is called or the test finishes.
type runningReporter struct {
	*reporter.Reporter
	log  *logtest.Buffer
	stop func()
}

// warningLines returns the log lines at level WARN.
func warningLines(log fmt.Stringer) (all []string) {
	for line := range strings.Lines(log.String()) {
		if strings.Contains(line, "level=WARN") {
			all = append(all, line)
		}
	}
	return all
}

// runReporter starts a reporter that polls every 100 ms and sends a heartbeat every second.
func runReporter(t *testing.T, node string, s *reportSocket, c *rest.Config) *runningReporter {
	t.Helper()
	log := &logtest.Buffer{}
	r, err := reporter.New(reporter.Options{
		Node: node, Socket: s.path, Client: newClient(t, c),
		Interval: 100 * time.Millisecond, Heartbeat: time.Second, Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- r.Start(ctx) }()
	running := &runningReporter{Reporter: r, log: log, stop: sync.OnceFunc(func() {
		cancel()
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("the reporter returned an error: %v", err)
			}
		case <-time.After(poll.Timeout):
			t.Error("the reporter did not stop")
		}
	})}
	t.Cleanup(running.stop)
	// The reporter does not delete its report when it stops.
	t.Cleanup(func() {
		running.stop()
		all := &v1alpha1.KMSNodeReportList{}
		err := managertest.Env.Client.List(context.Background(), all, matchNode(node))
		for i := range all.Items {
			err = errors.Join(err, client.IgnoreNotFound(managertest.Env.Client.Delete(context.Background(), &all.Items[i])))
		}
		if err != nil {
			t.Errorf("removing the report: %v", err)
		}
	})
	return running
}

// matchNode selects the reports of a node.
func matchNode(node string) client.MatchingFields {
	return client.MatchingFields{"spec.nodeName": node}
}

// waitForReport waits until a node has exactly one report and that report passes check.
func waitForReport(t *testing.T, node string, check func(g gomega.Gomega, o *v1alpha1.KMSNodeReport)) *v1alpha1.KMSNodeReport {
	t.Helper()
	found := &v1alpha1.KMSNodeReportList{}
	managertest.Eventually(t, func(g gomega.Gomega) {
		g.Expect(managertest.Env.Client.List(t.Context(), found, matchNode(node))).To(gomega.Succeed())
		g.Expect(found.Items).To(gomega.HaveLen(1))
		check(g, &found.Items[0])
	})
	return &found.Items[0]
}

// expectReachable checks that ProviderReachable is the only condition and has the given state.
func expectReachable(g gomega.Gomega, o *v1alpha1.KMSNodeReport, status metav1.ConditionStatus, reason string) {
	g.Expect(o.Status.Conditions).To(gomega.HaveLen(2))
	g.Expect(o.Status.Conditions[0].Type).To(gomega.Equal(v1alpha1.ConditionProviderReachable))
	g.Expect(o.Status.Conditions[0].Status).To(gomega.Equal(status))
	g.Expect(o.Status.Conditions[0].Reason).To(gomega.Equal(reason))
}
