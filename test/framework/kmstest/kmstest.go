// Package kmstest provides the control plane fixture and the provider assertions that several
// suites share. Helpers that do not return an error fail the test instead, and all servers
// stop when the test ends.
package kmstest

import (
	"os"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// ReadFile returns the content of a file, or fails the test.
func ReadFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	must.Succeed(t, err)
	return string(content)
}

// StartOpenBao starts a dedicated OpenBao server with a Transit key and the provider's ACL policy.
func StartOpenBao(t *testing.T) *framework.OpenBao {
	t.Helper()
	return testenv.OpenBao(t, framework.OpenBaoOptions{})
}

// RunParallel calls fn for each index below n, with at most 16 concurrent calls.
func RunParallel(t *testing.T, n int, fn func(i int) error) {
	t.Helper()
	var group errgroup.Group
	group.SetLimit(16)
	for i := range n {
		group.Go(func() error { return fn(i) })
	}
	must.Succeed(t, group.Wait())
}

// FastRotationConfig returns provider settings that detect a rotation quickly and promote the new
// version after delay.
func FastRotationConfig(delay string) map[string]any {
	return map[string]any{"status.probeInterval": "500ms", "rotation.requireStableObservationCount": 2, "rotation.activationDelay": delay}
}
