package assess

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/approval"
)

// retirement is the evaluated state of spec.retirement.
type retirement struct {
	spec   *v1alpha1.Retirement
	byNode map[string]nodeRetirement
	// evidenceFrom is the earliest accepted start of a rewrite. It is nil while data can still be
	// written with a version being retired.
	evidenceFrom *metav1.Time
	// evidenceRevision is the etcd revision above which a scan postdates evidenceFrom.
	evidenceRevision int64
	// plannedAt is the time since which no node's retirement plan has changed.
	plannedAt *metav1.Time
	digest    string // empty while there is nothing to approve
	approved  bool   // the digest is approved
	// evidenceReason and evidenceProblem explain insufficient evidence.
	evidenceReason, evidenceProblem string
	// acceptedDigest is the spec's approvedDigest if it is or was valid. changed lists the nodes
	// that invalidated it.
	acceptedDigest string
	changed        []string
}

// nodeRetirement is the retirement state of one node.
type nodeRetirement struct {
	plan    *approval.Node // the planned or applied change; nil if unknown
	applied bool           // no version below beforeVersion is retained
	problem string         // why the provider returned no plan
}

// hasRemovedVersions reports whether the node applied a retirement that was not a no-op.
func (p nodeRetirement) hasRemovedVersions() bool {
	return p.applied && p.plan != nil && len(p.plan.RemovedVersions) > 0
}

// evaluateRetirement returns the state of the requested retirement, or nil if none is requested.
func (e *evaluation) evaluateRetirement() *retirement {
	spec := e.plan.Spec.Retirement
	if spec == nil {
		return nil
	}
	prevStatus := e.prev.Retirement
	if prevStatus == nil || prevStatus.BeforeVersion != spec.BeforeVersion {
		prevStatus = &v1alpha1.RetirementStatus{}
	}
	r := &retirement{spec: spec, byNode: map[string]nodeRetirement{}, evidenceFrom: e.computeEvidenceFrom(prevStatus.EvidenceFrom)}
	r.evidenceRevision = e.computeEvidenceRevision(prevStatus, r.evidenceFrom != nil)
	r.evidenceReason, r.evidenceProblem = e.validateEvidence(r)

	nodePlans, changed := []approval.Node{}, []string{}
	for _, n := range e.nodes {
		previous := n.previousPlan(prevStatus.BeforeVersion)
		p := n.retirementState(previous, spec.BeforeVersion)
		if r.byNode[n.name] = p; p.plan != nil {
			nodePlans = append(nodePlans, *p.plan)
		}
		if n.prev == nil || !equality.Semantic.DeepEqual(previous, p.plan) {
			changed = append(changed, n.name)
		}
	}
	for _, n := range e.prev.Nodes {
		if _, ok := r.byNode[n.Name]; !ok {
			changed = append(changed, n.Name)
		}
	}
	if len(e.nodes) > 0 && len(nodePlans) == len(e.nodes) {
		r.plannedAt = prevStatus.PlannedAt.DeepCopy()
		if len(changed) > 0 || r.plannedAt == nil {
			at := floorSecond(e.now)
			r.plannedAt = &at
		}
		if r.evidenceProblem == "" {
			content := approval.Retirement{ProviderName: e.plan.Spec.ProviderName, BeforeVersion: spec.BeforeVersion,
				PlannedAt: *r.plannedAt, Nodes: nodePlans, Evidence: *spec.Evidence}
			if r.digest = content.Digest(); r.digest == prevStatus.ApprovedDigest && r.digest != prevStatus.Digest {
				// Reverting an edit must not restore an invalidated approval.
				content.PlannedAt = floorSecond(e.now)
				r.plannedAt, r.digest = &content.PlannedAt, content.Digest()
			}
		}
	}
	// The digest covers the scans, so those of a published digest have already been validated.
	if r.evidenceProblem == "" && (r.digest == "" || r.digest != prevStatus.Digest) {
		if r.evidenceReason, r.evidenceProblem = e.validateScans(r); r.evidenceProblem != "" {
			r.digest = ""
		}
	}
	if a := spec.ApprovedDigest; a != "" {
		r.approved = a == r.digest
		// Record an approval of the last published digest even if a node has changed since.
		if r.approved || a == prevStatus.Digest || a == prevStatus.ApprovedDigest {
			r.acceptedDigest = a
		}
	}
	if r.acceptedDigest != "" && !r.approved {
		r.changed = slices.Compact(slices.Sorted(slices.Values(append(changed, prevStatus.ChangedNodes...))))
	}
	return r
}

// computeEvidenceFrom sets evidenceFrom when the settle timer expires. Node outages do not clear
// it, because OpenBao rejects the old versions. It is cleared if a node observes a lower
// min_encryption_version or uses a different Transit key, or if an API server uses an old version.
// Metadata observed before evidenceFrom is ignored.
func (e *evaluation) computeEvidenceFrom(previous *metav1.Time) *metav1.Time {
	before := e.plan.Spec.Retirement.BeforeVersion
	switch {
	case previous == nil && e.isSettled():
		return e.safeAfter
	case previous == nil || e.keyMismatch != "" || slices.ContainsFunc(e.nodes, func(n *node) bool {
		minVersion, ok := n.minEncryptionVersion()
		// Report timestamps sort chronologically as strings.
		return ok && minVersion < int(before) && n.report.Observations.Metadata.Seen.At >= report.NewTime(previous.Time) ||
			n.apiServerEncryptsBelow(before)
	}):
		return nil
	}
	return previous.DeepCopy()
}

// validateEvidence checks the presence and timing of the evidence. validateScans checks the scans.
func (e *evaluation) validateEvidence(r *retirement) (reason, message string) {
	evidence, from := r.spec.Evidence, r.evidenceFrom
	if evidence != nil {
		e.scheduleRequeue(evidence.RewriteStartedAt.Time)
	}
	switch {
	case from == nil:
		return ReasonNotApproved, "The retirement cannot be approved until data can be rewritten; see RewriteSafe."
	case evidence == nil:
		return ReasonEvidenceMissing,
			fmt.Sprintf("Evidence is missing. Rewrite every encrypted object, starting no earlier than %s. Then set "+
				"rewriteStartedAt, rewrite and backups in spec.retirement.evidence, and add the output of "+
				"`bao-kms-manager evidence URL --output evidence` to scans for every etcd cluster that the "+
				"API servers use.", formatTime(from.Time))
	case evidence.RewriteStartedAt.Before(from):
		return ReasonEvidenceTooOld,
			fmt.Sprintf("The rewrite in spec.retirement.evidence started at %s, but data could be written with an "+
				"older key until %s. Rewrite every encrypted object again and update rewriteStartedAt.",
				formatTime(evidence.RewriteStartedAt.Time), formatTime(from.Time))
	case evidence.RewriteStartedAt.After(e.now):
		return ReasonEvidenceMissing,
			"spec.retirement.evidence.rewriteStartedAt is in the future. Set it to the time at which the rewrite started."
	}
	return "", ""
}

// previousPlan returns the node's retirement plan from the previous status. before is 0 if that
// status describes a different retirement.
func (n *node) previousPlan(before int32) *approval.Node {
	if before == 0 || n.prev == nil || n.prev.Retirement == nil || n.prev.Retirement.StateHash == "" {
		return nil
	}
	p := n.prev.Retirement
	return &approval.Node{Name: n.name, ActiveKeyIDHash: p.ActiveKeyIDHash, RemovedVersions: slices.Clone(p.RemovedVersions),
		StateHash: p.StateHash, NextStateHash: p.NextStateHash}
}

// retirementState combines the node's current report with its previous plan. A node with nothing
// left to remove keeps its planned values.
func (n *node) retirementState(previous *approval.Node, before int32) nodeRetirement {
	if _, ok := n.activeKey(); !ok {
		return nodeRetirement{plan: previous, applied: previous != nil && n.prev.Retirement.State == v1alpha1.RetirementApplied}
	}
	done := !slices.ContainsFunc(n.report.Snapshots, func(s report.Snapshot) bool {
		return s.TransitVersion < int(before) && s.State != report.SnapshotRemoved && s.State != report.SnapshotRejected
	})
	if done && previous != nil {
		return nodeRetirement{plan: previous, applied: true}
	}
	planned, problem := n.reportedPlan(before)
	switch state := n.report.Registry.StateHash; {
	case planned != nil && planned.StateHash != state:
		planned = nil // the plan predates a registry change; wait for the next report
	case planned == nil && previous != nil && previous.StateHash == state:
		planned = previous // an unchanged registry always yields the same plan
	}
	return nodeRetirement{plan: planned, applied: done && planned != nil, problem: problem}
}

// reportedPlan returns the provider's retirement plan or a description of its error. Both are empty
// until the reporter requests a plan.
func (n *node) reportedPlan(before int32) (*approval.Node, string) {
	switch a := n.retirementResponse; {
	case a == nil:
		return nil, ""
	case a.Problem != nil:
		return nil, sanitizeText(fmt.Sprintf("%s: %s; %s", a.Problem.Reason, a.Problem.Message, a.Problem.NextStep))
	// Reports are untrusted, and these values end up in a command that is run as root.
	case a.Plan == nil || a.Plan.Validate() != nil || a.Plan.BeforeVersion != int(before):
		return nil, "the retirement plan in the KMSNodeReport is invalid; check which client writes it and the " +
			"versions of the provider and node reporter"
	}
	p := n.retirementResponse.Plan
	v := &approval.Node{Name: n.name, ActiveKeyIDHash: p.ActiveKeyIDHash, StateHash: p.StateHash, NextStateHash: p.NextStateHash}
	for _, version := range p.RemovedVersions {
		v.RemovedVersions = append(v.RemovedVersions, clampInt32(version))
	}
	return v, ""
}

// buildStatus returns the value of status.retirement.
func (r *retirement) buildStatus() *v1alpha1.RetirementStatus {
	s := &v1alpha1.RetirementStatus{BeforeVersion: r.spec.BeforeVersion, EvidenceFrom: r.evidenceFrom,
		EvidenceRevision: r.evidenceRevision, PlannedAt: r.plannedAt,
		Digest: r.digest, ApprovedDigest: r.acceptedDigest, ChangedNodes: r.changed}
	for _, p := range r.byNode {
		if p.plan != nil {
			s.NodesPlanned++
		}
		if p.applied {
			s.NodesApplied++
		}
	}
	return s
}

// nodeStatus returns one node's retirement status, omitting the command if blocked is true.
func (r *retirement) nodeStatus(name string, blocked bool) *v1alpha1.NodeRetirementStatus {
	p := r.byNode[name]
	s := &v1alpha1.NodeRetirementStatus{Problem: p.problem}
	_, changed := slices.BinarySearch(r.changed, name)
	switch {
	case p.applied:
		s.State = v1alpha1.RetirementApplied
	case changed:
		s.State = v1alpha1.RetirementChanged
	case p.plan != nil:
		s.State = v1alpha1.RetirementPlanned
	}
	if v := p.plan; v != nil {
		s.RemovedVersions, s.ActiveKeyIDHash = v.RemovedVersions, v.ActiveKeyIDHash
		s.StateHash, s.NextStateHash = v.StateHash, v.NextStateHash
		if r.approved && !p.applied && !blocked {
			s.Command = fmt.Sprintf("bao-kms-provider retire-versions --before-version %d --apply --restart "+
				"--expected-state-hash %s --expected-next-state-hash %s",
				r.spec.BeforeVersion, v.StateHash, v.NextStateHash)
		}
	}
	return s
}

// applyBlocker explains why the commands of an approved retirement are withheld, or returns "".
func (e *evaluation) applyBlocker() string {
	if falseIf(conflictRules...)(e).reason != "" {
		return "Do not apply the retirement yet. Resolve the Degraded condition first."
	}
	if _, failed := checksFailed(e); failed != "" {
		return "Do not apply the retirement yet. " + failed
	}
	// Do not proceed to the next node until the previous one is ready.
	var notReady []string
	for _, n := range e.nodes {
		if e.retirement.byNode[n.name].hasRemovedVersions() && !n.status.Ready {
			notReady = append(notReady, fmt.Sprintf("%s (%s)", n.name, sanitizeText(strings.Join(n.status.Reasons, ", "))))
		}
	}
	return sentenceAbout(notReady, "has", "have",
		fmt.Sprintf("applied the retirement and %s not ready. Run `bao-kms-provider doctor` and restore "+
			"readiness before you continue on %s.",
			pluralize(len(notReady), "is", "are"), formatList(e.remainingNodes())))
}

// appliedNodes returns the names of the nodes that have applied the retirement.
func (e *evaluation) appliedNodes() []string {
	return e.nodeNames(func(n *node) bool { return e.retirement.byNode[n.name].applied })
}

// remainingNodes returns the names of the nodes that have not applied the retirement.
func (e *evaluation) remainingNodes() []string {
	return e.nodeNames(func(n *node) bool { return !e.retirement.byNode[n.name].applied })
}

func retirementNotRequested(e *evaluation) (reason, message string) {
	if e.retirement != nil {
		return "", ""
	}
	return ReasonNotRequested, "The plan does not request a retirement."
}

// Rules for the RetirementPlanned condition.

func planRefused(e *evaluation) (reason, message string) {
	var names []string
	for _, n := range e.nodes {
		if problem := e.retirement.byNode[n.name].problem; problem != "" {
			names = append(names, fmt.Sprintf("%s (%s)", n.name, problem))
		}
	}
	return ReasonPlanRefused,
		sentenceEndingIn(fmt.Sprintf("The provider refused to plan the retirement of versions below %d on",
			e.retirement.spec.BeforeVersion), names, "")
}

func plansDiffer(e *evaluation) (reason, message string) {
	groups := e.nodesByRemovedVersions()
	if len(groups) < 2 {
		return "", ""
	}
	var plans []string
	for _, description := range slices.Sorted(maps.Keys(groups)) {
		plans = append(plans, fmt.Sprintf("%s: %s.", formatList(groups[description]), description))
	}
	return ReasonPlansDiffer, joinSentences("The nodes would not remove the same versions.", joinLimited(plans),
		"Compare the output of `bao-kms-provider rotation-plan` on each node before approving.")
}

func awaitingPlans(e *evaluation) (reason, message string) {
	pending := e.nodeNames(func(n *node) bool { return e.retirement.byNode[n.name].plan == nil })
	return ReasonAwaitingPlans, sentenceAbout(pending, "has", "have", fmt.Sprintf(
		"not reported a plan for retiring versions below %d yet. The node reporter requests it "+
			"automatically; if this persists, check its log.",
		e.retirement.spec.BeforeVersion))
}

func nothingToRemove(e *evaluation) (reason, message string) {
	if len(e.nodesByRemovedVersions()[formatVersions(nil)]) < len(e.nodes) {
		return "", ""
	}
	return ReasonNothingToRemove, joinSentences(fmt.Sprintf("%s: no versions below %d remain to be removed.",
		e.formatAllNodes(), e.retirement.spec.BeforeVersion), minVersionCaveat)
}

func sameVersions(e *evaluation) (reason, message string) {
	description := slices.Collect(maps.Keys(e.nodesByRemovedVersions()))[0]
	return ReasonSameVersions, fmt.Sprintf("%s: retiring below version %d removes %s.",
		e.formatAllNodes(), e.retirement.spec.BeforeVersion, description)
}

// nodesByRemovedVersions groups the nodes that have a plan by the versions that it removes.
func (e *evaluation) nodesByRemovedVersions() map[string][]string {
	return e.groupNodes(func(n *node) string {
		if v := e.retirement.byNode[n.name].plan; v != nil {
			return formatVersions(v.RemovedVersions)
		}
		return ""
	})
}

// Rules for the RetirementApproved condition.

func digestApproved(e *evaluation) (reason, message string) {
	if !e.retirement.approved {
		return "", ""
	}
	return ReasonApproved, joinSentences(fmt.Sprintf("%s is approved for %s.", e.retirement.digest, e.formatNodeList()), e.nextApplyStep())
}

// planChanged matches if an approval was invalidated, and lists the nodes responsible.
func planChanged(e *evaluation) (reason, message string) {
	r := e.retirement
	if r == nil || r.acceptedDigest == "" || r.approved {
		return "", ""
	}
	var changed, left []string
	for _, name := range r.changed {
		if _, ok := r.byNode[name]; ok {
			changed = append(changed, name)
		} else {
			left = append(left, name)
		}
	}
	_, next := e.nextApprovalStep()
	return ReasonPlanChanged, joinSentences("The approval is permanently invalid because the plan changed.",
		sentenceAbout(changed, "differs", "differ", "from the approved plan."),
		sentenceAbout(left, "has", "have", "left the plan since the approval."), "Do not apply the retirement.", next)
}

// digestUnknown matches an approvedDigest that this plan never published.
func digestUnknown(e *evaluation) (reason, message string) {
	if e.retirement.spec.ApprovedDigest == "" {
		return "", ""
	}
	_, next := e.nextApprovalStep()
	return ReasonDigestUnknown, "spec.retirement.approvedDigest was never the digest of this plan. It is mistyped or was " +
		"approved before the plan was re-created. " + next
}

// nextApprovalStep describes the next step toward an approval.
func (e *evaluation) nextApprovalStep() (reason, message string) {
	if e.retirement.evidenceProblem != "" {
		return e.retirement.evidenceReason, e.retirement.evidenceProblem
	}
	planned := e.results[v1alpha1.ConditionRetirementPlanned].status != metav1.ConditionFalse
	switch {
	case e.retirement.digest == "":
		return ReasonNotApproved, "There is nothing to review yet: see RetirementPlanned."
	case falseIf(conflictRules...)(e).reason != "":
		return ReasonNotApproved, "Do not approve yet. Resolve the Degraded condition first."
	case !planned:
		message = "See RetirementPlanned first."
	}
	return ReasonNotApproved, joinSentences(message, fmt.Sprintf(
		"Review the plans of %s in nodes[].retirement, and set spec.retirement.approvedDigest to %s.",
		e.formatNodeList(), e.retirement.digest), e.retirement.describeScanScope())
}

// formatNodeList formats the plan's node names for use within a sentence.
func (e *evaluation) formatNodeList() string {
	return formatList(e.nodeNames(func(*node) bool { return true }))
}

// Rules for the RetirementApplied condition.

// minVersionCaveat accompanies a retirement that completes without evidence.
const minVersionCaveat = "This does not mean that a minimum version can be raised in OpenBao. That requires separate " +
	"evidence and an empty retirement plan on every node."

func noValidApproval(e *evaluation) (reason, message string) {
	if e.retirement.approved {
		return "", ""
	}
	return ReasonNotApproved, "The retirement has no valid approval; see RetirementApproved."
}

func notApplied(e *evaluation) (reason, message string) {
	switch rest := e.remainingNodes(); {
	case len(rest) == 0:
		return "", ""
	case len(rest) == len(e.nodes):
		return ReasonNotApplied, joinSentences("No node has applied the retirement.", e.nextApplyStep())
	}
	return ReasonPartlyApplied, joinSentences(sentenceAbout(e.appliedNodes(), "has", "have", "applied the retirement."), e.nextApplyStep())
}

func appliedWhenLastSeen(e *evaluation) (reason, message string) {
	reason, message = nodesNotReporting(e)
	if message == "" || len(e.remainingNodes()) > 0 {
		return "", ""
	}
	return reason, joinSentences("Every node had applied the retirement when it last reported.", message)
}

func allApplied(e *evaluation) (reason, message string) {
	return ReasonAllApplied, joinSentences(fmt.Sprintf("%s applied the retirement below version %d.",
		e.formatAllNodes(), e.retirement.spec.BeforeVersion), e.retirement.describeScanConclusion())
}

// nextApplyStep describes the next step of an approved retirement, or why it is blocked.
func (e *evaluation) nextApplyStep() string {
	rest := e.remainingNodes()
	if len(rest) == 0 {
		return ""
	}
	return cmp.Or(e.applyBlocker(), fmt.Sprintf("Run nodes[].retirement.command on %s, one node at a time.", formatList(rest)))
}

// appliedWithoutApproval is a rule for the Degraded condition.
func appliedWithoutApproval(e *evaluation) (reason, message string) {
	if e.retirement == nil || e.retirement.acceptedDigest != "" {
		return "", ""
	}
	return ReasonAppliedWithoutApproval,
		sentenceAbout(e.nodeNames(func(n *node) bool { return e.retirement.byNode[n.name].hasRemovedVersions() }), "has", "have",
			"applied the retirement without a valid approval. Revert it with `bao-kms-provider "+
				"restore-versions`, or complete the approval; see RetirementApproved. If it was applied "+
				"intentionally on all nodes, delete the plan.")
}
