package install

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/apiserver/resources"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/install/transition"
	"github.com/baokms/baokms/internal/provider/config"
)

// predictStep refuses a step after which the API server would predictably fail, or the installation
// would not do what the operator intends. It does not apply to repairs.
func (i *installer) predictStep(ctx context.Context, o observation, step transition.Step) error {
	if err := i.platform.checkNode(); err != nil {
		return err
	}
	if err := checkEtcdOverrides(i.apiServer.etcdOverrides, i.goal, o.file); err != nil {
		return err
	}
	if !i.Rollback {
		if err := i.spec.checkResourceNames(); err != nil {
			return err
		}
		if err := checkAccess(i.apiServer.groups, i.spec.File(bundle.FinalFile).Group); err != nil {
			return err
		}
	}
	// Before a repair, the API server may be unable to read what the following checks need.
	if o.local.err != nil || i.hasPredictedRepair {
		return nil
	}
	// After a restore, another tool's ownership must not keep the data from being encrypted again.
	if i.Rollback || step.Action != transition.Rewrite && step.Action != transition.RemoveKeys {
		if err := i.platform.checkCluster(ctx); err != nil {
			return err
		}
	}
	if step.Action == transition.AddKeys && !i.Rollback {
		i.warnAboutUnservedResources(ctx)
	}
	// A restore of etcd also restores the settings that the next upgrade would apply.
	isIdle := step.Action == transition.Wait || step.Action == transition.Done
	if isIdle && !i.Rollback && o.Current.WritesWith(i.spec.socketPath) {
		return i.platform.shareSettings(ctx, true)
	}
	if isIdle || i.isPredicting() {
		return nil
	}
	return i.checkStoredVersions(ctx, o.data)
}

// checkResourceNames refuses a misspelled resource, for which the API server would encrypt nothing.
// The names in the file that the bundle migrates from are left to init.
func (s *spec) checkResourceNames() error {
	inherited := s.replaced.layout().ListResources()
	for _, name := range s.final.layout().ListResources() {
		if err := resources.CheckName(name); err != nil && !slices.Contains(inherited, name) {
			return refuse("the bundle lists an invalid resource: %w; correct it with 'kubectl baokms init'", err)
		}
	}
	return nil
}

// warnAboutUnservedResources does not refuse, because a definition is best installed after its
// resource is encrypted.
func (i *installer) warnAboutUnservedResources(ctx context.Context) {
	_, lists, err := discovery.ServerGroupsAndResourcesWithContext(ctx, i.local.Discovery())
	served, parseErr := discovery.GroupVersionResources(lists)
	if err != nil && len(lists) == 0 || parseErr != nil {
		return
	}
	isServed := map[schema.GroupResource]bool{}
	for resource := range served {
		isServed[resource.GroupResource()] = true
		isServed[schema.GroupResource{Group: resource.Group, Resource: encryptionconfig.Wildcard}] = true
	}
	for _, name := range i.spec.Resources {
		resource := encryptionconfig.ParseResource(name)
		if resource.Group != encryptionconfig.Wildcard && !isServed[schema.GroupResource{Group: resource.Group, Resource: resource.Name}] {
			i.logOnce("Warning: the API server does not serve " + name + "; unless you install that resource later, " +
				"compare the name with 'kubectl api-resources'")
		}
	}
}

// checkAccess refuses an API server that could open neither its EncryptionConfiguration nor the
// socket. Only root and the given group can.
func checkAccess(apiServerGroups []int64, group string) error {
	if apiServerGroups == nil {
		return nil
	}
	if gid, err := lookupGroup(group); err == nil && slices.Contains(apiServerGroups, int64(gid)) {
		return nil
	}
	return refuse("the API server does not run as root and is not in the group %s, so it could open neither its "+
		"EncryptionConfiguration nor the provider's socket; set server.socketGroup in config.yaml to one of its groups (%v), "+
		"run 'kubectl baokms init' again, and add the user %s to that group, as described in %s",
		group, apiServerGroups, providerUser, manualGuide)
}

// findInstance returns the provider that serves a key. It does not recognize other plugins or custom paths,
// because their sockets can have another path in the API server's pod.
func findInstance(key encryptionconfig.Key) (config.Instance, bool) {
	instance, _ := config.InstanceForSocket(key.Material)
	return instance, key.Material == instance.SocketPath()
}

// listEarlierProviders returns the providers from before a key migration that a layout uses.
func listEarlierProviders(layout transition.Layout, ownSocket string) (earlier []config.Instance) {
	for _, key := range layout.ListKeys() {
		instance, isProvider := findInstance(key)
		if isProvider && key.Material != ownSocket && !slices.Contains(earlier, instance) {
			earlier = append(earlier, instance)
		}
	}
	return earlier
}

// checkEarlierProviders checks the providers from before a key migration in a layout that the API server
// must load.
func (i *installer) checkEarlierProviders(ctx context.Context, o observation, layout transition.Layout) error {
	for _, earlier := range listEarlierProviders(layout, i.spec.socketPath) {
		err := i.checkEarlierProvider(ctx, earlier)
		if err != nil && o.isOnlyUser(earlier.SocketPath()) {
			return refuse("%s still lists the earlier provider %s, which does not work; no stored object or other API server "+
				"needs it, so move that file away and run the command again", i.apiServer.configPath, earlier.Name())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isOnlyUser reports whether this node has missed the end of a key migration: its file lists the provider
// at socket, but no peer's file does, and no object needs it.
func (o observation) isOnlyUser(socket string) bool {
	for _, key := range o.Current.ListKeys() {
		if key.Material == socket && slices.ContainsFunc(o.Data, func(d transition.Objects) bool { return d.Prefix == key.Prefix() }) {
			return false
		}
	}
	mayUse := func(p transition.Peer) bool { return p.Layout == nil || p.Layout.Uses(socket) }
	return o.Current.Uses(socket) && len(o.Peers) > 0 && !slices.ContainsFunc(o.Peers, mayUse)
}

// checkEarlierProvider refuses a provider that does not work. The API server would reject a file that lists
// it on a reload, and would not become ready after a restart.
func (i *installer) checkEarlierProvider(ctx context.Context, earlier config.Instance) error {
	const guide = "docs/migrate-key.md#restore-an-older-backup"
	if !isSocketListening(ctx, earlier.SocketPath()) {
		return refuse("the API server needs the earlier provider %[1]s, but nothing listens on %[2]s; run "+
			"'systemctl enable --now %[1]s' on every node, or restart it if it is running, and repeat this command; "+
			"if a node lacks that provider, see %[3]s",
			earlier.Name(), earlier.SocketPath(), guide)
	}
	diagnose := func(ctx context.Context) error {
		checks, err := i.readChecks(ctx, "doctor", "--startup", "--config", earlier.ConfigPath())
		return cmp.Or(err, refuseFailures("doctor --config "+earlier.ConfigPath(), checks))
	}
	if err := i.checkProvider(ctx, earlier.SocketPath(), diagnose); err != nil {
		return fmt.Errorf("the API server needs the earlier provider %s, but %w\n"+
			"If you have deleted its role, run 'kubectl baokms init' in its directory; see %s", earlier.Name(), err, guide)
	}
	return nil
}

// checkStoredVersions refuses if an object needs a key version that the provider cannot decrypt. A
// running API server can hide that with its cache, until it reloads or restarts.
func (i *installer) checkStoredVersions(ctx context.Context, data storedData) error {
	node := health.Node{Name: i.result.Node, Provider: i.readProvider(ctx)}
	if node.Provider == nil {
		results, err := i.decryptSeeds(ctx, data)
		return cmp.Or(err, results.checkRejected())
	}
	for _, finding := range health.Assess(health.Facts{Nodes: []health.Node{node}, Data: data.describe()}).Findings {
		if finding.Check == health.CheckDataVersions && finding.Result == report.Fail {
			check := finding.AsCheck(health.TransitKey{})
			return refuse("%s; %s", check.Message, check.NextStep)
		}
	}
	return nil
}

// checkSameKeys detects providers that have the same configuration but different keys, for example
// because an address resolves to another OpenBao on one node.
func checkSameKeys(local serverState, peers []serverState) error {
	for _, peer := range peers {
		if !slices.Equal(local.keyIDHashes, peer.keyIDHashes) {
			return peerError{names: []string{peer.name}, error: fmt.Errorf("the API servers on %s and %s report different keys; wait for a "+
				"pending key rotation to finish, or run 'bao-kms-provider doctor' on both nodes", local.name, peer.name)}
		}
	}
	return nil
}

// checkKnownKey replaces checkSameKeys for an API server that is not running with this provider yet. It
// refuses if the stored objects or the peers use keys, and the provider knows none of them.
func checkKnownKey(provider *health.Provider, o observation) error {
	var used []string
	for _, key := range o.data.keys {
		used = append(used, key.KeyIDHash)
	}
	for _, peer := range o.cluster.peers {
		used = append(used, peer.keyIDHashes...)
	}
	if len(used) == 0 || slices.ContainsFunc(provider.Versions, func(v report.Snapshot) bool { return slices.Contains(used, v.KeyIDHash) }) {
		return nil
	}
	return errUnknownKeys
}

var errUnknownKeys = refuse("the provider knows none of the keys that this cluster uses, so the bundle belongs to another cluster or " +
	"OpenBao; see the troubleshooting section of docs/install/kubeadm.md")
