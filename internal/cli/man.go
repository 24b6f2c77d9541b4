package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ManSections holds the man page sections that cannot be derived from a cobra.Command.
type ManSections struct {
	Environment []ManEntry
	Files       []ManEntry
}

// ManEntry is one item of a man page list, such as a flag, an exit code or a file.
type ManEntry struct{ Name, Text string }

// NewGenerateManCommand returns the hidden "generate-man DIR" command. It creates DIR if necessary
// and writes a section 1 man page for every visible command, overwriting existing pages. The pages
// contain no date or version, so the output is reproducible.
func NewGenerateManCommand(sections func(*cobra.Command) ManSections) *cobra.Command {
	return &cobra.Command{
		Use:    "generate-man DIR",
		Short:  "Write man pages to a directory",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil { //nolint:gosec // Man pages are public.
				return err
			}
			return writeManPages(args[0], cmd.Root(), sections)
		},
	}
}

func writeManPages(dir string, cmd *cobra.Command, sections func(*cobra.Command) ManSections) error {
	page := renderManPage(cmd, sections(cmd))
	if err := os.WriteFile(filepath.Join(dir, pageName(cmd)+".1"), []byte(page), 0o644); err != nil { //nolint:gosec // Man pages are public.
		return err
	}
	for _, sub := range cmd.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		if err := writeManPages(dir, sub, sections); err != nil {
			return err
		}
	}
	return nil
}

func pageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// roff escapes text for roff. Help text must not start a line with a dot or an apostrophe, which
// roff would interpret as a request.
var roff = strings.NewReplacer(`\`, `\e`, "-", `\-`)

func renderManPage(cmd *cobra.Command, sections ManSections) string {
	cmd.InitDefaultHelpFlag()
	name := pageName(cmd)
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %q 1 \"\" %q \"User Commands\"\n", strings.ToUpper(name), cmd.Root().Name())
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", roff.Replace(name), roff.Replace(cmd.Short))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.B %s\n.SH DESCRIPTION\n", roff.Replace(synopsis(cmd)))
	for i, paragraph := range strings.Split(cmd.Long, "\n\n") {
		heading, isHeading := strings.CutPrefix(paragraph, "#### ")
		switch text := roff.Replace(strings.TrimSpace(paragraph)); {
		case isHeading:
			fmt.Fprintf(&b, ".SS %s\n", roff.Replace(heading))
		case strings.HasPrefix(paragraph, "\t"):
			fmt.Fprintf(&b, ".EX\n%s\n.EE\n", text)
		case i == 0:
			fmt.Fprintln(&b, text)
		default:
			fmt.Fprintf(&b, ".PP\n%s\n", text)
		}
	}
	writeManSection(&b, "OPTIONS", flagEntries(cmd))
	if cmd.Example != "" {
		fmt.Fprintf(&b, ".SH EXAMPLES\n.EX\n%s\n.EE\n", roff.Replace(cmd.Example))
	}
	writeManSection(&b, "EXIT STATUS", exitEntries())
	writeManSection(&b, "ENVIRONMENT", sections.Environment)
	writeManSection(&b, "FILES", sections.Files)
	fmt.Fprintf(&b, ".SH SEE ALSO\n%s\n", strings.Join(relatedPages(cmd), ",\n"))
	return b.String()
}

// synopsis returns the usage line. A parent command whose only flag is --help requires a subcommand.
func synopsis(cmd *cobra.Command) string {
	flags := 0
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			flags++
		}
	})
	if cmd.HasAvailableSubCommands() && flags == 1 {
		return cmd.CommandPath() + " command [flags]"
	}
	return cmd.UseLine()
}

func flagEntries(cmd *cobra.Command) []ManEntry {
	var entries []ManEntry
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		switch f.DefValue {
		case "", "0", "0s", "false", "[]":
		default:
			usage += " (default " + f.DefValue + ")"
		}
		entries = append(entries, ManEntry{name, usage})
	})
	return entries
}

func exitEntries() []ManEntry {
	var entries []ManEntry
	for code, description := range exitDescriptions {
		entries = append(entries, ManEntry{strconv.Itoa(code), description})
	}
	return entries
}

func writeManSection(b *strings.Builder, title string, list []ManEntry) {
	if len(list) > 0 {
		fmt.Fprintf(b, ".SH %s\n", title)
	}
	for _, t := range list {
		fmt.Fprintf(b, ".TP\n.B %s\n%s\n", roff.Replace(t.Name), roff.Replace(t.Text))
	}
}

// relatedPages returns references to the pages of the parent command and the subcommands.
func relatedPages(cmd *cobra.Command) []string {
	var pages []string
	add := func(c *cobra.Command) { pages = append(pages, `\fB`+roff.Replace(pageName(c))+`\fP(1)`) }
	if cmd.HasParent() {
		add(cmd.Parent())
	}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			add(sub)
		}
	}
	return pages
}
