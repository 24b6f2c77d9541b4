package evidence

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/text"
)

// KeyCheck reports whether the keys of the scanned objects are available. Only a passed check with
// MethodDecryption shows that the objects can be decrypted.
type KeyCheck struct {
	// Method is MethodDecryption or MethodMetadata.
	Method string `json:"method"`
	// Result applies to the live objects in the scope. Older revisions only add Problems.
	Result report.Result `json:"result"`
	// Observed states what was decrypted or compared.
	Observed string       `json:"observed"`
	Problems []KeyProblem `json:"problems"`
	// NotChecked lists the gaps that prevent the check from passing, as lowercase clauses.
	NotChecked []string `json:"notChecked"`
}

// Values of KeyCheck.Method.
const (
	MethodDecryption = "decryption"
	MethodMetadata   = "metadata"
)

// KeyProblem describes a group of objects whose key is unusable or could not be tested.
type KeyProblem struct {
	KeyUsage `json:",inline"`
	// Reason is one of the Key constants.
	Reason string `json:"reason"`
	// Message gives the cause and the remedy.
	Message string `json:"message"`
}

// Values of KeyProblem.Reason.
const (
	KeyReplaced  = "replaced"  // the version has a different key ID
	KeyMissing   = "missing"   // the version is above latest_version
	KeyTrimmed   = "trimmed"   // the version is below min_available_version
	KeyForbidden = "forbidden" // the version is below min_decryption_version
	KeyRetired   = "retired"   // the reporting node has retired the version
	KeyUnusable  = "unusable"  // the key's settings or the node's state prevent decryption
	KeyRejected  = "rejected"  // every provider rejected the seed
	KeyUnknown   = "unknown"   // a provider or its OpenBao server was unavailable
)

// setKeyCheck stores the outcome of a check in e.KeyCheck and derives its result.
func (e *Evidence) setKeyCheck(method, observed string, problems []KeyProblem) {
	check := &KeyCheck{Method: method, Result: report.Pass, Observed: observed,
		Problems: append([]KeyProblem{}, problems...), NotChecked: e.findKeyCheckGaps()}
	switch {
	case slices.ContainsFunc(problems, func(p KeyProblem) bool { return p.Live > 0 && p.Reason != KeyUnknown }):
		check.Result = report.Fail
	case slices.ContainsFunc(problems, func(p KeyProblem) bool { return p.Live > 0 }), len(check.NotChecked) > 0:
		check.Result = report.Unknown
	}
	e.KeyCheck = check
}

// findKeyCheckGaps describes the data that might require a key that was not checked.
func (e Evidence) findKeyCheckGaps() []string {
	gaps := []string{}
	if e.Source.Incomplete != "" {
		gaps = append(gaps, "the source might lack objects: "+e.Source.Incomplete)
	}
	if !slices.ContainsFunc(e.KeyUsage, func(u KeyUsage) bool { return u.Live > 0 }) {
		gaps = append(gaps, "no live object is encrypted by bao-kms-provider")
	}
	for _, other := range e.OtherUsage {
		if other.Encryption != Identity && other.Live > 0 {
			gaps = append(gaps, fmt.Sprintf("%d object(s) of %s use other encryption (%s)", other.Live, other.Resource, other.Encryption))
		}
	}
	if outside := e.OutsidePrefix; e.Scope.Prefix == "" && (len(outside.Keys) > 0 || outside.UnknownKey+outside.OtherProvider > 0) {
		gaps = append(gaps, "encrypted values exist under an unrecognized prefix; check each API server with --etcd-prefix")
	}
	return gaps
}

// writeKeyCheck renders e.KeyCheck.
func (e Evidence) writeKeyCheck(page *text.Page) {
	check := e.KeyCheck
	var problems table
	var messages []string
	seen := map[string]bool{}
	for _, p := range check.Problems {
		problems.add(p.Live, p.Retained, p.Objects, p.Reason, p.ProviderName, strconv.Itoa(int(p.TransitVersion)), p.Resource)
		if message := p.Reason + ": " + p.Message; !seen[message] {
			messages, seen[message] = append(messages, message), true
		}
	}
	problems.write(page, "PROBLEM", "PROVIDER", "VERSION", "RESOURCE")
	for _, message := range messages {
		page.Paragraph("", 0, message)
	}
	for _, gap := range check.NotChecked {
		page.Paragraph("", 0, "Not checked: "+gap+".")
	}
	page.Paragraph("", 0, fmt.Sprintf("Key check (%s): %s. %s", check.Method, check.Result, check.Observed))
	if check.Method == MethodDecryption && check.Result == report.Pass {
		page.Paragraph("", 0, fmt.Sprintf("The live objects under %s are decryptable on this node. Repeat the check on the other "+
			"control-plane nodes, which may have retired a version.", strings.Join(e.Scope.ObservedPrefixes, ", ")))
	}
}
