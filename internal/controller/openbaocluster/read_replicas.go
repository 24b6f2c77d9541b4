package openbaocluster

import (
	"context"
	"strconv"
	"strings"

	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// reconcileReadReplicaRemoval deletes the volumes of read replicas that were scaled down or marked
// for replacement; the voters hold the same data. After its PVC is deleted, a scaled-down replica
// is removed from Raft.
func (r *membershipReconciler) reconcileReadReplicaRemoval(ctx context.Context) error {
	if r.observed.raft == nil {
		return nil
	}
	for name, pvc := range r.observed.pvcs {
		pod := name[len(render.PVCName("")):]
		replace := isMarkedForReplacement(pvc) && r.observed.readReplicaOrdinal(pod) >= 0
		if r.observed.isPVCPresent(pvc) && (r.observed.isScaledDownReplica(pod) || replace) {
			r.requeueSoon()
			if err := r.deleteVolumeAndPod(ctx, r.observed.workloadState, pod); err != nil {
				return err
			}
		}
	}
	for id := range r.observed.raft.Servers {
		if !r.observed.isScaledDownReplica(id) || r.observed.pvcs[render.PVCName(id)] != nil {
			continue
		}
		r.requeueSoon()
		if err := r.removePeer(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// readReplicaOrdinal returns the ordinal of a read replica pod, or -1 for any other name.
func (w workloadState) readReplicaOrdinal(pod string) int {
	number, ok := strings.CutPrefix(pod, render.ReadReplicasName(w.cluster)+"-")
	n, err := strconv.Atoi(number)
	if !ok || err != nil {
		return -1
	}
	return n
}

// isScaledDownReplica reports whether a read replica is no longer desired and its pod is deleted.
func (w workloadState) isScaledDownReplica(pod string) bool {
	return w.readReplicaOrdinal(pod) >= int(w.cluster.Spec.ReadReplicas.Replicas) && w.pods[pod] == nil
}
