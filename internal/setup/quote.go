package setup

import "github.com/baokms/baokms/internal/setup/provision"

// shellQuote quotes text as a single literal word for a POSIX shell.
func shellQuote(text string) string { return provision.ShellQuote(text) }
