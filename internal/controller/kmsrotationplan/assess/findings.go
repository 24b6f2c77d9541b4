package assess

import (
	"slices"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/health"
)

// This file turns the findings of package health into rules and steps.

// managerAPIServer stands for Migrator.Readiness among the nodes of a finding. It is not a valid
// node name.
const managerAPIServer = "the manager's endpoint"

// failureGracePeriod is the grace period for failed decryptions. Reports show a failure for
// report.FailureWindow after it has ended.
const failureGracePeriod = gracePeriod + report.FailureWindow

// assessHealth evaluates the valid reports, and a failed readiness check that the manager observed.
func (e *evaluation) assessHealth() health.Assessment {
	var facts health.Facts
	for _, n := range e.nodes {
		facts.Nodes = append(facts.Nodes, n.facts)
	}
	if r := e.migrator.Readiness; r != nil && len(r.FailedChecks) > 0 {
		facts.Nodes = append(facts.Nodes, health.Node{Name: managerAPIServer, Readiness: r})
	}
	return health.Assess(facts)
}

// describeFinding returns the message and the remedy of a finding as sentences.
func describeFinding(f health.Finding) string {
	return joinSentences(health.FormatSentence(sanitizeText(f.Message())), health.FormatSentence(f.NextStep()))
}

// describeFindings describes the findings of a with one of the given reasons, or returns "".
func describeFindings(a health.Assessment, reasons ...health.Reason) string {
	var descriptions []string
	for _, f := range a.Findings {
		if slices.Contains(reasons, f.Reason) {
			descriptions = append(descriptions, describeFinding(f))
		}
	}
	return joinLimited(descriptions)
}

// findingRule returns a rule that matches the findings with one of the given causes.
func findingRule(reason string, causes ...health.Reason) rule {
	return func(e *evaluation) (string, string) { return reason, describeFindings(e.health, causes...) }
}

// rewriteChecksFailed matches if the key with which an API server writes might no longer exist.
// Earlier rules give another reason for a provider that is not ready.
func rewriteChecksFailed(e *evaluation) (reason, message string) {
	if failed := e.health.Only(health.RewriteChecks...).Findings; len(failed) > 0 {
		return ReasonKMSCheckFailed, describeFinding(failed[0])
	}
	return "", ""
}

// refusalReasons lists the causes of a failed decryption that no outage or restart explains. A
// version also appears to be missing on a node that could not read the key since a rotation.
var refusalReasons = []health.Reason{
	health.ReasonVersionReplaced, health.ReasonVersionTrimmed, health.ReasonVersionBlocked, health.ReasonVersionRetired,
}

// decryptionRefused matches if data needs a version that a node or OpenBao refuses to decrypt.
func decryptionRefused(e *evaluation) (reason, message string) {
	return ReasonDecryptionRefused, describeFindings(e.health.Only(health.CheckProviderDecryption), refusalReasons...)
}

var (
	// decryptionFailed matches the other recent failures of providers and API servers.
	decryptionFailed = findingRule(ReasonDecryptionFailed,
		health.ReasonVersionMissing, health.ReasonDecryptionFailed, health.ReasonReadsFail)
	apiServerNotReady = findingRule(ReasonAPIServerNotReady, health.ReasonAPIServerNotReady)
)

// restoreVersionsStep makes a version available again. It precedes all other steps because API
// servers are failing, but cannot help if the nodes use different Transit keys.
func (e *evaluation) restoreVersionsStep() *v1alpha1.NextStep {
	if e.keyMismatch != "" {
		return nil
	}
	if f, found := e.health.Only(health.CheckProviderDecryption).Find(health.ReasonVersionReplaced, health.ReasonVersionTrimmed); found {
		return newRepairStep(newCause(ReasonDecryptionRefused, "%s", describeFinding(f)), v1alpha1.ActionInvestigate, listReportsCommand)
	}
	if f, found := e.health.Find(health.ReasonVersionBlocked); found {
		reason := ReasonVersionsBlocked
		if f.Check == health.CheckProviderDecryption {
			reason = ReasonDecryptionRefused
		}
		return newRepairStep(newCause(reason, "%s", describeFinding(f)), v1alpha1.ActionLowerMinDecryptionVersion, f.Command(e.transitKey()))
	}
	f, found := e.health.Find(health.ReasonVersionRetired)
	if !found {
		return nil
	}
	step := newRepairStep(newCause(ReasonDecryptionRefused, "%s Do not delete the objects that cannot be read.", describeFinding(f)),
		v1alpha1.ActionRestoreVersions, f.Command(e.transitKey()))
	if step.Command != "" {
		step.Message = joinSentences(step.Message, "The command prints a plan and the command that applies it.")
	}
	step.Node = f.Nodes[0]
	return step
}

// newDoctorStep returns a step that diagnoses the first node that has a finding in one of the checks.
func (e *evaluation) newDoctorStep(cause conditionResult, checks ...health.CheckID) *v1alpha1.NextStep {
	findings := e.health.Only(checks...).Findings
	return e.onFirstNode(newRepairStep(cause, v1alpha1.ActionInvestigate, health.DoctorCommand), func(n *node) bool {
		return slices.ContainsFunc(findings, func(f health.Finding) bool { return slices.Contains(f.Nodes, n.name) })
	})
}

// failedReadsStep covers the failures that do not stop the settle timer, because a rewrite might be
// their repair.
func (e *evaluation) failedReadsStep() *v1alpha1.NextStep {
	if cause := falseIf(decryptionFailed)(e); cause.matched() {
		return e.afterPeriod(failureGracePeriod, e.newDoctorStep(cause, health.CheckProviderDecryption, health.CheckAPIServerReads))
	}
	if cause := falseIf(apiServerNotReady)(e); cause.matched() {
		return e.afterGracePeriod(e.newDoctorStep(cause, health.CheckAPIServerReady))
	}
	return nil
}

// failedReloadStep does not stop the settle timer, because the API server keeps its loaded configuration.
func (e *evaluation) failedReloadStep() *v1alpha1.NextStep {
	if cause := falseIf(findingRule(ReasonReloadFailing, health.ReasonReloadFails))(e); cause.matched() {
		return e.afterGracePeriod(newRepairStep(cause, v1alpha1.ActionInvestigate, listReportsCommand))
	}
	return nil
}

// raiseMinimumStep finishes a retirement. Until then, a new node adopts the retired versions.
func (e *evaluation) raiseMinimumStep() *v1alpha1.NextStep {
	f, found := e.health.Find(health.ReasonMinimumTooLow)
	if !found || !e.isTrue(v1alpha1.ConditionMinimumSafe) {
		return nil
	}
	cause := newCause(ReasonVersionsRetired, "%s The manager cannot check backups or other users of the Transit key.", describeFinding(f))
	return newOperatorStep(cause, v1alpha1.ActionRaiseMinDecryptionVersion, f.Command(e.transitKey()))
}
