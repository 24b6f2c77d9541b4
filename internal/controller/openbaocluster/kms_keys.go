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
	"github.com/baokms/baokms/internal/policy"
)

const (
	// keyBackupDeadline is the providers' default rotation.activationDelay, after which they may
	// encrypt with a new key version.
	keyBackupDeadline = 2 * time.Minute
	// keyPollInterval leaves most of that time for the snapshot Job.
	keyPollInterval = 30 * time.Second
)

// annotationAcceptKeyLoss on an OpenBaoCluster declares that the lost versions of some keys are not
// needed. Its value is a comma-separated list of MOUNTPATH/KEYNAME. The controller removes it once the
// status and a snapshot record the decision, so that it does not cover a later loss.
const annotationAcceptKeyLoss = "kms.baokms.io/accept-key-loss"

// keysPolicyName is the policy that lets the controller and snapshot Jobs read key metadata.
const keysPolicyName = "baokms-kms-keys"

// listKeyMounts returns the mounts that the keys policy covers: the default one and those of keys.
func listKeyMounts(keys []v1alpha1.KMSKey) []string {
	mounts := []string{policy.DefaultMount}
	for _, key := range keys {
		mounts = append(mounts, key.MountPath)
	}
	slices.Sort(mounts) // Reordering spec.kmsKeys must not require a new approval.
	return slices.Compact(mounts)
}

// renderKeysPolicy names each mount, because a wildcard would also match secrets in other engines.
func renderKeysPolicy(keys []v1alpha1.KMSKey) string {
	rule := func(path, capability string) string {
		return fmt.Sprintf("path %s {\n  capabilities = [%q]\n}\n", render.QuoteHCL(path), capability)
	}
	blocks := []string{rule("sys/mounts", "read"), rule("sys/namespaces", "list")}
	for _, mount := range listKeyMounts(keys) {
		blocks = append(blocks, rule(mount+"/keys", "list"), rule(snapshot.KeyPath(mount, "+"), "read"))
	}
	return strings.Join(blocks, "\n")
}

// keyObservation is the result of reading the Transit keys.
type keyObservation struct {
	// versions maps the path of each key that could be read to its versions, which are empty if it does
	// not exist.
	versions map[string][]snapshot.KeyVersion
	// paths lists the keys to track, in the order of status.kmsKeys.
	paths []string
	// untracked describes the keys whose new versions trigger no snapshot.
	untracked []string
	// err is the first error. It leaves out some keys.
	err error
}

// latestDigests returns what a snapshot that starts now would report in its KeyDigests.
func (o keyObservation) latestDigests() []string {
	var digests []string
	for _, path := range o.paths {
		if versions := o.versions[path]; len(versions) > 0 {
			digests = append(digests, versions[len(versions)-1].Digest())
		}
	}
	return digests
}

// differsFrom reports whether a key was created, rotated, replaced or deleted since a snapshot.
func (o keyObservation) differsFrom(last *v1alpha1.SnapshotStatus) bool {
	latest := o.latestDigests()
	isNew := func(digest string) bool { return !slices.Contains(last.KeyDigests, digest) }
	return slices.ContainsFunc(latest, isNew) || o.err == nil && len(latest) < len(last.KeyDigests)
}

func keyStatusPath(key v1alpha1.KMSKeyStatus) string {
	return snapshot.KeyPath(key.MountPath, key.KeyName)
}

// listAcceptedLosses returns the paths of the keys in annotationAcceptKeyLoss. A paused cluster has
// none, because it takes no snapshot that could record them.
func listAcceptedLosses(c *v1alpha1.OpenBaoCluster) []string {
	if c.Spec.Paused {
		return nil
	}
	var paths []string
	for name := range strings.SplitSeq(c.Annotations[annotationAcceptKeyLoss], ",") {
		if i := strings.LastIndex(name, "/"); i > 0 {
			paths = append(paths, snapshot.KeyPath(strings.TrimSpace(name[:i]), name[i+1:]))
		}
	}
	return paths
}

// observeKeys reads the keys in spec.kmsKeys and, if snapshots are enabled, all other Transit keys.
func (r *backupReconciler) observeKeys(ctx context.Context, leader *api.Client) keyObservation {
	o := keyObservation{versions: map[string][]snapshot.KeyVersion{}}
	for _, key := range r.cluster.Spec.KMSKeys {
		o.paths = append(o.paths, render.KeyPath(key))
	}
	if r.cluster.Spec.Snapshots != nil {
		var list snapshot.KeyList
		list, o.err = snapshot.ListKeys(ctx, leader, o.paths)
		o.paths = list.Paths[:min(len(list.Paths), snapshot.MaxTrackedKeys)]
		for _, mount := range list.UnlistedMounts {
			o.untracked = append(o.untracked, "the keys in mount "+mount)
		}
		switch namespaces, err := snapshot.ListOtherNamespaces(ctx, leader, o.paths); {
		case err != nil: // This must not keep the cluster from being Ready, as o.err would.
			o.untracked = append(o.untracked, "the keys in any namespaces, which cannot be listed")
		case len(namespaces) > 0:
			o.untracked = append(o.untracked, "the keys in namespace "+formatNames(namespaces))
		}
		if excess := len(list.Paths) - len(o.paths); excess > 0 {
			o.untracked = append(o.untracked, fmt.Sprintf("%d keys beyond the limit of %d", excess, snapshot.MaxTrackedKeys))
		}
		// A key that is no longer listed may have been deleted.
		for _, key := range r.cluster.Status.KMSKeys {
			isReadable := slices.Contains(listKeyMounts(r.cluster.Spec.KMSKeys), key.MountPath)
			if path := keyStatusPath(key); key.LatestVersion > 0 && isReadable && !slices.Contains(list.Paths, path) {
				o.paths = append(o.paths, path)
			}
		}
	}
	for _, path := range o.paths {
		versions, err := snapshot.ReadKeyVersions(ctx, leader, path)
		o.err = cmp.Or(o.err, err)
		if err == nil {
			o.versions[path] = versions
		} else if !isUnauthorized(err) { // A key that awaits approval must not delay the backup of the others.
			break
		}
	}
	return o
}

// reconcileKMSKeys reads the keys and sets status.kmsKeys and the KMSKeysReady condition.
func (r *backupReconciler) reconcileKMSKeys(ctx context.Context, leader *api.Client) keyObservation {
	c := r.cluster
	if len(c.Spec.KMSKeys) == 0 && c.Spec.Snapshots == nil {
		c.Status.KMSKeys = nil
		r.removeCondition(v1alpha1.ConditionKMSKeysReady)
		return keyObservation{}
	}
	r.requeueWithin(keyPollInterval)
	observed, accepted := r.observeKeys(ctx, leader), listAcceptedLosses(c)
	var statuses []v1alpha1.KMSKeyStatus
	for _, path := range observed.paths {
		status := r.findKeyStatus(path)
		versions, wasRead := observed.versions[path]
		if slices.Contains(accepted, path) && len(versions) == 0 {
			status = v1alpha1.KMSKeyStatus{MountPath: status.MountPath, KeyName: status.KeyName}
		} else if slices.Contains(accepted, path) {
			status.VersionCreated = ""
		}
		if wasRead {
			status = r.withBackupState(withKeyVersions(status, versions), versions)
		}
		isInSpec := slices.Contains(c.Spec.KMSKeys, v1alpha1.KMSKey{MountPath: status.MountPath, KeyName: status.KeyName})
		if isInSpec || status.LatestVersion > 0 {
			statuses = append(statuses, status)
		}
	}
	c.Status.KMSKeys = statuses
	r.setKeysCondition(observed)
	return observed
}

// findKeyStatus returns the recorded status of a key, or that of a key that was never found.
func (r *backupReconciler) findKeyStatus(path string) v1alpha1.KMSKeyStatus {
	for _, status := range r.cluster.Status.KMSKeys {
		if keyStatusPath(status) == path {
			return status
		}
	}
	mount, name := snapshot.SplitKeyPath(path)
	return v1alpha1.KMSKeyStatus{MountPath: mount, KeyName: name}
}

// withKeyVersions compares a key's versions with the newest one that was observed earlier. That covers
// the time until a snapshot has compared them with the backups, and versions that have no backup.
func withKeyVersions(status v1alpha1.KMSKeyStatus, versions []snapshot.KeyVersion) v1alpha1.KMSKeyStatus {
	recorded := snapshot.KeyVersion{
		Path: keyStatusPath(status), Version: cmp.Or(status.LostVersion, status.LatestVersion), Created: status.VersionCreated,
	}
	status.Exists, status.LostVersion = len(versions) > 0, 0
	if status.Exists {
		latest := versions[len(versions)-1]
		status.LatestVersion, status.VersionCreated = latest.Version, latest.Created
	}
	if recorded.Created != "" && recorded.IsLostFrom(versions) {
		status.LostVersion, status.VersionCreated = recorded.Version, recorded.Created
	}
	return status
}

// withBackupState compares a key's latest version with the last snapshot.
func (r *backupReconciler) withBackupState(status v1alpha1.KMSKeyStatus, versions []snapshot.KeyVersion) v1alpha1.KMSKeyStatus {
	switch last := r.cluster.Status.LastSnapshot; {
	case r.cluster.Spec.Snapshots == nil:
		status.BackedUpVersion, status.BackupPendingSince = 0, nil
	case len(versions) == 0:
		status.BackupPendingSince = nil
	case last != nil && slices.Contains(last.KeyDigests, versions[len(versions)-1].Digest()):
		status.BackedUpVersion, status.BackupPendingSince = status.LatestVersion, nil
	default:
		if status.BackedUpVersion >= status.LatestVersion { // The key was replaced, or its backup is gone.
			status.BackedUpVersion = 0
		}
		status.BackupPendingSince = cmp.Or(status.BackupPendingSince, new(metav1.NewTime(r.now())))
	}
	return status
}

// setKeysCondition reports the most severe problem with the keys.
func (r *backupReconciler) setKeysCondition(observed keyObservation) {
	const condition = v1alpha1.ConditionKMSKeysReady
	keys := map[string][]string{}
	for _, key := range r.cluster.Status.KMSKeys {
		if _, wasRead := observed.versions[keyStatusPath(key)]; wasRead || key.LatestVersion > 0 {
			reason := r.classifyKey(key)
			keys[reason] = append(keys[reason], key.MountPath+"/"+key.KeyName)
		}
	}
	last, evidence := r.cluster.Status.LastSnapshot, ""
	lost := slices.Concat(keys[reasonKeyMissing], keys[reasonKeyVersionLost])
	if last != nil && last.KeyLoss != nil {
		loss := last.KeyLoss
		name := loss.MountPath + "/" + loss.KeyName
		evidence = fmt.Sprintf(" Backup %s has version %d of %s.", loss.File, loss.Version, name)
		if !slices.Contains(lost, name) {
			lost = append(lost, name)
		}
	}
	switch {
	case len(keys[reasonKeyMissing]) > 0:
		r.markFalse(condition, reasonKeyMissing,
			"Keys are missing from OpenBao: %s.%s Data that they encrypted is unreadable until you restore a backup; see "+
				"docs/openbao/restore.md. A soft-deleted key only needs a write to its soft-delete-restore endpoint. "+
				"Create a key only if no provider has used it. %s",
			formatNames(keys[reasonKeyMissing]), evidence, r.explainAcceptance(keys[reasonKeyMissing]))
	case len(lost) > 0:
		r.markFalse(condition, reasonKeyVersionLost,
			"Keys have lost versions: %s.%s Data that those versions encrypted is unreadable until you restore a backup that "+
				"has them; see docs/openbao/restore.md. Do not rotate these keys. %s", formatNames(lost), evidence, r.explainAcceptance(lost))
	case len(keys[reasonKeyNotBackedUp]) > 0:
		r.markFalse(condition, reasonKeyNotBackedUp, "Providers may be using key versions that have no backup: %s. Check the "+
			"SnapshotsReady condition and the snapshot Jobs; see docs/openbao/backup.md.", formatNames(keys[reasonKeyNotBackedUp]))
	case observed.err != nil:
		r.setCondition(condition, metav1.ConditionUnknown, reasonKeysUnreadable,
			"Some keys cannot be listed or read, so their new versions trigger no snapshot: %s. If access is denied, "+
				"policy %s must allow it; see docs/openbao/backup.md.", formatError(observed.err), keysPolicyName)
	case r.isAwaitingComparison(keys):
		r.markFalse(condition, reasonCheckingBackups, "Waiting for the first snapshot, which compares the keys with the existing backups.")
	case len(keys[reasonKeyBackupPending]) > 0:
		r.markFalse(condition, reasonKeyBackupPending, "Waiting for a snapshot of the latest version of %s.",
			formatNames(keys[reasonKeyBackupPending]))
	case len(observed.untracked) > 0:
		r.setCondition(condition, metav1.ConditionUnknown, reasonKeysNotTracked,
			"Only scheduled snapshots back up %s, and their loss is not reported. Add the keys that providers use to "+
				"spec.kmsKeys; see docs/openbao/backup.md.", formatNames(observed.untracked))
	case len(keys[reasonKeyNotCreated]) > 0:
		r.markFalse(condition, reasonKeyNotCreated, "Keys have not been created yet: %s. See docs/install/init.md.",
			formatNames(keys[reasonKeyNotCreated]))
	case r.cluster.Spec.Snapshots == nil:
		r.markTrue(condition, reasonKeysExist, "The keys in spec.kmsKeys exist. They are not backed up, because spec.snapshots is unset.")
	default:
		r.markTrue(condition, reasonKeysBackedUp, "The latest version of each Transit key is backed up.")
	}
}

// isAwaitingComparison reports whether only the first snapshot can show that no version is lost. keys holds
// the names for each result of classifyKey.
func (r *backupReconciler) isAwaitingComparison(keys map[string][]string) bool {
	c := r.cluster
	if c.Spec.Snapshots == nil || c.Status.LastSnapshot != nil {
		return false
	}
	return len(keys[reasonKeyBackupPending]) > 0 || len(keys[reasonKeyNotCreated]) > 0 && c.Status.Restore != nil
}

func (r *backupReconciler) explainAcceptance(names []string) string {
	return fmt.Sprintf("If no data needs them, run `kubectl -n %s annotate openbaocluster %s %s=%s`.",
		r.cluster.Namespace, r.cluster.Name, annotationAcceptKeyLoss, strings.Join(names[:min(len(names), maxNames)], ","))
}

// maxNames is the number of keys that a message names.
const maxNames = 5

func formatNames(names []string) string {
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}

// classifyKey returns the condition reason for a key's problem, or an empty string.
func (r *backupReconciler) classifyKey(key v1alpha1.KMSKeyStatus) string {
	switch {
	case !key.Exists && (key.LatestVersion > 0 || isLostFromBackups(key, r.cluster.Status.LastSnapshot)):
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

func isLostFromBackups(key v1alpha1.KMSKeyStatus, last *v1alpha1.SnapshotStatus) bool {
	return last != nil && last.KeyLoss != nil && last.KeyLoss.MountPath == key.MountPath && last.KeyLoss.KeyName == key.KeyName
}
