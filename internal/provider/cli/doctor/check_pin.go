package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/store"
	"github.com/baokms/baokms/internal/provider/transit"
)

// Reason codes of transit.pin, in addition to that of status.PinOutdatedProblem.
const (
	reasonKeyNotPinned       = "key_not_pinned"
	reasonAccessorUnreadable = "mount_accessor_unreadable"
)

// readPinnedKey reads the key metadata. If the pin rejects the key, it consults the node's state, as
// the provider does.
func (e *checkEnv) readPinnedKey(ctx context.Context) (transit.Key, error) {
	key, err := e.backend.Transit.ReadKey(ctx)
	if err == nil || key.Latest == 0 || e.config.Pin().IsZero() {
		return key, err
	}
	switch saved := e.useSavedCanary(ctx); {
	case saved == nil:
		return key, err
	case saved.Validate(key.Metadata(), e.config.Rules()) != nil:
		return key, nil // registry.metadata reports the failure, with the affected versions.
	}
	return e.backend.Transit.ReadKey(ctx)
}

// useSavedCanary makes the client verify servers with the node's canary. It returns the saved
// registry, or nil if there is none.
func (e *checkEnv) useSavedCanary(ctx context.Context) *registry.Registry {
	if e.config.State.InMemory() {
		return nil
	}
	saved := e.loadState(ctx).Registry
	if saved != nil {
		e.backend.Transit.SetCanary(transit.DecodeCanary(store.ReadCanary(e.config.State.Path), saved))
	}
	return saved
}

// checkPin warns if a node without state would accept another key or refuse this one. transit.key
// reports the contradictions that stop this node.
func checkPin(ctx context.Context, e *checkEnv) report.Check {
	// In memory mode, only the running provider knows which key the node has used.
	if e.running != nil && e.config.State.InMemory() && e.servedEntry() == nil {
		return newSkip("the running provider does not serve a version of this key")
	}
	accessor, err := e.backend.Transit.MountAccessor(ctx)
	return evaluatePin(e.config.Pin(), e.key.Observed(accessor), err)
}

// evaluatePin compares pin with a key that has passed all other checks. accessorErr is the reason
// why key has no accessor, if any.
func evaluatePin(pin identity.Pin, key identity.ObservedKey, accessorErr error) report.Check {
	var missing, values []string
	current := identity.NewPin(key)
	if pin.MountAccessor == "" && accessorErr == nil {
		missing = append(missing, "transit.mountAccessor")
		values = append(values, "transit.mountAccessor to "+current.MountAccessor)
	}
	if pin.Version == 0 {
		missing = append(missing, "transit.pinnedVersion")
		values = append(values, fmt.Sprintf("transit.pinnedVersion to {number: %d, createdAt: %q}",
			current.Version, current.CreatedAt.Format(time.RFC3339)))
	}
	switch contradiction := pin.CheckMount(key.MountAccessor); {
	case contradiction != nil:
		warning := status.PinOutdatedProblem(contradiction)
		return newWarning(warning.Code, warning.Summary, warning.NextStep)
	case len(missing) > 0:
		return newWarning(reasonKeyNotPinned,
			"the configuration lacks "+joinWithAnd(missing)+", so a node without state could encrypt with a re-created or foreign key",
			"if this key encrypts the cluster's data, set "+joinWithAnd(values)+" on every node")
	case accessorErr != nil:
		description, _ := describeFault(accessorErr)
		return newWarning(reasonAccessorUnreadable,
			"the accessor of the Transit mount cannot be read, which a node without state requires if transit.mountAccessor is set: "+description,
			"allow requests for sys/internal/ui/mounts in every proxy between this node and OpenBao")
	}
	if _, listed := key.Created[pin.Version]; !listed {
		return newPass(fmt.Sprintf("the mount matches the pin; OpenBao no longer lists the pinned version %d", pin.Version))
	}
	return newPass(fmt.Sprintf("the mount and version %d match the pin", pin.Version))
}
