package install

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
)

func TestReplaceMissingProgram(t *testing.T) {
	const edits = " serve --config /etc/other.yaml\nExecStartPre=/bin/true\nNice=-5\n"
	for _, c := range []struct {
		name, program, providerPath string
		canRun                      bool
		want                        string
	}{
		{"found by systemd", "bao-kms-provider", "/usr/bin/bao-kms-provider", true, "bao-kms-provider"},
		{"read-only /usr", "bao-kms-provider", "/opt/bin/bao-kms-provider", false, "/opt/bin/bao-kms-provider"},
		{"replaced by a package", "/opt/bin/bao-kms-provider", "/usr/bin/bao-kms-provider", false, "bao-kms-provider"},
		{"edited path", "/srv/bao-kms-provider", "/usr/bin/bao-kms-provider", true, "/srv/bao-kms-provider"},
		{"wrapper", "/srv/wrapper", "/opt/bin/bao-kms-provider", false, "/srv/wrapper"},
	} {
		unit := []byte("[Service]\nExecStart=" + c.program + edits)
		got := replaceMissingProgram(unit, c.providerPath, func(string) bool { return c.canRun })
		if want := "[Service]\nExecStart=" + c.want + edits; string(got) != want {
			t.Errorf("%s: the unit is\n%swant\n%s", c.name, got, want)
		}
	}
}

func TestFindUnitProgramPrefersDropIn(t *testing.T) {
	const unit = "ExecStart=bao-kms-provider serve\n"
	for dropIn, want := range map[string]string{
		"": "bao-kms-provider",
		"#ExecStart=/srv/bao-kms-provider serve\n":            "bao-kms-provider",
		"ExecStart=\nExecStart=/srv/bao-kms-provider serve\n": "/srv/bao-kms-provider",
		"ExecStart=\nExecStart=nice bao-kms-provider serve\n": "",
	} {
		if got := findUnitProgram([]byte(unit + dropIn)); got != want {
			t.Errorf("the program with drop-in %q is %q, want %q", dropIn, got, want)
		}
	}
}

func TestCheckCopiesRefusesOnlyDifferentContent(t *testing.T) {
	empty, first, second := t.TempDir(), t.TempDir(), t.TempDir()
	dirs := []string{empty, first, second}
	install := func(dir, content string) {
		must.Succeed(t, os.WriteFile(filepath.Join(dir, providerProgram), []byte(content), 0o755))
	}
	install(first, "v1")
	install(second, "v1")
	must.Succeed(t, checkCopies(findCopies(providerProgram, dirs)))

	install(second, "v2")
	err := checkCopies(findCopies(providerProgram, dirs))
	if !IsRefusal(err) || !strings.Contains(err.Error(), first) || !strings.Contains(err.Error(), second) {
		t.Errorf("checkCopies returned %v, want a refusal that names both files", err)
	}
}
