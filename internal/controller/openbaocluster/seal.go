package openbaocluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// Reasons of the SealReady condition.
const (
	reasonSealValid              = "SealValid"
	reasonSealKeyRotating        = "SealKeyRotating"
	reasonPreviousKeyDiscardable = "PreviousKeyDiscardable"
	reasonSealKeyNotBackedUp     = "SealKeyNotBackedUp"
	reasonRewrapRequired         = "RewrapRequired"
	reasonSealKeyChanged         = "SealKeyChanged"
	reasonSealKeyInUse           = "SealKeyInUse"
	reasonSealTypeChanged        = "SealTypeChanged"
)

// sealReconciler reports a valid seal and rotates its static key.
type sealReconciler struct {
	*clusterScope
	tls       tlsState
	connector *connector
	observed  observedState
	seal      validatedSeal
	// rolledOut is true if all nodes are healthy and run the desired revision.
	rolledOut bool
}

func newSealReconciler(sc *clusterScope, tls tlsState, observed observedState, seal validatedSeal, rolledOut bool) *sealReconciler {
	return &sealReconciler{
		clusterScope: sc,
		tls:          tls,
		connector:    newConnector(sc, tls),
		observed:     observed,
		seal:         seal,
		rolledOut:    rolledOut,
	}
}

// reconcile updates status.seal and advances a static key rotation.
func (r *sealReconciler) reconcile(ctx context.Context) error {
	c := r.cluster
	r.recordSealStatus(ctx)
	if err := r.saveSealFingerprints(ctx); err != nil {
		return err
	}
	switch {
	case c.Status.Seal == nil:
		r.setCondition(v1alpha1.ConditionSealReady, metav1.ConditionUnknown, reasonPending, "No leader has reported its seal status yet.")
	case c.Spec.Seal.Static == nil:
		r.setExternalSealCondition()
	case c.Status.Seal.KeyID != c.Spec.Seal.Static.Key:
		return r.reconcileRewrap(ctx)
	default:
		return r.reconcileSealBackup(ctx)
	}
	return nil
}

// setExternalSealCondition reports a seal from spec.seal.hcl. A pending rewrap does not affect Ready,
// because a KMS may rotate its key automatically.
func (r *sealReconciler) setExternalSealCondition() {
	if last := r.cluster.Status.LastSnapshot; last != nil && last.AdditionalSealKeyID != "" {
		r.markTrue(v1alpha1.ConditionSealReady, reasonRewrapRequired,
			"The seal has the new key %s, but the last snapshot shows that OpenBao still needs key %s. Before you disable "+
				"that key, rewrap the root key and take a snapshot; see docs/openbao/seal.md.", last.AdditionalSealKeyID, last.SealKeyID)
		return
	}
	r.markTrue(v1alpha1.ConditionSealReady, reasonSealValid, "OpenBao uses a %s seal.", r.cluster.Status.Seal.Type)
}

// recordSealStatus keeps the earlier observations while the leader is unreachable, which the Available
// condition reports.
func (r *sealReconciler) recordSealStatus(ctx context.Context) {
	c := r.cluster
	var leader *corev1.Pod
	if raft := r.observed.raft; raft != nil && r.recordReportedSeal(ctx, raft.Leader) == nil {
		leader = r.observed.pods[raft.Leader]
	}
	status := c.Status.Seal
	if status == nil {
		return
	}
	status.Fingerprints = r.seal.fingerprints
	last := c.Status.LastSnapshot
	hasSnapshot := last != nil && last.SealKeyID != ""
	if hasSnapshot && last.File != status.ObservedSnapshot {
		status.KeyID, status.ObservedSnapshot = last.SealKeyID, last.File
	}
	if leader == nil || leader.Annotations[render.AnnotationPreviousSealKey] != "" {
		return
	}
	// A leader with a single static key proves only that this key wrapped the root key when the pod
	// started. Another leader may have rewrapped it since, so a later snapshot takes precedence.
	if !hasSnapshot || last.Time.Before(&leader.CreationTimestamp) {
		status.KeyID = cmp.Or(leader.Annotations[render.AnnotationSealKey], status.KeyID)
	}
}

func (r *sealReconciler) recordReportedSeal(ctx context.Context, pod string) error {
	node, err := r.connector.newClient(pod, requestTimeout)
	if err != nil {
		return err
	}
	response, err := node.Sys().SealStatusWithContext(ctx)
	if err != nil {
		return err
	}
	status := cmp.Or(r.cluster.Status.Seal, &v1alpha1.SealStatus{})
	status.Type, status.RecoveryShares, status.RecoveryThreshold = response.Type, int32(response.N), int32(response.T)
	r.cluster.Status.Seal = status
	return nil
}

// saveSealFingerprints updates annotationSealFingerprints.
func (r *sealReconciler) saveSealFingerprints(ctx context.Context) error {
	status, set := r.cluster.Status.Seal, r.observed.voters
	if status == nil || len(status.Fingerprints) == 0 || set == nil {
		return nil
	}
	encoded, err := json.Marshal(status.Fingerprints)
	if err != nil || set.Annotations[annotationSealFingerprints] == string(encoded) {
		return err
	}
	err = r.writer.Annotate(ctx, set, annotationSealFingerprints, string(encoded))
	if apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
		return nil // The concurrent change triggers another reconciliation.
	}
	return err
}

// reconcileRewrap wraps the root key with the new seal key. Without recovery keys, OpenBao does this
// only when the root key is rotated (openbao#3996).
func (r *sealReconciler) reconcileRewrap(ctx context.Context) error {
	if !r.isSealRolledOut() {
		r.markRotating("all nodes to be healthy with the new key")
		return nil
	}
	r.markRotating("a snapshot before the root key is rewrapped")
	if saved, err := r.ensureSnapshotBeforeRewrap(ctx); !saved || err != nil {
		return err
	}
	r.markRotating("OpenBao to rewrap the root key")
	// A stale cache could hide that the previous reconciliation has already sent the request.
	latest := &v1alpha1.OpenBaoCluster{}
	if err := r.apiReader.Get(ctx, client.ObjectKeyFromObject(r.cluster), latest); err != nil {
		return fmt.Errorf("reading the latest OpenBaoCluster: %w", err)
	}
	if latest.ResourceVersion != r.cluster.ResourceVersion {
		return nil
	}
	if err := r.rotateRootKey(ctx); err != nil {
		return err
	}
	return r.reconcileSealBackup(ctx)
}

func (r *sealReconciler) rotateRootKey(ctx context.Context) error {
	leader, err := r.connector.newLeaderClient(ctx, r.observed)
	if err != nil {
		return err
	}
	// The rotation takes several storage writes, so the controller must not abandon the request.
	leader.SetClientTimeout(initTimeout)
	if _, err := leader.Logical().WriteWithContext(context.WithoutCancel(ctx), "sys/rotate/root", nil); err != nil {
		return fmt.Errorf("rotating the root key: %w", err)
	}
	key := r.cluster.Spec.Seal.Static.Key
	log.FromContext(ctx).Info("Rotated the root key", "pod", r.observed.raft.Leader, "sealKey", key)
	r.cluster.Status.Seal.KeyID = key
	return nil
}

func (r *sealReconciler) isSealRolledOut() bool {
	return r.rolledOut && r.observed.findPod(func(pod *corev1.Pod) bool {
		return pod.Annotations[render.AnnotationSealKey] != r.cluster.Spec.Seal.Static.Key
	}) == nil
}

// ensureSnapshotBeforeRewrap reports whether the snapshot is in the status, or snapshots are disabled.
func (r *sealReconciler) ensureSnapshotBeforeRewrap(ctx context.Context) (bool, error) {
	c := r.cluster
	if c.Spec.Snapshots == nil {
		return true, nil
	}
	job, err := r.ensureRetriedSnapshotJob(ctx, r.tls, fmt.Sprint("before rewrap ", c.Generation))
	if err != nil {
		return false, err
	}
	if _, succeeded := jobResult(job); !succeeded || c.Status.LastSnapshot == nil {
		return false, nil
	}
	report, err := r.readJobReport(ctx, job)
	return report.File <= c.Status.LastSnapshot.File, err
}

// reconcileSealBackup completes a rotation after the rewrap. The previous key remains necessary until
// a backup can be restored without it.
func (r *sealReconciler) reconcileSealBackup(ctx context.Context) error {
	c := r.cluster
	static, last := c.Spec.Seal.Static, c.Status.LastSnapshot
	switch {
	case static.PreviousKey == "" && !hasSnapshotWithOldSealKey(r.cluster):
		r.markTrue(v1alpha1.ConditionSealReady, reasonSealValid, "OpenBao uses seal key %s, which matches Secret %s.",
			static.Key, static.SecretName)
	case slices.Contains(r.observed.sealKeysInUse(), static.PreviousKey): // A rotation is being reverted.
		r.markRotating("all nodes to be healthy with the new key")
	case c.Spec.Snapshots == nil:
		r.markTrue(v1alpha1.ConditionSealReady, reasonSealKeyNotBackedUp,
			"OpenBao uses seal key %s, so previousKey can be removed. Snapshots are disabled, so keep key %s "+
				"until you have taken a new backup; see docs/openbao/seal.md.", static.Key, static.PreviousKey)
	case last == nil || last.SealKeyID == "" || hasSnapshotWithOldSealKey(r.cluster):
		r.markRotating("a snapshot under the new key")
		_, err := r.ensureRetriedSnapshotJob(ctx, r.tls, fmt.Sprint("after rewrap ", c.Generation))
		return err
	case c.Spec.RestoreDrills != nil && !isRestoreVerified(r.cluster):
		r.markRotating("a successful restore drill")
	default:
		r.markTrue(v1alpha1.ConditionSealReady, reasonPreviousKeyDiscardable,
			"OpenBao and its newest snapshot use seal key %s. Only older snapshots need key %s. Remove "+
				"previousKey before you delete that key; see docs/openbao/seal.md.", static.Key, static.PreviousKey)
	}
	return nil
}

// hasSnapshotWithOldSealKey reports whether the newest snapshot needs a static key other than the
// current one.
func hasSnapshotWithOldSealKey(c *v1alpha1.OpenBaoCluster) bool {
	static, last := c.Spec.Seal.Static, c.Status.LastSnapshot
	return static != nil && last != nil && last.SealKeyID != "" && (last.SealKeyID != static.Key || last.AdditionalSealKeyID != "")
}

func (r *sealReconciler) markRotating(awaited string) {
	r.markFalse(v1alpha1.ConditionSealReady, reasonSealKeyRotating,
		"The rotation to seal key %s is waiting for %s. Keep the previous key.", r.cluster.Spec.Seal.Static.Key, awaited)
}
