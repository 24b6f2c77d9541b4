package encryptionconfig

import (
	"cmp"
	"fmt"
)

// Error is a reason for kube-apiserver to reject a file. It contains no text from the file, not
// even the name of an unknown field, because a typing error can put a key in any position.
type Error struct {
	// Line starts at 1, and is 0 if it is unknown.
	Line int
	// Field is a path such as "resources[0].providers[1].kms.timeout", or empty for the whole file.
	Field string
	// Text is the cause without its subject, such as "is missing". Fix is the remedy.
	Text, Fix string
}

// Cause returns the location and the cause, such as "line 9: resources[0].providers is empty".
func (e *Error) Cause() string {
	cause := cmp.Or(e.Field, "the document") + " " + e.Text
	if e.Line == 0 {
		return cause
	}
	return fmt.Sprintf("line %d: %s", e.Line, cause)
}

// Error returns the location, the cause and the remedy.
func (e *Error) Error() string {
	return "not a valid EncryptionConfiguration: " + e.Cause() + "; " + e.Fix
}
