package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/text"
)

// ErrorFormatter maps an application-specific error to an exit code and the lines to print. A code
// set with Exit or ExitWithResult takes precedence. It returns 0 and nil for errors that it does
// not recognize.
type ErrorFormatter func(error) (code int, lines []string)

// Run executes a command line and returns the exit code. Call Configure on root first. args
// excludes the program name, and formatError may be nil. An error that occurs before the command
// starts is a usage error. Later errors are unclassified unless the command or formatError sets a
// code.
func Run(ctx context.Context, root *cobra.Command, args []string, formatError ErrorFormatter) int {
	started := false
	root.PersistentPreRun = func(*cobra.Command, []string) { started = true }
	root.SetArgs(append([]string{}, args...)) // cobra treats nil as os.Args
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return ExitOK
	}
	code, lines := classifyError(err, started, formatError)
	for i, line := range lines {
		if i == 0 {
			line = root.DisplayName() + ": " + line
		}
		cmd.PrintErrln(text.Escape(line))
	}
	if code == ExitUsage {
		cmd.PrintErrf("Run '%s --help' for usage.\n", cmd.CommandPath())
	}
	return code
}

// classifyError returns the exit code for err and the lines to print.
func classifyError(err error, started bool, formatError ErrorFormatter) (code int, lines []string) {
	if formatError != nil {
		code, lines = formatError(err)
	}
	var exitErr *exitError
	switch {
	case errors.As(err, &exitErr):
		code = exitErr.code
	case code != ExitOK:
	case !started:
		code = ExitUsage
	default:
		code = ExitUnclassified
	}
	if silent, ok := err.(*exitError); ok && silent.err == nil { //nolint:errorlint // A wrapper adds a message to print.
		return code, nil
	}
	if lines == nil {
		lines = strings.Split(err.Error(), "\n")
	}
	return code, lines
}
