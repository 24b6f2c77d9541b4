package clitest

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
)

func TestFindFlagViolations(t *testing.T) {
	for name, c := range map[string]struct {
		add  func(*cobra.Command)
		want bool
	}{
		"same flag":             {func(c *cobra.Command) { c.Flags().StringP("plan", "p", "", "a file") }, false},
		"list of the same kind": {func(c *cobra.Command) { c.Flags().StringArrayP("plan", "p", nil, "a file") }, false},
		"shared meaning":        {func(c *cobra.Command) { c.Flags().Bool("dry-run", false, "list the steps") }, false},
		"output format":         {func(c *cobra.Command) { cli.AddOutputFlag(c) }, false},
		"other meaning":         {func(c *cobra.Command) { c.Flags().StringP("plan", "p", "", "a name") }, true},
		"other type":            {func(c *cobra.Command) { c.Flags().BoolP("plan", "p", false, "a file") }, true},
		"missing shorthand":     {func(c *cobra.Command) { c.Flags().String("plan", "", "a file") }, true},
		"reused shorthand":      {func(c *cobra.Command) { c.Flags().IntP("port", "p", 0, "a port") }, true},
		"output file":           {func(c *cobra.Command) { c.Flags().StringP("output", "o", "", "a file") }, true},
		"output without -o":     {func(c *cobra.Command) { cli.AddChoiceFlag(c, "output", "a format", cli.Text, cli.JSON) }, true},
	} {
		first, second := &cobra.Command{Use: "first"}, &cobra.Command{Use: "second"}
		first.Flags().StringP("plan", "p", "", "a file")
		first.Flags().Bool("dry-run", false, "change nothing")
		c.add(second)
		if got := findFlagViolations(ListFlags(first) + ListFlags(second)); (len(got) > 0) != c.want {
			t.Errorf("%s: got violations %q, want any: %t", name, got, c.want)
		}
	}
}
