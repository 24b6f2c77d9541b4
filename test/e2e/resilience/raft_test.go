package resilience

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// failoverFailures returns the failures allowed while the cluster has no leader. A standby may
// return 500, redirect, or block until the caller's deadline.
func failoverFailures() []allowedFailure { return outageFailures(codes.DeadlineExceeded) }

// waitForLeader returns the active server, waiting for an election if necessary.
func (f *fixture) waitForLeader() *framework.OpenBao {
	f.t.Helper()
	leader, err := f.cluster.Leader(f.t.Context())
	must.Succeed(f.t, err)
	return leader
}

// freezeServer suspends a server. Its connections stay open, but it does not respond.
func (f *fixture) freezeServer(s *framework.OpenBao) {
	f.t.Helper()
	must.Succeed(f.t, s.Suspend())
}

// resumeAndRestart resumes a frozen server, which briefly exposes clients to a stale leader. It
// then restarts the server, because pending requests can delay its transition to standby by 90
// seconds.
func (f *fixture) resumeAndRestart(s *framework.OpenBao) {
	f.t.Helper()
	must.Succeed(f.t, s.Resume())
	f.runLoadFor(2 * time.Second)
	s.Kill()
	f.startAndUnseal(s)
}

// nodeFault makes one server unavailable to the provider.
type nodeFault struct {
	name           string
	inject, revert func(f *fixture, node *framework.OpenBao, proxy *framework.Balancer)
}

var nodeFaults = []nodeFault{
	{"powered off", func(_ *fixture, node *framework.OpenBao, proxy *framework.Balancer) {
		proxy.Pause() // a powered-off host drops packets instead of refusing connections
		node.Kill()
	}, func(f *fixture, node *framework.OpenBao, proxy *framework.Balancer) {
		proxy.Resume()
		f.startAndUnseal(node)
	}},
	{"frozen", func(f *fixture, node *framework.OpenBao, _ *framework.Balancer) { f.freezeServer(node) },
		func(f *fixture, node *framework.OpenBao, _ *framework.Balancer) { f.resumeAndRestart(node) }},
	{"sealed", func(f *fixture, node *framework.OpenBao, _ *framework.Balancer) {
		must.Succeed(f.t, node.Seal(f.t.Context()))
	},
		func(f *fixture, node *framework.OpenBao, _ *framework.Balancer) {
			must.Succeed(f.t, node.Unseal(f.t.Context()))
		}},
	{"partitioned", func(_ *fixture, _ *framework.OpenBao, proxy *framework.Balancer) { proxy.Pause() },
		func(_ *fixture, _ *framework.OpenBao, proxy *framework.Balancer) { proxy.Resume() }},
}

// TestEachNodeFails lists three servers in openbao.address and applies every fault to each of them,
// including the leader. No call may fail, because standbys serve Encrypt and Decrypt locally. A
// provider that starts during the leader's fault must become ready before the fault is reverted.
func TestEachNodeFails(t *testing.T) {
	t.Parallel()
	f := &fixture{t: t, cluster: testenv.OpenBaoCluster(t, framework.OpenBaoOptions{})}
	f.openbao = f.cluster.Nodes()[0]
	proxies := map[*framework.OpenBao]*framework.Balancer{}
	var addresses []string
	for _, node := range f.cluster.Nodes() {
		started, err := node.StartBalancer()
		proxies[node] = testenv.Balancer(t, started, err)
		addresses = append(addresses, proxies[node].Address())
	}
	fields := map[string]any{"openbao.address": addresses}
	f.start(options{fields: fields, pause: 100 * time.Millisecond})
	for _, fault := range nodeFaults {
		started := false
		for i, node := range f.cluster.Nodes() {
			name := fmt.Sprintf("%s: node %d", fault.name, i+1)
			isLeader := f.waitForLeader() == node
			if isLeader {
				name += " (leader)"
			}
			f.startPhase(name)
			fault.inject(f, node, proxies[node])
			if isLeader && !started {
				started = true
				start := time.Now()
				newProvider := testenv.Provider(t, f.openbao, framework.ProviderConfig{Fields: fields})
				f.waitForLeader() // logins require a leader
				poll.UntilSuccess(t, "the new provider to become ready", func() error { return newProvider.Ready(t.Context()) })
				f.addNote("%s: a new provider was ready after %v", name, formatDuration(time.Since(start)))
				must.Succeed(f.t, newProvider.Stop())
			}
			// Calls must succeed while the fault is still in place.
			f.load.resetSuccessCounts()
			since := time.Now()
			poll.UntilSuccess(t, "calls to succeed during the fault", func() error { return f.load.checkStable(since) })
			f.startPhase(name + ", reverted")
			fault.revert(f, node, proxies[node])
			must.Succeed(f.t, f.cluster.WaitStable(t.Context()))
		}
	}
	f.waitForRecovery(time.Now())
	for _, c := range f.load.results() {
		if c.failed() {
			t.Errorf("%s failed after %v with %v: %s", c.method, formatDuration(c.end.Sub(c.start)), c.code, c.message)
		}
	}
	f.stopAndVerify()
	f.testRemovedServer()
}

// testRemovedServer removes a server from the cluster. That server still appears healthy but serves
// stale data indefinitely. A provider that lists it first must still decrypt data that another
// provider encrypted with a newer key version.
func (f *fixture) testRemovedServer() {
	f.t.Helper()
	leader, removed := f.waitForLeader(), f.cluster.Nodes()[0]
	if removed == leader {
		removed = f.cluster.Nodes()[1]
	}
	provider := func(addresses ...string) kmsapi.KeyManagementServiceClient {
		p := testenv.Provider(f.t, leader, framework.ProviderConfig{Fields: map[string]any{"openbao.address": addresses}})
		return kmsapi.NewKeyManagementServiceClient(dial(f.t, p))
	}
	stale, peer := provider(removed.Address(), leader.Address()), provider(leader.Address())
	must.Succeed(f.t, f.cluster.RemovePeer(f.t.Context(), removed))
	_, err := leader.Rotate(f.t.Context(), leader.Key())
	must.Succeed(f.t, err)
	plaintext := newPlaintext()
	var encrypted *kmsapi.EncryptResponse
	poll.UntilSuccess(f.t, "the peer to use the new key version", func() (err error) {
		encrypted, err = peer.Encrypt(f.t.Context(), &kmsapi.EncryptRequest{Plaintext: plaintext, Uid: "peer"})
		if err == nil && encrypted.KeyId == f.load.keyID {
			err = errors.New("key_id has not changed")
		}
		return err
	})
	decrypted, err := stale.Decrypt(f.t.Context(), &kmsapi.DecryptRequest{
		Ciphertext: encrypted.Ciphertext, KeyId: encrypted.KeyId, Annotations: encrypted.Annotations, Uid: "stale",
	})
	if err != nil || !bytes.Equal(decrypted.Plaintext, plaintext) {
		f.t.Errorf("Decrypt with a removed server listed first did not return the peer's plaintext: %v", err)
	}
}
