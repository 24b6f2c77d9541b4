package openbaocluster

import (
	"context"
	"time"
)

// resetObserved discards the observed state. The new one follows changes to the fixture's clock.
func (rc *reconciliation) resetObserved() {
	rc.observed = observedState{workloadState: workloadState{cluster: rc.cluster, now: func() time.Time { return rc.now() }}}
}

// refreshWorkloads observes the objects in the fake client and keeps the Raft state.
func (rc *reconciliation) refreshWorkloads(ctx context.Context) error {
	workloads, err := rc.observe(ctx)
	workloads.now = rc.observed.now
	rc.observed.workloadState = workloads
	return err
}

func (rc *reconciliation) backups() *backupReconciler {
	return newBackupReconciler(rc, rc.tls, rc.observed)
}
