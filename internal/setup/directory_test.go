package setup

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

func TestUnusableDirectoryIsFlagError(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"full", "file", "file/output"} {
		if err := os.MkdirAll(filepath.Join(dir, "full", "existing"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "file"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		o := exampleOptions()
		o.Dir = filepath.Join(dir, name)
		if _, err := initWithoutOpenBao(o); !isDirFlagError(err) {
			t.Errorf("%s: error = %v, want a FlagError for --dir", name, err)
		}
	}
	// An operating system error is not a usage error.
	o := exampleOptions()
	o.Dir = "/sys/output"
	if _, err := initWithoutOpenBao(o); err == nil || errors.As(err, new(*FlagError)) || !strings.Contains(err.Error(), o.Dir) {
		t.Errorf("error = %v, want an I/O error that includes the path", err)
	}
}

func isDirFlagError(err error) bool {
	flagErr, ok := errors.AsType[*FlagError](err)
	return ok && len(flagErr.Problems) == 1 && flagErr.Problems[0].Field == "--dir"
}

func TestDirectoryDefaultsToName(t *testing.T) {
	t.Chdir(t.TempDir())
	o := minimalOptions(t)
	o.Dir = ""
	runInit(t, o)
	runInit(t, forNextKey(t, o, config.FirstInstance))
	for _, name := range []string{"workload-a", "workload-a-key2"} {
		if got := readBundle(t, name, anyNode).ProviderName; got != name {
			t.Errorf("%s contains the provider %s", name, got)
		}
	}
}

// The check applies to the absolute path, including parent directories.
func TestDirectoryMustBePrintable(t *testing.T) {
	parent := t.TempDir()
	var problem config.Problem
	for _, name := range []string{"a\nb", "a\tb", "a\x1b[31mb", "a\x7fb", "a\u202eb", "a\u2028b", "a\xffb", "a\nb/output"} {
		o := exampleOptions()
		o.Dir = filepath.Join(parent, name)
		problem = requireFlagProblems(t, o)["dir"]
		goldentest.CheckEntry(t, strconv.QuoteToASCII(name), problem.String())
	}
	workingDir := filepath.Join(parent, "a\nb")
	if err := os.Mkdir(workingDir, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Chdir(workingDir)
	o := exampleOptions()
	o.Dir = "output"
	if got := requireFlagProblems(t, o)["dir"]; got != problem {
		t.Errorf("relative path: got %v, want %v", got, problem)
	}
	if _, err := os.Lstat("output"); err == nil {
		t.Error("Init created the rejected directory")
	}
	plain := exampleOptions()
	plain.Dir = filepath.Join(parent, "it's größer")
	if _, err := initWithoutOpenBao(plain); err != nil {
		t.Error(err)
	}
}
