package cli

import (
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// helpWidth is the column at which flag descriptions wrap.
const helpWidth = "80"

// Configure applies the conventions of both binaries to a complete command tree. Help wraps at 80
// columns, the top-level help lists the exit codes, results go to stdout and diagnostics to stderr,
// and Run prints errors. A missing command or an unknown completion shell is a usage error.
func Configure(root *cobra.Command, stdout, stderr io.Writer) {
	root.SilenceErrors = true // Run prints them
	root.SilenceUsage = true
	root.RunE = func(*cobra.Command, []string) error { return UsageError("a command is required") }
	root.SetUsageTemplate(strings.NewReplacer(
		".LocalFlags.FlagUsages", ".LocalFlags.FlagUsagesWrapped "+helpWidth,
		".InheritedFlags.FlagUsages", ".InheritedFlags.FlagUsagesWrapped "+helpWidth,
		"for more information about a command", "to learn more", // to fit in 80 columns
		"{{if .HasHelpSubCommands}}", "{{if not .HasParent}}\n\n"+formatExitCodes()+"{{end}}{{if .HasHelpSubCommands}}",
	).Replace(root.UsageTemplate()))
	root.SetOut(stdout) // the completion command captures the writer when it is created
	root.SetErr(stderr)
	addCompletionCommand(root)
}

// AddGroup adds commands to parent, whose help lists them under the heading "TITLE Commands:".
// Groups appear in the order in which they are added.
func AddGroup(parent *cobra.Command, title string, commands ...*cobra.Command) {
	parent.AddGroup(&cobra.Group{ID: title, Title: title + " Commands:"})
	for _, cmd := range commands {
		cmd.GroupID = title
	}
	parent.AddCommand(commands...)
}

// addCompletionCommand adds cobra's completion command and makes it reject a missing or unknown
// shell. By default, it would print help and succeed.
func addCompletionCommand(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if cmd.Name() != "completion" {
			continue
		}
		cmd.Example = "  " + root.Name() + " completion bash > /etc/bash_completion.d/" + root.Name()
		cmd.RunE = func(*cobra.Command, []string) error {
			return UsageError("a shell is required: bash, fish, powershell or zsh")
		}
	}
}
