package render

import (
	batchv1 "k8s.io/api/batch/v1"

	"github.com/baokms/baokms/api/v1alpha1"
)

// RoleRestore is both the role label and the OpenBao auth role of restore pods.
const RoleRestore = "restore"

const roleBackupCheck = "backup-check"

// BackupCheckJob returns the Job that must succeed before a cluster with spec.snapshots is
// initialized. The caller appends a suffix of up to ten characters to its name.
func BackupCheckJob(c *v1alpha1.OpenBaoCluster, image string) *batchv1.Job {
	spec := newStoreJobSpec(c, roleBackupCheck, image, "check-backups", selectionArgs(c))
	spec.BackoffLimit = new(int32(0)) // Report existing backups immediately. The controller retries.

	// Repeat the check if initialization is delayed.
	spec.TTLSecondsAfterFinished = new(int32(300))
	return newJob(c, c.Name+"-check-", roleBackupCheck, spec)
}

// RestoreJob returns the Job that restores spec.init.restore into pod 0. The caller appends a suffix
// of up to ten characters to its name.
func RestoreJob(c *v1alpha1.OpenBaoCluster, image, audience string) *batchv1.Job {
	spec := newStoreJobSpec(c, RoleRestore, image, "restore", selectionArgs(c))
	// The client Service has no endpoints until the restore is complete.
	addOpenBaoAccess(c, &spec.Template, PodHost(c, PodName(c, 0)), audience)
	return newJob(c, c.Name+"-restore-", RoleRestore, spec)
}

func selectionArgs(c *v1alpha1.OpenBaoCluster) []string {
	args := []string{"--ignore-up-to=" + c.Spec.Init.IgnoreBackupsUpTo}
	if restore := c.Spec.Init.Restore; restore != nil {
		args = append(args, "--openbao-cluster-id="+restore.ClusterID, "--snapshot="+restore.Snapshot, "--openbao-version="+c.Spec.Version)
		args = append(args, sealKeyArgs(c.Spec.Seal.Static)...)
	}
	return args
}

func sealKeyArgs(static *v1alpha1.StaticSeal) []string {
	if static == nil {
		return nil
	}
	args := []string{"--seal-key-id=" + static.Key}
	if static.PreviousKey != "" {
		args = append(args, "--seal-key-id="+static.PreviousKey)
	}
	return args
}
