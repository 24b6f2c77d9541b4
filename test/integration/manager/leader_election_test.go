package manager

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/onsi/gomega"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/managertest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// getLeaseHolder returns the holder of the manager's Lease, or "" if it is not held.
func getLeaseHolder(t *testing.T) string {
	t.Helper()
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: managertest.ManagerNamespace, Name: kmsrotationplan.LeaseName}}
	if err := client.IgnoreNotFound(managertest.Env.Client.Get(t.Context(), client.ObjectKeyFromObject(lease), lease)); err != nil {
		t.Fatal(err)
	}
	if lease.Spec.HolderIdentity == nil {
		return ""
	}
	return *lease.Spec.HolderIdentity
}

// The manager binary runs with the permissions of config/rbac. Another replica takes over after a
// graceful shutdown and after SIGKILL, without restarting a plan's settle period.
func TestManagerLeaderFailover(t *testing.T) {
	managertest.ApplyManagerRBAC(t)
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	user := framework.User{Token: managertest.CreateToken(t, managertest.ManagerNamespace, "bao-kms-manager", nil), Namespace: managertest.ManagerNamespace}
	if err := managertest.Env.API.WriteKubeconfig(kubeconfig, user); err != nil {
		t.Fatal(err)
	}
	f := managertest.NewFleet(t)
	settling := f.CreateSettlingPlan()
	f.WriteReport(f.NodeName(1), f.HealthyStatus(3, 7))

	// A replica becomes ready even if it is not the leader.
	startReplica := func() *framework.Manager {
		return testenv.Manager(t, framework.ManagerOptions{Kubeconfig: kubeconfig, Args: []string{
			"--leader-elect-lease-duration=5s", "--leader-elect-renew-deadline=4s", "--leader-elect-retry-period=200ms"}})
	}
	first := startReplica()
	before := f.WaitForPhase(settling, v1alpha1.Settling)
	leader := getLeaseHolder(t)
	if leader == "" {
		t.Error("Lease has no holder")
	}
	second := startReplica()
	if status, _, err := second.Check(t.Context(), "/healthz"); err != nil || status != http.StatusOK {
		t.Errorf("/healthz returned %d and error %v, want 200", status, err)
	}
	if got := getLeaseHolder(t); got != leader {
		t.Errorf("Lease holder = %s after starting a second replica, want %s", got, leader)
	}
	// The leader releases the Lease on shutdown, and the second replica acquires it.
	if err := first.Stop(); err != nil {
		t.Fatal(err)
	}
	if code, _ := first.ExitCode(); code != 0 || !strings.Contains(first.Logs(), "manager.shutdown") {
		t.Errorf("got exit code %d after SIGTERM, want 0 and a manager.shutdown log entry", code)
	}
	managertest.Eventually(t, func(g gomega.Gomega) {
		g.Expect(getLeaseHolder(t)).NotTo(gomega.Or(gomega.BeEmpty(), gomega.Equal(leader)))
	})
	second.Kill()
	// The settle period continues while the killed replica's Lease expires.
	startReplica()
	f.FinishSettling(settling, before)
	if got := getLeaseHolder(t); got == leader || got == "" {
		t.Errorf("Lease holder = %q after SIGKILL, want a new leader", got)
	}
}
