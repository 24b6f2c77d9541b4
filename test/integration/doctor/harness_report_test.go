package doctor

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/observe/canarytest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
)

var (
	tokenPattern = regexp.MustCompile(`\b(hvs|hvb|s|b)\.[A-Za-z0-9_-]{20,}`)
	jwtPattern   = regexp.MustCompile(`\beyJ[A-Za-z0-9_-]{10,}`)
	pathPattern  = regexp.MustCompile(`(^|[\s"'(=:])/(tmp|etc|var|run|work|root|home|dev|v1)\b`)
)

// assertNoSecrets fails the test if the report contains sensitive data (docs/design/overview.md,
// invariant 10).
func assertNoSecrets(t *testing.T, node *testNode, r *output.Report) {
	t.Helper()
	raw, err := json.Marshal(r)
	must.Succeed(t, err)
	canarytest.New(t, collectCanaries(t, node)).Bytes(t, "the report", raw)
	for _, c := range r.Checks {
		text := c.Message + "\n" + c.NextStep
		patterns := map[string]*regexp.Regexp{"a token": tokenPattern, "a JWT": jwtPattern, "a file or API path": pathPattern}
		for description, pattern := range patterns {
			if match := pattern.FindString(text); match != "" {
				t.Errorf("%s contains %s (%q): %s", c.ID, description, match, text)
			}
		}
	}
}

// collectCanaries returns the node's current sensitive values, keyed by description.
func collectCanaries(t *testing.T, node *testNode) map[string]string {
	t.Helper()
	values := map[string]string{
		"mount path": mount, "first part of the mount path": strings.Split(mount, "/")[0], "key name": key,
		"login path": framework.JWTMount + "/", "certificate login path": framework.CertMount + "/",
		"the node's directory": node.files.Dir, "the CA's directory": filepath.Dir(node.bao.CAFile()),
	}
	if info, err := os.Lstat(node.files.JWT); err == nil && info.Mode().IsRegular() {
		content, err := os.ReadFile(node.files.JWT)
		must.Succeed(t, err)
		if jwt := strings.TrimSpace(string(content)); len(jwt) > 20 {
			values["JWT"] = jwt
			for i, part := range strings.Split(jwt, ".") {
				if len(part) > 20 {
					values[fmt.Sprintf("part %d of the JWT", i)] = part
				}
			}
		}
	}
	if content, err := os.ReadFile(node.files.State); err == nil {
		for i, match := range regexp.MustCompile(`"kubernetesKeyId":\s*"([^"]{12,})"`).FindAllStringSubmatch(string(content), -1) {
			values[fmt.Sprintf("key_id %d", i)] = match[1]
		}
	}
	return values
}

var reasonPattern = regexp.MustCompile(`^[a-z][a-z0-9]*(_[a-z0-9]+)*$`)

// assertWellFormed verifies that each check follows the rules documented on report.Check.
func assertWellFormed(t *testing.T, r *output.Report) {
	t.Helper()
	seen := map[string]bool{}
	for _, c := range r.Checks {
		isFinding := c.Result == report.Warn || c.Result == report.Unknown || c.Result == report.Fail
		switch {
		case seen[c.ID]:
			t.Errorf("%s is reported twice", c.ID)
		case !slices.Contains([]report.Result{report.Pass, report.Warn, report.Skip, report.Unknown, report.Fail}, c.Result):
			t.Errorf("%s has invalid result %q", c.ID, c.Result)
		case c.Impact != report.ImpactSafety && c.Impact != report.ImpactAvailability:
			t.Errorf("%s has invalid impact %q", c.ID, c.Impact)
		case isFinding && (!reasonPattern.MatchString(c.Reason) || c.Message == "" || c.NextStep == ""):
			t.Errorf("%s lacks a valid reason, message or next step: %+v", c.ID, c)
		case !isFinding && (c.Reason != "" || c.NextStep != ""):
			t.Errorf("%s has result %s, so it must not have a reason or next step: %+v", c.ID, c.Result, c)
		case c.Result == report.Skip && c.Message == "" && len(c.SkippedBecause) == 0:
			t.Errorf("%s is skipped without an explanation", c.ID)
		case strings.ContainsAny(c.Message+c.NextStep, "\n\t") || strings.HasSuffix(c.Message, ".") || strings.HasSuffix(c.NextStep, "."):
			t.Errorf("%s: message and next step must be one line without a period: %+v", c.ID, c)
		}
		seen[c.ID] = true
	}
	if want := report.WorstResult(r.Checks); r.Result != want {
		t.Errorf("report result = %s, want the worst check result, %s", r.Result, want)
	}
}

// findCheck returns the check with the given ID, or fails the test.
func findCheck(t *testing.T, r *output.Report, id string) report.Check {
	t.Helper()
	for _, c := range r.Checks {
		if c.ID == id {
			return c
		}
	}
	t.Fatalf("the report has no check %s", id)
	return report.Check{}
}

// assertCheck verifies a check's result and reason, and that its message or next step contains each
// substring.
func assertCheck(t *testing.T, r *output.Report, id string, result report.Result, reason string, substrings ...string) {
	t.Helper()
	c := findCheck(t, r, id)
	if c.Result != result || c.Reason != reason {
		t.Errorf("%s is %s %q, want %s %q: %s", id, c.Result, c.Reason, result, reason, formatCheck(c))
		return
	}
	for _, substring := range substrings {
		if !strings.Contains(c.Message+"; "+c.NextStep, substring) {
			t.Errorf("%s does not contain %q: %s", id, substring, formatCheck(c))
		}
	}
}

// assertFindings verifies that exactly the given checks fail, warn or are unknown. Without IDs, it
// verifies that there is no such check. It ignores the warning about a missing pin, because the
// framework's configuration has none.
func assertFindings(t *testing.T, r *output.Report, ids ...string) {
	t.Helper()
	for _, id := range ids {
		findCheck(t, r, id)
	}
	for _, c := range r.Checks {
		isFinding := c.Result == report.Warn || c.Result == report.Unknown || c.Result == report.Fail
		if want := slices.Contains(ids, c.ID); isFinding != want && c.Reason != "key_not_pinned" {
			t.Errorf("%s has unexpected result %s: %s", c.ID, c.Result, formatCheck(c))
		}
	}
}

// assertFindingsWhileStopped is like assertFindings for a node that has state but no running
// provider, where socket.kms must also fail.
func assertFindingsWhileStopped(t *testing.T, r *output.Report, ids ...string) {
	t.Helper()
	assertCheck(t, r, "socket.kms", report.Fail, "provider_not_running", "server.socketPath",
		"systemctl start bao-kms-provider", "journalctl -u bao-kms-provider")
	assertBlockedBy(t, r, "status.consistency", "socket.kms")
	assertFindings(t, r, append([]string{"socket.kms"}, ids...)...)
}

// assertPassed verifies that the given checks ran and passed.
func assertPassed(t *testing.T, r *output.Report, ids ...string) {
	t.Helper()
	for _, id := range ids {
		assertCheck(t, r, id, report.Pass, "")
	}
}

// messageSet maps each message to the test that produced it. It verifies that faults with the same
// reason code are described differently, without depending on the wording.
type messageSet map[string]string

func (s messageSet) assertDistinct(t *testing.T, r *output.Report, id string) {
	t.Helper()
	message := findCheck(t, r, id).Message
	if other, ok := s[message]; ok {
		t.Errorf("%s has the same message as in %s: %s", id, other, message)
	}
	s[message] = t.Name()
}

func formatCheck(c report.Check) string {
	return fmt.Sprintf("%s; %s %v", c.Message, c.NextStep, c.SkippedBecause)
}
