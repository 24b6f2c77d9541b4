package evidence

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
)

// IDs of the checks in a Verdict.
const (
	CheckLive         = "live"
	CheckRetained     = "retained"
	CheckResidual     = "residual"
	CheckFragments    = "fragments"
	CheckCompleteness = "completeness"
)

// OptionalChecks lists the checks that a verdict can ignore.
var OptionalChecks = []string{CheckRetained, CheckResidual, CheckFragments, CheckCompleteness}

// Verdict states whether the scanned data is encrypted as an EncryptionConfiguration requires.
type Verdict struct {
	// Result is the worst result among Checks: pass, unknown or fail.
	Result report.Result `json:"result"`
	// Checks have an ID, a result and a message that includes the remedy. An ignored check has the
	// result skip and keeps its message.
	Checks []report.Check `json:"checks"`
	// EncryptionConfigSHA256 is the checksum of the configuration file, in hexadecimal.
	EncryptionConfigSHA256 string `json:"encryptionConfigSHA256"`
	// CoveredResources lists the resources with live objects that the configuration covers, as
	// spelled in etcd keys.
	CoveredResources []string `json:"coveredResources"`
	// UnmatchedResources lists the configuration's resources that have no live objects. They may be
	// misspelled, or stored in another etcd.
	UnmatchedResources []string `json:"unmatchedResources,omitempty"`
}

func newCheck(id string, result report.Result, format string, values ...any) report.Check {
	return report.Check{ID: id, Result: result, Message: fmt.Sprintf(format, values...)}
}

// Verify compares the scan with config and sets e.Verdict. ignored is a subset of OptionalChecks.
func (e *Evidence) Verify(config *encryptionconfig.Config, ignored []string) {
	e.rules = newEncryptionRules(config)
	live := e.tallyObjects(func(live, _ int64) int64 { return live })
	retained := e.tallyObjects(func(_, retained int64) int64 { return retained })
	v := &Verdict{
		EncryptionConfigSHA256: config.SHA256, CoveredResources: live.covered.resources(),
		Checks: []report.Check{e.checkLive(live), checkRetained(retained), e.checkResidual(), e.checkFragments(), e.checkCompleteness()},
	}
	for i, check := range v.Checks {
		if slices.Contains(ignored, check.ID) {
			v.Checks[i].Result = report.Skip
		}
	}
	v.Result = report.WorstResult(v.Checks)
	for _, rule := range e.rules.list {
		if rule.covered && !slices.ContainsFunc(v.CoveredResources, func(r string) bool { return e.rules.findRule(r) == rule }) {
			v.UnmatchedResources = append(v.UnmatchedResources, rule.name)
		}
	}
	e.Verdict = v
}

// WorstResult returns the worse of the results of Verdict and KeyCheck, or report.Skip if neither
// was requested.
func (e Evidence) WorstResult() report.Result {
	worst := report.Skip
	if e.Verdict != nil {
		worst = e.Verdict.Result
	}
	if e.KeyCheck != nil && e.KeyCheck.Result.Severity() > worst.Severity() {
		worst = e.KeyCheck.Result
	}
	return worst
}

// resourceCounts is a number of values by resource.
type resourceCounts map[string]int64

func (r resourceCounts) resources() []string {
	return append([]string{}, slices.Sorted(maps.Keys(r))...)
}

func (r resourceCounts) total() (total int64) {
	for _, count := range r {
		total += count
	}
	return total
}

// String returns a list such as "configmaps (2), secrets (12)".
func (r resourceCounts) String() string {
	var parts []string
	for _, resource := range r.resources() {
		parts = append(parts, fmt.Sprintf("%s (%d)", formatResource(resource), r[resource]))
	}
	return strings.Join(parts, ", ")
}

// tally sorts values by how they compare with the configuration.
type tally struct {
	covered                                resourceCounts
	plaintext, otherProvider, unrecognized resourceCounts // subsets of covered
	unexpected                             resourceCounts // encrypted, but not covered
}

func newTally() tally {
	return tally{resourceCounts{}, resourceCounts{}, resourceCounts{}, resourceCounts{}, resourceCounts{}}
}

// addCovered counts covered values. encryption is empty if they use the configured provider.
func (t tally) addCovered(resource, encryption string, count int64) {
	t.covered[resource] += count
	switch encryption {
	case "":
	case Identity:
		t.plaintext[resource] += count
	case Unknown:
		t.unrecognized[resource] += count
	default:
		t.otherProvider[resource] += count
	}
}

// tallyObjects tallies either the live objects or the retained revisions.
func (e *Evidence) tallyObjects(selectCount func(live, retained int64) int64) tally {
	t := newTally()
	add := func(resource, encryption string, count int64) {
		switch {
		case count == 0:
		case e.rules.findRule(resource).covered:
			t.addCovered(resource, encryption, count)
		case encryption != Identity && encryption != Unknown:
			t.unexpected[resource] += count
		}
	}
	for _, n := range e.KeyUsage {
		encryption := ""
		if e.usesFormerProvider(n) {
			encryption = OtherKMS
		}
		add(n.Resource, encryption, selectCount(n.Live, n.Retained))
	}
	for _, o := range e.OtherUsage {
		add(o.Resource, o.Encryption, selectCount(o.Live, o.Retained))
	}
	return t
}

// findProblem returns a failed or unknown check if a covered value does not use the configured
// provider.
func (t tally) findProblem(id, remedy string) (report.Check, bool) {
	var findings []string
	if len(t.plaintext) > 0 {
		findings = append(findings, fmt.Sprintf("Plaintext: %s.", t.plaintext))
	}
	if len(t.otherProvider) > 0 {
		findings = append(findings, fmt.Sprintf("Encrypted by another provider: %s.", t.otherProvider))
	}
	switch {
	case len(findings) > 0:
		return newCheck(id, report.Fail, "%s %s", strings.Join(findings, " "), remedy), true
	case len(t.unrecognized) > 0:
		return newCheck(id, report.Unknown, "Unrecognized format: %s.", t.unrecognized), true
	default:
		return report.Check{}, false
	}
}

func (e *Evidence) checkLive(t tally) report.Check {
	for _, rule := range e.rules.list {
		if rule.covered && rule.writer == "" {
			return newCheck(CheckLive, report.Fail, "The first provider for %s is not a KMS v2 provider. List bao-kms-provider first, "+
				"then rewrite the objects.", rule.name)
		}
	}
	unqualified := e.findUnqualifiedResources()
	switch problem, found := t.findProblem(CheckLive, "Rewrite these objects. Custom resources require a served CRD."); {
	case found:
		return problem
	case len(e.Scope.ObservedPrefixes) > 1:
		return newCheck(CheckLive, report.Unknown, "Objects are stored under several prefixes (%s). Select one API server with --etcd-prefix.",
			strings.Join(e.Scope.ObservedPrefixes, ", "))
	case len(t.unexpected) > 0:
		return newCheck(CheckLive, report.Unknown, "Encrypted, but not covered by the configuration: %s. Check that --encryption-config "+
			"and --etcd-prefix match the API server.", t.unexpected)
	case len(unqualified) > 0:
		return newCheck(CheckLive, report.Unknown, "Not encrypted, because the configuration omits the API group: %s. List each "+
			"resource as RESOURCE.GROUP, such as deployments.apps.", unqualified)
	case len(t.covered) == 0:
		return newCheck(CheckLive, report.Unknown, "No stored object is covered by the configuration. Create one, or check --etcd-prefix.")
	default:
		return newCheck(CheckLive, report.Pass, "All covered objects are encrypted by the configured provider: %s.", t.covered)
	}
}

// findUnqualifiedResources counts the live objects that a rule misses because it lacks their API
// group. The API server accepts such a rule and ignores it.
func (e *Evidence) findUnqualifiedResources() resourceCounts {
	counts := resourceCounts{}
	for _, o := range e.OtherUsage {
		if o.Live > 0 && e.rules.omitsGroup(o.Resource) {
			counts[o.Resource] += o.Live
		}
	}
	return counts
}

func checkRetained(t tally) report.Check {
	if problem, found := t.findProblem(CheckRetained, "These older revisions remain until the database is compacted."); found {
		return problem
	}
	return newCheck(CheckRetained, report.Pass, "Of %d older revision(s) of covered objects, none is in plaintext or uses another provider.",
		t.covered.total())
}

func (e *Evidence) checkResidual() report.Check {
	t := newTally()
	for _, r := range e.exposedResidue() {
		t.addCovered(r.Resource, r.Encryption, r.Count)
	}
	if problem, found := t.findProblem(CheckResidual, residueRemedy); found {
		return problem
	}
	var locations []string
	for _, location := range e.Residue.Locations {
		locations = append(locations, location.Name)
	}
	if len(locations) == 0 {
		return newCheck(CheckResidual, report.Unknown, "The source was not inspected for discarded values.")
	}
	if e.Source.Kind == SourceEtcdDataDir && !slices.Contains(locations, LocationWAL) {
		return newCheck(CheckResidual, report.Unknown, "The data directory has no write-ahead log. If etcd uses --wal-dir, link that "+
			"directory into a copy of the data directory and scan the copy.")
	}
	return newCheck(CheckResidual, report.Pass, "No covered value identified in %s is in plaintext or uses another provider.",
		strings.Join(locations, ", "))
}

const residueRemedy = "To remove discarded values, follow the cleanup procedure in docs/verify-encryption.md."

func (e *Evidence) checkFragments() report.Check {
	var parts []string
	for _, location := range e.Residue.Locations {
		if location.UnattributedBytes > 0 {
			parts = append(parts, fmt.Sprintf("%d bytes in %s", location.UnattributedBytes, location.Name))
		}
	}
	if len(parts) > 0 {
		return newCheck(CheckFragments, report.Unknown, "%s cannot be attributed to a resource and may contain plaintext. Normal writes "+
			"leave such fragments; scan a backup taken directly after a defragmentation or vacuum.", strings.Join(parts, " and "))
	}
	return newCheck(CheckFragments, report.Pass, "The inspected locations contain no unattributed data.")
}

func (e *Evidence) checkCompleteness() report.Check {
	if e.Source.Incomplete != "" {
		return newCheck(CheckCompleteness, report.Unknown, "The source may be incomplete: %s.", e.Source.Incomplete)
	}
	return newCheck(CheckCompleteness, report.Pass, "The source was read completely at revision %d.", e.Source.Revision)
}

// isCovered reports whether a resource should be encrypted. Without a configuration, it assumes so
// for Secrets and for resources that have an object encrypted by bao-kms-provider.
func (e Evidence) isCovered(resource string) bool {
	if e.rules != nil {
		return e.rules.findRule(resource).covered
	}
	return resource == "secrets" || slices.ContainsFunc(e.KeyUsage, func(n KeyUsage) bool { return n.Resource == resource })
}

// usesFormerProvider reports whether the configuration writes n's resource with another provider.
func (e Evidence) usesFormerProvider(n KeyUsage) bool {
	return e.rules != nil && e.rules.findRule(n.Resource).writer != n.ProviderName
}

// exposedResidue returns the residual values that should use a current provider but do not.
func (e Evidence) exposedResidue() []ResidualValues {
	return slices.DeleteFunc(slices.Clone(e.Residue.Values), func(r ResidualValues) bool {
		return r.Resource != "" && !e.isCovered(r.Resource) || r.ProviderName != "" && e.isCurrentProvider(r.ProviderName)
	})
}

func (e Evidence) isCurrentProvider(name string) bool {
	if e.rules != nil {
		return slices.ContainsFunc(e.rules.list, func(r encryptionRule) bool { return r.writer == name })
	}
	return slices.ContainsFunc(e.KeyUsage, func(n KeyUsage) bool { return n.ProviderName == name })
}
