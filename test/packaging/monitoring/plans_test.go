package monitoring

import (
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/plantest"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
	"github.com/baokms/baokms/test/packaging/internal/clustertest"
)

// Prometheus scrapes kube-state-metrics and both controllers. The cluster contains a plan in every
// lifecycle stage and two unhealthy OpenBaoClusters.
func TestPlanAndOpenBaoMonitoring(t *testing.T) {
	c := clustertest.Start(t)
	createFixtures(t, c)
	exporter := startKubeStateMetrics(t, c)
	wanted := map[string]string{`reason="status_stale"`: "a node report has this unready reason"}
	for _, name := range configuredMetrics(t) {
		wanted["\n"+name+"{"] = "custom-resource-state.yaml configures this metric"
	}
	for _, phase := range declaredPhases(t) {
		wanted[`phase="`+phase+`"`] = "custom-resource-state.yaml must list every phase"
	}
	poll.UntilSuccess(t, "kube-state-metrics to export all series", func() error {
		_, series, err := framework.Get(t.Context(), "http://"+exporter+"/metrics")
		for text, why := range wanted {
			if err == nil && !strings.Contains(series, text) {
				err = fmt.Errorf("kube-state-metrics exports no %q: %s", text, why)
			}
		}
		return err
	})

	// Scrape the fixtures before starting the manager, which overwrites their statuses because the
	// reports are stale.
	p := startPrometheus(t, planAssets)
	p.addTargets("kube-state-metrics", exporter)
	p.waitForResult(`count(baokms_plan_phase == 1) > 0`)
	// OpenBaoKMSNodeReportMissing uses the same join.
	p.waitForResult(`baokms_plan_node_ready{provider!=""} and on (cluster, provider, node) baokms_node_report_observed_timestamp_seconds`)
	// The fixtures cover every kind of wait, and their statuses expired long ago.
	p.waitForResult(`count(count by (waiting_for) (baokms_plan_next_info{waiting_for!="",action!="",reason!=""})) == 4`)
	p.waitForResult(`baokms_plan_valid_until_timestamp_seconds > 0 < time()`)
	// Range queries have a step of one second, so the fixtures must be visible for longer than that.
	p.waitForResult(`baokms_plan_safe_min_decryption_version offset 2s`)
	p.addTargets("manager", startManager(t, c))
	p.waitForResult(`count(controller_runtime_reconcile_total{controller="plan"}) > 0`)
	// The first reconciliation creates the series, so a nonzero rate requires another one.
	settle := 0
	poll.UntilSuccess(t, "another reconciliation", func() error {
		settle++
		patch := client.RawPatch(types.MergePatchType, fmt.Appendf(nil, `{"spec":{"settleTime":"%ds"}}`, settle))
		requireNoError(t, c.Client.Patch(t.Context(),
			&v1alpha1.KMSRotationPlan{ObjectMeta: metav1.ObjectMeta{Name: "unreconciled"}}, patch))
		return p.checkHasSamples(`sum(rate(controller_runtime_reconcile_time_seconds_count[30s])) > 0`)
	})
	p.checkAssets()

	p = startPrometheus(t, openBaoAssets)
	p.addTargets("kube-state-metrics", exporter)
	p.waitForResult(`count(baokms_openbao_info) == 2`)
	p.addTargets("controller", startOpenBaoController(t, c))
	p.waitForResult(`count(baokms_openbao_condition{condition="Degraded"}) == 2`)
	p.checkAssets()
}

// configuredMetrics returns the metric names defined in custom-resource-state.yaml.
func configuredMetrics(t *testing.T) []string {
	t.Helper()
	var names []string
	prefix := ""
	config := readRepoFile(t, "deploy", "kube-state-metrics", "custom-resource-state.yaml")
	for _, m := range regexp.MustCompile(`(?m)^ +(metricNamePrefix|- name): (\w+)$`).FindAllStringSubmatch(config, -1) {
		if m[1] == "metricNamePrefix" {
			prefix = m[2]
		} else {
			names = append(names, prefix+"_"+m[2])
		}
	}
	if len(names) == 0 {
		t.Fatal("found no metrics in custom-resource-state.yaml")
	}
	return names
}

// declaredPhases returns the plan phases that the API declares.
func declaredPhases(t *testing.T) []string {
	t.Helper()
	source := readRepoFile(t, "api", "v1alpha1", "kmsrotationplan_status_types.go")
	declared := regexp.MustCompile(`(?m)^\t\w+ +Phase = "(\w+)"$`).FindAllStringSubmatch(source, -1)
	if len(declared) == 0 {
		t.Fatal("found no Phase constants")
	}
	var names []string
	for _, m := range declared {
		names = append(names, m[1])
	}
	return names
}

// createFixtures installs the manifests and creates plans, node reports and OpenBaoClusters.
func createFixtures(t *testing.T, c *clustertest.Cluster) {
	t.Helper()
	c.Kubectl(t, "apply", "--server-side", "-k", repoPath(t, "config", "default"))
	c.Kubectl(t, "apply", "--server-side", "-k", repoPath(t, "config", "openbao-base"))
	c.Kubectl(t, "apply", "--server-side", "-k", repoPath(t, "config", "openbao"))
	c.Kubectl(t, "apply", "--server-side", "-f", repoPath(t, "deploy", "kube-state-metrics", "cluster-role.yaml"))
	c.Kubectl(t, "wait", "--for=condition=Established", "crd", "--all")
	c.Kubectl(t, "create", "serviceaccount", "kube-state-metrics", "--namespace=kube-system")

	stages := plantest.Stages(t, time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))
	for i, s := range stages {
		s.Plan.Name = fmt.Sprintf("plan-%02d", i)
		createWithStatus(t, c, s.Plan)
	}
	fresh := &v1alpha1.KMSRotationPlan{Spec: stages[0].Plan.Spec}
	fresh.Name = "unreconciled"
	requireNoError(t, c.Client.Create(t.Context(), fresh))
	reports := stages[len(stages)-1].Reports
	// This node's provider failed to log in and then became unreachable.
	unhealthy := reports[0].DeepCopy()
	unhealthy.Name, unhealthy.Spec.NodeName = plantest.Provider+".cp-9", "cp-9"
	unhealthy.Status.Report.Readiness.Ready, unhealthy.Status.Report.Readiness.Reasons = false, []string{"auth_failed", "status_stale"}
	unhealthy.Status.Report.Preflight.Result = report.Fail
	unhealthy.Status.Conditions[0].Status = metav1.ConditionFalse
	for _, r := range append(reports, unhealthy) {
		createWithStatus(t, c, r)
	}
	// The clusters are paused so that the controller preserves their statuses.
	leaderless := &v1alpha1.OpenBaoCluster{Spec: v1alpha1.OpenBaoClusterSpec{
		Version: "2.7.2", Replicas: 3, Paused: true, Storage: v1alpha1.Storage{Size: resource.MustParse("1Gi")},
		Seal: v1alpha1.Seal{Static: &v1alpha1.StaticSeal{SecretName: "seal", Key: "k"}}, Init: v1alpha1.Init{AdminCASecretName: "admins"},
	}}
	leaderless.Namespace, leaderless.Name = "baokms-openbao", "leaderless"
	degraded := leaderless.DeepCopy()
	degraded.Name = "degraded"
	degraded.Spec.Snapshots = &v1alpha1.Snapshots{ClaimName: "snapshots"}
	degraded.Spec.RestoreDrills = &v1alpha1.RestoreDrills{}
	condition := func(kind, reason string) []metav1.Condition {
		return []metav1.Condition{{Type: kind, Status: metav1.ConditionFalse, Reason: reason, LastTransitionTime: metav1.Now()}}
	}
	leaderless.Status.Conditions = condition(v1alpha1.ConditionAvailable, "NoLeader")
	degraded.Status.Conditions = condition(v1alpha1.ConditionStorageReady, "ResizeFailed")
	degraded.Status.Voters = &v1alpha1.Voters{Desired: 3, Joined: 3, Healthy: 2}
	degraded.Status.KMSKeys = []v1alpha1.KMSKeyStatus{{MountPath: "transit", KeyName: "k", Exists: true, LatestVersion: 2, BackedUpVersion: 1}}
	degraded.Status.Certificates = []v1alpha1.CertificateStatus{
		{Name: "tls-ca", NotAfter: metav1.Now()}, {Name: "next-tls-ca", NotAfter: metav1.Now()},
	}
	createWithStatus(t, c, leaderless)
	createWithStatus(t, c, degraded)
}

func createWithStatus(t *testing.T, c *clustertest.Cluster, o client.Object) {
	t.Helper()
	o.SetGeneration(0)
	o.SetResourceVersion("")
	status := o.DeepCopyObject().(client.Object)
	requireNoError(t, c.Client.Create(t.Context(), o))
	status.SetResourceVersion(o.GetResourceVersion())
	requireNoError(t, c.Client.Status().Update(t.Context(), status))
}

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startKubeStateMetrics starts kube-state-metrics with the configuration and RBAC permissions from
// deploy/ and returns its metrics address.
func startKubeStateMetrics(t *testing.T, c *clustertest.Cluster) string {
	t.Helper()
	address := testenv.Address(t)
	host, port, _ := net.SplitHostPort(address)
	_, telemetry, _ := net.SplitHostPort(testenv.Address(t))
	testenv.Run(t, nil, repoPath(t, "bin", "servers", "kube-state-metrics"),
		"--kubeconfig="+c.ServiceAccountKubeconfig(t, "kube-system", "kube-state-metrics"), "--custom-resource-state-only=true",
		"--custom-resource-state-config-file="+repoPath(t, "deploy", "kube-state-metrics", "custom-resource-state.yaml"),
		"--host="+host, "--port="+port, "--telemetry-host="+host, "--telemetry-port="+telemetry)
	return address
}

// startManager starts the manager with its service account and returns its HTTP metrics address.
func startManager(t *testing.T, c *clustertest.Cluster) string {
	t.Helper()
	address := testenv.Address(t)
	testenv.Manager(t, framework.ManagerOptions{
		Kubeconfig: c.ServiceAccountKubeconfig(t, "baokms-system", "bao-kms-manager"),
		Args:       []string{"--metrics-bind-address=" + address, "--metrics-plain"},
	})
	return address
}

// startOpenBaoController is like startManager for the OpenBaoCluster controller.
func startOpenBaoController(t *testing.T, c *clustertest.Cluster) string {
	t.Helper()
	address := testenv.Address(t)
	testenv.Run(t, nil, testenv.Binaries(t).Manager, "openbao",
		"--kubeconfig="+c.ServiceAccountKubeconfig(t, "baokms-openbao", "bao-kms-openbao"),
		"--manager-image=bao-kms-manager", "--health-probe-bind-address=0", "--metrics-bind-address="+address, "--metrics-plain")
	return address
}
