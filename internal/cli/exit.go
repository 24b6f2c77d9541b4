package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/baokms/baokms/api/report"
)

// Exit codes of both binaries. docs/troubleshoot.md documents them for users.
const (
	ExitOK = iota
	ExitUnclassified
	ExitUsage
	ExitConfiguration
	ExitCheckFailed
	ExitRuntime
	ExitCheckUnknown
)

// exitDescriptions is the table in the top-level help and the man pages, indexed by exit code.
var exitDescriptions = []string{
	ExitOK:            "success; warnings and skipped checks do not affect the exit code",
	ExitUnclassified:  "unclassified error, such as a failure to write the output",
	ExitUsage:         "invalid flag or argument",
	ExitConfiguration: "invalid provider configuration",
	ExitCheckFailed:   "a check failed",
	ExitRuntime:       "runtime failure, such as an unreachable server",
	ExitCheckUnknown:  "no check failed, but a check was attempted and got no answer",
}

// formatExitCodes returns the exit code section of the top-level help.
func formatExitCodes() string {
	var b strings.Builder
	b.WriteString("Exit Codes:")
	for code, description := range exitDescriptions {
		fmt.Fprintf(&b, "\n  %d  %s", code, description)
	}
	return b.String()
}

// exitError is an error with an explicit exit code.
type exitError struct {
	code int
	err  error // nil if the command has already reported the failure
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// Exit attaches an exit code to err. It returns nil if err is nil. Use ExitWithResult for the
// outcome of a check.
func Exit(code int, err error) error {
	if err == nil {
		return nil
	}
	return &exitError{code, err}
}

// ExitWithResult returns the error that ends a command whose worst check has the given result: nil
// for pass, warn and skip, ExitCheckFailed for fail, and ExitCheckUnknown for anything else. cause
// is printed for the last two. It is nil if the command's output already describes the result.
func ExitWithResult(result report.Result, cause error) error {
	switch result {
	case report.Pass, report.Warn, report.Skip:
		return nil
	case report.Fail:
		return &exitError{ExitCheckFailed, cause}
	}
	return &exitError{ExitCheckUnknown, cause}
}

// UsageError returns an ExitUsage error for an invalid command line that cobra cannot detect.
func UsageError(text string) error { return &exitError{ExitUsage, errors.New(text)} }
