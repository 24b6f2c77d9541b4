package doctor

import (
	"context"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/version"
	"github.com/baokms/baokms/test/conformance/interpose"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

const (
	// The mount path and key name are unique strings, so that a leak into a report can be detected.
	mount = "doctor-mount-4bd1f07a/inner"
	key   = "doctor-key-90c2e6d5"
)

// testNode is one node connected to an OpenBao server: a configuration, the provider's files and
// optionally a running provider.
type testNode struct {
	bao   *framework.OpenBao
	files framework.ProviderFiles
	// fields overrides the framework's default configuration.
	fields map[string]any
	// provider is nil unless the provider is running.
	provider *framework.Provider
	// proxy intercepts requests to OpenBao and forwards them by default. It is nil if the node
	// connects directly or overrides openbao.address or openbao.caCertFile.
	proxy *interpose.Proxy
}

// nodeOptions configures a testNode. The zero value is a correctly configured node before its first
// start.
type nodeOptions struct {
	// fields and claims override the configuration and the JWT. See framework.ProviderConfig.
	fields, claims map[string]any
	// direct connects to OpenBao without the proxy.
	direct bool
}

// newIsolatedNode starts a dedicated OpenBao with key version 1 and the generated policy, and
// creates a node for it.
func newIsolatedNode(t *testing.T, o nodeOptions) *testNode {
	t.Helper()
	return newNode(t, testenv.OpenBao(t, framework.OpenBaoOptions{Mount: mount, Key: key}), o)
}

// sharedOpenBao returns a server that is shared between tests. Tests must not modify it.
func sharedOpenBao(t *testing.T) *framework.OpenBao {
	t.Helper()
	return testenv.SharedOpenBao(t, framework.OpenBaoOptions{Mount: mount, Key: key})
}

// newNode creates a node for an existing OpenBao, with its files in a separate directory.
func newNode(t *testing.T, bao *framework.OpenBao, o nodeOptions) *testNode {
	t.Helper()
	files := testenv.ProviderFiles(t, bao, framework.ProviderConfig{Fields: o.fields, Claims: o.claims})
	node := &testNode{bao: bao, files: files, fields: o.fields}
	if !o.direct && o.fields["openbao.address"] == nil && o.fields["openbao.caCertFile"] == nil {
		node.startProxy(t, year)
	}
	return node
}

// configure rewrites the configuration with additional overrides. A nil value removes the field.
func (node *testNode) configure(t *testing.T, fields map[string]any) {
	t.Helper()
	all := maps.Clone(node.fields)
	if all == nil {
		all = map[string]any{}
	}
	maps.Copy(all, fields)
	node.fields = all
	must.Succeed(t, node.files.WriteConfig(node.bao, all))
}

// startProvider starts the provider binary and waits until it is ready. It is stopped when the test
// ends.
func (node *testNode) startProvider(t *testing.T) {
	t.Helper()
	node.provider = testenv.StartProvider(t, framework.ProviderOptions{Files: node.files})
	poll.UntilSuccess(t, "the provider to become ready", func() error {
		return node.provider.Ready(t.Context())
	})
}

func (node *testNode) stopProvider(t *testing.T) {
	t.Helper()
	must.Succeed(t, node.provider.Stop())
	node.provider = nil
}

// options returns the command options for this node.
func (node *testNode) options() doctor.Options {
	return doctor.Options{ConfigPath: node.files.Config,
		Getenv: func(string) string { return "" }, Build: version.Info{Version: "v0.0.0-test"}}
}

func runDoctor(t *testing.T, node *testNode) *output.Report {
	t.Helper()
	return runCommand(t, node, doctor.Doctor)
}

// runCommand runs a read-only command. It verifies that the report is well-formed and free of
// secrets and, if no provider is running, that no file changed.
func runCommand(t *testing.T, node *testNode, command func(context.Context, doctor.Options) *output.Report) *output.Report {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	before := readTree(t, node.files.Dir)
	r := command(ctx, node.options())
	if after := readTree(t, node.files.Dir); node.provider == nil && !maps.Equal(before, after) {
		t.Errorf("the command changed the node's files:\nbefore %v\nafter  %v", before, after)
	}
	assertNoSecrets(t, node, r)
	assertWellFormed(t, r)
	return r
}

// readTree returns the type, mode and content of every file under dir. It ignores log files, which
// change independently.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	entries := map[string]string{}
	must.Succeed(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) == ".log" {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		entries[path] = info.Mode().String()
		if info.Mode().IsRegular() {
			content, err := os.ReadFile(path)
			entries[path] += " " + string(content)
			return err
		}
		return nil
	}))
	return entries
}
