package openbaocluster

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
)

const (
	// maxStepDowns limits the attempts to transfer leadership, because each one interrupts writes.
	maxStepDowns = 3
	// stepDownInterval exceeds the ten seconds for which a former leader stays out of elections.
	stepDownInterval = 20 * time.Second
)

// updateLeaderTransfer records the outcome of the previous step-down. A successful transfer or a
// spec change clears the record.
func (p *rolloutPlanner) updateLeaderTransfer() {
	transfer, raft := p.cluster.Status.LeaderTransfer, p.observed.raft
	if transfer == nil {
		return
	}
	elapsed := p.now().Sub(transfer.LastAttemptTime.Time)
	switch {
	case transfer.ObservedGeneration != p.cluster.Generation, raft != nil && raft.Leader != transfer.From && !p.revisions.isUnproven():
		p.cluster.Status.LeaderTransfer = nil
	case raft != nil && transfer.Attempts >= maxStepDowns && elapsed > stepDownInterval,
		raft == nil && elapsed > electionGracePeriod && p.observed.hasOnlyStandbys():
		transfer.Failed = true
	}
}

// hasOnlyStandbys distinguishes a cluster without an active node from one whose active node the
// controller cannot reach.
func (o observedState) hasOnlyStandbys() bool {
	for _, name := range o.voterPodNames() {
		if o.podIdentity(name) != decide.IdentityOwn || !o.health[name].Standby {
			return false
		}
	}
	return len(o.voterPodNames()) > 0
}

func hasLeaderTransferFailed(c *v1alpha1.OpenBaoCluster) bool {
	transfer := c.Status.LeaderTransfer
	return transfer != nil && transfer.Failed
}

// limitStepDowns turns a StepDown step into a wait if the previous attempt is recent or the transfer
// has failed.
func (p *rolloutPlanner) limitStepDowns(step decide.Step) decide.Step {
	switch transfer := p.cluster.Status.LeaderTransfer; {
	case transfer == nil:
	case step.Converged:
		p.cluster.Status.LeaderTransfer = nil
	case step.Action != decide.StepDown:
	case transfer.Failed, transfer.Attempts >= maxStepDowns, p.now().Sub(transfer.LastAttemptTime.Time) < stepDownInterval:
		return decide.Step{Ordinals: step.Ordinals, Message: "waiting for another voter to take over from " + transfer.From}
	}
	return step
}

func (r *membershipReconciler) recordStepDown(leader string) {
	transfer := &v1alpha1.LeaderTransferStatus{
		From:               leader,
		ObservedGeneration: r.cluster.Generation,
		Attempts:           1,
		LastAttemptTime:    metav1.NewTime(r.now()),
	}
	if previous := r.cluster.Status.LeaderTransfer; previous != nil {
		transfer.Attempts += previous.Attempts
	}
	r.cluster.Status.LeaderTransfer = transfer
}
