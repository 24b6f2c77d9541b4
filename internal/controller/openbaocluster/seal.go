package openbaocluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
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

// reconcileSeal updates status.seal and advances a static key rotation.
func (rc *reconciliation) reconcileSeal(ctx context.Context) error {
	if rc.seal == nil {
		return nil // reconcileSealConfig has reported the cause.
	}
	c := rc.cluster
	rc.recordSealStatus(ctx)
	if err := rc.saveSealFingerprints(ctx); err != nil {
		return err
	}
	switch {
	case c.Status.Seal == nil:
		rc.setCondition(v1alpha1.ConditionSealReady, metav1.ConditionUnknown, reasonPending, "No leader has reported its seal status yet.")
	case c.Spec.Seal.Static == nil:
		rc.setExternalSealCondition()
	case c.Status.Seal.KeyID != c.Spec.Seal.Static.Key:
		return rc.reconcileRewrap(ctx)
	default:
		return rc.reconcileSealBackup(ctx)
	}
	return nil
}

// setExternalSealCondition reports a seal from spec.seal.hcl. A pending rewrap does not affect Ready,
// because a KMS may rotate its key automatically.
func (rc *reconciliation) setExternalSealCondition() {
	if last := rc.cluster.Status.LastSnapshot; last != nil && last.AdditionalSealKeyID != "" {
		rc.markTrue(v1alpha1.ConditionSealReady, reasonRewrapRequired,
			"The seal has the new key %s, but the last snapshot shows that OpenBao still needs key %s. Before you disable "+
				"that key, rewrap the root key and take a snapshot; see docs/openbao/seal.md.", last.AdditionalSealKeyID, last.SealKeyID)
		return
	}
	rc.markTrue(v1alpha1.ConditionSealReady, reasonSealValid, "OpenBao uses a %s seal.", rc.cluster.Status.Seal.Type)
}

// recordSealStatus keeps the earlier observations while the leader is unreachable, which the Available
// condition reports.
func (rc *reconciliation) recordSealStatus(ctx context.Context) {
	c := rc.cluster
	var leader *corev1.Pod
	if raft := rc.observed.raft; raft != nil && rc.recordReportedSeal(ctx, raft.Leader) == nil {
		leader = rc.observed.pods[raft.Leader]
	}
	status := c.Status.Seal
	if status == nil {
		return
	}
	status.Fingerprints = rc.seal.fingerprints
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

func (rc *reconciliation) recordReportedSeal(ctx context.Context, pod string) error {
	node, err := rc.connector().newClient(pod, requestTimeout)
	if err != nil {
		return err
	}
	response, err := node.Sys().SealStatusWithContext(ctx)
	if err != nil {
		return err
	}
	status := cmp.Or(rc.cluster.Status.Seal, &v1alpha1.SealStatus{})
	status.Type, status.RecoveryShares, status.RecoveryThreshold = response.Type, int32(response.N), int32(response.T)
	rc.cluster.Status.Seal = status
	return nil
}

// reconcileRewrap wraps the root key with the new seal key. Without recovery keys, OpenBao does this
// only when the root key is rotated (openbao#3996).
func (rc *reconciliation) reconcileRewrap(ctx context.Context) error {
	if !rc.isSealRolledOut() {
		rc.markRotating("all nodes to be healthy with the new key")
		return nil
	}
	rc.markRotating("a snapshot before the root key is rewrapped")
	if saved, err := rc.ensureSnapshotBeforeRewrap(ctx); !saved || err != nil {
		return err
	}
	rc.markRotating("OpenBao to rewrap the root key")
	// A stale cache could hide that the previous reconciliation has already sent the request.
	latest := &v1alpha1.OpenBaoCluster{}
	if err := rc.apiReader.Get(ctx, client.ObjectKeyFromObject(rc.cluster), latest); err != nil {
		return fmt.Errorf("reading the latest OpenBaoCluster: %w", err)
	}
	if latest.ResourceVersion != rc.cluster.ResourceVersion {
		return nil
	}
	if err := rc.rotateRootKey(ctx); err != nil {
		return err
	}
	return rc.reconcileSealBackup(ctx)
}

func (rc *reconciliation) rotateRootKey(ctx context.Context) error {
	leader, err := rc.connector().newLeaderClient(ctx, rc.observed)
	if err != nil {
		return err
	}
	// The rotation takes several storage writes, so the controller must not abandon the request.
	leader.SetClientTimeout(initTimeout)
	if _, err := leader.Logical().WriteWithContext(context.WithoutCancel(ctx), "sys/rotate/root", nil); err != nil {
		return fmt.Errorf("rotating the root key: %w", err)
	}
	key := rc.cluster.Spec.Seal.Static.Key
	log.FromContext(ctx).Info("Rotated the root key", "pod", rc.observed.raft.Leader, "sealKey", key)
	rc.cluster.Status.Seal.KeyID = key
	return nil
}

func (rc *reconciliation) isSealRolledOut() bool {
	return rc.isRolledOut() && rc.observed.findPod(func(pod *corev1.Pod) bool {
		return pod.Annotations[render.AnnotationSealKey] != rc.cluster.Spec.Seal.Static.Key
	}) == nil
}

// ensureSnapshotBeforeRewrap reports whether the snapshot is in the status, or snapshots are disabled.
func (rc *reconciliation) ensureSnapshotBeforeRewrap(ctx context.Context) (bool, error) {
	c := rc.cluster
	if c.Spec.Snapshots == nil {
		return true, nil
	}
	job, err := rc.ensureRetriedSnapshotJob(ctx, rc.tls, fmt.Sprint("before rewrap ", c.Generation))
	if err != nil {
		return false, err
	}
	if _, succeeded := jobResult(job); !succeeded || c.Status.LastSnapshot == nil {
		return false, nil
	}
	report, err := rc.readJobReport(ctx, job)
	return report.File <= c.Status.LastSnapshot.File, err
}

// reconcileSealBackup completes a rotation after the rewrap. The previous key remains necessary until
// a backup can be restored without it.
func (rc *reconciliation) reconcileSealBackup(ctx context.Context) error {
	c := rc.cluster
	static, last := c.Spec.Seal.Static, c.Status.LastSnapshot
	switch {
	case static.PreviousKey == "" && !hasSnapshotWithOldSealKey(rc.cluster):
		rc.markTrue(v1alpha1.ConditionSealReady, reasonSealValid, "OpenBao uses seal key %s, which matches Secret %s.",
			static.Key, static.SecretName)
	case slices.Contains(rc.observed.sealKeysInUse(), static.PreviousKey): // A rotation is being reverted.
		rc.markRotating("all nodes to be healthy with the new key")
	case c.Spec.Snapshots == nil:
		rc.markTrue(v1alpha1.ConditionSealReady, reasonSealKeyNotBackedUp,
			"OpenBao uses seal key %s, so previousKey can be removed. Snapshots are disabled, so keep key %s "+
				"until you have taken a new backup; see docs/openbao/seal.md.", static.Key, static.PreviousKey)
	case last == nil || last.SealKeyID == "" || hasSnapshotWithOldSealKey(rc.cluster):
		rc.markRotating("a snapshot under the new key")
		_, err := rc.ensureRetriedSnapshotJob(ctx, rc.tls, fmt.Sprint("after rewrap ", c.Generation))
		return err
	case c.Spec.RestoreDrills != nil && !isRestoreVerified(rc.cluster):
		rc.markRotating("a successful restore drill")
	default:
		rc.markTrue(v1alpha1.ConditionSealReady, reasonPreviousKeyDiscardable,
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

func (rc *reconciliation) markRotating(awaited string) {
	rc.markFalse(v1alpha1.ConditionSealReady, reasonSealKeyRotating,
		"The rotation to seal key %s is waiting for %s. Keep the previous key.", rc.cluster.Spec.Seal.Static.Key, awaited)
}
