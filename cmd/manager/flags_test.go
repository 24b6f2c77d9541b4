package main

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/cli/clitest"
)

// listFlagsOfBothBinaries relies on the provider's tests to keep its golden file current.
func listFlagsOfBothBinaries(t *testing.T) string {
	t.Helper()
	provider, err := os.ReadFile("../provider/testdata/flags.golden")
	if err != nil {
		t.Fatal(err)
	}
	a := &app{stdout: io.Discard, stderr: io.Discard, getenv: func(string) string { return "" }}
	return string(provider) + clitest.ListFlags(a.rootCommand())
}

func TestBothBinariesFollowFlagConvention(t *testing.T) {
	clitest.CheckFlags(t, listFlagsOfBothBinaries(t))
}

func TestCommandsThatPrintResultsAcceptOutputFlag(t *testing.T) {
	list := listFlagsOfBothBinaries(t)
	for binary, commands := range map[string]string{
		"bao-kms-provider": "benchmark config doctor probe restore-versions retire-versions verify-rotation version",
		"bao-kms-manager":  "evidence init install rewrite status version",
	} {
		for command := range strings.FieldsSeq(commands) {
			if !strings.Contains(list, binary+" "+command+"\toutput\t") {
				t.Errorf("%s %s has no --output", binary, command)
			}
		}
	}
}
