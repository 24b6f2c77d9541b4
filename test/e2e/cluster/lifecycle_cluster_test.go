package cluster

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// lifecycleCluster is a control plane in which every node has a provider, an API server and a
// reporter. The manager, the controllers and the load use the first API server.
type lifecycleCluster struct {
	*managerFixture
	// members contains the indexes in Nodes of the nodes that have not been replaced.
	members         []int
	stopControllers func()
}

func newLifecycleCluster(t *testing.T) *lifecycleCluster {
	t.Helper()
	c := &lifecycleCluster{managerFixture: newManagerFixture(t, fixtureOptions{startAPIServer: startIsolatedAPIServer})}
	for i := range c.Nodes {
		c.joinNode(i)
	}
	// A killed manager or a restored Lease would delay the next leader.
	c.startManager("--leader-elect=false")
	c.stopControllers = c.startControllers()
	return c
}

// startIsolatedAPIServer starts the API server of node i as if it had its own machine: its host name
// is unique, and its EncryptionConfiguration is identical to those of the other nodes.
func startIsolatedAPIServer(f *managerFixture, i int) {
	f.t.Helper()
	files := f.Nodes[i].Provider.Files
	config := filepath.Join(files.Dir, "encryption.yaml")
	socket := filepath.Join("/proc/self/cwd", filepath.Base(files.Socket))
	must.Succeed(f.t, framework.EncryptSecrets(framework.KMS(framework.ProviderName, socket)).Write(config))
	server := testenv.APIServer(f.t, framework.APIServerOptions{
		Etcd: f.Etcd, CA: f.CA, EncryptionConfig: config, Hostname: nodeName(i), WorkingDir: filepath.Dir(files.Socket),
		Flags: []string{"--etcd-compaction-interval=5s", "--shutdown-watch-termination-grace-period=1s"},
	})
	f.Nodes[i].APIServer = server

	// Probe readiness until the test ends, like a kubelet. The API server then detects a new key
	// within 20 seconds instead of a minute.
	var wg sync.WaitGroup
	f.t.Cleanup(wg.Wait)
	wg.Go(func() {
		wait.UntilWithContext(f.t.Context(), func(ctx context.Context) { server.Check(ctx, "/readyz") }, time.Second)
	})
}

// joinNode starts the remaining components of node i, which has a provider and a Node object.
func (c *lifecycleCluster) joinNode(i int) {
	c.t.Helper()
	if c.Nodes[i].APIServer == nil {
		startIsolatedAPIServer(c.managerFixture, i)
	}
	c.startReporter(i, framework.ReporterOptions{
		APIServer: metricsAddress(c.Nodes[i].APIServer), Interval: 2 * time.Second, Heartbeat: 30 * time.Second,
	})
	c.members = append(c.members, i)
}

// replaceNode removes node i and adds a node with a new name and no provider state.
func (c *lifecycleCluster) replaceNode(i int) (name string) {
	c.t.Helper()
	c.reporters[nodeName(i)].Kill()
	c.Nodes[i].APIServer.Kill()
	c.Nodes[i].Provider.Kill()
	c.members = slices.DeleteFunc(c.members, func(member int) bool { return member == i })
	c.runKubectl("delete", "node", nodeName(i))

	added := len(c.Nodes)
	c.AddNode(testenv.Provider(c.t, c.OpenBao, framework.ProviderConfig{Fields: kmstest.FastRotationConfig("1s")}))
	c.createNodeObject(added)
	c.joinNode(added)
	return nodeName(added)
}

// providers returns the providers of the current nodes by node name.
func (c *lifecycleCluster) providers() map[string]*framework.Provider {
	providers := map[string]*framework.Provider{}
	for _, i := range c.members {
		providers[nodeName(i)] = c.Nodes[i].Provider
	}
	return providers
}

// stopControlPlane kills the API servers. It also kills the manager and the controllers, whose
// watches would otherwise back off for up to a minute. The load must be paused.
func (c *lifecycleCluster) stopControlPlane() {
	c.manager.Kill()
	c.stopControllers()
	for _, i := range c.members {
		c.Nodes[i].APIServer.Kill()
	}
}

func (c *lifecycleCluster) startControlPlane() {
	c.t.Helper()
	var wg sync.WaitGroup
	errs := make([]error, len(c.Nodes))
	for _, i := range c.members {
		wg.Go(func() { errs[i] = c.Nodes[i].APIServer.Restart(c.t.Context()) })
	}
	wg.Wait()
	must.Succeed(c.t, errors.Join(errs...))
	c.stopControllers = c.startControllers()
	must.Succeed(c.t, c.manager.Start(c.t.Context()))
}

// restartAndReadSecrets discards the API servers' cached keys and reads every Secret through each.
func (c *lifecycleCluster) restartAndReadSecrets() {
	c.t.Helper()
	c.load.whilePaused(func() {
		c.stopControlPlane()
		c.startControlPlane()
		for _, i := range c.members {
			for secret := range c.load.written {
				c.Nodes[i].MustVerifySecret(loadSecretName(secret))
			}
		}
	})
}

// backUpEtcd saves a snapshot and returns a function that restores it.
func (c *lifecycleCluster) backUpEtcd() (restore func()) {
	c.t.Helper()
	file, secrets := filepath.Join(c.t.TempDir(), "snapshot.db"), 0
	c.load.whilePaused(func() {
		must.Succeed(c.t, c.Etcd.SaveSnapshot(c.t.Context(), file))
		secrets = c.load.written
	})
	return func() {
		c.load.whilePaused(func() {
			c.stopControlPlane()
			must.Succeed(c.t, c.Etcd.RestoreSnapshot(c.t.Context(), file))
			c.load.written = secrets
			c.startControlPlane()
		})
	}
}

// assertNoSecretBelow verifies in etcd that every Secret uses at least the given key version.
func (c *lifecycleCluster) assertNoSecretBelow(version int32) {
	c.t.Helper()
	secrets, _ := c.load.counts()
	if secrets == 0 {
		c.t.Fatal("the load has not created a Secret")
	}
	versions := map[string]int{}
	for _, s := range kmstest.ReadRegistry(c.t, c.apiNode.Provider).Snapshots {
		versions[s.KeyID] = s.Version
	}
	for i := range secrets {
		if got := versions[c.StoredSecret(loadSecretName(i)).KeyID]; got < int(version) {
			c.t.Fatalf("Secret %s uses version %d, want at least %d", loadSecretName(i), got, version)
		}
	}
}

// assertNoNodeRetainsBelow verifies in the state files that no node retains a lower key version.
func (c *lifecycleCluster) assertNoNodeRetainsBelow(version int32) {
	c.t.Helper()
	for name, p := range c.providers() {
		for _, s := range kmstest.ReadRegistry(c.t, p).Snapshots {
			if s.Version < int(version) && s.State != "removed" {
				c.t.Fatalf("version %d is %s on %s, want removed", s.Version, s.State, name)
			}
		}
	}
}
