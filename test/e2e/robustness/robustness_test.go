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
	if violation := robustness.Run(t, history).Violation; violation != nil {
		t.Fatal(violation)
	}
}
