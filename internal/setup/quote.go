package setup

import (
	"regexp"
	"strings"
)

// shellSafePattern matches strings that need no quoting in a shell.
var shellSafePattern = regexp.MustCompile(`^[A-Za-z0-9_@%+=:,./-]+$`)

// shellQuote quotes text as a single literal word for a POSIX shell.
func shellQuote(text string) string {
	if shellSafePattern.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
