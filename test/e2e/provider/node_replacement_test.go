package provider

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestRollingNodeReplacement replaces three control plane nodes one at a time during a key
// rotation, like a Cluster API upgrade. One original provider has a state file, which is not
// copied; all others are diskless. The old version is then retired with state.retiredBefore and
// disabled in OpenBao. Every node writes Secrets and reads those of its peers, and no request may
// fail.
func TestRollingNodeReplacement(t *testing.T) {
	t.Parallel()
	c := kmstest.NewCluster(t)
	load := newMultiNodeLoad(t)
	// A starting node adopts a version 4 seconds after the rotation, and running nodes promote it
	// after 64 seconds. The first new node therefore starts on the old version, and the others
	// start ahead of their peers.
	const delay = "64s"
	fields := map[string]any{"rotation.activationDelay": delay, "state.path": nil, "state.mode": "memory", "server.bindSocket": "atStart"}
	load.startWorker(c.StartNode(map[string]any{"rotation.activationDelay": delay}))
	for range 2 {
		load.startWorker(c.StartNode(fields))
	}
	load.waitForWrites(10)
	_, err := c.OpenBao.Rotate(t.Context(), c.OpenBao.Key())
	must.Succeed(t, err)
	for i := range 3 {
		n := c.StartNode(fields)
		t.Logf("new node %d started with key ID %s", i+1, activeKeyID(t, n))
		load.startWorker(n)
		load.waitForWrites(10)
		old := c.Nodes[0]
		c.Nodes = c.Nodes[1:]
		load.stopWorker(old)
		must.Succeed(t, errors.Join(checkNoFailedRequests(t, old.Provider), old.APIServer.Stop(), old.Provider.Stop()))
	}

	// Restart an API server together with its provider, keeping only the configuration.
	first := c.Nodes[0]
	load.stopWorker(first)
	must.Succeed(t, errors.Join(checkNoFailedRequests(t, first.Provider), first.APIServer.Stop(), first.Provider.Restart(t.Context()),
		first.APIServer.Restart(t.Context())))
	if remaining, _ := filepath.Glob(filepath.Dir(first.Provider.Files.State) + "/*"); len(remaining) > 0 {
		t.Errorf("the diskless provider wrote files: %q", remaining)
	}
	load.startWorker(first)
	load.waitForWrites(10)
	for _, n := range c.Nodes {
		load.stopWorker(n)
	}
	newKeyID := activeKeyID(t, first)
	for i, n := range c.Nodes {
		n.MustCreateSecret(fmt.Sprintf("second-%d", i))
		used := keyIDSequence(c, append(load.writtenByNode[n], fmt.Sprintf("second-%d", i)))
		if len(used) > 2 || used[len(used)-1] != newKeyID {
			t.Errorf("API server %d used key IDs %q, want at most one change, ending with %s", i+1, used, newKeyID)
		}
	}

	// Block encryption with version 1, so that no object uses it after the rewrite.
	c.SetMinVersion("encryption", 2)
	kmstest.StartRewrite(t, testenv.Kubectl(t, c.Nodes[0].APIServer, framework.User{}), "secrets", "configmaps").AssertExit(t, 0)
	for _, resource := range []string{"secrets", "configmaps"} {
		if remaining := c.CountLiveObjects(resource, 1); remaining != 0 {
			t.Fatalf("after the rewrite %d %s need version 1", remaining, resource)
		}
	}
	for _, n := range c.Nodes {
		load.startWorker(n)
	}
	// The API servers keep running while their providers restart with the new setting.
	fields["state.retiredBefore"] = 2
	for _, n := range c.Nodes {
		must.Succeed(t, errors.Join(n.Provider.Files.WriteConfig(c.OpenBao, fields), n.Provider.Restart(t.Context())))
		load.waitForWrites(10)
	}
	c.SetMinVersion("decryption", 2)
	load.waitForWrites(10)
	must.Succeed(t, first.Provider.Restart(t.Context())) // starts with the raised minimum versions
	load.waitForWrites(10)
	for _, n := range c.Nodes {
		load.stopWorker(n)
		kmstest.WaitForReady(t, n.Provider)
		if err := checkNoFailedRequests(t, n.Provider); err != nil {
			t.Error(err)
		}
	}
	c.AssertSecretsDecryptable(c.Nodes...)
	for _, name := range load.written {
		c.Nodes[0].MustVerifySecret(name)
	}
	t.Logf("created %d Secrets", len(load.written))
}

// activeKeyID returns the key ID from the provider's Status response.
func activeKeyID(t *testing.T, n *kmstest.Node) string {
	t.Helper()
	response, err := kmstest.NewClient(t, n.Provider).Status(t.Context(), &kmsapi.StatusRequest{})
	must.Succeed(t, err)
	return response.KeyId
}

// keyIDSequence returns the key IDs of the named Secrets in order, without consecutive duplicates.
func keyIDSequence(c *kmstest.Cluster, names []string) (used []string) {
	for _, name := range names {
		used = append(used, c.StoredSecret(name).KeyID)
	}
	return slices.Compact(used)
}

// multiNodeLoad creates and verifies Secrets through several API servers. Any error fails the test.
type multiNodeLoad struct {
	t             *testing.T
	mu            sync.Mutex
	workers       int // number of workers ever started
	written       []string
	stopFuncs     map[*kmstest.Node]func()   // stops the node's worker
	writtenByNode map[*kmstest.Node][]string // Secret names in creation order
}

func newMultiNodeLoad(t *testing.T) *multiNodeLoad {
	return &multiNodeLoad{t: t, stopFuncs: map[*kmstest.Node]func(){}, writtenByNode: map[*kmstest.Node][]string{}}
}

func (l *multiNodeLoad) startWorker(n *kmstest.Node) {
	ctx, cancel := context.WithCancel(l.t.Context())
	done := make(chan struct{})
	l.mu.Lock()
	defer l.mu.Unlock()
	worker := l.workers
	l.workers++
	l.stopFuncs[n] = func() { cancel(); <-done }
	go func() {
		defer close(done)
		for i := 0; ctx.Err() == nil; i++ {
			if err := l.writeAndRead(n, fmt.Sprintf("w%d-%d", worker, i)); err != nil {
				l.t.Errorf("load iteration %d: %v", i, err)
				return
			}
			select {
			case <-ctx.Done():
			case <-time.After(200 * time.Millisecond): // leave CPU time for parallel tests
			}
		}
	}()
}

// writeAndRead creates a Secret and verifies a random Secret created through any node.
func (l *multiNodeLoad) writeAndRead(n *kmstest.Node, name string) error {
	if err := n.CreateSecret(name); err != nil {
		return err
	}
	l.mu.Lock()
	l.written, l.writtenByNode[n] = append(l.written, name), append(l.writtenByNode[n], name)
	other := l.written[rand.IntN(len(l.written))]
	l.mu.Unlock()
	return n.VerifySecret(other)
}

// stopWorker stops the load on a node and waits for its current iteration.
func (l *multiNodeLoad) stopWorker(n *kmstest.Node) { l.stopFuncs[n]() }

// waitForWrites waits until count more Secrets have been created.
func (l *multiNodeLoad) waitForWrites(count int) {
	l.t.Helper()
	size := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.written)
	}
	before := size()
	poll.UntilSuccess(l.t, "background writes", func() error {
		if now := size(); now < before+count {
			return fmt.Errorf("the Secret count is %d, up from %d", now, before)
		}
		return nil
	})
}

// checkNoFailedRequests returns an error if the provider's metrics count any failed KMS request.
func checkNoFailedRequests(t *testing.T, p *framework.Provider) error {
	text, err := p.Metrics(t.Context())
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "openbao_kms_grpc_requests_total{") && !strings.Contains(line, `status="OK"`) &&
			!strings.HasSuffix(line, " 0\n") {
			err = errors.Join(err, errors.New(strings.TrimSpace(line)))
		}
	}
	return err
}
