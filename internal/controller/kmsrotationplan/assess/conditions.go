package assess

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
)

// A rule tests for one reason of a condition. It returns an empty message if it does not match.
type rule func(*evaluation) (reason, message string)

// conditionRules defines every condition except the health conditions, in status order. The first
// matching step determines a condition. If several rules in that step match, the first supplies the
// reason and their messages are concatenated.
var conditionRules = []struct {
	name     string
	evaluate func(*evaluation) conditionResult
}{
	{v1alpha1.ConditionNodesReporting, firstMatch(
		unknownIf(noNodes),
		falseIf(invalidReports),
		trueIf(allReporting),
	)},
	{v1alpha1.ConditionConverged, firstMatch(
		unknownIf(noNodes),
		falseIf(notConvergedRules...),
		trueIf(allAgree),
	)},
	{v1alpha1.ConditionAPIServersAgree, apiServersAgree},
	{v1alpha1.ConditionRewriteSafe, firstMatch(
		unknownIf(noNodes),
		settleBlocker,
		falseIf(settleTimePending),
		trueIf(settleTimeElapsed),
	)},
	{v1alpha1.ConditionRewritten, firstMatch(
		unknownIf(noNodes),
		falseIf(migrationsUnreadable),
		falseIf(rewriteFailed, invalidResources, spaceCheckFailed, rewriteInProgress),
		trueIf(rewriteVerified),
		unknownIf(rewriteUnverified),
		unknownIf(noOlderVersions),
		falseIf(rewriteNotSafe),
		falseIf(remoteCluster),
		falseIf(noMigrationAPI),
		falseIf(decryptionRules...),
		falseIf(encryptionUnconfirmed),
		falseIf(readinessUnknown),
		falseIf(resourcesUnverified),
	)},
	{v1alpha1.ConditionPreflightPassed, firstMatch(
		unknownIf(noNodes),
		falseIf(checksFailed),
		unknownIf(nodesNotReporting),
		unknownIf(checksUnknown),
		trueIf(passedWithWarnings),
		trueIf(allPassed),
	)},
	{v1alpha1.ConditionRetired, firstMatch(
		falseIf(retirementRejected),
		falseIf(approvedButNotApplied),
		falseIf(versionsReturned),
		unknownIf(registriesUnknown),
		trueIf(allApplied),
	)},
	{v1alpha1.ConditionMinimumSafe, firstMatch(
		falseIf(conflictRules...),
		falseIf(decryptionRules...),
		falseIf(appliedWithoutApproval),
		falseIf(versionsRetained),
		falseIf(retirementRejected),
		unknownIf(registriesUnknown),
		falseIf(nothingRetired),
		unknownIf(nodesNotReady),
		unknownIf(rewriteChecksFailed, apiServerNotReady),
		unknownIf(otherProvidersFound),
		trueIf(versionsRetired),
	)},
}

var (
	// notConvergedRules detect nodes that have not converged.
	notConvergedRules = []rule{nodesNotReporting, nodesNotReady, rotationPending, keysDiffer}
	// apiServerMismatchRules detect API servers whose writes a rewrite could miss.
	apiServerMismatchRules = []rule{plaintextWrites, providerUnused, otherKeyInUse, configurationsDiffer}
	// apiServersAgree evaluates the APIServersAgree condition, which migrations also depend on.
	apiServersAgree = firstMatch(
		unknownIf(noNodes),
		falseIf(apiServerMismatchRules...),
		unknownIf(notConverged),
		falseIf(rewriteChecksFailed),
		unknownIf(metricsUnavailable),
		unknownIf(duplicateAPIServer),
		unknownIf(unattributedPlaintext),
		unknownIf(noEncryptedWrites),
		trueIf(activeKeyInUse),
	)
	// decryptionRules detect objects that cannot be read.
	decryptionRules = []rule{decryptionRefused, decryptionFailed}
	// conflictRules block rewriting and applying a retirement, regardless of any existing approval.
	conflictRules = []rule{nodesDiverged, unexpectedNodes, keyVersionRegressed}
	// settleBlocker returns the first result that stops the settle timer.
	settleBlocker = firstMatch(falseIf(nodesDiverged), falseIf(unexpectedNodes), falseIf(keyVersionRegressed),
		falseIf(notConverged), falseIf(checksFailed), falseIf(rewriteChecksFailed, migrationUnchecked), falseIf(apiServerMismatchRules...))
)

// conditionResult is the status, reason and message of a condition. The zero value means no match.
type conditionResult struct {
	status          metav1.ConditionStatus
	reason, message string
}

func (r conditionResult) matched() bool { return r.reason != "" }

// firstMatch returns a function that yields the result of the first matching step.
func firstMatch(steps ...func(*evaluation) conditionResult) func(*evaluation) conditionResult {
	return func(e *evaluation) conditionResult {
		for _, step := range steps {
			if v := step(e); v.matched() {
				return v
			}
		}
		return conditionResult{}
	}
}

func trueIf(rules ...rule) func(*evaluation) conditionResult {
	return statusIf(metav1.ConditionTrue, rules)
}
func falseIf(rules ...rule) func(*evaluation) conditionResult {
	return statusIf(metav1.ConditionFalse, rules)
}
func unknownIf(rules ...rule) func(*evaluation) conditionResult {
	return statusIf(metav1.ConditionUnknown, rules)
}

func statusIf(status metav1.ConditionStatus, rules []rule) func(*evaluation) conditionResult {
	return func(e *evaluation) conditionResult {
		var v conditionResult
		for _, p := range rules {
			reason, message := p(e)
			switch {
			case message == "":
			case v.reason == "":
				v = conditionResult{status, reason, message}
			default:
				v.message = joinSentences(v.message, message)
			}
		}
		return v
	}
}

// Reasons of conditions and of the next step. A health condition with nothing to report uses the
// phase as its reason.
const (
	ReasonNoNodes           = "NoNodes"           // the plan's node set is empty
	ReasonNodesNotReporting = "NodesNotReporting" // a node has no valid report

	ReasonAllReporting    = "AllReporting"    // every node has a valid report
	ReasonReportsMissing  = "ReportsMissing"  // a node has no report, or an empty one
	ReasonReportsTooOld   = "ReportsTooOld"   // a report has reached reportMaxAge
	ReasonReportsUnusable = "ReportsUnusable" // a report has the wrong provider name or an implausible timestamp

	ReasonAllAgree        = "AllAgree"        // all nodes are ready, use the same key and have no pending version
	ReasonNodesNotReady   = "NodesNotReady"   // a provider reports that it is not ready
	ReasonRotationPending = "RotationPending" // a version is awaiting promotion on a node
	ReasonKeysDiffer      = "KeysDiffer"      // the nodes encrypt with different keys

	ReasonActiveKeyInUse        = "ActiveKeyInUse"        // every API server uses the nodes' active key
	ReasonPlaintextWrites       = "PlaintextWrites"       // an API server stores resources unencrypted
	ReasonProviderUnused        = "ProviderUnused"        // no API server polls a node's provider
	ReasonNoEncryptedWrites     = "NoEncryptedWrites"     // an API server has not written with the provider
	ReasonUnattributedPlaintext = "UnattributedPlaintext" // an API server wrote plaintext of unknown resources
	ReasonOtherKeyInUse         = "OtherKeyInUse"         // an API server uses a different key
	ReasonConfigurationsDiffer  = "ConfigurationsDiffer"  // the API servers have different EncryptionConfigurations
	ReasonMetricsUnavailable    = "MetricsUnavailable"    // an API server's metrics are unavailable
	ReasonDuplicateAPIServer    = "DuplicateAPIServer"    // two reporters read the same API server

	ReasonKMSCheckFailed    = "KMSCheckFailed"    // an API server's KMS health check fails
	ReasonAPIServerNotReady = "APIServerNotReady" // another readiness check of an API server fails
	ReasonReloadFailing     = "ReloadFailing"     // an API server rejects its changed EncryptionConfiguration
	ReasonDecryptionRefused = "DecryptionRefused" // data needs a version that is retired, blocked or lost
	ReasonDecryptionFailed  = "DecryptionFailed"  // a provider or an API server recently failed to decrypt

	ReasonSettled      = "Settled"      // continuously converged for settleTime
	ReasonSettling     = "Settling"     // converged for less than settleTime
	ReasonNotConverged = "NotConverged" // the nodes are not converged

	ReasonRewriteVerified      = "RewriteVerified"      // valid evidence confirms the rewrite
	ReasonRewriteUnverified    = "RewriteUnverified"    // the rewrite succeeded, but no scan confirms it
	ReasonRewriting            = "Rewriting"            // a migration is running
	ReasonMigrationPending     = "MigrationPending"     // Kubernetes has not started a migration
	ReasonNoOlderVersions      = "NoOlderVersions"      // the nodes retain only the active version
	ReasonRewriteFailed        = "RewriteFailed"        // a migration failed
	ReasonInvalidResources     = "InvalidResources"     // a requested resource cannot be rewritten
	ReasonInsufficientSpace    = "InsufficientSpace"    // the migrations could exceed etcd's quota
	ReasonEtcdSizeUnknown      = "EtcdSizeUnknown"      // the API server did not report the database size
	ReasonNotSafe              = "NotSafe"              // the rewrite is waiting for RewriteSafe
	ReasonRemoteCluster        = "RemoteCluster"        // the nodes belong to another cluster
	ReasonReadinessUnknown     = "ReadinessUnknown"     // the manager cannot read the API server's /readyz
	ReasonResourcesUnverified  = "ResourcesUnverified"  // no write shows that a resource is encrypted
	ReasonNoMigrationAPI       = "NoMigrationAPI"       // the StorageVersionMigration API is not served
	ReasonMigrationsUnreadable = "MigrationsUnreadable" // the manager cannot list StorageVersionMigrations

	ReasonAllPassed          = "AllPassed"          // every check passed on every node
	ReasonPassedWithWarnings = "PassedWithWarnings" // no check failed, but some have warnings
	ReasonChecksFailed       = "ChecksFailed"       // a check failed
	ReasonChecksUnknown      = "ChecksUnknown"      // no check failed, but some could not be evaluated

	ReasonApproved          = "Approved"          // the retirement is valid and not fully applied
	ReasonAllApplied        = "AllApplied"        // every node has applied the retirement
	ReasonAlreadyRetired    = "AlreadyRetired"    // the versions were retired before the manifest was applied
	ReasonVersionsReturned  = "VersionsReturned"  // a node retains a version of a completed retirement
	ReasonRetirementInvalid = "RetirementInvalid" // the retirement is malformed or was edited
	ReasonWrongCluster      = "WrongCluster"      // the retirement has another cluster's fingerprint
	ReasonKeyRotated        = "KeyRotated"        // a rotation interrupted the retirement
	ReasonPlanChanged       = "PlanChanged"       // a node changed, joined or left
	ReasonEtcdRestored      = "EtcdRestored"      // a scan has a revision that etcd has not reached
	ReasonApprovalLapsed    = "ApprovalLapsed"    // a lapsed retirement was applied again

	ReasonMinEncryptionVersionTooLow = "MinEncryptionVersionTooLow" // OpenBao allows encryption with old versions

	ReasonScanMissing          = "ScanMissing"          // the retirement has no scan of the nodes' etcd cluster
	ReasonScanIncomplete       = "ScanIncomplete"       // a scan's source might lack stored objects
	ReasonScanTooOld           = "ScanTooOld"           // a scan might predate a write with an old version
	ReasonAfterRevisionMissing = "AfterRevisionMissing" // a scan of another etcd cluster has no afterRevision
	ReasonActiveKeyNotFound    = "ActiveKeyNotFound"    // no scan found the active key in use
	ReasonOldVersionsInUse     = "OldVersionsInUse"     // live objects require a version being retired
	ReasonOldVersionsRetained  = "OldVersionsRetained"  // uncompacted revisions require a version being retired
	ReasonOldVersionsExcluded  = "OldVersionsExcluded"  // values outside a scan's prefix require a version being retired
	ReasonPlaintextFound       = "PlaintextFound"       // objects that should be encrypted are stored in plaintext
	ReasonUnknownKeyInUse      = "UnknownKeyInUse"      // objects require a key that is in no node's registry
	ReasonEncryptionUnknown    = "EncryptionUnknown"    // a scan found an unrecognized encryption format

	ReasonVersionsRetired     = "VersionsRetired"     // all nodes tolerate a raised min_decryption_version
	ReasonVersionsRetained    = "VersionsRetained"    // a raised minimum would make a node unhealthy
	ReasonNothingRetired      = "NothingRetired"      // all nodes retain version 1
	ReasonOtherProvidersFound = "OtherProvidersFound" // other providers' data requires old versions
	ReasonVersionsBlocked     = "VersionsBlocked"     // min_decryption_version blocks a retained version
	ReasonOldVersionsDecrypt  = "OldVersionsDecrypt"  // the nodes retain versions that could be retired

	ReasonWaitingForTime     = "WaitingForTime"     // the plan is expected to advance unattended
	ReasonWaitingForOperator = "WaitingForOperator" // the plan needs a routine manual step

	ReasonNodesDiverged          = "NodesDiverged"          // nodes cannot decrypt each other's data
	ReasonUnexpectedNodes        = "UnexpectedNodes"        // a node outside the plan reports the same provider
	ReasonKeyVersionRegressed    = "KeyVersionRegressed"    // a node uses a superseded key
	ReasonAppliedWithoutApproval = "AppliedWithoutApproval" // a node applied an unapproved retirement
)

// Reasons for skipping evaluation. They are set on every condition except Reconciling.
const (
	ReasonTooManyNodes    = "TooManyNodes"    // the selector matches more than MaxNodes
	ReasonStatusTooLarge  = "StatusTooLarge"  // the status exceeds the object size limit
	ReasonNodesUnreadable = "NodesUnreadable" // the manager cannot list Nodes for the selector
	ReasonSelectorInvalid = "SelectorInvalid" // the selector cannot be used
)

// Codes in status.nodes[].reasons for an invalid report or an unreachable provider. All other codes
// come from the provider; see docs/troubleshoot.md.
const (
	NodeReportMissing       = "report_missing"
	NodeReportEmpty         = "report_empty"
	NodeReportTooOld        = "report_too_old"
	NodeReportFromFuture    = "report_from_future"
	NodeReportOutdated      = "report_outdated"
	NodeReportOtherProvider = "report_of_other_provider"
	NodeProviderUnreachable = "provider_unreachable"
)
