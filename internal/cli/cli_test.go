package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/testutil/goldentest"
	"github.com/baokms/baokms/internal/version"
)

// commandResult is the exit code and output of a command.
type commandResult struct {
	code           int
	stdout, stderr string
}

// execute runs a test program whose "do" command returns result.
func execute(t *testing.T, result error, formatError ErrorFormatter, args ...string) commandResult {
	t.Helper()
	var stdout, stderr bytes.Buffer
	root := &cobra.Command{Use: "prog", Short: "A program", Long: "prog is a program."}
	do := &cobra.Command{Use: "do", Args: cobra.NoArgs, RunE: func(*cobra.Command, []string) error { return result }}
	AddChoiceFlag(do, "color", "a color", "red", "green", "blue")
	root.AddCommand(do, NewVersionCommand("prog", "prog.example/v1"))
	Configure(root, &stdout, &stderr)
	code := Run(t.Context(), root, args, formatError)
	return commandResult{code, stdout.String(), stderr.String()}
}

var errCustom = errors.New("custom error")

func formatCustomError(err error) (int, []string) {
	if errors.Is(err, errCustom) {
		return ExitConfiguration, []string{"the file has a problem:", "  a.b is wrong"}
	}
	return 0, nil
}

func TestRun(t *testing.T) {
	cases := []struct {
		name        string
		result      error
		formatError ErrorFormatter
		args        []string
		code        int
	}{
		{"success", nil, nil, []string{"do"}, ExitOK},
		{"unclassified error", errors.New("broken"), nil, []string{"do"}, ExitUnclassified},
		{"explicit code", Exit(ExitRuntime, errors.New("no server")), nil, []string{"do"}, ExitRuntime},
		{"wrapped code", fmt.Errorf("starting: %w", Exit(ExitRuntime, errors.New("no server"))), nil, []string{"do"}, ExitRuntime},
		{"explicit code with nil error", Exit(ExitRuntime, nil), nil, []string{"do"}, ExitOK},
		{"silent exit", ExitWithResult(report.Fail, nil), nil, []string{"do"}, ExitCheckFailed},
		{"multiline error", errors.New("one\ntwo"), nil, []string{"do"}, ExitUnclassified},
		{"terminal escape sequence", errors.New("a\x1b[2Jb"), nil, []string{"do"}, ExitUnclassified},
		{"custom error", fmt.Errorf("loading: %w", errCustom), formatCustomError, []string{"do"}, ExitConfiguration},
		{"custom error with explicit code", Exit(ExitRuntime, errCustom), formatCustomError, []string{"do"}, ExitRuntime},
		{"error unknown to the formatter", errors.New("broken"), formatCustomError, []string{"do"}, ExitUnclassified},
		{"usage error from the command", UsageError("missing input"), nil, []string{"do"}, ExitUsage},
		{"missing command", nil, nil, nil, ExitUsage},
		{"unknown command", nil, nil, []string{"dance"}, ExitUsage},
		{"unknown flag", nil, nil, []string{"do", "--dance"}, ExitUsage},
		{"extra argument", nil, nil, []string{"do", "it"}, ExitUsage},
		{"invalid choice", nil, nil, []string{"do", "--color", "pink"}, ExitUsage},
		{"missing shell", nil, nil, []string{"completion"}, ExitUsage},
		{"unknown shell", nil, nil, []string{"completion", "csh"}, ExitUsage},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			got := execute(t, c.result, c.formatError, c.args...)
			if got.code != c.code || got.stdout != "" {
				t.Errorf("got %+v, want exit code %d and empty stdout", got, c.code)
			}
			goldentest.CheckEntry(t, "", got.stderr)
		})
	}
}

// Help and shell completion list the allowed values.
func TestChoiceFlag(t *testing.T) {
	help := execute(t, nil, nil, "do", "--help")
	if want := "      --color red|green|blue   a color (default red)\n"; help.code != ExitOK || !strings.Contains(help.stdout, want) {
		t.Errorf("exit code %d, want success and %q in\n%s", help.code, want, help.stdout)
	}
	completions := execute(t, nil, nil, "__complete", "do", "--color", "")
	if !strings.HasPrefix(completions.stdout, "red\ngreen\nblue\n:4\n") {
		t.Errorf("completions = %q, want red, green and blue", completions.stdout)
	}
	cmd := &cobra.Command{Use: "c"}
	value := AddChoiceFlag(cmd, "color", "a color", "red", "green")
	if *value != "red" {
		t.Errorf("default = %q, want red", *value)
	}
	if err := cmd.ParseFlags([]string{"--color=green"}); err != nil || *value != "green" {
		t.Errorf("value = %q, error %v; want green", *value, err)
	}
	if err := cmd.ParseFlags([]string{"--color="}); err == nil || *value != "green" {
		t.Errorf("empty argument: value = %q, error %v; want green and an error", *value, err)
	}
}

func TestVersionCommand(t *testing.T) {
	v := version.Get()
	want := fmt.Sprintf("version:    %s\ncommit:     %s\nbuild date: %s\ndirty:      %t\ngo version: %s\n", v.Version, v.Commit,
		v.BuildDate, v.Dirty, v.GoVersion)
	if got := execute(t, nil, nil, "version"); got != (commandResult{ExitOK, want, ""}) {
		t.Errorf("got %+v, want %q", got, want)
	}
	got := execute(t, nil, nil, "version", "--output", "json")
	var r struct{ APIVersion, Kind, Version, GoVersion string }
	if err := json.Unmarshal([]byte(got.stdout), &r); err != nil {
		t.Fatalf("%v: %+v", err, got)
	}
	if r.APIVersion != "prog.example/v1" || r.Kind != "Version" || r.Version != v.Version || r.GoVersion != v.GoVersion {
		t.Errorf("unexpected version report: %+v", r)
	}
	if !strings.HasSuffix(got.stdout, "\n}\n") {
		t.Errorf("output %q is not indented JSON with a trailing newline", got.stdout)
	}
}

func TestCompletion(t *testing.T) {
	for _, shell := range []string{"bash", "fish", "powershell", "zsh"} {
		if got := execute(t, nil, nil, "completion", shell); got.code != ExitOK || !strings.Contains(got.stdout, "prog") ||
			got.stderr != "" {
			t.Errorf("%s: exit %d, %d bytes, stderr %q", shell, got.code, len(got.stdout), got.stderr)
		}
	}
	got := execute(t, nil, nil, "completion", "--help")
	if want := "  prog completion bash > /etc/bash_completion.d/prog\n"; got.code != ExitOK || !strings.Contains(got.stdout, want) {
		t.Errorf("exit code %d, want success and %q in\n%s", got.code, want, got.stdout)
	}
}
