package assess_test

import (
	"maps"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/api/v1alpha1"
)

// etcdModel counts objects by key version. It also models a node outside the plan that still writes
// with version 2. That node's provider stays healthy for two minutes after OpenBao last allowed the
// version, and its API server keeps the key for three more.
type etcdModel struct {
	live, retained map[int32]int64
	partitioned    bool // the provider cannot reach OpenBao
	lastAllowedAt  time.Time
	writesUntil    time.Time
}

func (e *etcdModel) pollStatus(f *fixture) {
	switch {
	case e.partitioned:
	case f.minEncryptionVersion <= 2:
		e.lastAllowedAt = f.now
	default:
		e.lastAllowedAt = time.Time{}
	}
	if f.now.Sub(e.lastAllowedAt) < 2*time.Minute {
		e.writesUntil = f.now.Add(3 * time.Minute)
	}
}

// rewrite moves every object to version 3 and retains the previous revisions.
func (e *etcdModel) rewrite() {
	for version, n := range e.live {
		if version < 3 {
			e.retained[version] += n
			e.live[3] += n
			delete(e.live, version)
		}
	}
}

func (e *etcdModel) scan(f *fixture) retirement.Scan {
	f.revision++
	s := retirement.Scan{SHA256: strings.Repeat("0", 64), Revision: f.revision, Plans: []string{f.plan.Name}}
	for _, version := range []int32{1, 2, 3} {
		if e.live[version]+e.retained[version] > 0 {
			s.Needs = append(s.Needs, secretsUsing("kms", "", version, e.live[version], e.retained[version]))
		}
	}
	return s
}

// Administrators rewrite and scan in any order, submit any earlier manifest, and restore
// etcd from backups. No command may be published while an object or retained revision
// requires a version that the command removes.
func TestVersionsInUseAreNeverRetired(t *testing.T) {
	t.Parallel()
	approvals := 0
	rapid.Check(t, func(t *rapid.T) {
		f := newFixture(t).withMinimum(3)
		f.minEncryptionVersion = 0
		e := &etcdModel{live: map[int32]int64{1: 1, 2: 1, 3: 1}, retained: map[int32]int64{}}
		advance := func(d time.Duration, managerRunning bool) {
			for end := f.now.Add(d); f.now.Before(end); {
				f.now = f.now.Add(30 * time.Second)
				f.sendHeartbeats()
				e.pollStatus(f)
				if managerRunning {
					f.evaluate()
				}
			}
			f.evaluate()
		}
		e.pollStatus(f)
		e.partitioned, f.minEncryptionVersion = rapid.Bool().Draw(t, "partition"), 3
		advance(6*time.Minute, true)
		var manifests []*retirement.Retirement
		var backup struct {
			at       time.Time
			status   *v1alpha1.KMSRotationPlanStatus
			revision int64
			etcd     etcdModel
		}
		backUp := func() {
			backup.at, backup.status, backup.revision = f.now, f.plan.Status.DeepCopy(), f.revision
			backup.etcd = etcdModel{live: maps.Clone(e.live), retained: maps.Clone(e.retained)}
		}
		backUp()
		for range rapid.IntRange(5, 30).Draw(t, "steps") {
			f.revision++
			switch rapid.SampledFrom([]string{"retire", "write", "rewrite", "rewrite", "compact", "compact", "scan", "scan",
				"submit scan", "submit scan", "raise minimum", "lower minimum", "partition", "wait",
				"stop manager", "back up", "restore", "restore"}).Draw(t, "action") {
			case "write":
				if f.now.Before(e.writesUntil) {
					e.live[2]++
				}
			case "rewrite":
				e.rewrite()
			case "compact":
				clear(e.retained)
			case "scan":
				manifests = append(manifests, f.generate(3, e.scan(f)))
			case "submit scan":
				if len(manifests) > 0 {
					f.setRetirement(rapid.SampledFrom(manifests).Draw(t, "manifest"))
				}
			case "retire":
				e.rewrite()
				clear(e.retained)
				manifests = append(manifests, f.generate(3, e.scan(f)))
				f.setRetirement(manifests[len(manifests)-1])
			case "raise minimum":
				f.minEncryptionVersion = 3
			case "lower minimum":
				f.minEncryptionVersion = 0
			case "partition":
				e.partitioned = !e.partitioned
			case "wait":
				advance(time.Duration(rapid.IntRange(1, 12).Draw(t, "half minutes"))*30*time.Second, true)
			case "stop manager":
				advance(time.Duration(rapid.IntRange(1, 60).Draw(t, "half minutes away"))*30*time.Second, false)
			case "back up":
				backUp()
			case "restore":
				// The manager cannot detect the restore of a backup that is younger than the status
				// lifetime. Administrators must handle that case; see docs/manager.md.
				if f.now.Sub(backup.at) > 20*time.Minute {
					f.plan.Status, f.revision = *backup.status.DeepCopy(),
						backup.revision+rapid.SampledFrom([]int64{1, 1000}).Draw(t, "bump")
					e.live, e.retained = maps.Clone(backup.etcd.live), maps.Clone(backup.etcd.retained)
				}
			}
			f.sendHeartbeats()
			e.pollStatus(f)
			f.evaluate()
			if f.plan.Status.Next.Action != v1alpha1.ActionApplyRetirement {
				continue
			}
			approvals++
			if e.live[1]+e.live[2]+e.retained[1]+e.retained[2] > 0 {
				t.Fatalf("a command was published while etcd has live objects %v and retained revisions %v", e.live, e.retained)
			}
		}
	})
	if approvals == 0 {
		t.Error("no generated scenario reached an approval")
	}
}

// A restored status does not show whether the minimum was lowered after the backup.
func TestRestoredStatusCannotAuthorizeRetirement(t *testing.T) {
	f := newApprovedFixture(t)
	backup := f.plan.Status.DeepCopy()
	f.advance(time.Hour)
	f.plan.Status = *backup
	status := f.evaluate()
	if status.Retirement.State != v1alpha1.ApprovalLapsed || status.EncryptionMinimum.AllowsScan(3) {
		t.Errorf("got retirement %+v and minimum %+v, want a lapsed approval and a restarted timer",
			status.Retirement, status.EncryptionMinimum)
	}
	f.advance(5 * time.Minute)
	f.approve()
	if next := f.plan.Status.Next; next.Action != v1alpha1.ActionApplyRetirement {
		t.Errorf("next step = %+v, want to apply the new retirement", next)
	}
}
