package verdicts

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// providerOrder lists the providers of Secrets in an EncryptionConfiguration. It is empty for an API
// server without that file.
type providerOrder []string

var (
	noEncryption  = providerOrder{}
	kmsOnly       = providerOrder{"kms"}
	kmsFirst      = providerOrder{"kms", "identity"}
	identityFirst = providerOrder{"identity", "kms"}
)

// marshal returns the EncryptionConfiguration, which is the same on every node.
func (o providerOrder) marshal(t *testing.T) []byte {
	t.Helper()
	types := map[string]framework.EncryptionProvider{"kms": framework.KMS(framework.ProviderName, socketPath), "identity": framework.Identity()}
	var providers []framework.EncryptionProvider
	for _, name := range o {
		providers = append(providers, types[name])
	}
	path := filepath.Join(t.TempDir(), "encryption.yaml")
	must.Succeed(t, framework.EncryptSecrets(providers...).Write(path))
	return []byte(kmstest.ReadFile(t, path))
}

// cluster is a control plane. Most states need only its first machine, which is therefore embedded.
type cluster struct {
	*kmstest.Cluster
	*machine
	t        *testing.T
	machines []*machine
	// home is the administrator's working directory.
	home string
	// bundle is the result of init.
	bundle *bundle.Bundle
	// secrets lists the Secrets that an API server has accepted.
	secrets []string
	// plan is nil until the manager is installed.
	plan *planFixture
}

// newCluster starts OpenBao, etcd and the provider of the first machine.
func newCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{Cluster: kmstest.NewCluster(t), t: t, home: testenv.Dir(t)}
	c.bundle = c.runInit()
	c.machine = c.addMachine()
	return c
}

// addMachine adds a machine that is prepared for a join: its provider runs, but no API server.
func (c *cluster) addMachine() *machine {
	c.t.Helper()
	settings := kmstest.FastRotationConfig("1s")
	settings["server.bindSocket"], settings["server.socketPath"] = "atStart", socketPath
	m := c.newMachine(fmt.Sprintf("cp-%d", len(c.machines)+1), settings)
	m.node = c.AddNode(m.startProvider(false))
	kmstest.WaitForReady(c.t, m.node.Provider)
	c.machines = append(c.machines, m)
	return m
}

// listMembers returns the machines that have an API server.
func (c *cluster) listMembers() []*machine {
	return slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return m.node.APIServer == nil })
}

// rotate activates version 2, and makes the API servers write with it.
func (c *cluster) rotate() {
	c.t.Helper()
	c.RotateKey(2)
	for _, m := range c.listMembers() {
		m.startAPIServer(m.order)
		m.waitForCheck("/readyz", true)
	}
}

// retireFirstVersion performs a retirement up to, but excluding, raising min_decryption_version.
func (c *cluster) retireFirstVersion() {
	c.t.Helper()
	c.rotate()
	c.node.RewriteObjects(c.secrets...)
	c.SetMinVersion("encryption", 2)
	for _, m := range c.machines {
		m.changeRegistry("retire-versions", "--before-version", "2")
	}
}

func (c *cluster) keyPath() string { return c.OpenBao.Mount() + "/keys/" + c.OpenBao.Key() }

// result is the outcome of a command.
type result struct {
	exitCode int
	// stdout is also part of output.
	stdout, output string
}

// run runs a program as the administrator. A nonzero exit code is not an error.
func (c *cluster) run(program string, args ...string) result {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), program, args...)
	cmd.Dir = c.home
	cmd.Env = []string{
		"PATH=" + filepath.Dir(testenv.Binaries(c.t).OpenBao) + ":" + os.Getenv("PATH"), "HOME=" + c.home,
		"TRANSIT_KEY=" + c.keyPath(),
		"BAO_ADDR=" + c.OpenBao.Address(), "BAO_CACERT=" + c.OpenBao.CAFile(), "BAO_TOKEN=" + c.OpenBao.Root().Token(),
	}
	if c.machine != nil {
		cmd.Env = append(cmd.Env, "KUBECONFIG="+c.hostPath(adminKubeconfigPath))
	}
	stdout, err := cmd.Output()
	r := result{stdout: string(stdout), output: string(stdout)}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		r.exitCode, r.output = exit.ExitCode(), r.output+string(exit.Stderr)
	} else {
		must.Succeed(c.t, err)
	}
	return r
}

func (c *cluster) runClient(args ...string) result {
	c.t.Helper()
	return c.run(testenv.Binaries(c.t).Manager, args...)
}

func (c *cluster) mustRunShell(script string) {
	c.t.Helper()
	if r := c.run("sh", "-c", script); r.exitCode != 0 {
		c.t.Fatalf("%s exited with code %d:\n%s", script, r.exitCode, r.output)
	}
}

// latestSnapshot is the OpenBao backup that an operator restores if a command advises it.
const latestSnapshot = "latest.snap"

func (c *cluster) saveOpenBao(file string) {
	c.t.Helper()
	c.mustRunShell("bao operator raft snapshot save " + file)
}

func (c *cluster) restoreOpenBao(file string) {
	c.t.Helper()
	c.mustRunShell("bao operator raft snapshot restore " + file)
}
