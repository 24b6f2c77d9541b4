package nodetest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
)

const (
	pollInterval = 500 * time.Millisecond
	// effectDelay is how long a change may take to have consequences. The API server caches a token, and
	// OpenBao its certificate, for ten seconds.
	effectDelay = 12 * time.Second
	// recoveryTimeout detects a cluster that neither works nor reports a remedy that does.
	recoveryTimeout = 4 * time.Minute
)

// MistakeCase is one mistake on one target.
type MistakeCase struct {
	// Target is KIND/NAME, or one of the backup files. See ListCases.
	Target  string
	Mistake Mistake
	// WhileStopped means that the controller does not observe the mistake when it happens.
	WhileStopped bool
}

func (c MistakeCase) String() string {
	name := string(c.Mistake) + " " + strings.Replace(c.Target, "/", " ", 1)
	if c.WhileStopped {
		name += " while stopped"
	}
	return name
}

// Mistakes runs the systematic mistake test of docs/design/testing.md on an OpenBaoCluster. The cluster
// must have the guide's static seal key, and store its snapshots in the PVC CLUSTER-snapshots.
type Mistakes struct {
	// Cluster is the name of the OpenBaoCluster.
	Cluster string
	// Client is a script that configures bao with the Service's address, the original CA and BAO_TOKEN.
	Client string
	// Mount and Key identify an existing Transit key whose rotation triggers a snapshot.
	Mount, Key string

	f *OpenBao
	// The latest ciphertext needs a key version that is newer than staleBackup.
	firstCiphertext, latestCiphertext, staleBackup string
	// restoredInput identifies the backup and ciphertext of the last successful restore.
	restoredInput string
	// changedAt is the time of the last mistake or remedy.
	changedAt time.Time
}

// Prepare checks that the oracle accepts the healthy cluster. It must precede the other methods.
func (m *Mistakes) Prepare(f *OpenBao) {
	f.T.Helper()
	m.f, m.firstCiphertext = f, ""
	m.rotateKey()
}

// ListCases returns all possible cases, with one list for each target, in a fixed order.
func (m *Mistakes) ListCases() [][]MistakeCase {
	m.f.T.Helper()
	m.restartController() // A new controller creates the Job that verifies the last backup.
	m.changedAt = time.Now()
	m.rotateKey()
	var cases [][]MistakeCase
	targets := m.listTargets()
	for _, name := range slices.Sorted(maps.Keys(targets)) {
		var variants []MistakeCase
		for _, mistake := range listMistakes(targets[name]) {
			variants = append(variants, MistakeCase{name, mistake, false}, MistakeCase{name, mistake, true})
		}
		cases = append(cases, variants)
	}
	return cases
}

// Run runs a case as a subtest. If it returns true, the cluster is healthy for the next case. Otherwise,
// only the controller is certain to be running and the target not to be terminating.
func (m *Mistakes) Run(c MistakeCase) bool {
	outer := m.f
	defer func() { m.f = outer }()
	var victim target
	passed := outer.T.Run(c.String(), func(t *testing.T) {
		m.f = outer.WithT(t)
		victim = m.findTarget(c.Target)
		m.runCase(c, victim)
	})
	if m.f = outer; !passed {
		m.scaleController(1)
		if victim.object != nil && c.Mistake == LeaveTerminating {
			m.finishDeletion(victim.object)
		}
	}
	return passed
}

func (m *Mistakes) findTarget(name string) target {
	m.f.T.Helper()
	victim, exists := m.listTargets()[name]
	if !exists { // Finished Jobs expire, and a remedy may have deleted them.
		m.restartController()
		m.changedAt = time.Now()
		m.rotateKey()
		if victim, exists = m.listTargets()[name]; !exists {
			m.f.T.Fatalf("%s does not exist", name)
		}
	}
	return victim
}

func (m *Mistakes) runCase(c MistakeCase, victim target) {
	if c.WhileStopped {
		m.scaleController(0)
	}
	m.makeMistake(c.Mistake, victim)
	m.changedAt = time.Now()
	if !c.WhileStopped {
		m.waitForReconciliation()
	}
	m.restartController()
	m.waitForRecovery()

	if c.Mistake == LeaveTerminating && m.getCurrent(victim.object) != nil {
		m.finishDeletion(victim.object)
		m.changedAt = time.Now()
		m.waitForReconciliation()
		m.waitForRecovery()
	}
	if victim.isReferenced {
		m.restoreReferenced(victim.object)
	}
	m.rotateKey()
}

func (m *Mistakes) scaleController(replicas int) {
	m.f.T.Helper()
	m.f.Run(fmt.Sprintf("kubectl scale deployment/bao-kms-openbao --replicas=%d", replicas))
	if replicas == 0 {
		m.f.Run("kubectl wait --for=delete --timeout=2m pod --selector app.kubernetes.io/name=bao-kms-openbao")
	}
}

func (m *Mistakes) restartController() {
	m.f.T.Helper()
	m.scaleController(0)
	m.scaleController(1)
	m.waitForReconciliation()
}

// waitForReconciliation returns after a reconciliation that started after the call. The status update of
// an earlier one would conflict with the patch.
func (m *Mistakes) waitForReconciliation() {
	m.f.T.Helper()
	m.f.Run(`kubectl patch openbaocluster ` + m.Cluster + ` --subresource=status --type=merge --patch '{"status": {"observedGeneration": null}}'
		kubectl wait --for=jsonpath='{.status.observedGeneration}' --timeout=2m openbaocluster/` + m.Cluster)
}

// rotateKey shows that backups still work, and creates a ciphertext that only the newest backup decrypts.
func (m *Mistakes) rotateKey() {
	m.f.T.Helper()
	backups, err := m.listBackups()
	must.Succeed(m.f.T, err)
	m.staleBackup = slices.Max(append(backups, ""))
	// A standby may encrypt with the previous version until it has replicated the new one.
	m.latestCiphertext = m.f.Run(m.Client + `
		retry() { for _ in $(seq 30); do "$@" && return; sleep 1; done; false; }
		version=$(retry bao write -f -field=latest_version ` + m.Mount + "/keys/" + m.Key + `/rotate)
		retry bao write -field=ciphertext ` + m.Mount + "/encrypt/" + m.Key + " key_version=$version plaintext=" + plaintext)
	if m.firstCiphertext == "" {
		m.firstCiphertext = m.latestCiphertext
	}
	m.waitForReconciliation() // This saves the wait for the controller's next look at the keys.
	m.waitForRecovery()
}

// waitForRecovery waits until the cluster is Ready and the oracle agrees. While it is not Ready, the test
// applies each prescribed remedy once.
func (m *Mistakes) waitForRecovery() {
	m.f.T.Helper()
	applied := map[string]bool{}
	poll.Eventually(m.f.T, func() error {
		status := m.f.getCluster(m.Cluster).Status
		ready := meta.FindStatusCondition(status.Conditions, v1alpha1.ConditionReady)
		if ready.Status == metav1.ConditionTrue {
			return m.checkReadyCluster(status)
		}
		if remedy := m.findRemedy(*ready); remedy != "" && !applied[remedy] {
			m.f.T.Logf("applying the remedy for %s: %s", ready.Reason, ready.Message)
			m.f.Run(remedy)
			applied[remedy], m.changedAt = true, time.Now()
		}
		return fmt.Errorf("the cluster is not Ready, and no remedy has worked: %s: %s", ready.Reason, ready.Message)
	}).WithTimeout(recoveryTimeout).WithPolling(2*pollInterval).Should(gomega.Succeed(), func() string {
		return m.f.Run("kubectl get pods,pvc --selector '!job-name'; kubectl get jobs | tail -5; kubectl describe openbaocluster " + m.Cluster)
	})
}

func (m *Mistakes) checkReadyCluster(status v1alpha1.OpenBaoClusterStatus) error {
	m.f.T.Helper()
	if time.Since(m.changedAt) < effectDelay {
		return errors.New("the last change may still have consequences")
	}
	if last := status.LastSnapshot; last == nil || strings.HasSuffix(m.staleBackup, last.File) {
		return errors.New("the cluster is Ready, but has taken no snapshot since the key was rotated")
	}
	backups, err := m.listBackups()
	if err != nil {
		return fmt.Errorf("the cluster is Ready, but its backups are unavailable: %w", err)
	}
	newest := slices.Max(append(backups, ""))
	if !strings.HasSuffix(newest, status.LastSnapshot.File) {
		return fmt.Errorf("the cluster is Ready with the backup %s, but the newest file is %q", status.LastSnapshot.File, newest)
	}
	if err := m.decrypt(m.Client); err != nil {
		return fmt.Errorf("the cluster is Ready, but does not decrypt: %w", err)
	}
	if err := m.restore(newest); err != nil {
		return fmt.Errorf("the cluster is Ready, but its newest backup is unusable: %w", err)
	}
	return nil
}
