package openbaocluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/openbao/openbao/api/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
)

const (
	// keyBackupDeadline is the providers' default rotation.activationDelay, after which they may
	// encrypt with a new key version.
	keyBackupDeadline = 2 * time.Minute
	// keyPollInterval leaves most of that time for the snapshot Job.
	keyPollInterval = 30 * time.Second
)

// keysPolicyName is the policy that lets the controller and snapshot Jobs read key metadata.
const keysPolicyName = "baokms-kms-keys"

// renderKeysPolicy lists each key, because a wildcard would also match secrets in other engines.
func renderKeysPolicy(keys []v1alpha1.KMSKey) string {
	var blocks []string
	for _, key := range keys {
		blocks = append(blocks, fmt.Sprintf("path %s {\n  capabilities = [\"read\"]\n}\n", render.QuoteHCL(render.KeyPath(key))))
	}
	slices.Sort(blocks) // Reordering spec.kmsKeys must not require a new approval.
	return strings.Join(blocks, "\n")
}

// reconcileKMSKeys reads the keys in spec.kmsKeys and sets status.kmsKeys and the KMSKeysReady
// condition. It returns the digests of the latest key versions that the last snapshot lacks.
func (r *backupReconciler) reconcileKMSKeys(ctx context.Context, leader *api.Client) []string {
	c := r.cluster
	if len(c.Spec.KMSKeys) == 0 {
		c.Status.KMSKeys = nil
		r.removeCondition(v1alpha1.ConditionKMSKeysReady)
		return nil
	}
	r.requeueWithin(keyPollInterval)
	var statuses []v1alpha1.KMSKeyStatus
	var pending []string
	var deniedErr error
	for _, key := range c.Spec.KMSKeys {
		status := r.findKeyStatus(key)
		switch versions, err := snapshot.ReadKeyVersions(ctx, leader, render.KeyPath(key)); {
		case isUnauthorized(err): // A key that awaits approval must not delay the backup of the others.
			deniedErr = cmp.Or(deniedErr, err)
		case err != nil:
			r.markKeysUnreadable(err)
			return pending
		case len(versions) == 0:
			status.Exists, status.BackupPendingSince = false, nil
		default:
			latest := versions[len(versions)-1]
			if status = r.withLatestVersion(status, latest); status.BackupPendingSince != nil {
				pending = append(pending, latest.Digest())
			}
		}
		statuses = append(statuses, status)
	}
	c.Status.KMSKeys = statuses
	if deniedErr != nil {
		r.markKeysUnreadable(deniedErr)
	} else {
		r.setKeysCondition()
	}
	return pending
}

// findKeyStatus returns the recorded status of a key, or that of a key that was never found.
func (r *backupReconciler) findKeyStatus(key v1alpha1.KMSKey) v1alpha1.KMSKeyStatus {
	for _, status := range r.cluster.Status.KMSKeys {
		if status.MountPath == key.MountPath && status.KeyName == key.KeyName {
			return status
		}
	}
	return v1alpha1.KMSKeyStatus{MountPath: key.MountPath, KeyName: key.KeyName}
}

// withLatestVersion updates the status of an existing key by comparing it with the last snapshot.
func (r *backupReconciler) withLatestVersion(status v1alpha1.KMSKeyStatus, latest snapshot.KeyVersion) v1alpha1.KMSKeyStatus {
	highest := max(status.LatestVersion, status.LostVersion)
	status.Exists, status.LatestVersion, status.LostVersion = true, latest.Version, 0
	if highest > latest.Version {
		status.LostVersion = highest
	}
	switch last := r.cluster.Status.LastSnapshot; {
	case r.cluster.Spec.Snapshots == nil:
		status.BackedUpVersion, status.BackupPendingSince = 0, nil
	case last != nil && slices.Contains(last.KeyDigests, latest.Digest()):
		status.BackedUpVersion, status.BackupPendingSince = latest.Version, nil
	default:
		if status.BackedUpVersion >= latest.Version { // The key was re-created or restored.
			status.BackedUpVersion = 0
		}
		status.BackupPendingSince = cmp.Or(status.BackupPendingSince, new(metav1.NewTime(r.now())))
	}
	return status
}

func (r *backupReconciler) markKeysUnreadable(err error) {
	r.setCondition(v1alpha1.ConditionKMSKeysReady, metav1.ConditionUnknown, reasonKeysUnreadable,
		"A key in spec.kmsKeys cannot be read, so its new versions trigger no snapshot: %s. If access is denied, "+
			"policy %s must allow it; see docs/openbao/backup.md.", formatError(err), keysPolicyName)
}

// setKeysCondition reports the most severe problem in status.kmsKeys.
func (r *backupReconciler) setKeysCondition() {
	for _, problem := range []struct{ reason, format string }{
		{reasonKeyMissing, "Keys are missing from OpenBao: %s. Data that they encrypted is unreadable until you restore a backup; " +
			"see docs/openbao/restore.md. Create a key only if no provider has used it."},
		{reasonKeyVersionLost, "Keys have a lower version than before: %s. Data that the lost versions encrypted is unreadable " +
			"until you restore a backup that has them. Do not rotate these keys; see docs/openbao/troubleshoot.md."},
		{reasonKeyNotBackedUp, "Providers may be using key versions that have no backup: %s. Check the SnapshotsReady " +
			"condition and the snapshot Jobs; see docs/openbao/backup.md."},
		{reasonKeyBackupPending, "Waiting for a snapshot of the latest version of %s."},
		{reasonKeyNotCreated, "Keys have not been created yet: %s. See docs/install/init.md."},
	} {
		if names := r.listKeysWithReason(problem.reason); names != "" {
			r.markFalse(v1alpha1.ConditionKMSKeysReady, problem.reason, problem.format, names)
			return
		}
	}
	if r.cluster.Spec.Snapshots == nil {
		r.markTrue(v1alpha1.ConditionKMSKeysReady, reasonKeysExist, "All keys exist. They are not backed up, because spec.snapshots is unset.")
		return
	}
	r.markTrue(v1alpha1.ConditionKMSKeysReady, reasonKeysBackedUp, "All keys exist, and their latest versions are backed up.")
}

func (r *backupReconciler) listKeysWithReason(reason string) string {
	const maxNames = 5
	var names []string
	for _, key := range r.cluster.Status.KMSKeys {
		if r.classifyKey(key) == reason {
			names = append(names, key.MountPath+"/"+key.KeyName)
		}
	}
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}

// classifyKey returns the condition reason for a key's problem, or an empty string.
func (r *backupReconciler) classifyKey(key v1alpha1.KMSKeyStatus) string {
	switch {
	case !key.Exists && (key.LatestVersion > 0 || r.hasPredecessor()):
		return reasonKeyMissing
	case !key.Exists:
		return reasonKeyNotCreated
	case key.LostVersion > 0:
		return reasonKeyVersionLost
	case key.BackupPendingSince == nil:
		return ""
	case r.now().Sub(key.BackupPendingSince.Time) > keyBackupDeadline:
		return reasonKeyNotBackedUp
	}
	return reasonKeyBackupPending
}

// hasPredecessor reports whether an earlier cluster may have held the keys: this one was restored,
// or it shares its location with backups that the user did not choose to ignore.
func (r *backupReconciler) hasPredecessor() bool {
	c := r.cluster
	hasOtherBackups := c.Status.LastSnapshot != nil && len(c.Status.LastSnapshot.OtherClusterIDs) > 0
	return c.Status.Restore != nil || hasOtherBackups && c.Spec.Init.IgnoreBackupsUpTo == ""
}
