package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	kmsapi "k8s.io/kms/apis/v2"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// previousVersion is the version string compiled into the binaries of the previous release.
const previousVersion = "previous"

// buildPreviousRelease builds the previous release and returns its directory.
func buildPreviousRelease(t *testing.T) string {
	t.Helper()
	dir := testenv.PreviousRelease(t)
	if out, err := exec.CommandContext(t.Context(), "make", "-C", dir, "build", "VERSION="+previousVersion).CombinedOutput(); err != nil {
		t.Fatalf("build the previous release: %v\n%s", err, out)
	}
	return dir
}

// upgradeScenario moves a cluster between releases one component at a time. As with a package
// upgrade, a component switches to the installed release when it restarts.
type upgradeScenario struct {
	*scenario
	manifest planManifest
	// want is the expected status. Both releases must support its reasons.
	want stage
	// runsPrevious records which nodes run the provider of the previous release.
	runsPrevious [3]bool
	// encrypted holds the latest ciphertext from each node.
	encrypted []*kmsapi.DecryptRequest
}

// switchRelease points the symbolic link at a release directory.
func switchRelease(t *testing.T, link, release string) {
	t.Helper()
	if err := os.Remove(link); err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	must.Succeed(t, os.Symlink(release, link))
}

// assertCrossDecryption encrypts on every node and verifies that every node decrypts the
// ciphertexts of this call and the previous one.
func (u *upgradeScenario) assertCrossDecryption() {
	u.t.Helper()
	all := u.encrypted
	u.encrypted = nil
	for _, n := range u.Nodes {
		u.encrypted = append(u.encrypted, kmstest.EncryptSeed(u.t, n.Provider))
	}
	for _, n := range u.Nodes {
		for _, r := range append(all, u.encrypted...) {
			kmstest.AssertDecrypt(u.t, n.Provider, r, codes.OK)
		}
	}
}

// assertInvariants verifies that the re-evaluated plan has the expected status, all nodes use the same
// key, no removed version has returned, and all CRDs are served and writable.
func (u *upgradeScenario) assertInvariants(step string) {
	u.t.Helper()
	u.manifest.settleTime += time.Millisecond // a new generation forces a re-evaluation
	u.applyPlan(u.manifest)
	poll.UntilSuccess(u.t, "the plan status at step "+step, func() error {
		p, err := u.getPlan()
		if err != nil {
			return err
		}
		for i, n := range p.Status.Nodes {
			if (n.ProviderVersion == previousVersion) != u.runsPrevious[i] {
				return fmt.Errorf("%s reports provider version %s", n.Name, n.ProviderVersion)
			}
		}
		return u.want.matchPlan(p)
	})
	u.assertCrossDecryption()
	for i, n := range u.Nodes {
		if got, want := u.encrypted[i].KeyId, u.encrypted[0].KeyId; got != want {
			u.t.Errorf("%s: %s encrypts with %s, not %s", step, nodeName(i), got, want)
		}
		if got := kmstest.ReadRegistry(u.t, n.Provider).Version(1).State; (got == "removed") != (i == 0) {
			u.t.Errorf("%s: version 1 is %q on %s", step, got, nodeName(i))
		}
	}
	bao := &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "baokms-openbao", Name: "bao"}}
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{"step":%q}}}`, step)
	must.Succeed(u.t, u.client.Patch(u.t.Context(), bao, client.RawPatch(types.MergePatchType, patch)))
}

// restartControllers switches the manager and then the reporters to the installed release.
func (u *upgradeScenario) restartControllers() {
	u.t.Helper()
	must.Succeed(u.t, u.manager.Restart(u.t.Context()))
	u.assertInvariants("manager restarted")
	for _, r := range u.reporters {
		must.Succeed(u.t, r.Restart(u.t.Context()))
	}
	u.assertInvariants("reporters restarted")
}

// restartProvider switches the provider of node i to the installed release.
func (u *upgradeScenario) restartProvider(i int, runsPrevious bool) {
	u.t.Helper()
	must.Succeed(u.t, u.Nodes[i].Provider.Restart(u.t.Context()))
	u.runsPrevious[i] = runsPrevious
	u.assertInvariants("provider restarted on " + nodeName(i))
}

// installOpenBaoCRD applies the installed release's OpenBaoCluster CRD, which config/default omits.
func (u *upgradeScenario) installOpenBaoCRD() {
	u.t.Helper()
	u.runKubectl("apply", "--server-side", "-k", u.manifestDir("openbao-base"))
	poll.UntilSuccess(u.t, "OpenBaoClusters to be served", func() error {
		_, err := u.kubectl.Run(u.t.Context(), "get", "openbaoclusters")
		return err
	})
}

// approveRetirement generates and applies a retirement of version 1 with the installed release.
func (u *upgradeScenario) approveRetirement() {
	u.t.Helper()
	u.applyPlan(u.manifest)
	u.waitForStage(stage{name: "converged", phase: v1alpha1.Steady})
	versionFlag := "--before-version"
	if !strings.Contains(u.runManagerCommand("retire", "--help"), versionFlag+" version") {
		versionFlag = "--before" // the name in the baseline commit
	}
	generated := u.runManagerCommand("retire", versionFlag, "2", "--backups", "CHG-1043", "--etcd", u.Etcd.Endpoint(),
		"--kubeconfig", u.kubectl.Kubeconfig(), "--timeout", poll.Timeout.String())
	var plan struct {
		Spec struct{ Retirement json.RawMessage }
	}
	must.Succeed(u.t, yaml.Unmarshal([]byte(generated), &plan))
	u.manifest.retirement = string(plan.Spec.Retirement)
	u.applyPlan(u.manifest)
	u.want = stage{"approved", v1alpha1.Retiring, conditions{"Retired": isFalse("Approved")}}
	u.waitForStage(u.want)
}

// TestUpgradeAndRollback upgrades from the previous release in the documented order while a
// retirement is partly applied, rotates the key with mixed provider versions, and rolls back.
// The approval must survive the upgrade, and its lapse must survive the rollback.
func TestUpgradeAndRollback(t *testing.T) {
	t.Parallel()
	previous, current := buildPreviousRelease(t), testenv.Binaries(t).Root
	link := filepath.Join(testenv.Dir(t), "release")
	switchRelease(t, link, previous)
	f := newManagerFixture(t, fixtureOptions{rotated: true, release: link})
	u := &upgradeScenario{scenario: &scenario{managerFixture: f}, manifest: planManifest{maxAge: "45s"},
		runsPrevious: [3]bool{true, true, true}}
	u.installOpenBaoCRD()
	f.runKubectl("apply", "-f", filepath.Join(f.manifestDir("samples"), "openbaocluster.yaml"))
	must.Succeed(t, f.OpenBao.ConfigureKey(t.Context(), f.OpenBao.Key(), map[string]any{"min_encryption_version": 2}))
	f.startManager()
	f.startReporters(0)
	u.approveRetirement()
	retire := []string{"retire-versions", "--before-version", "2"}
	kmstest.ApplyChange(t, f.Nodes[0].Provider, kmstest.PlanChange(t, f.Nodes[0].Provider, retire...), retire...)
	u.assertInvariants("previous release")

	switchRelease(t, link, current)
	f.installManifests()
	u.installOpenBaoCRD()
	u.assertInvariants("CRDs upgraded")
	u.restartControllers()
	u.restartProvider(0, false)
	if _, err := f.OpenBao.Rotate(t.Context(), f.OpenBao.Key()); err != nil {
		t.Fatal(err)
	}
	kmstest.WaitForActiveVersion(t, f.Nodes[0].Provider, 3)
	u.want = stage{phase: v1alpha1.Degraded, conditions: conditions{"Retired": isFalse("KeyRotated")}}
	u.assertCrossDecryption()
	kmstest.WaitForActiveVersion(t, f.Nodes[2].Provider, 3)
	u.restartProvider(1, false)
	u.restartProvider(2, false)

	switchRelease(t, link, previous)
	for i := range f.Nodes {
		u.restartProvider(i, true)
	}
	f.installManifests()
	u.installOpenBaoCRD()
	u.restartControllers()
	f.load.stopAndVerify()
}
