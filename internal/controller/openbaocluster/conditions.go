package openbaocluster

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
)

// Condition reasons of an OpenBaoCluster. docs/openbao.md documents each one.
const (
	reasonReady      = "Ready"
	reasonPaused     = "Paused"
	reasonFailed     = "Failed"
	reasonAsExpected = "AsExpected"
	reasonPending    = "Pending"

	reasonProgressDeadlineExceeded = "ProgressDeadlineExceeded"
	reasonRolledOut                = "RolledOut"
	reasonVersionMismatch          = "VersionMismatch"
	reasonLeaderTransferFailed     = "LeaderTransferFailed"
	reasonForeignNode              = "ForeignNode"

	reasonCertificateValid  = "CertificateValid"
	reasonSecretMissing     = "SecretMissing"
	reasonSecretInvalid     = "SecretInvalid"
	reasonCARotationPending = "CARotationPending"

	reasonInitialized            = "Initialized"
	reasonInitializing           = "Initializing"
	reasonInitializationFailed   = "InitializationFailed"
	reasonVolumesUninitialized   = "VolumesUninitialized"
	reasonSpecInvalid            = "SpecInvalid"
	reasonStorageClassMissing    = "StorageClassMissing"
	reasonDataLost               = "DataLost"
	reasonRootTokenLost          = "RootTokenLost"
	reasonOwnershipConflict      = "OwnershipConflict"
	reasonCircularDependency     = "CircularDependency"
	reasonHasLeader              = "HasLeader"
	reasonNoLeader               = "NoLeader"
	reasonServiceUnreachable     = "ServiceUnreachable"
	reasonControllerUnauthorized = "ControllerUnauthorized"
	reasonVotersHealthy          = "AllVotersHealthy"
	reasonVotersMissing          = "VotersMissing"
	reasonReplicasMissing        = "ReadReplicasMissing"
	reasonProgressing            = "Progressing"
	reasonUpgradeBlocked         = "UpgradeBlocked"
	reasonPoliciesVerified       = "PoliciesVerified"
	reasonPoliciesNotVerified    = "PoliciesNotVerified"
	reasonApprovalMissing        = "ApprovalMissing"
	reasonSnapshotSucceeded      = "SnapshotSucceeded"
	reasonSnapshotFailed         = "SnapshotFailed"
	reasonSnapshotMissing        = "SnapshotMissing"
	reasonSnapshotOverdue        = "SnapshotOverdue"
	reasonNoSnapshot             = "NoSnapshotYet"
	reasonVolumesReady           = "VolumesReady"
	reasonResizing               = "Resizing"
	reasonResizeFailed           = "ResizeFailed"
	reasonVolumeDeleted          = "VolumeDeleted"
	reasonObjectTerminating      = "ObjectTerminating"
	reasonReferenceMissing       = "ReferenceMissing"
)

// Condition reasons of backups, restores and KMS keys.
const (
	reasonCheckingBackups   = "CheckingBackups"
	reasonRestoring         = "Restoring"
	reasonKeysBackedUp      = "KeysBackedUp"
	reasonKeysExist         = "KeysExist"
	reasonKeyNotCreated     = "KeyNotCreated"
	reasonKeyBackupPending  = "KeyBackupPending"
	reasonKeysUnreadable    = "KeysUnreadable"
	reasonKeysNotTracked    = "KeysNotTracked"
	reasonStoreUnavailable  = "StoreUnavailable"
	reasonStoreAccessDenied = "StoreAccessDenied"
	reasonStoreFull         = "StoreFull"
	reasonBackupCorrupt     = "BackupCorrupt"
	reasonBackupsExist      = "BackupsExist"
	reasonBackupsDiverged   = "BackupsDiverged"
	reasonSealKeyMissing    = "SealKeyMissing"
	reasonBackupNotFound    = "BackupNotFound"
	reasonBackupCheckFailed = "BackupCheckFailed"
	reasonRestoreFailed     = "RestoreFailed"
	reasonKeyMissing        = "KeyMissing"
	reasonKeyVersionLost    = "KeyVersionLost"
	reasonKeyNotBackedUp    = "KeyNotBackedUp"
)

// requiredConditions are present on every cluster, in addition to Ready and Degraded.
var requiredConditions = []string{v1alpha1.ConditionTLSReady, v1alpha1.ConditionInitialized, v1alpha1.ConditionAvailable,
	v1alpha1.ConditionRaftHealthy, v1alpha1.ConditionStorageReady}

// findCondition returns the condition of the given type. Its Status is empty if it is not set.
func findCondition(conditions []metav1.Condition, conditionType string) metav1.Condition {
	if c := meta.FindStatusCondition(conditions, conditionType); c != nil {
		return *c
	}
	return metav1.Condition{Type: conditionType}
}

func (sc *clusterScope) setCondition(conditionType string, status metav1.ConditionStatus, reason, format string, args ...any) {
	message := abbreviate(fmt.Sprintf(format, args...), maxConditionBytes)
	meta.SetStatusCondition(&sc.cluster.Status.Conditions, metav1.Condition{
		Type: conditionType, Status: status, Reason: reason, Message: message, ObservedGeneration: sc.cluster.Generation,
	})
}

func (sc *clusterScope) removeCondition(conditionType string) {
	meta.RemoveStatusCondition(&sc.cluster.Status.Conditions, conditionType)
}

func (sc *clusterScope) markTrue(conditionType, reason, format string, args ...any) {
	sc.setCondition(conditionType, metav1.ConditionTrue, reason, format, args...)
}

func (sc *clusterScope) markFalse(conditionType, reason, format string, args ...any) {
	sc.setCondition(conditionType, metav1.ConditionFalse, reason, format, args...)
}

// statusSummarizer condenses the results of the steps into the conditions that users watch.
type statusSummarizer struct {
	*clusterScope
	observed       observedState
	dependents     dependentNodes
	upgradeBlocked error
}

func newStatusSummarizer(
	sc *clusterScope, observed observedState, dependents dependentNodes, upgradeBlocked error,
) *statusSummarizer {
	return &statusSummarizer{clusterScope: sc, observed: observed, dependents: dependents, upgradeBlocked: upgradeBlocked}
}

// summarize derives the Degraded and Ready conditions from the conditions that the steps set
// and from the error that they returned.
func (s *statusSummarizer) summarize(reconcileErr error) {
	status := &s.cluster.Status
	status.ObservedGeneration = s.cluster.Generation
	status.ClusterID = cmp.Or(s.observed.clusterID, status.ClusterID)
	for _, conditionType := range requiredConditions {
		if findCondition(status.Conditions, conditionType).Status == "" {
			s.setCondition(conditionType, metav1.ConditionUnknown, reasonPending, "The controller has not evaluated this condition yet.")
		}
	}
	worst := mostSevereCondition(status.Conditions)
	s.setDegradedCondition(reconcileErr)
	s.setReadyCondition(worst, reconcileErr)
}

// mostSevereCondition returns the first step condition that requires manual intervention, otherwise
// the first that is not True, otherwise the zero value.
func mostSevereCondition(conditions []metav1.Condition) metav1.Condition {
	var worst metav1.Condition
	for _, c := range conditions {
		switch {
		case c.Type == v1alpha1.ConditionReady, c.Type == v1alpha1.ConditionDegraded:
		case c.Reason == reasonKeyNotCreated: // Administrators create the keys after the cluster is Ready.
		case c.Reason == reasonKeysNotTracked: // Other applications may have Transit mounts of their own.
		case c.Reason == reasonKeyBackupPending: // This becomes KeyNotBackedUp after keyBackupDeadline.
		case c.Type == v1alpha1.ConditionSnapshotsReady && c.Status == metav1.ConditionUnknown: // No snapshot has been taken yet.
		case c.Status == metav1.ConditionFalse && requiresIntervention[c.Reason]:
			return c
		case c.Status != metav1.ConditionTrue && worst.Type == "":
			worst = c
		}
	}
	return worst
}

// problem is a cause of the Degraded condition.
type problem struct{ reason, message string }

// setDegradedCondition takes its reason from the most severe problem, and describes all of them.
func (s *statusSummarizer) setDegradedCondition(reconcileErr error) {
	problems := s.listProblems(reconcileErr)
	if len(problems) == 0 {
		s.markFalse(v1alpha1.ConditionDegraded, reasonAsExpected, "No manual intervention is required.")
		return
	}
	message := problems[0].message
	for _, p := range problems[1:] {
		message = fmt.Sprintf("%s. Also %s: %s", strings.TrimSuffix(message, "."), p.reason, p.message)
	}
	s.markTrue(v1alpha1.ConditionDegraded, problems[0].reason, "%s", message)
}

// listProblems returns everything that requires manual intervention, starting with the most severe.
func (s *statusSummarizer) listProblems(reconcileErr error) []problem {
	var problems []problem
	if reconcileErr != nil {
		problems = append(problems, problem{reasonFailed, formatError(reconcileErr)})
	}
	for _, c := range s.cluster.Status.Conditions {
		isOutage := c.Type == v1alpha1.ConditionAvailable && c.Status == metav1.ConditionFalse &&
			s.now().Sub(c.LastTransitionTime.Time) > electionGracePeriod
		if isWaiting(c) && (requiresIntervention[c.Reason] || isOutage) {
			problems = append(problems, problem{c.Reason, c.Message})
		}
	}
	if s.upgradeBlocked != nil {
		problems = append(problems, problem{reasonUpgradeBlocked, capitalize(s.upgradeBlocked.Error()) + "."})
	}
	if stalled := s.findStalledCondition(); stalled != nil && len(problems) == 0 { // Any other problem is the likely cause.
		problems = append(problems, s.describeStalled(stalled))
	}
	switch previous := findCondition(s.cluster.Status.Conditions, v1alpha1.ConditionDegraded); {
	case len(s.dependents.names) > 0:
		problems = append(problems, problem{reasonCircularDependency, fmt.Sprintf(
			"This OpenBao stores the KMS keys of the Kubernetes cluster that hosts it: the provider on %s uses "+
				"it. After a full outage, neither could start without the other. Move this OpenBao to another "+
				"cluster, or configure the provider to use a different OpenBao.",
			strings.Join(s.dependents.names, ", "))})
	case !s.dependents.known && previous.Reason == reasonCircularDependency:
		// Keep the warning until the node reports can be read again.
		problems = append(problems, problem{previous.Reason, previous.Message})
	}
	return problems
}

// setReadyCondition sets Ready and shortens the requeue interval while the cluster is converging.
func (s *statusSummarizer) setReadyCondition(worst metav1.Condition, reconcileErr error) {
	c := s.cluster
	switch {
	case c.Spec.Paused:
		s.markFalse(v1alpha1.ConditionReady, reasonPaused,
			"Reconciliation, including certificate renewal, is paused. Unset spec.paused to resume it.")
	case reconcileErr != nil:
		s.markFalse(v1alpha1.ConditionReady, reasonFailed, "%s", formatError(reconcileErr))
	case worst.Type != "":
		s.markFalse(v1alpha1.ConditionReady, worst.Reason, "%s", worst.Message)
		// Back off, because a long-lasting problem probably needs an external fix.
		notReadyFor := s.now().Sub(s.observed.lastProgressTime(findCondition(c.Status.Conditions, v1alpha1.ConditionReady)))
		s.requeueAfter = max(pollInterval, min(notReadyFor/10, resyncInterval/2))
	case s.writer.Changed || s.observed.voters != nil && !isStatusCurrent(s.observed.voters):
		s.requeueSoon()
		s.markFalse(v1alpha1.ConditionReady, reasonProgressing, "Waiting for the applied changes to take effect.")
	case c.Status.Upgrade != nil:
		s.markFalse(v1alpha1.ConditionReady, reasonProgressing, "An upgrade is in progress; see status.upgrade.")
	default:
		s.markTrue(v1alpha1.ConditionReady, reasonReady, "OpenBao %s is ready: %s voters are healthy.", c.Status.Version, c.Status.Summary)
	}
}

// electionGracePeriod is how long a cluster may be unavailable, as during an election, before it becomes
// Degraded.
const electionGracePeriod = 2 * time.Minute

// requiresIntervention contains the reasons that the controller cannot resolve by itself.
var requiresIntervention = map[string]bool{
	reasonSealKeyChanged:         true,
	reasonSealKeyInUse:           true,
	reasonSealTypeChanged:        true,
	reasonCAExpiring:             true,
	reasonDrillFailed:            true,
	reasonSecretMissing:          true,
	reasonSecretInvalid:          true,
	reasonStorageClassMissing:    true,
	reasonSpecInvalid:            true,
	reasonInitializationFailed:   true,
	reasonVolumesUninitialized:   true,
	reasonVersionMismatch:        true,
	reasonLeaderTransferFailed:   true,
	reasonForeignNode:            true,
	reasonStoreUnavailable:       true,
	reasonStoreAccessDenied:      true,
	reasonStoreFull:              true,
	reasonBackupCorrupt:          true,
	reasonBackupsExist:           true,
	reasonBackupsDiverged:        true,
	reasonSealKeyMissing:         true,
	reasonBackupNotFound:         true,
	reasonBackupCheckFailed:      true,
	reasonRestoreFailed:          true,
	reasonKeyMissing:             true,
	reasonKeyVersionLost:         true,
	reasonKeyNotBackedUp:         true,
	reasonDataLost:               true,
	reasonRootTokenLost:          true,
	reasonOwnershipConflict:      true,
	reasonControllerUnauthorized: true,
	reasonResizeFailed:           true,
	reasonVolumeDeleted:          true,
	reasonObjectTerminating:      true,
	reasonReferenceMissing:       true,
	reasonPoliciesNotVerified:    true,
	reasonApprovalMissing:        true,
	reasonSnapshotFailed:         true,
}
