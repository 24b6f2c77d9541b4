// Package robustness_test runs one short history of the robustness test. See docs/design/robustness.md.
package robustness_test

import (
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/robustness"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m, 1) }

func TestShortHistoryAsRoot(t *testing.T) {
	history, err := robustness.ReadHistory("testdata/short.yaml")
	must.Succeed(t, err)
	outcome := robustness.Run(t, history)
	if outcome.Violation != nil {
		t.Fatal(outcome.Violation)
	}
	for _, event := range []string{"install-all", "kill-provider", "restore-etcd", "advised: allow identity"} {
		if outcome.Coverage.Events[event] == 0 {
			t.Errorf("the history did not include %q:\n%s", event, &outcome.Coverage)
		}
	}
}
