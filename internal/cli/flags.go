package cli

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// The values of --output.
const (
	Text = "text"
	JSON = "json"
)

// AddOutputFlag adds --output (-o) and returns a pointer to its value, Text or JSON.
func AddOutputFlag(cmd *cobra.Command) *string {
	return addChoiceFlag(cmd, "output", "o", "output format: text or json", []string{Text, JSON})
}

// AddChoiceFlag adds a flag that accepts one of choices and returns a pointer to its value. choices
// must not be empty, and its first element is the default.
func AddChoiceFlag(cmd *cobra.Command, name, usage string, choices ...string) *string {
	return addChoiceFlag(cmd, name, "", usage, choices)
}

func addChoiceFlag(cmd *cobra.Command, name, shorthand, usage string, choices []string) *string {
	c := &choiceValue{choices[0], choices}
	cmd.Flags().VarP(c, name, shorthand, usage)
	RegisterCompletion(cmd, name, cobra.ShellCompDirectiveNoFileComp, choices...)
	return &c.value
}

// RegisterCompletion configures shell completion for the value of an existing flag.
func RegisterCompletion(cmd *cobra.Command, flag string, d cobra.ShellCompDirective, choices ...cobra.Completion) {
	// Registration fails only on a programming error, such as an unknown flag.
	cobra.CheckErr(cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(choices, d)))
}

// choiceValue implements pflag.Value for a fixed set of strings.
type choiceValue struct {
	value   string
	choices []string
}

func (c *choiceValue) String() string { return c.value }

// Type returns the placeholder shown in help.
func (c *choiceValue) Type() string { return strings.Join(c.choices, "|") }

// Set returns an error unless v is one of the choices.
func (c *choiceValue) Set(v string) error {
	if !slices.Contains(c.choices, v) {
		return errors.New("must be one of: " + strings.Join(c.choices, ", "))
	}
	c.value = v
	return nil
}
