package planclient

import (
	"fmt"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/apiserver/metrics"
	"github.com/baokms/baokms/internal/apiserver/probe"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/planclient/view"
	"github.com/baokms/baokms/internal/testutil/goldentest"
	"github.com/baokms/baokms/internal/testutil/must"
)

var errForbidden = apierrors.NewForbidden(schema.GroupResource{}, "", errUnreachable)

// newObservation returns a ready API server that writes Secrets with provider, which has the format of
// metrics.ResourceWrites.Providers or is empty.
func newObservation(name, provider string) probe.Observation {
	o := probe.Observation{Node: health.Node{Name: name, Readiness: &health.Readiness{}, Metrics: &metrics.APIServerFacts{}}, HasListedSecrets: true}
	if provider != "" {
		o.Metrics.Writes = []metrics.ResourceWrites{{Resource: "secrets", Providers: []string{provider}}}
	}
	if name, isKMS := metrics.KMSProviderName(provider); isKMS {
		keys := []string{"key-2"}
		o.Metrics.ProviderKeys, o.Metrics.KeyIDHashes, o.Metrics.WriteKeyIDHashes = map[string]string{name: keys[0]}, keys, keys
	}
	return o
}

// newReadyReport returns the report of a ready provider that has retired version 1.
func newReadyReport(node string) v1alpha1.KMSNodeReport {
	r := newLocalReport(node, "key-2")
	r.Status.Report.Readiness.Ready = true
	r.Status.Report.Observations.Metadata.Seen = &report.KeyMetadata{LatestVersion: 2, MinDecryptionVersion: 2}
	r.Status.Report.Snapshots = []report.Snapshot{
		{Key: report.Key{KeyIDHash: "key-1", TransitVersion: 1}, State: report.SnapshotRemoved},
		{Key: report.Key{KeyIDHash: "key-2", TransitVersion: 2}, State: report.SnapshotActive},
	}
	return r
}

func TestStatusAssessesOnlyItsOwnCluster(t *testing.T) {
	plan := newPlan("a", 2, v1alpha1.WaitingForNothing, v1alpha1.ConditionReady)
	plan.Annotations = map[string]string{v1alpha1.AnnotationTransitKey: "transit/keys/a"}
	plan.Status.Next.Message = "No step is required."
	refusing := newReadyReport("cp-1")
	refusing.Status.Report.FailedDecryptions = []report.FailedDecryption{{Key: report.Key{KeyIDHash: "key-1", TransitVersion: 1}}}
	expired, remote := refusing, *refusing.DeepCopy()
	expired.Status.ObservedAt = &metav1.Time{Time: time.Now().Add(-time.Hour)}
	remote.OwnerReferences, remote.Status.Report.ActiveKey.KeyIDHash = nil, "other"

	type servers = []probe.Observation
	encrypting, unencrypted := newObservation("cp-1", "kms:v2:a"), newObservation("cp-1", "")
	idle := newObservation("cp-1", "kms:v2:a")
	idle.Metrics.WriteKeyIDHashes = nil
	denied := probe.Observation{Node: health.Node{Name: "cp-1", Readiness: &health.Readiness{}}, Err: errForbidden, ReadErr: errForbidden}
	unreachable := probe.Observation{Node: health.Node{Name: "cp-2"}, Err: errUnreachable}
	noCRDs := failingAPI{err: &meta.NoKindMatchError{}}

	var output strings.Builder
	for _, c := range []struct {
		name, plan string
		api        client.Client
		servers    servers
		// want is the result that decides the exit code, or empty if there is none.
		want report.Result
	}{
		{"no manager", "", noCRDs, servers{encrypting, unreachable}, report.Pass},
		{"idle", "", noCRDs, servers{idle}, report.Warn},
		{"no encryption", "", noCRDs, servers{unencrypted}, report.Fail},
		{"local key", "", noCRDs, servers{newObservation("cp-1", "aescbc:v1")}, report.Fail},
		{"one API server lost its flags", "", noCRDs, servers{encrypting, newObservation("cp-2", "")}, report.Fail},
		{"no permissions", "", failingAPI{err: errForbidden}, servers{denied}, report.Unknown},
		{"manager", "", newFakeAPI(t, plans{plan}, reports{newReadyReport("cp-1")}), servers{encrypting}, report.Pass},
		{"refused decryption", "a", newFakeAPI(t, plans{plan}, reports{refusing}), servers{encrypting}, report.Fail},
		{"expired report", "", newFakeAPI(t, plans{plan}, reports{expired}), servers{encrypting}, report.Pass},
		{"management cluster", "", newFakeAPI(t, plans{plan}, reports{remote}), servers{unencrypted}, ""},
		{"named plan of another cluster", "a", newFakeAPI(t, plans{plan}, reports{remote}), servers{unencrypted}, ""},
		{"only plans are readable", "", newFakeAPI(t, plans{plan}, nil), servers{denied}, ""},
	} {
		status, err := New(c.api).ReadStatus(t.Context(), c.plan, probe.Result{Servers: c.servers})
		must.Succeed(t, err)
		var got report.Result
		if e := status.Encryption; e != nil && !e.UnrelatedToPlans {
			got = e.Result
		}
		if got != c.want {
			t.Errorf("%s: the result is %q, want %q", c.name, got, c.want)
		}
		fmt.Fprintf(&output, "=== %s\n", c.name)
		if len(status.Plans) == 0 {
			must.Succeed(t, view.WriteCluster(&output, status.Encryption))
			continue
		}
		v := view.New(&status.Plans[0], time.Now())
		v.Encryption = status.Encryption
		must.Succeed(t, view.WriteText(&output, v))
	}
	goldentest.Check(t, "testdata/status.txt", output.String())
}

func TestPlanWithoutReportsDoesNotHideFailingCluster(t *testing.T) {
	selecting := newPlan("misspelled", 0, v1alpha1.WaitingForTime, v1alpha1.ConditionReconciling)
	naming := selecting
	naming.Spec.Nodes.Names = []string{"cp-1"}
	reportedEarlier := naming
	reportedEarlier.Status.History = []v1alpha1.KeyRecord{{TransitVersion: 1}}
	failing, unencrypted := newObservation("cp-1", "kms:v2:a"), newObservation("cp-1", "")
	failing.HasUnreadableSecrets = true
	for _, c := range []struct {
		name          string
		plan          v1alpha1.KMSRotationPlan
		reports       reports
		server        probe.Observation
		wantUnrelated bool
	}{
		{"the API server has a provider", naming, nil, failing, false},
		{"a node has a provider", naming, reports{newReadyReport("cp-1")}, unencrypted, false},
		{"the plan selects this cluster's nodes", selecting, nil, unencrypted, false},
		{"new plan in a management cluster", naming, nil, unencrypted, true},
		{"the reports of another cluster's plan are missing", reportedEarlier, nil, failing, true},
	} {
		for _, name := range []string{"", c.plan.Name} {
			api := newFakeAPI(t, plans{c.plan}, c.reports)
			status, err := New(api).ReadStatus(t.Context(), name, probe.Result{Servers: []probe.Observation{c.server}})
			must.Succeed(t, err)
			if got := status.Encryption == nil || status.Encryption.UnrelatedToPlans; got != c.wantUnrelated {
				t.Errorf("%s, with the name %q: the cluster is unrelated: %t, want %t", c.name, name, got, c.wantUnrelated)
			}
		}
	}
}

// A live measurement cannot date the plaintext write of a Secret that has been deleted since.
// A provider has one name in each resource group.
func TestStatusNamesKeyAfterFirstGroup(t *testing.T) {
	server := newObservation("cp-1", "kms:v2:a")
	for n := 2; n < 100; n++ {
		server.Metrics.ProviderKeys[fmt.Sprint("a-", n)] = server.Metrics.ProviderKeys["a"]
	}
	e := clusterState{servers: probe.Result{Servers: []probe.Observation{server}}}.assessEncryption(time.Now())
	if len(e.Keys) != 1 || e.Keys[0].ProviderName != "a" {
		t.Errorf("the keys are %+v, want one of the provider a", e.Keys)
	}
}

func TestStatusKeepsReportedPlaintextWrites(t *testing.T) {
	reported := newReadyReport("cp-1")
	reported.Status.APIServer = &v1alpha1.APIServerReport{ConfigurationHash: "identity-first", PlaintextResources: []string{"secrets"}}
	for _, c := range []struct {
		name, loaded string
		isUndated    bool
		want         report.Result
	}{
		{"same configuration", "identity-first", true, report.Fail},
		{"reloaded since the report", "repaired", true, report.Pass},
		{"encrypted write since the report", "identity-first", false, report.Pass},
	} {
		live := newObservation("cp-1", "kms:v2:a")
		live.Metrics.ConfigurationHash, live.Metrics.Writes[0].IsUndated = c.loaded, c.isUndated
		status, err := New(newFakeAPI(t, nil, reports{reported})).ReadStatus(t.Context(), "", probe.Result{Servers: []probe.Observation{live}})
		must.Succeed(t, err)
		if got := status.Encryption.Result; got != c.want {
			t.Errorf("%s: the result is %q, want %q", c.name, got, c.want)
		}
	}
}

// The plans can be unreadable because they are encrypted too.
func TestStatusReturnsAssessmentWithFailedReadOfPlans(t *testing.T) {
	client := New(failingAPI{err: errUnreachable})
	status, err := client.ReadStatus(t.Context(), "", probe.Result{Servers: []probe.Observation{newObservation("cp-1", "")}})
	if err == nil || status.Encryption == nil {
		t.Errorf("ReadStatus() = %+v, %v; want an assessment and an error", status, err)
	}
	if status, err := client.ReadStatus(t.Context(), "", probe.Result{}); err == nil || status.Encryption != nil {
		t.Errorf("without an API server, ReadStatus() = %+v, %v; want only an error", status, err)
	}
}

func TestRewriteRereadsReports(t *testing.T) {
	api, r := newFakeAPI(t, plans{newSafePlan("key-2")}, reports{newReadyReport("cp-1")}), &fakeRewriter{}
	r.duringRun = func() {
		var stored v1alpha1.KMSNodeReport
		must.Succeed(t, api.Get(t.Context(), client.ObjectKey{Name: "a.cp-1"}, &stored))
		stored.Status.Report.Readiness.Ready = false
		must.Succeed(t, api.Update(t.Context(), &stored))
		if nodes := r.readProviders(t.Context()); len(nodes) != 1 || nodes[0].Provider.IsReady {
			t.Errorf("the providers are %+v, want one that is not ready", nodes)
		}
	}
	must.Succeed(t, New(api).rewriteResources(t.Context(), r, RewriteOptions{Resources: []string{"secrets"}}))
}
