package assess

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
)

// This file contains the rules for NodesReporting, Converged, RewriteSafe and PreflightPassed, and
// the rules that detect conflicts.

func noNodes(e *evaluation) (reason, message string) {
	if len(e.nodes) > 0 {
		return "", ""
	}
	return ReasonNoNodes, "The plan matches no nodes. Correct spec.nodes, which defaults to the Nodes labeled " +
		v1alpha1.ControlPlaneLabel + "."
}

// invalidReports groups the nodes without a valid report by cause and gives a remedy for each.
func invalidReports(e *evaluation) (reason, message string) {
	otherProviders := e.groupNodes(func(n *node) string { return sanitizeText(n.otherProvider) })
	for _, c := range []struct{ code, reason, singular, plural, rest string }{
		{NodeReportMissing, ReasonReportsMissing, "has", "have", "no KMSNodeReport. Start the node reporter, or correct spec.nodes."},
		{NodeReportEmpty, ReasonReportsMissing, "has", "have", "an empty KMSNodeReport. Check its conditions and the node reporter log."},
		{NodeReportTooOld, ReasonReportsTooOld, "has", "have", fmt.Sprintf(
			"not reported for %s or longer. Check the KMSNodeReport's conditions, then the provider and the node reporter.", e.maxAge)},
		{NodeReportOtherProvider, ReasonReportsUnusable, "reports", "report",
			fmt.Sprintf("only the provider name %s. Start the node reporter for this provider, correct spec.nodes, or "+
				"re-create the plan with the right spec.providerName.", formatList(slices.Sorted(maps.Keys(otherProviders))))},
		{NodeReportFromFuture, ReasonReportsUnusable, "has", "have", "a clock that is ahead of the manager's. Synchronize the clocks."},
		{NodeReportOutdated, ReasonReportsUnusable, "has", "have",
			"a report that is older than the previous one. If this persists, correct the node's clock."},
	} {
		if m := sentenceAbout(e.nodeNames(func(n *node) bool { return n.invalidReason == c.code }), c.singular, c.plural, c.rest); m != "" {
			reason, message = cmp.Or(reason, c.reason), joinSentences(message, m)
		}
	}
	return reason, message
}

func allReporting(e *evaluation) (reason, message string) {
	return ReasonAllReporting, fmt.Sprintf("%s reported within %s.", e.formatAllNodes(), e.maxAge)
}

func nodesNotReporting(e *evaluation) (reason, message string) {
	return ReasonNodesNotReporting, sentenceAbout(e.nodeNames(func(n *node) bool { return !n.hasValidReport() }),
		"has", "have", "no current report: see NodesReporting.")
}

// nodesByKey groups node names by their active key.
func (e *evaluation) nodesByKey() map[report.Key][]string {
	groups := map[report.Key][]string{}
	for _, n := range e.nodes {
		if k, ok := n.activeKey(); ok {
			groups[k] = append(groups[k], n.name)
		}
	}
	return groups
}

// commonKey returns the key that every node's valid report has as active, or nil.
func (e *evaluation) commonKey() *report.Key {
	for k, names := range e.nodesByKey() {
		if len(names) == len(e.nodes) {
			return &k
		}
	}
	return nil
}

// nodesNotReady matches nodes that are not ready or report an inconsistent rotation state.
func nodesNotReady(e *evaluation) (reason, message string) {
	var names []string
	for _, n := range e.nodes {
		switch _, hasKey := n.activeKey(); {
		case !n.hasValidReport():
		case !n.status.Ready || !hasKey:
			names = append(names, fmt.Sprintf("%s (%s)", n.name, sanitizeText(strings.Join(n.status.Reasons, ", "))))
		case n.status.Pending == nil && n.status.RotationState != string(report.RotationActive):
			names = append(names, fmt.Sprintf("%s (rotation state %s)", n.name, sanitizeText(n.status.RotationState)))
		}
	}
	return ReasonNodesNotReady, sentenceAbout(names, "is", "are", "not ready. Run `bao-kms-provider doctor` on each affected node.")
}

func rotationPending(e *evaluation) (reason, message string) {
	var names []string
	for _, n := range e.nodes {
		if p := n.status.Pending; p != nil {
			names = append(names, fmt.Sprintf("%s (version %d, %d of %d observations)", n.name, p.Version, p.Observations, p.Required))
		}
	}
	return ReasonRotationPending,
		sentenceAbout(names, "is", "are", "waiting to promote a new version. Promotion is automatic. Back up OpenBao "+
			"before data depends on that version.")
}

func keysDiffer(e *evaluation) (reason, message string) {
	groups := e.nodesByKey()
	if len(groups) < 2 {
		return "", ""
	}
	var parts []string
	for _, k := range slices.SortedFunc(maps.Keys(groups), func(a, b report.Key) int {
		return cmp.Or(cmp.Compare(a.TransitVersion, b.TransitVersion), cmp.Compare(a.KeyIDHash, b.KeyIDHash))
	}) {
		parts = append(parts, formatList(groups[k])+" with "+formatKey(k))
	}
	return ReasonKeysDiffer, fmt.Sprintf("The nodes encrypt with different keys: %s. Wait for all nodes to promote the newest "+
		"version; run `bao-kms-provider verify-rotation` on any node that does not.", formatList(parts))
}

func allAgree(e *evaluation) (reason, message string) {
	return ReasonAllAgree, fmt.Sprintf("%s %s %s as the active key, and no pending version.", e.formatAllNodes(),
		pluralize(len(e.nodes), "reports", "report"), formatKey(*e.key))
}

// updateSettleTimer starts or continues the settle timer. The package comment lists the events that
// restart it.
func (e *evaluation) updateSettleTimer() {
	if len(e.nodes) == 0 || settleBlocker(e).matched() {
		return
	}
	since := ceilSecond(e.now)
	if e.canContinueTimer() {
		since = *e.prev.ConvergedSince
	}
	after := ceilSecond(since.Add(e.settleTime))
	e.convergedSince, e.safeAfter = &since, &after
}

// isPreviousStatusValid reports whether the previous status is unexpired.
func (e *evaluation) isPreviousStatusValid() bool {
	return e.prev.ValidUntil != nil && !e.now.After(e.prev.ValidUntil.Time)
}

// canContinueTimer reports whether the settle timer in the previous status ran without
// interruption.
func (e *evaluation) canContinueTimer() bool {
	p := e.prev
	if p.ConvergedSince == nil || p.ActiveKeyIDHash != e.key.KeyIDHash || !e.isPreviousStatusValid() {
		return false
	}
	// With any other reason the timer was stopped, and convergedSince is a leftover from another
	// writer.
	safe := meta.FindStatusCondition(p.Conditions, v1alpha1.ConditionRewriteSafe)
	if safe == nil || safe.Status != metav1.ConditionTrue && safe.Reason != ReasonSettling {
		return false
	}
	return !slices.ContainsFunc(e.nodes, func(n *node) bool { return n.prev == nil })
}

// isSettled reports whether the settle timer has expired.
func (e *evaluation) isSettled() bool {
	return e.convergedSince != nil && !e.now.Before(e.safeAfter.Time)
}

func notConverged(e *evaluation) (reason, message string) {
	cause := falseIf(notConvergedRules...)(e).message
	if cause == "" {
		return "", ""
	}
	return ReasonNotConverged, "Do not rewrite yet. " + cause
}

func settleTimePending(e *evaluation) (reason, message string) {
	if e.isSettled() {
		return "", ""
	}
	return ReasonSettling,
		fmt.Sprintf("%s converged at %s. Do not rewrite before %s: until then, an API server might still write with the older key.",
			e.formatAllNodes(), formatTime(e.convergedSince.Time), formatTime(e.safeAfter.Time))
}

func settleTimeElapsed(e *evaluation) (reason, message string) {
	message = fmt.Sprintf("%s converged at %s, and the settle time of %s has elapsed. Encrypted objects can be rewritten now.",
		e.formatAllNodes(), formatTime(e.convergedSince.Time), e.settleTime)
	if !e.isTrue(v1alpha1.ConditionAPIServersAgree) {
		message = joinSentences(message, "Encryption was not confirmed on every API server; see APIServersAgree.")
	}
	return ReasonSettled, message
}

const verifyRotationHint = "Run `bao-kms-provider verify-rotation` on each affected node."

func checksFailed(e *evaluation) (reason, message string) {
	return ReasonChecksFailed, sentenceEndingIn("Preflight checks failed on", e.nodesWithCheckResult(report.Fail),
		"Do not rewrite data or retire versions. "+verifyRotationHint)
}

func checksUnknown(e *evaluation) (reason, message string) {
	return ReasonChecksUnknown, sentenceEndingIn("Preflight checks could not be evaluated on", e.nodesWithCheckResult(report.Unknown),
		"Wait for the provider's next probes. If this persists, run `bao-kms-provider verify-rotation` on each affected node.")
}

func passedWithWarnings(e *evaluation) (reason, message string) {
	return ReasonPassedWithWarnings, sentenceEndingIn("No preflight check failed; there are warnings on",
		e.nodesWithCheckResult(report.Warn), verifyRotationHint)
}

func allPassed(e *evaluation) (reason, message string) {
	return ReasonAllPassed, fmt.Sprintf("%s passed all node-local preflight checks.", e.formatAllNodes())
}

// nodesWithCheckResult lists the nodes that have checks with the given result, along with the check
// IDs. An unrecognized result is treated as unknown.
func (e *evaluation) nodesWithCheckResult(result report.Result) []string {
	var nodes []string
	for _, n := range e.nodes {
		if !n.hasValidReport() {
			continue
		}
		var ids []string
		for _, c := range n.report.Preflight.Checks {
			actual := c.Result
			if actual != report.Pass && actual != report.Warn && actual != report.Fail {
				actual = report.Unknown
			}
			if actual == result {
				ids = append(ids, sanitizeText(c.ID))
			}
		}
		switch {
		case len(ids) > 0:
			nodes = append(nodes, fmt.Sprintf("%s (%s)", n.name, strings.Join(ids, ", ")))
		case len(n.report.Preflight.Checks) == 0 && result == report.Unknown:
			nodes = append(nodes, n.name+" (no checks reported)")
		}
	}
	return nodes
}

// unexpectedNodes matches nodes outside the plan, which could write data that the others cannot
// decrypt after a retirement.
func unexpectedNodes(e *evaluation) (reason, message string) {
	return ReasonUnexpectedNodes, sentenceAbout(e.unexpectedNodes, "uses", "use",
		"this provider but "+pluralize(len(e.unexpectedNodes), "is", "are")+
			" not in the plan. Do not rewrite data or retire versions. Add every node whose API server "+
			"uses the same etcd cluster to spec.nodes, and list other nodes in spec.nodes.except.")
}

func nodesDiverged(e *evaluation) (reason, message string) {
	description := joinSentences(e.keyMismatch, e.describeRemovedActiveKeys())
	if description == "" {
		return "", ""
	}
	return ReasonNodesDiverged, "Do not rewrite data. " + description
}

// describeKeyMismatch describes nodes that use different Transit keys, or returns "". Either their
// configuration fingerprints differ, or a version has different key_ids because the key was
// re-created.
func (e *evaluation) describeKeyMismatch() string {
	fingerprints, versions := map[string][]string{}, map[int]map[string][]string{}
	for _, n := range e.nodes {
		if !n.hasValidReport() {
			continue
		}
		fingerprint := n.report.Provider.Fingerprint
		fingerprints[fingerprint] = append(fingerprints[fingerprint], n.name)
		for _, s := range n.report.Snapshots {
			if versions[s.TransitVersion] == nil {
				versions[s.TransitVersion] = map[string][]string{}
			}
			versions[s.TransitVersion][s.KeyIDHash] = append(versions[s.TransitVersion][s.KeyIDHash], n.name)
		}
	}
	const next = "Compare their configurations with `bao-kms-provider config`."
	for _, version := range slices.Sorted(maps.Keys(versions)) {
		if len(versions[version]) < 2 {
			continue
		}
		var keys []string
		for _, hash := range slices.Sorted(maps.Keys(versions[version])) {
			keys = append(keys, fmt.Sprintf("%s: %s.", formatList(versions[version][hash]),
				formatKey(report.Key{KeyIDHash: hash, TransitVersion: version})))
		}
		return joinSentences("The nodes have different keys for the same Transit version and cannot decrypt each other's data.",
			joinLimited(keys), next)
	}
	if len(fingerprints) < 2 {
		return ""
	}
	var keys []string
	for _, fingerprint := range slices.Sorted(maps.Keys(fingerprints)) {
		keys = append(keys, fmt.Sprintf("%s: %.16s….", formatList(fingerprints[fingerprint]), sanitizeText(fingerprint)))
	}
	return joinSentences("The nodes have different configuration fingerprints, so they use different keys or "+
		"identities and cannot decrypt each other's data.", joinLimited(keys), next)
}

// describeRemovedActiveKeys describes nodes that encrypt with a version that another node has
// removed, or returns "".
func (e *evaluation) describeRemovedActiveKeys() string {
	removed := map[string][]string{}
	for _, n := range e.nodes {
		if !n.hasValidReport() {
			continue
		}
		for _, s := range n.report.Snapshots {
			if s.State == report.SnapshotRemoved {
				removed[s.KeyIDHash] = append(removed[s.KeyIDHash], n.name)
			}
		}
	}
	var found []string
	for _, n := range e.nodes {
		if k, ok := n.activeKey(); ok && len(removed[k.KeyIDHash]) > 0 {
			found = append(found, fmt.Sprintf("%s encrypts with %s, which %s removed and can no longer decrypt.",
				n.name, formatKey(k), formatList(removed[k.KeyIDHash])))
		}
	}
	if found == nil {
		return ""
	}
	return joinLimited(found) + " Restore the version until every node has promoted the new one: run `bao-kms-provider " +
		"restore-versions`, or lower state.retiredBefore on a diskless node."
}

// keyVersionRegressed matches nodes that use a superseded key, because their registry was lost or
// restored or because they were offline during the rotation.
func keyVersionRegressed(e *evaluation) (reason, message string) {
	newest := e.newestKey()
	var names []string
	for _, n := range e.nodes {
		if k, ok := n.activeKey(); ok && (clampInt32(k.TransitVersion) < newest.TransitVersion ||
			clampInt32(k.TransitVersion) == newest.TransitVersion && k.KeyIDHash != newest.KeyIDHash) {
			names = append(names, fmt.Sprintf("%s (%s)", n.name, formatKey(k)))
		}
	}
	return ReasonKeyVersionRegressed, sentenceAbout(names, "encrypts", "encrypt", fmt.Sprintf(
		"with a key that was superseded by %s. Do not rewrite data or retire versions. Wait for the "+
			"promotion; if it does not occur, restore the newest state files or, for a diskless node, "+
			"the key in OpenBao. If no backup has that version, follow docs/lost-key-version.md.",
		formatKey(report.Key{KeyIDHash: newest.KeyIDHash, TransitVersion: int(newest.TransitVersion)})))
}
