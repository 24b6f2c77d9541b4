package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/baokms/baokms/internal/install/transition"
)

// observation is the state from which the installer decides one step.
type observation struct {
	transition.Facts
	// file is the API server's EncryptionConfiguration, unless Current is nil.
	file configFile
	// local is what this node's API server reports.
	local   serverState
	cluster clusterState
	data    storedData
}

// readConfigFile returns the zero value for an empty path.
func readConfigFile(path string) (configFile, error) {
	if path == "" {
		return configFile{}, nil
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return configFile{}, fmt.Errorf("reading the API server's EncryptionConfiguration: %w", err)
	}
	file, err := parseConfigFile(content)
	if err != nil {
		return configFile{}, refuse("%s is invalid: %w; if it has no key that the bundle lacks, you can instead move it away and "+
			"run the command again", path, err)
	}
	return file, nil
}

// observe reads the node, then the peers, and then the stored data. It needs no API server.
func (i *installer) observe(ctx context.Context) (o observation, err error) {
	if o, err = i.observeNode(ctx); err != nil {
		return o, err
	}
	if o.cluster, err = i.readCluster(ctx, o.local); err != nil {
		return o, err
	}
	o.Peers = o.cluster.describePeers(slices.Concat(i.spec.configFiles, []configFile{{}, i.goal, o.file}))
	if o.data, err = i.readData(ctx); err != nil {
		return o, err
	}
	o.Data = o.data.objects
	return o, nil
}

// observeNode determines which EncryptionConfiguration this node's API server uses.
func (i *installer) observeNode(ctx context.Context) (o observation, err error) {
	if i.apiServer, err = i.platform.readAPIServer(); err != nil || i.apiServer == nil {
		return o, cmp.Or(err, refuse("%s was removed during the run; restore it", i.platform.settingsPath()))
	}
	if o.local = i.local.readState(ctx); IsRefusal(o.local.err) {
		return o, o.local.err
	}
	o.Facts = i.spec.newFacts(i.goal, i.listRequests())
	o.file, err = readConfigFile(i.apiServer.configPath)
	isMissing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !isMissing {
		return o, err
	}
	if loaded, found := i.findLoadedFile(o.local); found && (isMissing || !i.apiServer.hasSettings && loaded.checksum() != o.file.checksum()) {
		// The API server has lost its file or its flags, but has not restarted yet. Continuing from the
		// files on disk could make it write plaintext.
		o.file, o.Current, o.LacksSettings = loaded, loaded.layout(), true
	} else if !isMissing {
		o.Current = o.file.layout()
		o.LacksSettings = o.Current.Uses(i.spec.socketPath) && !i.apiServer.hasSettings
		o.HasGoalFile = i.apiServer.configPath == i.goalPath && o.file.checksum() == i.goal.checksum()
	}
	i.result.Stage = o.Current.Stage(i.spec.final.layout())
	return o, nil
}

// findLoadedFile returns the file that a running API server reports, if it includes this provider.
func (i *installer) findLoadedFile(local serverState) (configFile, bool) {
	own, _ := readConfigFile(i.spec.configPath)
	for _, file := range append(slices.Clone(i.spec.configFiles), own) {
		if local.err == nil && file.checksum() == local.checksum && file.layout().Uses(i.spec.socketPath) {
			return file, true
		}
	}
	return configFile{}, false
}

// isSettled reports whether this node's API server runs with the observed file.
func (o observation) isSettled() bool {
	return o.local.err == nil && o.local.checksum == o.file.checksum()
}

// listRequests returns the operator's requests. A rollback is a request to decrypt.
func (i *installer) listRequests() []transition.Request {
	if i.Rollback {
		return append(slices.Clone(i.Allowed), transition.Identity, transition.ResourceRemoval)
	}
	return i.Allowed
}

// selectGoal sets i.goal and i.goalPath.
func (i *installer) selectGoal() (err error) {
	i.goal, i.goalPath = i.spec.final, i.spec.configPath
	switch {
	case !i.Rollback:
	case i.spec.Instance > 1 && i.spec.replaced.config != nil: // the earlier provider uses the same settings
		i.goal = i.spec.replaced
	default:
		if _, i.goalPath, err = i.platform.removeSettings(); err != nil {
			return err
		}
		if i.goal, err = readConfigFile(i.goalPath); errors.Is(err, fs.ErrNotExist) {
			return refuse("%s is missing, but the API server needs it after the rollback; restore it and its volume", i.goalPath)
		}
		if i.goal.layout().Uses(i.spec.socketPath) {
			return refuse("%s applies after the rollback, but also lists this provider; restore its earlier content", i.goalPath)
		}
	}
	return err
}
