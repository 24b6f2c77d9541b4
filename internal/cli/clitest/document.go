package clitest

import (
	"bytes"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// CheckDocument verifies that every invocation of the binary in a Markdown file uses an existing
// command and valid flags. It skips invocations that contain an ellipsis and returns the number of
// invocations checked.
func CheckDocument(t *testing.T, file string, newRoot func(stdout *bytes.Buffer) *cobra.Command) int {
	t.Helper()
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	// A kubectl plugin's display name has two words.
	root := newRoot(&bytes.Buffer{})
	calls := findInvocations(root.Name(), strings.ReplaceAll(string(page), root.DisplayName(), root.Name()))
	for _, call := range calls {
		if err := parseArgs(newRoot(&bytes.Buffer{}), call); err != nil {
			t.Errorf("%s: %q: %v", file, strings.Join(call, " "), err)
		}
	}
	return len(calls)
}

var codeSpanPattern = regexp.MustCompile("`([^`\n]+)`")

// findInvocations returns the arguments of each invocation of program in the code blocks and code
// spans of a Markdown page.
func findInvocations(program, page string) [][]string {
	var invocations [][]string
	add := func(line string) {
		words, isInvocation := strings.Fields(line), false
		if index := slices.Index(words, program); index >= 0 {
			isInvocation = index == 0 || slices.Contains([]string{"$", "|", "--", "--clear-groups"}, words[index-1])
		}
		if args, found := extractArgs(program, line); found && isInvocation && !strings.Contains(line, "…") {
			invocations = append(invocations, args)
		}
	}
	inCodeBlock := false
	for line := range strings.Lines(strings.ReplaceAll(page, "\\\n", " ")) {
		switch {
		case strings.HasPrefix(strings.TrimSpace(line), "```"):
			inCodeBlock = !inCodeBlock
		case inCodeBlock:
			add(line)
		default:
			for _, m := range codeSpanPattern.FindAllStringSubmatch(line, -1) {
				add(m[1])
			}
		}
	}
	return invocations
}
