package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/install/transition"
)

// prepareStep establishes and checks the conditions of a step. It returns false if it had to wait or
// to take the Lease, after which the step must be decided again.
func (i *installer) prepareStep(ctx context.Context, o observation, step transition.Step) (isFresh bool, err error) {
	isRepair := step.Action == transition.Repair || o.Current == nil
	isUnreadable := step.Action == transition.Wait && len(step.Objects) > 0
	if !isRepair && !isUnreadable {
		if err := i.checkObstacles(ctx, o, step); err != nil {
			return false, err
		}
	}
	// A file that the running API server has yet to load could be invalid, and is not overwritten.
	needsAPIServer := !isRepair && (step.Action != transition.AddKeys || o.local.err == nil)
	if needsAPIServer && !o.isSettled() && !i.isPredicting() {
		return false, i.waitUntilSettled(ctx, o)
	}
	if !isRepair && !isUnreadable {
		if err := i.predictStep(ctx, o, step); err != nil {
			return false, err
		}
	}
	if i.DryRun {
		return true, nil
	}
	if o.local.err == nil && len(o.Peers) > 0 && o.file.config != nil && !o.HasGoalFile {
		// The peers can also proceed without this node's description, only later.
		if err := i.local.publishLayout(ctx, o.file); err != nil && !isRepair {
			i.logOnce("Warning: " + err.Error())
		}
	}
	if !i.lease.isHeld() && (step.Action.NeedsLock() || i.isDisruptive(ctx, o, step)) {
		return false, i.lease.acquire(ctx)
	}
	return true, nil
}

// checkObstacles names the faults that no step repairs, and that would otherwise only cause a timeout.
func (i *installer) checkObstacles(ctx context.Context, o observation, step transition.Step) error {
	if i.spec.Instance > 1 && i.local.checkReady(ctx) != nil {
		if err := i.checkEarlierProviders(ctx, o, step.Layout); err != nil {
			return err
		}
	}
	return i.checkMounts(ctx, o)
}

// isDisruptive reports whether a step restarts an API server that is in use. Only one node at a time may
// do that.
func (i *installer) isDisruptive(ctx context.Context, o observation, step transition.Step) bool {
	if i.apiServer.hasSettings || o.local.err != nil {
		return false
	}
	return step.Action == transition.AddKeys || step.Action == transition.Repair && i.local.checkReady(ctx) == nil
}

// applyStep performs a step that changes the API server or the stored data.
func (i *installer) applyStep(ctx context.Context, o observation, step transition.Step) error {
	if step.Action == transition.Rewrite {
		return i.rewriteObjects(ctx, o.data, step.Objects)
	}
	if err := checkRestartSpace(); err != nil {
		return err
	}
	if step.Action == transition.RemoveKeys && i.goalPath != i.spec.configPath {
		return i.removeSettings(ctx)
	}
	// Restoring the files that the API server has loaded does not depend on a reload.
	if !step.Layout.Equal(o.Current) {
		if err := i.checkEarlierProviders(ctx, o, step.Layout); err != nil {
			return err
		}
	}
	content, err := i.spec.renderLayout(step.Layout, o.file, i.goal)
	if err != nil {
		return err
	}
	// The settings mount the provider's marker, even if a repair only lists the provider of an earlier key.
	if step.Layout.Uses(i.spec.socketPath) || !i.apiServer.hasSettings && i.spec.lacksMarker() {
		if err := i.prepareProvider(ctx, o, step); err != nil {
			return err
		}
	}
	if !i.Rollback && !i.DryRun && step.Action == transition.RemoveKeys && !step.Layout.Equal(o.Current) {
		if err := writeState(cleanupMarkerPath, nil); err != nil {
			return err
		}
	}
	return i.switchAPIServer(ctx, o.Current, step.Layout, content)
}

// prepareProvider makes sure that the API server can rely on the provider after a step.
func (i *installer) prepareProvider(ctx context.Context, o observation, step transition.Step) error {
	if !i.isProviderNeeded() && !i.isPredicting() || i.DryRun && !o.Current.Uses(i.spec.socketPath) {
		if err := i.installProvider(ctx); err != nil {
			return err
		}
	}
	if err := i.checkProvider(ctx, i.spec.socketPath, i.runDoctor); err != nil {
		return err
	}
	switch {
	case i.Rollback && step.Action != transition.Repair || !step.Layout.WritesWith(i.spec.socketPath):
	case step.Action == transition.SwitchWriter:
		if err := checkSameKeys(o.local, o.cluster.peers); err != nil && !i.isPredicting() {
			return err
		}
		if i.hasPredictedRepair { // the API server may be unable to read the shared settings
			return nil
		}
		// Every node now has the files that the settings refer to.
		return i.platform.shareSettings(ctx, true)
	case !o.Current.WritesWith(i.spec.socketPath) && !i.isPredicting():
		if provider := i.readProvider(ctx); provider != nil {
			return checkKnownKey(provider, o)
		}
		// A repair must proceed if only some objects are unreadable.
		results, err := i.decryptSeeds(ctx, o.data)
		if err != nil || results.rejectsAll(o.data.keys) {
			return cmp.Or(err, errUnknownKeys)
		}
	}
	return nil
}

// describeChange returns a text such as "secrets: write with kms-v2 prod, also read identity".
func describeChange(from, to transition.Layout) string {
	var parts []string
	for _, resource := range to.ListResources() {
		keys := to.Keys(resource)
		if from != nil && slices.Equal(from.Keys(resource), keys) {
			continue
		}
		part := fmt.Sprintf("%s: write with %s", resource, keys[0])
		for _, key := range keys[1:] {
			part += ", also read " + key.String()
		}
		parts = append(parts, part)
	}
	if len(parts) == 0 {
		return "the same keys"
	}
	return strings.Join(parts, "; ")
}

// explainDecision returns the refusal for an error of transition.Decide. If the bundle lacks a key, it
// names the API server's file, because a node can have others that look like it.
func (i *installer) explainDecision(err error) error {
	if request, ok := errors.AsType[*transition.RequestError](err); ok && request.Request == transition.KeyRemoval {
		return refuse("the API server uses %s, but %w", i.apiServer.configPath, err)
	}
	return refusal{err}
}

// explainWait returns the peerError for a step that other nodes block.
func (o observation) explainWait(step transition.Step) error {
	if o.cluster.err != nil {
		return fmt.Errorf("finding the other API servers: %w; run the command again when the API server is ready", o.cluster.err)
	}
	for _, peer := range o.cluster.peers {
		if peer.err != nil && slices.Contains(step.WaitingFor, peer.name) {
			return newUnreachableError(peer.name, peer.err)
		}
	}
	names := strings.Join(step.WaitingFor, ", ")
	if len(step.Objects) > 0 {
		return peerError{error: fmt.Errorf("this API server cannot read %s; run the command on %s, which can rewrite them",
			transition.Describe(step.Objects), names), names: step.WaitingFor}
	}
	err := fmt.Errorf("run the command on %s with a bundle from the same init run, and then again on this node", names)
	return peerError{error: err, names: step.WaitingFor, isLagging: true}
}

// explainRepetition handles a step that is still necessary after it was applied.
func (i *installer) explainRepetition(o observation, step transition.Step) error {
	if step.Action != transition.Rewrite {
		return errors.New("the API server's settings or its EncryptionConfiguration changed again during the run; stop whatever manages " +
			i.platform.settingsPath() + " or " + i.spec.configPath + ", and run the command again")
	}
	return refuse("these objects were not rewritten and would become unreadable: %s; run '%s' for details",
		transition.Describe(step.Objects), i.formatRewriteCommand(o.data.findPaths(step.Objects)))
}
