package install

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/utils/ptr"

	"github.com/baokms/baokms/internal/apiserver/probe"
	"github.com/baokms/baokms/internal/install/transition"
)

const (
	lockName = "baokms-install"
	// layoutsName is the Lease whose annotations describe the files that API servers have loaded. It is
	// not a ConfigMap, because a broken API server could then write one that the others cannot read.
	layoutsName   = "baokms-install-layouts"
	renewInterval = 10 * time.Second
)

func leases(s *probe.Server) coordinationclient.LeaseInterface {
	return s.CoordinationV1().Leases(metav1.NamespaceSystem)
}

// lease excludes other nodes. It does not expire, because an interrupted run can leave a file that its
// API server loads at any later time. Its renewal only shows waiting nodes that the holder is at work.
type lease struct {
	server *server
	// stopRenewal is nil unless this run holds the Lease.
	stopRenewal func()
	isKept      bool
}

func (l *lease) isHeld() bool { return l.stopRenewal != nil }

// keep leaves the Lease to the next run on this node.
func (l *lease) keep() { l.isKept = true }

// acquire returns a peerError if another node holds the Lease.
func (l *lease) acquire(ctx context.Context) error {
	client := leases(l.server.Server)
	object, err := client.Create(ctx, &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{Name: lockName},
		Spec:       coordinationv1.LeaseSpec{HolderIdentity: &l.server.Name, AcquireTime: new(metav1.NowMicro())},
	}, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		if object, err = client.Get(ctx, lockName, metav1.GetOptions{}); apierrors.IsNotFound(err) {
			return l.acquire(ctx)
		}
	}
	if err != nil {
		return fmt.Errorf("acquiring the Lease %s: %w", lockName, err)
	}
	if holder := ptr.Deref(object.Spec.HolderIdentity, ""); holder != l.server.Name {
		return peerError{names: []string{holder}, isLagging: true, holdsLease: true, error: fmt.Errorf(
			"the installer is running or was interrupted on %s; let it finish or run it there again, or, if that node no longer exists, "+
				"run 'kubectl --namespace kube-system delete lease %s'", holder, lockName)}
	}
	// The goroutine shares no fields, and ends with release or the run.
	ctx, l.stopRenewal = context.WithCancel(ctx)
	go renewLease(ctx, client)
	return nil
}

func renewLease(ctx context.Context, client coordinationclient.LeaseInterface) {
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-time.After(renewInterval):
			patch := fmt.Appendf(nil, `{"spec": {"renewTime": %q}}`, now.UTC().Format(metav1.RFC3339Micro))
			_, _ = client.Patch(ctx, lockName, types.MergePatchType, patch, metav1.PatchOptions{}) // the API server may be restarting
		}
	}
}

// release deletes the Lease if this node holds it, which includes an earlier, interrupted run. It also
// works after ctx is canceled.
func (l *lease) release(ctx context.Context) error {
	wasHeld := l.isHeld()
	if wasHeld {
		l.stopRenewal()
		l.stopRenewal = nil
	}
	if l.isKept {
		return nil
	}
	ctx = context.WithoutCancel(ctx)
	client := leases(l.server.Server)
	object, err := client.Get(ctx, lockName, metav1.GetOptions{})
	if err == nil && ptr.Deref(object.Spec.HolderIdentity, "") == l.server.Name {
		err = client.Delete(ctx, lockName, *metav1.NewPreconditionDeleteOptions(string(object.UID)))
	}
	if err != nil && wasHeld && !apierrors.IsNotFound(err) {
		return fmt.Errorf("releasing the Lease %s: %w; run the command again on this node", lockName, err)
	}
	return nil
}

// explainAfter is how long a wait can last before its cause is worth showing. A peer is normally
// unreachable for a moment while it restarts.
const explainAfter = 30 * time.Second

// waitForChange returns true once another node has released the Lease, or the peers differ from the last
// observation. It returns false if no node has made progress for the timeout.
func (i *installer) waitForChange(ctx context.Context, blocked peerError) bool {
	i.Log("Wait for " + strings.Join(blocked.names, ", "))
	lastProgress, leaseVersion, wasHeld := time.Now(), "", blocked.holdsLease
	for time.Since(lastProgress) < i.Timeout {
		object, err := leases(i.local.Server).Get(ctx, lockName, metav1.GetOptions{})
		switch {
		case err == nil && object.ResourceVersion != leaseVersion:
			lastProgress, leaseVersion, wasHeld = time.Now(), object.ResourceVersion, true
		case apierrors.IsNotFound(err):
			previous := i.lastSeen
			if _, err := i.readCluster(ctx, serverState{}); wasHeld || err != nil || i.lastSeen != previous {
				return true
			}
			if time.Since(lastProgress) > explainAfter {
				i.logOnce("Still waiting: " + blocked.Error())
			}
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(2 * pollInterval):
		}
	}
	return false
}

// layoutAnnotation returns the annotation that describes the file with a checksum. The name is limited
// to 63 characters.
func layoutAnnotation(checksum string) string {
	return "kms.baokms.io/" + checksum[:min(len(checksum), 48)]
}

// publishLayout tells the peers what a file does. An API server reports only its checksum.
func (s *server) publishLayout(ctx context.Context, file configFile) error {
	layout, err := json.Marshal(file.layout())
	if err != nil {
		return err
	}
	metadata := metav1.ObjectMeta{Name: layoutsName, Annotations: map[string]string{layoutAnnotation(file.checksum()): string(layout)}}
	patch, err := json.Marshal(object{"metadata": metadata})
	if err != nil {
		return err
	}
	_, err = leases(s.Server).Create(ctx, &coordinationv1.Lease{ObjectMeta: metadata}, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		_, err = leases(s.Server).Patch(ctx, layoutsName, types.MergePatchType, patch, metav1.PatchOptions{})
	}
	if err != nil {
		return fmt.Errorf("describing this node's EncryptionConfiguration in the Lease %s: %w", layoutsName, err)
	}
	return nil
}

// readLayouts returns the published layouts by annotation. One that cannot be read is only unknown.
func readLayouts(ctx context.Context, s *probe.Server) map[string]transition.Layout {
	layouts := map[string]transition.Layout{}
	if object, err := leases(s).Get(ctx, layoutsName, metav1.GetOptions{}); err == nil {
		for name, value := range object.Annotations {
			var layout transition.Layout
			if json.Unmarshal([]byte(value), &layout) == nil {
				layouts[name] = layout
			}
		}
	}
	return layouts
}

// deleteLayouts removes the descriptions once all API servers have the same file.
func (i *installer) deleteLayouts(ctx context.Context, o observation) {
	for _, peer := range o.cluster.peers {
		if peer.checksum != o.local.checksum {
			return
		}
	}
	if len(o.cluster.layouts) > 0 && !i.DryRun {
		_ = leases(i.local.Server).Delete(ctx, layoutsName, metav1.DeleteOptions{}) // a remaining description stays true
	}
}
