package install

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/evidence"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/install/transition"
	"github.com/baokms/baokms/internal/rewrite"
)

// rewriteRate is the default of the rewrite command, in objects per second.
const rewriteRate = 500

// storedData is the result of a scan of one member of the datastore.
type storedData struct {
	// scan has a verdict for the bundle's final file.
	scan    evidence.Evidence
	objects []transition.Objects
	// paths maps the resources in objects to their spelling in etcd keys.
	paths map[string]string
	// keys lists the keys of this provider that the live objects need.
	keys []report.Key
	// seeds holds the seeds that those keys have encrypted.
	seeds *evidence.Seeds
}

// readData scans the first member. All members have the same live objects.
func (i *installer) readData(ctx context.Context) (storedData, error) {
	return i.scanMember(ctx, i.datastore.listMembers()[0])
}

// storedFormat identifies the values that are counted together.
type storedFormat struct{ path, prefix string }

func (i *installer) scanMember(ctx context.Context, member string) (storedData, error) {
	counts, seeds, names := map[storedFormat]int64{}, evidence.NewSeeds(false), i.spec.listProviderNames()
	scan, err := i.datastore.scanMember(ctx, member, evidence.Options{
		OnLiveValue: func(path, value []byte) {
			counts[storedFormat{string(path), string(encryptionconfig.FindPrefix(value))}]++
		},
		OnEnvelope: func(e evidence.Envelope) {
			if e.Live && e.TransitVersion > 0 && slices.Contains(names, string(e.ProviderName)) {
				seeds.Add(e)
			}
		},
	})
	if err != nil {
		return storedData{}, err
	}
	data := i.spec.newStoredData(scan, counts)
	data.seeds = seeds
	return data, nil
}

func (s *spec) newStoredData(scan evidence.Evidence, counts map[storedFormat]int64) storedData {
	scan.Verify(s.final.config, evidence.DefaultIgnoredChecks)
	data := storedData{scan: scan, paths: map[string]string{}}
	for format, count := range counts {
		if resource, isObject := evidence.FindResource(format.path, s.final.config); isObject {
			data.objects = append(data.objects, transition.Objects{Resource: resource.String(), Prefix: format.prefix, Count: count})
			data.paths[resource.String()] = format.path
		}
	}
	slices.SortFunc(data.objects, func(a, b transition.Objects) int { return strings.Compare(a.String(), b.String()) })
	for _, usage := range scan.KeyUsage {
		if usage.Live > 0 && slices.Contains(s.listProviderNames(), usage.ProviderName) {
			data.keys = append(data.keys, report.Key{KeyIDHash: usage.KeyIDHash, TransitVersion: int(usage.TransitVersion)})
		}
	}
	return data
}

// describe returns the facts for the health assessment. The planner and the scan's verdict handle plaintext.
func (d storedData) describe() *health.StoredData { return &health.StoredData{Keys: d.keys} }

func (d storedData) findPaths(objects []transition.Objects) (paths []string) {
	for _, o := range objects {
		paths = append(paths, d.paths[o.Resource])
	}
	return slices.Compact(paths)
}

func (i *installer) formatRewriteCommand(paths []string) string {
	command := "kubectl baokms rewrite "
	if i.isDecrypting() {
		command += "--allow-plaintext "
	}
	return command + strings.Join(paths, " ")
}

// isDecrypting reports whether the operator has asked to store a resource in plaintext again.
func (i *installer) isDecrypting() bool {
	return slices.Contains(i.listRequests(), transition.ResourceRemoval)
}

// rewriteObjects makes the API server store the objects again, with its current key.
func (i *installer) rewriteObjects(ctx context.Context, data storedData, objects []transition.Objects) error {
	paths := data.findPaths(objects)
	return i.applyChange("Rewrite "+transition.Describe(objects), func() error {
		if err := i.rewriteResources(ctx, paths); err != nil {
			return fmt.Errorf("%w\nRun '%s' for details and options, then run install again", err, i.formatRewriteCommand(paths))
		}
		return nil
	})
}

func (i *installer) rewriteResources(ctx context.Context, names []string) error {
	config := rest.CopyConfig(i.local.Config)
	config.Timeout = 0 // listing large objects can exceed requestTimeout
	rewriter, err := rewrite.New(config, rewrite.Options{Rate: rewriteRate, AllowPlaintext: i.isDecrypting(), OnProgress: i.OnRewriteProgress})
	if err != nil {
		return err
	}
	rewriter.RequireProviders(func(ctx context.Context) []health.Node {
		return []health.Node{{Name: i.result.Node, Provider: i.readProvider(ctx)}}
	})
	// After a repair, the API servers need a moment to notice it.
	if err := i.waitFor(ctx, func() error { return rewriter.CheckHealth(ctx) }); err != nil {
		return err
	}
	if etcd, isEtcd := i.datastore.(*etcdClient); isEtcd {
		if err := etcd.enforceQuota(ctx, rewriter); err != nil {
			return err
		}
	}
	served, discoveryErr := rewriter.DiscoverResources(ctx)
	for _, name := range names {
		resource, err := rewrite.ResolveResource(name, served)
		if err != nil {
			return errors.Join(err, discoveryErr)
		}
		inventory, err := rewriter.ListObjects(ctx, resource)
		if err != nil {
			return err
		}
		if _, err := rewriter.Rewrite(ctx, inventory); err != nil {
			return err
		}
	}
	return nil
}

var errCleanupDeclined = errors.New("the cleanup was declined")

// finishInstallation removes residue from the members that this node uses, and verifies them and the
// health of the cluster.
func (i *installer) finishInstallation(ctx context.Context, o observation) (err error) {
	if err := i.restoreEarlierMarker(); err != nil {
		return err
	}
	etcd, isEtcd := i.datastore.(*etcdClient)
	if !isEtcd {
		return i.finishOnKine(ctx, o)
	}
	data := o.data
	for n, member := range etcd.listMembers() {
		if n > 0 {
			if data, err = i.scanMember(ctx, member); err != nil {
				return err
			}
		}
		if err := i.cleanAndVerifyMember(ctx, etcd, member, data.scan); errors.Is(err, errCleanupDeclined) {
			i.result.Next = "etcd and its new backups can still contain the old data. To remove it, run the command again with --yes."
			return nil
		} else if err != nil {
			return err
		}
	}
	if i.isPredicting() {
		return nil
	}
	if err := i.releaseAndVerifyHealth(ctx, o); err != nil {
		return err
	}
	i.result.Complete = true
	if !exists(cleanupMarkerPath) {
		return nil
	}
	i.result.Next = "When all nodes are complete, take a new etcd backup. Older backups and etcd's write-ahead log " +
		"still contain the old data; see docs/verify-encryption.md."
	return removeFile(cleanupMarkerPath)
}

// finishOnKine replaces finishInstallation for a database that the installer cannot clean. The node is
// not complete for as long as the scan finds old values.
func (i *installer) finishOnKine(ctx context.Context, o observation) error {
	const guide = "docs/verify-encryption.md#remove-residual-plaintext-from-kine"
	if i.isPredicting() {
		return nil
	}
	if err := i.releaseAndVerifyHealth(ctx, o); err != nil {
		return err
	}
	if scan := o.data.scan; scan.Verdict.Result == report.Fail && !hasFailed(scan, evidence.CheckLive) {
		i.result.Verdict = report.Fail
		i.result.Next = "The objects are encrypted, but the database and its new backups still contain their old values, " +
			"which install cannot remove. Follow " + guide + ", and then run the command again."
		return nil
	}
	if err := i.recordVerdict(i.datastore.listMembers()[0], o.data.scan); err != nil {
		return err
	}
	i.result.Complete = true
	if !exists(cleanupMarkerPath) || i.DryRun {
		return nil
	}
	i.result.Next = "Take a new backup. Older backups, and the database's logs and free space, can still contain the old data; see " + guide + "."
	return removeFile(cleanupMarkerPath)
}

// releaseAndVerifyHealth releases the Lease first, because other nodes may need it to become healthy.
func (i *installer) releaseAndVerifyHealth(ctx context.Context, o observation) error {
	if !i.DryRun {
		if err := i.lease.release(ctx); err != nil {
			return err
		}
	}
	return i.verifyHealth(ctx, o)
}

func (i *installer) cleanAndVerifyMember(ctx context.Context, etcd *etcdClient, member string, scan evidence.Evidence) error {
	if !exists(cleanupMarkerPath) && scan.Verdict.Result != report.Fail {
		return i.recordVerdict(member, scan)
	}
	if !i.DryRun && !i.Confirm("Compact and defragment etcd at "+member+"? The member pauses its requests, usually for seconds.") {
		return errCleanupDeclined
	}
	if !i.DryRun && !i.lease.isHeld() {
		if err := i.lease.acquire(ctx); err != nil {
			return err
		}
	}
	err := i.applyChange("Compact and defragment etcd at "+member, func() error {
		ctx, cancel := context.WithTimeout(ctx, i.Timeout)
		defer cancel()
		return etcd.cleanMember(ctx, member, scan)
	})
	if err != nil || i.DryRun {
		return err
	}
	data, err := i.scanMember(ctx, member)
	if err != nil {
		return err
	}
	return i.recordVerdict(member, data.scan)
}

func (i *installer) recordVerdict(endpoint string, scan evidence.Evidence) error {
	verdict := scan.Verdict
	result := verdict.Result
	switch {
	case result == report.Fail:
		return refuse("the datastore at %s did not pass verification; see docs/verify-encryption.md\n%s", endpoint, scan.Text())
	case result == report.Unknown && len(verdict.CoveredResources) == 0:
		result = report.Skip // A new cluster has nothing to verify.
	case result != report.Pass:
		return refuse("the datastore at %s did not pass verification: %w; see docs/verify-encryption.md\n%s",
			endpoint, ErrVerdictUnknown, scan.Text())
	}
	for _, check := range verdict.Checks {
		if check.ID == evidence.CheckLive {
			i.Log(check.Message)
		}
	}
	i.result.Verdict = result
	return nil
}
