package assess

import (
	"fmt"
	"math"
	"slices"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
)

// This file tracks min_encryption_version and contains the rules for the MinimumSafe condition,
// which concerns min_decryption_version.

// trackEncryptionMinimum returns the value of status.encryptionMinimum. Node outages do not affect
// a settled minimum, because OpenBao keeps rejecting the old versions. An expired status restarts the
// timer, because the minimum could have been lowered unobserved, or etcd could have been restored.
func (e *evaluation) trackEncryptionMinimum() *v1alpha1.EncryptionMinimum {
	previous := e.prev.EncryptionMinimum.DeepCopy()
	if previous != nil && (!e.isPreviousStatusValid() || e.canEncryptBelow(previous.Version, report.NewTime(previous.Since.Time))) {
		previous = nil
	}
	version := e.commonMinEncryptionVersion()
	isTiming := e.convergedSince != nil && version > 1
	switch {
	case previous != nil && previous.Settled && (!isTiming || version <= previous.Version):
		if previous.Revision == 0 {
			previous.Revision = e.planRevision() // the status write that recorded the settled minimum
		}
		return previous
	case !isTiming:
		return nil
	}
	m := &v1alpha1.EncryptionMinimum{Version: version, Since: ceilSecond(e.now)}
	if previous != nil && previous.Version == version && e.canContinueTimer() {
		m.Since = previous.Since
	}
	m.ScanAfter = ceilSecond(m.Since.Add(e.settleTime))
	m.Settled = !e.now.Before(m.ScanAfter.Time)
	return m
}

// commonMinEncryptionVersion returns the lowest min_encryption_version that a node reports.
func (e *evaluation) commonMinEncryptionVersion() int32 {
	version := math.MaxInt32
	for _, n := range e.nodes {
		version = min(version, n.keyMetadata().MinEncryptionVersion)
	}
	return clampInt32(version)
}

// canEncryptBelow reports whether a report shows that data could be written with a version below
// before, or with a different Transit key. It ignores key metadata that was read before since.
func (e *evaluation) canEncryptBelow(before int32, since report.Time) bool {
	return e.keyMismatch != "" || slices.ContainsFunc(e.nodes, func(n *node) bool {
		// Report timestamps sort chronologically as strings.
		seen := n.keyMetadata()
		return seen.At >= since && seen.MinEncryptionVersion < int(before) || n.apiServerEncryptsBelow(before)
	})
}

// minimumNotSettled matches a retirement that is not known to postdate the settled minimum.
func minimumNotSettled(e *evaluation) (reason, message string) {
	spec, m := e.plan.Spec.Retirement, e.minimum
	plannedAt, _ := spec.PlannedAt.Time()
	switch {
	case e.commonMinEncryptionVersion() < spec.BeforeVersion && !m.AllowsScan(spec.BeforeVersion):
		return ReasonMinEncryptionVersionTooLow, fmt.Sprintf("OpenBao allowed encryption with versions below %d.", spec.BeforeVersion)
	case !m.AllowsScan(spec.BeforeVersion), plannedAt.Before(m.ScanAfter.Time):
		return ReasonScanTooOld, fmt.Sprintf("The plan has not observed a settled min_encryption_version continuously since the "+
			"retirement was generated at %s. This happens after a plan is re-created, a manager outage or an etcd restore.", spec.PlannedAt)
	case plannedAt.Sub(e.now) > clockTolerance:
		return ReasonRetirementInvalid, fmt.Sprintf("The retirement was dated in the future, at %s. Synchronize the clocks.", spec.PlannedAt)
	}
	return "", ""
}

// oldVersionsWritable matches if data could have been written with an old version after the scans.
func oldVersionsWritable(e *evaluation) (reason, message string) {
	spec := e.plan.Spec.Retirement
	if !e.canEncryptBelow(spec.BeforeVersion, spec.PlannedAt) {
		return "", ""
	}
	return ReasonScanTooOld, fmt.Sprintf("The scans are outdated: min_encryption_version fell below %d, or a node or an API server "+
		"used an older or a different key.", spec.BeforeVersion)
}

// observationInterrupted matches an unfinished retirement whose status expired.
func observationInterrupted(e *evaluation) (reason, message string) {
	if e.isPreviousStatusValid() || e.isAppliedOnAllNodes() {
		return "", ""
	}
	return ReasonScanTooOld, "The plan's status expired because of a manager outage or an etcd restore, so the scans might be outdated."
}

// targetMinimum returns the min_decryption_version to which the requested or the most advanced
// retirement leads.
func (e *evaluation) targetMinimum() int32 {
	_, version := e.oldestVersionRange()
	if spec := e.plan.Spec.Retirement; spec != nil {
		version = max(version, spec.BeforeVersion)
	}
	return version
}

// versionsRetained matches the nodes that a raised minimum would make unhealthy. These include
// excluded nodes that use the same Transit key.
func versionsRetained(e *evaluation) (reason, message string) {
	target := e.targetMinimum()
	names := e.nodesRetainingBelow(target)
	for _, excluded := range e.excludedNodes {
		sharesKey := slices.ContainsFunc(e.nodes, func(n *node) bool { return n.fingerprint() == excluded.fingerprint() })
		if sharesKey && excluded.hasRegistry() && !excluded.hasRetired(target) {
			names = append(names, excluded.name)
		}
	}
	return ReasonVersionsRetained, sentenceAbout(names, "retains", "retain",
		fmt.Sprintf("a version below %d and would become unhealthy. Do not raise min_decryption_version.", target))
}

func nothingRetired(e *evaluation) (reason, message string) {
	if e.targetMinimum() > 1 {
		return "", ""
	}
	return ReasonNothingRetired, "No version has been retired. Do not raise min_decryption_version."
}

// otherProvidersFound matches if the scans contain old versions of other providers, which might
// share the Transit key.
func otherProvidersFound(e *evaluation) (reason, message string) {
	return ReasonOtherProvidersFound, sentenceEndingIn("The scanned data still requires older versions for", e.providersWithOldVersions(),
		fmt.Sprintf("The nodes tolerate min_decryption_version=%d, but set it only if that data uses a different Transit key.",
			e.targetMinimum()))
}

func versionsRetired(e *evaluation) (reason, message string) {
	return ReasonVersionsRetired, fmt.Sprintf("%s can run with min_decryption_version=%d. The manager cannot check backups or "+
		"other users of the Transit key.", e.formatAllNodes(), e.targetMinimum())
}
