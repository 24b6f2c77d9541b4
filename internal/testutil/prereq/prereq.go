// Package prereq handles test prerequisites. A missing prerequisite skips the test on a developer's
// machine and fails it under CI=true, so that CI cannot pass without running the test.
package prereq

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

const messagePrefix = "missing prerequisite: "

// rootSuffix ends the name of every top-level test that calls RequireRoot, so that a developer can
// run only those tests with privileges.
const rootSuffix = "AsRoot"

func isCI() bool { return os.Getenv("CI") == "true" }

// Missing stops the test because a prerequisite is unavailable. The message should name the
// prerequisite and how to provide it.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	message := messagePrefix + fmt.Sprintf(format, args...)
	if isCI() {
		t.Fatal(message)
	}
	t.Skip(message)
}

// ExitMissing is like [Missing] for a TestMain function. It exits without running any test.
func ExitMissing(cause error) {
	if isCI() {
		fmt.Println("FAIL:", messagePrefix+cause.Error())
		os.Exit(1)
	}
	fmt.Println("SKIP:", messagePrefix+cause.Error())
	os.Exit(0)
}

// RequireRoot skips the test unless it runs as root. It also skips under CI=true, because `make
// test` must pass without root; .ci/run refuses to start without it. RequireRoot fails the test if
// the name of the top-level test does not end in "AsRoot".
func RequireRoot(t testing.TB, reason string) {
	t.Helper()
	if name, _, _ := strings.Cut(t.Name(), "/"); !strings.HasSuffix(name, rootSuffix) {
		t.Fatalf("%s requires root; rename it to %s%s", name, name, rootSuffix)
	}
	if os.Geteuid() != 0 {
		t.Skip(messagePrefix + "root is required to " + reason)
	}
}
