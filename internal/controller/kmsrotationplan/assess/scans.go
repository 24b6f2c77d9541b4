package assess

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/baokms/baokms/api/retirement"
)

// etcdRestored matches a scan of the local etcd cluster, the one that stores the plan, whose revision
// is not below the plan's. Without a restore, the plan is always written after the scan.
func etcdRestored(e *evaluation) (reason, message string) {
	for _, scan := range e.plan.Spec.Retirement.Scans {
		if e.isLocalScan(scan) && scan.Revision >= e.planRevision() {
			return ReasonEtcdRestored, fmt.Sprintf("The scan of revision %d is from another etcd cluster, or etcd has since been "+
				"restored. If restored objects need a removed version, run `bao-kms-provider restore-versions` on every node.", scan.Revision)
		}
	}
	return "", ""
}

// planRevision returns the etcd revision of the plan's last write, or 0 if its resourceVersion is
// not numeric.
func (e *evaluation) planRevision() int64 {
	revision, err := strconv.ParseInt(e.plan.ResourceVersion, 10, 64)
	if err != nil {
		return 0
	}
	return revision
}

// scanValidator compares the scans in spec.retirement with the nodes' registries.
type scanValidator struct {
	*evaluation
	before        int32
	scans         []retirement.Scan
	active        string          // hash of the key that was active during the scans
	known         map[string]bool // hashes of all keys in the nodes' registries
	providerNames map[string]bool // the provider's names in the EncryptionConfiguration
}

// invalidScans returns the first problem with the scans. It requires a settled encryption minimum
// and a valid report from every node.
func invalidScans(e *evaluation) (reason, message string) {
	spec := e.plan.Spec.Retirement
	s := scanValidator{evaluation: e, before: spec.BeforeVersion, scans: spec.Scans, active: spec.Nodes[0].ActiveKeyIDHash,
		known: map[string]bool{}, providerNames: map[string]bool{}}
	for _, n := range e.nodes {
		for _, k := range n.report.Snapshots {
			s.known[k.KeyIDHash] = true
		}
	}
	for _, scan := range s.scans {
		for _, n := range scan.Needs {
			if n.KeyIDHash == s.active {
				s.providerNames[n.ProviderName] = true
			}
		}
	}
	for _, check := range []func() (reason, message string){s.checkComplete, s.checkPresent, s.checkRevisions, s.checkActiveKey,
		s.checkOldVersions, s.checkOutsidePrefix, s.checkUnknownKeys, s.checkUnknownFormats, s.checkPlaintext} {
		if reason, message := check(); message != "" {
			return reason, message
		}
	}
	return "", ""
}

const scanCommand = "`kubectl baokms retire`"

// isLocalScan reports whether the scan is of the etcd cluster that stores the plan. A remote
// cluster can contain a plan with the same name, so afterRevision takes precedence for remote
// nodes.
func (e *evaluation) isLocalScan(scan retirement.Scan) bool {
	return slices.Contains(scan.Plans, e.plan.Name) && (e.hasLocalNodes() || scan.AfterRevision == 0)
}

// hasLocalNodes reports whether any node belongs to the cluster that stores the plan.
func (e *evaluation) hasLocalNodes() bool {
	return slices.ContainsFunc(e.nodes, func(n *node) bool { return n.isLocal })
}

func (s *scanValidator) checkComplete() (reason, message string) {
	for _, scan := range s.scans {
		if scan.Incomplete != "" {
			return ReasonScanIncomplete, fmt.Sprintf("The scan of revision %d might lack objects: %s. Scan the running datastore with %s.",
				scan.Revision, strings.TrimRight(sanitizeText(scan.Incomplete), "."), scanCommand)
		}
	}
	return "", ""
}

func (s *scanValidator) checkPresent() (reason, message string) {
	switch {
	case len(s.scans) == 0:
		return ReasonScanMissing, "The retirement contains no etcd scan. Generate it with " + scanCommand + "."
	case s.hasLocalNodes() && !slices.ContainsFunc(s.scans, s.isLocalScan):
		return ReasonScanMissing, "The retirement has no scan of the etcd cluster that stores this plan. " +
			"Pass it to " + scanCommand + " with --etcd; if the API server's --etcd-prefix has several path segments, pass that flag too."
	}
	return "", ""
}

func (s *scanValidator) checkRevisions() (reason, message string) {
	from := s.minimum.Revision
	for _, scan := range s.scans {
		subject := fmt.Sprintf("The scan of revision %d", scan.Revision)
		switch {
		case s.isLocalScan(scan) && scan.Revision <= from:
			return ReasonScanTooOld,
				fmt.Sprintf("%s is too old: it must be above revision %d. Scan that etcd again with %s.", subject, from, scanCommand)
		case s.isLocalScan(scan):
		case scan.AfterRevision == 0:
			return ReasonAfterRevisionMissing,
				fmt.Sprintf("%s cannot be dated because its etcd cluster does not store this plan. Scan the running "+
					"datastore with %s.", subject, scanCommand)
		case scan.Revision < scan.AfterRevision:
			return ReasonScanTooOld, fmt.Sprintf("%s is below its afterRevision, %d. Scan that etcd again with %s.",
				subject, scan.AfterRevision, scanCommand)
		}
	}
	return "", ""
}

// checkActiveKey requires one scan to contain the active key. For local nodes, it must be the local
// scan. Other etcd clusters, such as one dedicated to Events, need not contain the key.
func (s *scanValidator) checkActiveKey() (reason, message string) {
	hasActiveKey := func(scan retirement.Scan) bool {
		return slices.ContainsFunc(scan.Needs, func(n retirement.ScanNeed) bool { return n.KeyIDHash == s.active })
	}
	switch {
	case slices.ContainsFunc(s.scans, func(scan retirement.Scan) bool {
		return (!s.hasLocalNodes() || s.isLocalScan(scan)) && hasActiveKey(scan)
	}):
		return "", ""
	case slices.ContainsFunc(s.scans, hasActiveKey):
		return ReasonActiveKeyNotFound, "The active key was found only in another etcd cluster, so the scan that contains this plan " +
			"cannot be attributed to these nodes. Encrypt a resource stored with the plan, such as " +
			"kmsrotationplans.kms.baokms.io, and scan again with " + scanCommand + "."
	}
	return ReasonActiveKeyNotFound, "No scan found an object encrypted with the active key. Either the wrong cluster was " +
		"scanned or no object was rewritten. Rewrite every encrypted object and scan the nodes' etcd cluster with " + scanCommand + "."
}

// checkOldVersions finds data that requires a version being retired. Live objects must be
// rewritten; older revisions disappear with compaction.
func (s *scanValidator) checkOldVersions() (reason, message string) {
	below := func(n retirement.ScanNeed) bool {
		return n.TransitVersion < s.before && (s.providerNames[n.ProviderName] || s.known[n.KeyIDHash])
	}
	countLive := func(n retirement.ScanNeed) int64 { return n.Live }
	_, commonOldest := s.oldestVersionRange()
	isRemoved := func(n retirement.ScanNeed) bool { return below(n) && n.TransitVersion < commonOldest }
	if unreadable, _ := s.summarizeUsage(isRemoved, countLive); len(unreadable) > 0 {
		return ReasonOldVersionsInUse, fmt.Sprintf("Objects use versions that a node can no longer decrypt: %s. Do not delete them. "+
			"Run `bao-kms-provider restore-versions` on every node, rewrite the objects, and scan again with %s.",
			formatList(unreadable), scanCommand)
	}
	if live, resources := s.summarizeUsage(below, countLive); len(live) > 0 {
		return ReasonOldVersionsInUse,
			fmt.Sprintf("Objects still use old versions: %s. Run `kubectl baokms rewrite %s`, wait ten minutes, and scan again with %s.",
				formatList(live), strings.Join(resources, " "), scanCommand)
	}
	if retained, _ := s.summarizeUsage(below, func(n retirement.ScanNeed) int64 { return n.Retained }); len(retained) > 0 {
		return ReasonOldVersionsRetained, fmt.Sprintf("Uncompacted etcd revisions still use old versions: %s. Wait up to ten minutes for "+
			"compaction, then scan again with %s.", formatList(retained), scanCommand)
	}
	return "", ""
}

// checkOutsidePrefix finds data that --etcd-prefix excluded although it requires one of the nodes'
// old keys. It matches by key, because an unrelated cluster can use the same provider name.
func (s *scanValidator) checkOutsidePrefix() (reason, message string) {
	for _, scan := range s.scans {
		for _, k := range scan.OutsidePrefix {
			if s.known[k.KeyIDHash] && k.TransitVersion < s.before && k.Live+k.Retained > 0 {
				return ReasonOldVersionsExcluded, fmt.Sprintf("Data outside the scanned prefix %s still uses version %d (%d live, %d "+
					"uncompacted). Rewrite it through the API server that stores it, wait ten minutes, and scan again with %s.",
					sanitizeText(scan.Prefix), k.TransitVersion, k.Live, k.Retained, scanCommand)
			}
		}
	}
	return "", ""
}

// checkPlaintext finds live plaintext. A rewrite that decrypted the objects also leaves no old
// versions, and must not count as a success.
func (s *scanValidator) checkPlaintext() (reason, message string) {
	var found []string
	for _, scan := range s.scans {
		for _, u := range scan.Unprotected {
			if u.Encryption == "identity" && u.Live > 0 {
				found = append(found, fmt.Sprintf("%d %s", u.Live, u.Resource))
			}
		}
	}
	return ReasonPlaintextFound, sentenceEndingIn("Objects are stored in plaintext:", found,
		"List the kms provider first on every API server, rewrite the objects, and scan again with "+scanCommand+
			". If they are intentionally unencrypted, add --encryption-config.")
}

// checkUnknownKeys finds data that requires a key that is in no node's registry.
func (s *scanValidator) checkUnknownKeys() (reason, message string) {
	found, _ := s.summarizeUsage(func(n retirement.ScanNeed) bool { return s.providerNames[n.ProviderName] && !s.known[n.KeyIDHash] },
		func(n retirement.ScanNeed) int64 { return n.Live + n.Retained })
	if len(found) == 0 {
		return "", ""
	}
	return ReasonUnknownKeyInUse, fmt.Sprintf("Objects use a key that is in no node's registry: %s. If other clusters share this etcd, "+
		"exclude them with --etcd-prefix. Otherwise, add the node whose API server wrote the "+
		"objects to spec.nodes, and delete objects that can no longer be decrypted. Then scan again with %s.",
		formatList(found), scanCommand)
}

func (s *scanValidator) checkUnknownFormats() (reason, message string) {
	for _, scan := range s.scans {
		if scan.Unknown > 0 {
			return ReasonEncryptionUnknown, fmt.Sprintf("The scan of revision %d has %d %s with an unrecognized encryption format. Run "+
				"`kubectl baokms evidence` for details, then scan again with a newer release or after a rewrite.",
				scan.Revision, scan.Unknown, pluralize(int(min(scan.Unknown, 2)), "object", "objects"))
		}
	}
	return "", ""
}

// summarizeUsage totals the matching entries by version and resource. It returns a description of
// each total and the distinct resource names.
func (s *scanValidator) summarizeUsage(matches func(retirement.ScanNeed) bool,
	countFunc func(retirement.ScanNeed) int64) (found, resources []string) {
	type usageKey struct {
		resource string
		version  int32
	}
	counts, names := map[usageKey]int64{}, map[string]bool{}
	for _, scan := range s.scans {
		for _, n := range scan.Needs {
			if amount := countFunc(n); amount > 0 && matches(n) {
				counts[usageKey{n.Resource, n.TransitVersion}] += amount
				names[n.Resource] = true
			}
		}
	}
	for _, k := range slices.SortedFunc(maps.Keys(counts), func(a, b usageKey) int {
		return cmp.Or(cmp.Compare(a.version, b.version), strings.Compare(a.resource, b.resource))
	}) {
		found = append(found, fmt.Sprintf("version %d (%d %s)", k.version, counts[k], k.resource))
	}
	return found, slices.Sorted(maps.Keys(names))
}

// providersWithOldVersions returns the provider names under which the scans found a version being
// retired. In accepted scans, these belong to other providers.
func (e *evaluation) providersWithOldVersions() []string {
	spec := e.plan.Spec.Retirement
	if spec == nil {
		return nil
	}
	names := map[string]bool{}
	for _, scan := range spec.Scans {
		for _, n := range scan.Needs {
			if n.TransitVersion < spec.BeforeVersion && n.Live+n.Retained > 0 {
				names[sanitizeText(n.ProviderName)] = true
			}
		}
		for _, k := range scan.OutsidePrefix {
			if k.TransitVersion < spec.BeforeVersion && k.Live+k.Retained > 0 {
				names[sanitizeText(k.ProviderName)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// describeScanScope states what the scans covered, and which data in them this provider does not
// protect. It accompanies every message that accepts the scans.
func (e *evaluation) describeScanScope() string {
	var sources, unprotected []string
	coverage := ""
	for _, scan := range e.plan.Spec.Retirement.Scans {
		scope := "all prefixes"
		if scan.Prefix != "" {
			scope = "only prefix " + scan.Prefix
		}
		sources = append(sources, sanitizeText(fmt.Sprintf("%s at revision %d (%s)", cmp.Or(scan.Source, "etcd"), scan.Revision, scope)))
		for _, u := range scan.Unprotected {
			unprotected = append(unprotected,
				sanitizeText(fmt.Sprintf("%s (%s: %d live, %d uncompacted)", u.Resource, u.Encryption, u.Live, u.Retained)))
		}
		if scan.EncryptionConfigSHA256 == "" {
			coverage = "Without --encryption-config, only Secrets and resources with encrypted objects were checked for plaintext."
		}
	}
	return joinSentences(sentenceEndingIn("The scans cover", sources, "They do not cover backups or other etcd clusters."),
		sentenceEndingIn("This provider does not protect some", unprotected, ""), coverage)
}
