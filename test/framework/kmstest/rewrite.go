package kmstest

import (
	"bytes"
	"encoding/json"
	"errors"
	"os/exec"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/internal/evidence"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// RewriteCommand is a running `bao-kms-manager rewrite` process.
type RewriteCommand struct {
	*exec.Cmd
	output bytes.Buffer
}

// StartRewrite starts rewriting resources with the kubeconfig of k.
func StartRewrite(t *testing.T, k *framework.Kubectl, resources ...string) *RewriteCommand {
	t.Helper()
	args := append([]string{"rewrite", "--kubeconfig", k.Kubeconfig()}, resources...)
	r := &RewriteCommand{Cmd: exec.CommandContext(t.Context(), testenv.Binaries(t).Manager, args...)}
	r.Stdout, r.Stderr = &r.output, &r.output
	if err := r.Start(); err != nil {
		t.Fatal(err)
	}
	return r
}

// AssertExit waits for the command and verifies its exit code and that its output contains all
// substrings.
func (r *RewriteCommand) AssertExit(t *testing.T, code int, substrings ...string) {
	t.Helper()
	var exit *exec.ExitError
	if err := r.Wait(); err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	t.Logf("rewrite exited with code %d:\n%s", r.ProcessState.ExitCode(), &r.output)
	if r.ProcessState.ExitCode() != code {
		t.Errorf("the exit code is %d, want %d", r.ProcessState.ExitCode(), code)
	}
	for _, want := range substrings {
		if !strings.Contains(r.output.String(), want) {
			t.Errorf("rewrite output does not contain %q", want)
		}
	}
}

// CountLiveObjects returns how many current objects of a resource are encrypted with a Transit key
// version, according to `bao-kms-manager evidence`.
func (c *Cluster) CountLiveObjects(resource string, version int32) int {
	c.t.Helper()
	out, err := exec.CommandContext(c.t.Context(), testenv.Binaries(c.t).Manager, "evidence", c.Etcd.Endpoint(), "--output", "json").Output()
	if err != nil {
		c.t.Fatal(err)
	}
	var found evidence.Evidence
	if err := json.Unmarshal(out, &found); err != nil {
		c.t.Fatal(err)
	}
	for _, n := range found.KeyUsage {
		if n.Resource == resource && n.TransitVersion == version {
			return int(n.Live)
		}
	}
	return 0
}

// RewriteObjects re-encrypts the named Secrets and all ConfigMaps with the active key version.
func (n *Node) RewriteObjects(names ...string) {
	n.c.t.Helper()
	active := ReadRegistry(n.c.t, n.Provider).Active()
	for _, name := range names {
		if err := n.rewriteSecret(name); err != nil {
			n.c.t.Fatal(err)
		}
		if got := n.c.StoredSecret(name).KeyID; got != active.KeyID {
			n.c.t.Fatalf("Secret %s has key_id %s after the rewrite", name, got)
		}
	}
	configMaps, err := n.Client().CoreV1().ConfigMaps(metav1.NamespaceAll).List(n.c.t.Context(), metav1.ListOptions{})
	if err != nil {
		n.c.t.Fatal(err)
	}
	for _, m := range configMaps.Items {
		if _, err := n.Client().CoreV1().ConfigMaps(m.Namespace).Update(n.c.t.Context(), &m, metav1.UpdateOptions{}); err != nil {
			n.c.t.Fatal(err)
		}
	}
}

// rewriteSecret updates a Secret without changing it, like a storage migration.
func (n *Node) rewriteSecret(name string) error {
	secrets := n.Client().CoreV1().Secrets("default")
	s, err := secrets.Get(n.c.t.Context(), name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	_, err = secrets.Update(n.c.t.Context(), s, metav1.UpdateOptions{})
	return err
}
