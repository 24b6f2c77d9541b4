package main

import (
	"io"
	"testing"

	"github.com/baokms/baokms/internal/cli/clitest"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// The manager's tests cannot import this package, so they compare their flags with the golden file.
func TestFlagListIsCurrent(t *testing.T) {
	root := (&app{stdout: io.Discard, stderr: io.Discard}).newRootCommand()
	goldentest.Check(t, "testdata/flags.golden", clitest.ListFlags(root))
}
