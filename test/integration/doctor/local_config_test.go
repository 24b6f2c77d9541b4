package doctor

import (
	"os"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/testutil/must"
)

// replaceText returns a function that replaces text in a file. It fails the test if the text is
// absent.
func replaceText(from, to string) func(*testing.T, string) {
	return func(t *testing.T, file string) {
		t.Helper()
		content, err := os.ReadFile(file)
		must.Succeed(t, err)
		if !strings.Contains(string(content), from) {
			t.Fatalf("%q is not in the file", from)
		}
		must.Succeed(t, os.WriteFile(file, []byte(strings.ReplaceAll(string(content), from, to)), 0o600))
	}
}

func inSequence(steps ...func(*testing.T, string)) func(*testing.T, string) {
	return func(t *testing.T, file string) {
		t.Helper()
		for _, step := range steps {
			step(t, file)
		}
	}
}

// Permissions and content are checked independently. If the content is valid, all other checks run
// even if the permissions are unsafe.
func TestConfigurationFile(t *testing.T) {
	t.Parallel()
	shared := sharedOpenBao(t)
	for _, c := range []struct {
		name   string
		mutate func(t *testing.T, file string)
		// unsafe lists the substrings expected from config.permissions, or is nil if it passes.
		unsafe []string
		// reason and invalid are the reason and substrings expected from config.valid, or empty if
		// it passes.
		reason  string
		invalid []string
		skipped string // the check that config.valid blocks, if any
	}{
		{name: "valid", mutate: setMode(0o640)},
		{name: "world-readable", mutate: setMode(0o644), unsafe: []string{"0644", "chmod 0640"}},
		{name: "unsafe mode and invalid field",
			mutate: inSequence(replaceText("configVersion: v1alpha1", "configVersion: v2"), setMode(0o644)),
			unsafe: []string{"0644"}, reason: "config_invalid", invalid: []string{"configVersion", "v1alpha1"}},
		{name: "many problems", mutate: replaceText(": ", ": [x] #"), reason: "config_invalid",
			invalid: []string{"problems", "line 3", " more", "bao-kms-provider config"}},
		{name: "missing", mutate: removeFile, reason: "config_missing",
			invalid: []string{"in --config", "$BAO_KMS_PROVIDER_CONFIG"}, skipped: "config.permissions"},
	} {
		t.Run(c.name, func(t *testing.T) {
			node := newNode(t, shared, nodeOptions{})
			c.mutate(t, node.files.Config)
			r := runDoctor(t, node)
			var failing []string
			if c.reason != "" {
				failing = append(failing, "config.valid")
				assertCheck(t, r, "config.valid", report.Fail, c.reason, c.invalid...)
				assertBlockedBy(t, r, "auth.login", "config.valid")
				if r.Provider != nil {
					t.Errorf("Provider = %+v, want nil for an invalid configuration", r.Provider)
				}
			} else {
				assertPassed(t, r, "config.valid", "auth.login", "transit.roundtrip", "registry.state")
			}
			switch {
			case c.skipped != "":
				assertBlockedBy(t, r, c.skipped, "config.valid")
			case c.unsafe != nil:
				failing = append(failing, "config.permissions")
				assertCheck(t, r, "config.permissions", report.Fail, "config_unsafe", c.unsafe...)
			default:
				assertPassed(t, r, "config.permissions")
			}
			assertFindings(t, r, failing...)
		})
	}
}

func TestReportOmitsInvalidConfigValue(t *testing.T) {
	t.Parallel()
	node := newNode(t, sharedOpenBao(t), nodeOptions{fields: map[string]any{"auth.method": "hvs-a-token-in-a-wrong-field"}})
	c := findCheck(t, runDoctor(t, node), "config.valid")
	if c.Result != report.Fail || strings.Contains(formatCheck(c), "hvs-a-token") {
		t.Errorf("config.valid is %s, want a failure that omits the value: %s", c.Result, formatCheck(c))
	}
}
