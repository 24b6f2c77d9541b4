package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/api/report"
)

func TestExitWithResult(t *testing.T) {
	for result, code := range map[report.Result]int{"pass": 0, "warn": 0, "skip": 0, "fail": 4, "unknown": 6, "": 6} {
		if got := execute(t, ExitWithResult(result, nil), nil, "do"); got != (commandResult{code: code}) {
			t.Errorf("%q: got %+v, want exit code %d and no output", result, got, code)
		}
		got := execute(t, ExitWithResult(result, errors.New("the cause")), nil, "do")
		if got.code != code || strings.Contains(got.stderr, "the cause") != (code != 0) {
			t.Errorf("%q with a cause: got %+v, want exit code %d, and the cause only on failure", result, got, code)
		}
	}
}

func TestHelpManPagesAndGuideListEveryExitCode(t *testing.T) {
	guide, err := os.ReadFile(filepath.Join("..", "..", "docs", "troubleshoot.md"))
	if err != nil {
		t.Fatal(err)
	}
	help := execute(t, nil, nil, "--help").stdout
	page := renderManPage(&cobra.Command{Use: "prog"}, ManSections{})
	for code, description := range exitDescriptions {
		if want := fmt.Sprintf("\n  %d  %s\n", code, description); !strings.Contains(help, want) {
			t.Errorf("the help lacks %q:\n%s", want, help)
		}
		if want := fmt.Sprintf(".B %d\n%s\n", code, description); !strings.Contains(page, want) {
			t.Errorf("the man page lacks %q:\n%s", want, page)
		}
		if want := fmt.Sprintf("| %d | %s |", code, description); !strings.Contains(strings.ToLower(string(guide)), want) {
			t.Errorf("docs/troubleshoot.md lacks the row %q", want)
		}
	}
}
