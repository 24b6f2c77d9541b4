package kmstest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// FakeSystemctl returns a directory with a systemctl script that handles one stop and one start of
// the provider by forwarding them to the test.
func FakeSystemctl(t *testing.T, p *framework.Provider) string {
	t.Helper()
	dir := testenv.Dir(t)
	verb, response := filepath.Join(dir, "verb"), filepath.Join(dir, "response")
	must.Succeed(t, unix.Mkfifo(verb, 0o600))
	must.Succeed(t, unix.Mkfifo(response, 0o600))
	script := "#!/bin/sh\n" + `[ "$2" = bao-kms-provider.service ] && echo "$1" > ` + verb +
		` && read -r result < ` + response + ` && [ "$result" = done ]` + "\n"
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "systemctl"), []byte(script), 0o700))
	go func() {
		for _, step := range []struct {
			verb string
			fn   func() error
		}{{"stop\n", p.Stop}, {"start\n", func() error { return p.Start(t.Context()) }}} {
			requested, err := os.ReadFile(verb) // blocks until the script runs
			if err == nil && string(requested) != step.verb {
				err = errors.New("systemctl " + string(requested))
			}
			if err == nil {
				err = step.fn()
			}
			result := "done\n"
			if err != nil {
				result = err.Error() + "\n"
			}
			if os.WriteFile(response, []byte(result), 0) != nil || err != nil {
				return
			}
		}
	}()
	return dir
}
