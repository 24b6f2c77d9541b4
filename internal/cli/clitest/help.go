// Package clitest verifies flags, help text, man pages and documentation against a command tree
// (docs/design/config-and-cli.md). It is intended for the tests under cmd.
//
// It runs only --help and generate-man, and writes only to temporary directories.
package clitest

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
)

// maxHelpWidth is the maximum length of a help line, in columns.
const maxHelpWidth = 80

// CheckHelp verifies that each command has a summary, a description and an example, that --help
// prints them within 80 columns and succeeds, and that the examples parse. newRoot must return a
// configured command tree that writes to stdout.
func CheckHelp(t *testing.T, newRoot func(stdout *bytes.Buffer) *cobra.Command) {
	t.Helper()
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		if cmd.Hidden || cmd.Name() == "help" || cmd.Parent() != nil && cmd.Parent().Name() == "completion" {
			return // hidden, or provided by cobra
		}
		t.Run(cmd.CommandPath(), func(t *testing.T) { checkHelp(t, cmd, newRoot) })
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(newRoot(&bytes.Buffer{}))
}

func checkHelp(t *testing.T, cmd *cobra.Command, newRoot func(*bytes.Buffer) *cobra.Command) {
	t.Helper()
	program := cmd.Root().Name()
	if cmd.Short == "" || cmd.Long == "" || !strings.Contains(cmd.Example, program+" ") {
		t.Errorf("incomplete help: short %q, long %q, example %q", cmd.Short, cmd.Long, cmd.Example)
	}
	var stdout bytes.Buffer
	root := newRoot(&stdout)
	code := cli.Run(t.Context(), root, append(strings.Fields(cmd.CommandPath())[1:], "--help"), nil)
	if help := stdout.String(); code != cli.ExitOK || !strings.Contains(help, cmd.Long) || !strings.Contains(help, "Examples:\n  ") {
		t.Errorf("exit code %d, help:\n%s", code, help)
	}
	for line := range strings.Lines(stdout.String()) {
		if len([]rune(strings.TrimSuffix(line, "\n"))) > maxHelpWidth {
			t.Errorf("help line exceeds %d columns: %q", maxHelpWidth, line)
		}
	}
	for line := range strings.Lines(strings.ReplaceAll(cmd.Example, "\\\n", " ")) {
		args, isInvocation := extractArgs(program, line)
		if !isInvocation {
			continue
		}
		if err := parseArgs(newRoot(&bytes.Buffer{}), args); err != nil {
			t.Errorf("invalid example %q: %v", line, err)
		}
	}
}

// parseArgs returns an error if args contains an unknown command or an invalid flag.
func parseArgs(root *cobra.Command, args []string) error {
	found, rest, err := root.Find(args)
	if err != nil {
		return err
	}
	return found.ParseFlags(rest)
}

// extractArgs returns the arguments that a shell line passes to program, or false if the line does
// not invoke program.
func extractArgs(program, line string) ([]string, bool) {
	words := strings.Fields(line)
	index := slices.Index(words, program)
	if index < 0 || words[0] == "#" {
		return nil, false
	}
	words = words[index+1:]
	if end := slices.IndexFunc(words, func(w string) bool { return w == "|" || w == ">" }); end >= 0 {
		words = words[:end]
	}
	return words, true
}
