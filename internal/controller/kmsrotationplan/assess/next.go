package assess

import (
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/health"
)

// gracePeriod is how long a plan waits for a problem that a restart or a rollout also causes before
// it becomes Stalled.
const gracePeriod = 5 * time.Minute

// chooseNextStep returns the step of the earliest unfinished stage, and that stage's phase. Each
// stage can rely on the earlier ones; after the Rotating stage, the nodes have converged.
func (e *evaluation) chooseNextStep() (*v1alpha1.NextStep, v1alpha1.Phase) {
	for _, stage := range []struct {
		phase v1alpha1.Phase
		step  func() *v1alpha1.NextStep
	}{
		{v1alpha1.Degraded, e.restoreVersionsStep},
		{v1alpha1.Degraded, e.conflictStep},
		{v1alpha1.Observing, e.nodeHealthStep},
		{v1alpha1.Rotating, e.promotionStep},
		{v1alpha1.Settling, e.preflightStep},
		{v1alpha1.Observing, e.failedReadsStep},
		{v1alpha1.Observing, e.failedReloadStep},
		{v1alpha1.Retiring, e.applyRetirementStep},
		{v1alpha1.Settling, e.settleStep},
		{v1alpha1.Rewriting, e.rewriteStep},
		{v1alpha1.Retiring, e.replaceRetirementStep},
		{v1alpha1.Retiring, e.raiseMinimumStep},
	} {
		switch step := stage.step(); {
		case step == nil:
		case step.WaitingFor == v1alpha1.WaitingForRepair:
			return step, v1alpha1.Degraded
		default:
			return step, stage.phase
		}
	}
	step := e.optionalStep()
	step.WaitingFor = v1alpha1.WaitingForNothing
	return step, v1alpha1.Steady
}

func newWaitStep(cause conditionResult, until *metav1.Time) *v1alpha1.NextStep {
	return &v1alpha1.NextStep{Action: v1alpha1.ActionWait, WaitingFor: v1alpha1.WaitingForTime,
		Reason: cause.reason, Message: cause.message, NotBefore: until.DeepCopy()}
}

func newOperatorStep(cause conditionResult, action v1alpha1.Action, command string) *v1alpha1.NextStep {
	return &v1alpha1.NextStep{Action: action, WaitingFor: v1alpha1.WaitingForOperator,
		Reason: cause.reason, Message: cause.message, Command: command}
}

func newRepairStep(cause conditionResult, action v1alpha1.Action, command string) *v1alpha1.NextStep {
	step := newOperatorStep(cause, action, command)
	step.WaitingFor = v1alpha1.WaitingForRepair
	return step
}

func newCause(reason, format string, args ...any) conditionResult {
	return conditionResult{reason: reason, message: fmt.Sprintf(format, args...)}
}

// onFirstNode assigns step to the first matching node.
func (e *evaluation) onFirstNode(step *v1alpha1.NextStep, matches func(*node) bool) *v1alpha1.NextStep {
	if i := slices.IndexFunc(e.nodes, matches); i >= 0 {
		step.Node = e.nodes[i].name
	}
	return step
}

// stepSince returns the time since which the next step has had the given reason.
func (e *evaluation) stepSince(reason string) metav1.Time {
	if previous := e.prev.Next; previous != nil && previous.Reason == reason && previous.Since != nil && e.isPreviousStatusValid() {
		return *previous.Since
	}
	return floorSecond(e.now)
}

// afterGracePeriod replaces step with a wait until its reason has persisted for gracePeriod.
func (e *evaluation) afterGracePeriod(step *v1alpha1.NextStep) *v1alpha1.NextStep {
	return e.afterPeriod(gracePeriod, step)
}

func (e *evaluation) afterPeriod(period time.Duration, step *v1alpha1.NextStep) *v1alpha1.NextStep {
	deadline := e.stepSince(step.Reason).Add(period)
	if !e.now.Before(deadline) {
		return step
	}
	e.scheduleRequeue(deadline)
	return newWaitStep(conditionResult{reason: step.Reason, message: step.Message}, nil)
}

func (e *evaluation) conflictStep() *v1alpha1.NextStep {
	if cause := firstMatch(falseIf(noNodes), falseIf(conflictRules...), falseIf(plaintextWrites))(e); cause.matched() {
		return newRepairStep(cause, v1alpha1.ActionInvestigate, listReportsCommand)
	}
	// The beforeVersion of such a manifest is no basis for advice.
	if cause := falseIf(retirementRejected)(e); cause.reason == ReasonRetirementInvalid || cause.reason == ReasonWrongCluster {
		return newRepairStep(cause, v1alpha1.ActionInvestigate, e.showPlanCommand())
	}
	return nil
}

func (e *evaluation) nodeHealthStep() *v1alpha1.NextStep {
	if cause := falseIf(invalidReports)(e); cause.matched() {
		return e.afterGracePeriod(newRepairStep(cause, v1alpha1.ActionInvestigate, listReportsCommand))
	}
	if cause := falseIf(nodesNotReady)(e); cause.matched() {
		step := newRepairStep(cause, v1alpha1.ActionInvestigate, health.DoctorCommand)
		return e.afterGracePeriod(e.onFirstNode(step, func(n *node) bool { return !n.status.Ready }))
	}
	return nil
}

func (e *evaluation) promotionStep() *v1alpha1.NextStep {
	if cause := falseIf(rotationPending)(e); cause.matched() {
		return newWaitStep(cause, e.lastPromotionEstimate())
	}
	if cause := falseIf(keysDiffer)(e); cause.matched() {
		return e.afterGracePeriod(newRepairStep(cause, v1alpha1.ActionInvestigate, listReportsCommand))
	}
	return nil
}

// lastPromotionEstimate returns the latest promotion time that a node estimates, or nil.
func (e *evaluation) lastPromotionEstimate() *metav1.Time {
	var last *metav1.Time
	for _, n := range e.nodes {
		if p := n.status.Pending; p != nil && (last == nil || last.Before(p.EstimatedPromotion)) {
			last = p.EstimatedPromotion
		}
	}
	return last
}

// preflightStep covers the problems that stop the settle timer although the nodes have converged.
func (e *evaluation) preflightStep() *v1alpha1.NextStep {
	if cause := falseIf(checksFailed)(e); cause.matched() {
		return e.onFirstNode(newRepairStep(cause, v1alpha1.ActionInvestigate, verifyRotationCommand),
			func(n *node) bool { return len(n.status.Preflight.Failed) > 0 })
	}
	if cause := falseIf(rewriteChecksFailed, migrationUnchecked)(e); cause.matched() {
		return e.afterGracePeriod(e.newDoctorStep(cause, health.RewriteChecks...))
	}
	if cause := falseIf(apiServerMismatchRules...)(e); cause.matched() {
		return e.afterGracePeriod(newRepairStep(cause, v1alpha1.ActionInvestigate, listReportsCommand))
	}
	return nil
}

// applyRetirementStep names one node at a time. The earlier stages withhold the next node until the
// previous one is ready again.
func (e *evaluation) applyRetirementStep() *v1alpha1.NextStep {
	if !e.isRetirementIn(v1alpha1.ApprovalApproved) {
		return nil
	}
	spec := e.plan.Spec.Retirement
	for _, name := range e.nodesRetainingBelow(spec.BeforeVersion) {
		approved := spec.FindNode(name)
		if approved == nil {
			continue
		}
		step := newOperatorStep(newCause(ReasonApproved, "Copy the approved manifest to %s and apply it. This removes %s and "+
			"restarts the provider.", name, formatVersions(approved.RemovedVersions)), v1alpha1.ActionApplyRetirement, applyCommand)
		if approved.InMemory {
			step = newOperatorStep(newCause(ReasonApproved, "The retirement is approved. Set state.retiredBefore to %d in the "+
				"provider configuration of %s and restart the provider.", spec.BeforeVersion, name), v1alpha1.ActionConfigureRetirement, "")
		}
		step.Node = name
		return step
	}
	return nil
}

// settleStep waits for the settle timer once per key, and again only if a rewrite depends on it. A
// provider restart therefore does not keep a finished plan from being ready.
func (e *evaluation) settleStep() *v1alpha1.NextStep {
	if e.isSettled() || e.newestKey().SettledAt != nil && e.results[v1alpha1.ConditionRewritten].reason != ReasonNotSafe {
		return nil
	}
	return newWaitStep(e.results[v1alpha1.ConditionRewriteSafe], e.safeAfter)
}

func (e *evaluation) rewriteStep() *v1alpha1.NextStep {
	cause := e.results[v1alpha1.ConditionRewritten]
	if cause.status != metav1.ConditionFalse {
		return nil
	}
	// Objects cannot be rewritten if the nodes removed their version, for example after a restore.
	cause.message = joinSentences(cause.message, falseIf(appliedWithoutApproval, retirementRejected)(e).message)
	manual := e.planRewriteCommand()
	switch cause.reason {
	case ReasonRewriting, ReasonNotSafe:
		return newWaitStep(cause, nil)
	case ReasonMigrationPending, ReasonEtcdSizeUnknown, ReasonMigrationsUnreadable, ReasonReadinessUnknown:
		return e.afterGracePeriod(newRepairStep(cause, v1alpha1.ActionRewrite, manual))
	case ReasonNoEncryptedWrites:
		return newOperatorStep(cause, v1alpha1.ActionConfirmEncryption, confirmEncryptionCommand)
	case ReasonResourcesUnverified:
		return newOperatorStep(cause, v1alpha1.ActionRewrite, rewriteCommand(e.rewrite.unverified...))
	case ReasonRemoteCluster, ReasonNoMigrationAPI, ReasonMetricsUnavailable, ReasonDuplicateAPIServer, ReasonUnattributedPlaintext:
		return newOperatorStep(cause, v1alpha1.ActionRewrite, manual)
	case ReasonInsufficientSpace:
		return newRepairStep(cause, v1alpha1.ActionRewrite, manual)
	case ReasonRewriteFailed:
		return newRepairStep(cause, v1alpha1.ActionRetryRewrite,
			"kubectl delete storageversionmigrations "+strings.Join(e.rewrite.failedMigrations(), " "))
	}
	return newRepairStep(cause, v1alpha1.ActionInvestigate, e.showPlanCommand())
}

// replaceRetirementStep leads to a new manifest if the nodes and spec.retirement disagree.
func (e *evaluation) replaceRetirementStep() *v1alpha1.NextStep {
	cause := falseIf(appliedWithoutApproval, retirementRejected, versionsReturned)(e)
	if !cause.matched() {
		return nil
	}
	// After a node has restored only its oldest version, it still lacks later ones.
	before := e.targetMinimum()
	for _, n := range e.nodes {
		before = max(before, n.newestRemovedVersion()+1)
	}
	if int(before) > e.key.TransitVersion {
		return newRepairStep(cause, v1alpha1.ActionInvestigate, e.showPlanCommand())
	}
	step := e.prepareRetirementStep(before)
	if e.wasRestoredSinceScan() && e.isRewriteUntracked() {
		step = e.untrackedRewriteStep(before)
	}
	step.Reason, step.Message = cause.reason, joinSentences(cause.message, step.Message)
	if step.WaitingFor == v1alpha1.WaitingForOperator && cause.reason != ReasonVersionsReturned {
		step.WaitingFor = v1alpha1.WaitingForRepair
	}
	return step
}

// prepareRetirementStep returns the next step toward a manifest for the versions below before.
func (e *evaluation) prepareRetirementStep(before int32) *v1alpha1.NextStep {
	switch m := e.minimum; {
	case m == nil || m.Version < before:
		cause := newCause(ReasonOldVersionsDecrypt, "To retire the versions below %d once no backup needs them, first make "+
			"OpenBao reject encryption with them. This change is reversible.", before)
		return newOperatorStep(cause, v1alpha1.ActionRaiseMinEncryptionVersion, e.raiseEncryptionMinimumCommand(before))
	case !m.AllowsScan(before):
		return newWaitStep(newCause(ReasonSettling, "A retirement can be generated at %s, when min_encryption_version=%d has settled.",
			formatTime(m.ScanAfter.Time), m.Version), &m.ScanAfter)
	}
	cause := newCause(ReasonOldVersionsDecrypt, "Once no backup needs the versions below %d, set BACKUPS to a record of that, such as "+
		"a ticket. Generate the manifest on a kubeadm control-plane node or with --etcd, then review and apply it.", before)
	return newOperatorStep(cause, v1alpha1.ActionPlanRetirement, e.retireCommand(before))
}

// optionalStep returns the advice for a plan that is ready.
func (e *evaluation) optionalStep() *v1alpha1.NextStep {
	oldest, _ := e.oldestVersionRange()
	active := clampInt32(e.key.TransitVersion)
	switch {
	case oldest >= active:
		cause := newCause(ReasonNoOlderVersions, "The nodes retain only version %d. After the next rotation, back up OpenBao.", active)
		return newOperatorStep(cause, v1alpha1.ActionNone, e.transitKey().WriteCommand("rotate"))
	case e.wasRestoredSinceScan() && e.isRewriteUntracked():
		return e.untrackedRewriteStep(active)
	case e.minimum != nil && e.minimum.Version > oldest:
		return e.prepareRetirementStep(min(e.minimum.Version, active))
	case e.isRewriteUntracked():
		return e.untrackedRewriteStep(active)
	}
	return e.prepareRetirementStep(active)
}

// isRewriteUntracked reports whether the plan neither performs a rewrite nor has a record of one.
func (e *evaluation) isRewriteUntracked() bool {
	return e.rewrite == nil && len(e.manuallyRewrittenResources()) == 0
}

// untrackedRewriteStep also names the first step toward retiring the versions below before, because
// a rewrite with another tool leaves no record in the plan.
func (e *evaluation) untrackedRewriteStep(before int32) *v1alpha1.NextStep {
	if !e.isSettled() {
		return newWaitStep(e.results[v1alpha1.ConditionRewriteSafe], e.safeAfter)
	}
	occasion, following := fmt.Sprintf("for version %d", e.key.TransitVersion), e.raiseEncryptionMinimumCommand(before)
	if e.wasRestoredSinceScan() {
		occasion = "since a version was restored"
	}
	if e.minimum != nil && e.minimum.Version >= before {
		following = e.retireCommand(before)
	}
	cause := newCause(ReasonOldVersionsDecrypt, "Unless you have done so %s, rewrite every encrypted resource in the "+
		"nodes' cluster. To retire the older versions afterward, start with `%s`.", occasion, following)
	return newOperatorStep(cause, v1alpha1.ActionRewrite, e.planRewriteCommand())
}
