package cluster

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// startConfigMapWriter creates a ConfigMap every second until the test ends. A migration waits for
// a watch event on its resource, and an idle resource produces only one per minute.
func (f *managerFixture) startConfigMapWriter() {
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(f.t.Context())
	f.t.Cleanup(func() { cancel(); wg.Wait() })
	wg.Go(func() {
		for ctx.Err() == nil {
			// Errors are expected while the API server restarts.
			_, _ = f.apiNode.Client().CoreV1().ConfigMaps("default").Create(ctx,
				&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{GenerateName: "activity-"}}, metav1.CreateOptions{})
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
		}
	})
}

// startControllers starts the Kubernetes storage version migrator and garbage collector.
func (f *managerFixture) startControllers() (stop func()) {
	f.t.Helper()
	p, err := f.apiNode.APIServer.StartControllers(testenv.Dir(f.t), "garbage-collector-controller", "storage-version-migrator-controller")
	must.Succeed(f.t, err)
	f.t.Cleanup(func() {
		if f.t.Failed() {
			f.t.Logf("kube-controller-manager:\n%s", p.Logs())
		}
		p.Kill()
	})
	return p.Kill
}

// listMigrations returns the name and UID of each StorageVersionMigration, one per line.
func (f *managerFixture) listMigrations() string {
	f.t.Helper()
	list, err := f.apiNode.Client().StoragemigrationV1().StorageVersionMigrations().List(f.t.Context(), metav1.ListOptions{})
	must.Succeed(f.t, err)
	all := ""
	for _, m := range list.Items {
		all += m.Name + " " + string(m.UID) + "\n"
	}
	return all
}

// metricsAddress returns the host:port of the API server's metrics endpoint.
func metricsAddress(a *framework.APIServer) string { return strings.TrimPrefix(a.URL(), "https://") }

var lastStatusCallPattern = regexp.MustCompile(`(?m)^apiserver_envelope_encryption_key_id_hash_status_last_timestamp_seconds.*$`)

// waitForNextStatusCall returns just after the API server has called the provider's Status. It caches the
// response for 20 seconds, and therefore keeps its key for that long although the reporter reads /readyz.
func waitForNextStatusCall(t *testing.T, a *framework.APIServer) {
	t.Helper()
	lastCall := func() string {
		_, metrics, err := a.Check(t.Context(), "/metrics")
		must.Succeed(t, err)
		return lastStatusCallPattern.FindString(metrics)
	}
	poll.Eventually(t, lastCall).WithPolling(time.Second).ShouldNot(gomega.Equal(lastCall()), "waiting for a Status call")
}

// TestPlanManagedRewrite verifies that a plan waits until the API server uses the new key, which
// takes up to 20 seconds, and then rewrites all data with StorageVersionMigrations. A failed
// migration survives a manager restart and is retried only after an administrator deletes it.
// Deleting the plan deletes its migrations.
func TestPlanManagedRewrite(t *testing.T) {
	t.Parallel()
	f := newManagerFixture(t, fixtureOptions{})
	s := &scenario{managerFixture: f}
	for i := range 50 {
		f.apiNode.MustCreateSecret(fmt.Sprintf("old-%d", i))
	}
	f.apiNode.MustCreateSecret("object-7")
	f.runKubectlWithInput(freezePolicy, "apply", "-f", "-")
	waitForFreezePolicy(t, f.apiNode)
	f.startManager()
	waitForStage := func(name string, phase v1alpha1.Phase, want conditions) v1alpha1.KMSRotationPlanStatus {
		t.Helper()
		return s.waitForStage(stage{name, phase, want})
	}

	// Without permission to read API server metrics, the plan relies on the settle time alone.
	f.runKubectl("delete", "clusterrolebinding", reporterAccount+"-metrics")
	manifest := planManifest{nodes: "cp-1", maxAge: "45s", settleTime: time.Second}
	s.applyPlan(manifest)
	// Poll slowly, because the API server's metrics are large.
	reporterOptions := framework.ReporterOptions{APIServer: metricsAddress(f.apiNode.APIServer), Interval: 2 * time.Second}
	f.startReporter(0, reporterOptions)
	waitForStage("metrics forbidden", v1alpha1.Steady, conditions{
		"APIServersAgree": isUnknown("MetricsUnavailable", "cp-1", "spec.settleTime"),
		"RewriteSafe":     isTrue("Settled"),
	})
	r, err := f.getReport("cp-1")
	must.Succeed(t, err)
	if c := meta.FindStatusCondition(r.Status.Conditions, v1alpha1.ConditionAPIServerReadable); c == nil || c.Reason != "MetricsForbidden" {
		t.Errorf("APIServerReadable = %+v, want reason MetricsForbidden", c)
	}
	f.runKubectl("apply", "--server-side", "-k", f.manifestDir("reporter"))
	waitForStage("metrics readable", v1alpha1.Steady, conditions{"APIServersAgree": isTrue("ActiveKeyInUse", "version 1")})
	r, err = f.getReport("cp-1")
	must.Succeed(t, err)
	file := kmstest.ReadFile(t, filepath.Join(f.apiNode.Provider.Files.Dir, "encryption.yaml"))
	if want := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(file))); r.Status.APIServer == nil ||
		r.Status.APIServer.ConfigurationHash != want {
		t.Errorf("want configuration hash %s, got API server status %+v", want, r.Status.APIServer)
	}

	waitForNextStatusCall(t, f.apiNode.APIServer)
	f.RotateKey(2)
	waitForStage("old key in use", v1alpha1.Settling, conditions{
		"Converged":       isTrue("AllAgree", "version 2"),
		"APIServersAgree": isFalse("OtherKeyInUse", "version 1 on cp-1"),
		"RewriteSafe":     isFalse("OtherKeyInUse"),
	})
	waitForStage("new key in use", v1alpha1.Steady, conditions{
		"APIServersAgree": isTrue("ActiveKeyInUse", "version 2"),
		"RewriteSafe":     isTrue("Settled"),
	})
	f.apiNode.MustCreateSecret("after-rotation")
	if got, want := f.StoredSecret("after-rotation").KeyID, kmstest.ReadRegistry(t, f.apiNode.Provider).Version(2).KeyID; got != want {
		t.Errorf("the API server writes with %s, want %s", got, want)
	}
	if s, m := f.CountLiveObjects("secrets", 1), f.CountLiveObjects("configmaps", 1); s < 50 || m == 0 {
		t.Fatalf("before the rewrite only %d Secrets and %d ConfigMaps need version 1", s, m)
	}

	stop := f.startControllers()
	f.startConfigMapWriter()
	manifest.requestRewrite = true
	s.applyPlan(manifest)
	failed := waitForStage("rewrite failed", v1alpha1.Degraded, conditions{
		"Rewritten": isFalse("RewriteFailed", "secrets", freezeMessage),
		"Stalled":   isTrue("RewriteFailed", "secrets", freezeMessage),
	})
	created := f.listMigrations()
	if strings.Count(created, planName) != 2 {
		t.Errorf("want 2 migrations, got\n%s", created)
	}
	must.Succeed(t, f.manager.Restart(t.Context()))
	f.runKubectl("delete", "validatingadmissionpolicy,validatingadmissionpolicybinding", "frozen")
	f.waitForReads(50)
	if now := f.listMigrations(); now != created {
		t.Errorf("the manager restart changed the migrations from\n%s to\n%s", created, now)
	}

	f.runKubectl(strings.Fields(strings.TrimPrefix(failed.Next.Command, "kubectl "))...)
	done := waitForStage("rewritten", v1alpha1.Steady, conditions{
		"Rewritten": isUnknown("RewriteUnverified"),
		"Ready":     isTrue("Steady"),
	})
	if s, m := f.CountLiveObjects("secrets", 1), f.CountLiveObjects("configmaps", 1); s+m > 0 {
		t.Errorf("after the rewrite %d Secrets and %d ConfigMaps need version 1", s, m)
	}
	if r := done.Rewrite; !r.StartedAt.Equal(failed.Rewrite.StartedAt) || r.EndedAt.Before(r.StartedAt) {
		t.Errorf("the rewrite ran from %v to %v, want the original start time %v", r.StartedAt, r.EndedAt, failed.Rewrite.StartedAt)
	}

	// Add a node whose reporter reads the first node's API server. The plan falls back to the
	// settle time.
	f.startReporter(1, reporterOptions)
	manifest.nodes = "cp-1, cp-2"
	s.applyPlan(manifest)
	waitForStage("two nodes report one API server", v1alpha1.Steady, conditions{
		"APIServersAgree": isUnknown("DuplicateAPIServer", "cp-1", "cp-2"),
	})

	must.Succeed(t, f.reporters["cp-2"].Stop())
	f.runKubectl("delete", "knr", framework.ProviderName+".cp-2")
	manifest.nodes = "cp-1"
	s.applyPlan(manifest)

	// The next rotation replaces the migrations. Delete the plan before they run.
	stop()
	f.RotateKey(3)
	waitForStage("second rewrite pending", v1alpha1.Rewriting, conditions{
		"Converged": isTrue("AllAgree", "version 3"),
		"Rewritten": isFalse("MigrationPending", "secrets", "configmaps", "kubectl get storageversionmigrations"),
	})
	// The manager updates the status before it creates the migrations.
	poll.UntilSuccess(t, "two new migrations", func() error {
		all := f.listMigrations()
		isListed := func(r v1alpha1.ResourceRewrite) bool { return strings.Contains(all, r.Migration) }
		if strings.Count(all, planName) != 2 || slices.ContainsFunc(done.Rewrite.Resources, isListed) {
			return fmt.Errorf("want only the 2 migrations of the new key, got\n%s", all)
		}
		return nil
	})
	f.runKubectl("delete", "krp", planName, "--cascade=foreground", "--wait=false")
	f.startControllers()
	f.runKubectl("wait", "--for=delete", "--timeout=90s", "krp/"+planName)
	poll.UntilSuccess(t, "the migrations to be garbage collected", func() error {
		if remaining := f.listMigrations(); remaining != "" {
			return fmt.Errorf("remaining migrations:\n%s", remaining)
		}
		return nil
	})
	f.waitForReads(50)
	if remaining := f.listMigrations(); remaining != "" {
		t.Errorf("migrations were re-created for a deleted plan:\n%s", remaining)
	}
	f.load.stopAndVerify()
}
