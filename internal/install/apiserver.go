package install

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/install/transition"
)

// changedPaths returns the files that a step can replace.
func (i *installer) changedPaths() []string {
	return []string{i.platform.settingsPath(), i.spec.configPath}
}

// hasUnconfirmedChange reports whether the API server's files were replaced but not yet seen in use.
func (i *installer) hasUnconfirmedChange() bool {
	return exists(backupPath(i.platform.settingsPath())) || exists(backupPath(i.spec.configPath))
}

// checkLoaded returns an error unless the API server uses the configuration that is on disk.
func (i *installer) checkLoaded(ctx context.Context) error {
	current, err := i.platform.readAPIServer()
	if err != nil || current == nil {
		return errors.Join(err, errors.New("the API server's settings cannot be read"))
	}
	file, err := readConfigFile(current.configPath)
	if err != nil {
		return err
	}
	state := i.local.readState(ctx)
	if state.err == nil && state.checksum != file.checksum() {
		return errors.New("the API server still uses its previous configuration")
	}
	return state.err
}

func (i *installer) waitUntilLoaded(ctx context.Context) error {
	return i.waitFor(ctx, func() error { return i.checkLoaded(ctx) })
}

func (i *installer) waitUntilReady(ctx context.Context) error {
	return i.waitFor(ctx, func() error {
		if err := i.checkLoaded(ctx); err != nil {
			return err
		}
		return i.local.checkReady(ctx)
	})
}

const logHint = "check the logs of kube-apiserver and of the service that starts it"

// waitUntilSettled waits for an API server that is starting, or whose files someone else has changed.
func (i *installer) waitUntilSettled(ctx context.Context, o observation) (err error) {
	if o.local.err == nil { // A start, unlike a reload, succeeds with a provider that does not work.
		if err := i.checkEarlierProviders(ctx, o, o.Current); err != nil {
			return err
		}
	}
	i.Log("Wait for the API server to run with its current files")
	if i.apiServer.hasSettings && i.isRunningWithoutSettings(o.local) && !i.DryRun {
		err = i.platform.restart(ctx) // an interrupted repair has added the settings
	}
	if err == nil {
		err = i.waitUntilLoaded(ctx)
	}
	if err != nil {
		return fmt.Errorf("checking this node's API server: %w; %s, and restart it if it does not reload its EncryptionConfiguration", err, logHint)
	}
	return nil
}

// isRunningWithoutSettings reports whether the API server has loaded what applies without the settings.
func (i *installer) isRunningWithoutSettings(local serverState) bool {
	_, path, err := i.platform.removeSettings()
	original, readErr := readConfigFile(path)
	return errors.Join(local.err, err, readErr) == nil && local.checksum == original.checksum()
}

// switchAPIServer installs an EncryptionConfiguration and, unless the API server has them, the settings.
func (i *installer) switchAPIServer(ctx context.Context, from, to transition.Layout, content []byte) (err error) {
	var settings []byte
	// An API server keeps settings that work, even if they lack an optional part.
	restarts := !i.apiServer.hasSettings && !i.hasPredictedSettings
	if restarts {
		if settings, err = i.platform.addSettings(); err != nil {
			return err
		}
		i.hasPredictedSettings = i.DryRun
	}
	file := *i.spec.File(bundle.FinalFile)
	file.Content = content
	err = i.applyChange(fmt.Sprintf("Write %s (%s)", file.Target, describeChange(from, to)), func() error {
		return i.writeAPIServerFile(file)
	})
	if err == nil && restarts {
		err = i.writeSettings(settings)
	} else if err == nil {
		err = i.restoreEarlierMarker()
	}
	if err != nil {
		return errors.Join(err, restoreBackups(i.changedPaths()...))
	}
	return i.confirmChange(ctx, to, restarts)
}

// removeSettings returns the API server to the flags from before the installation.
func (i *installer) removeSettings(ctx context.Context) error {
	settings, _, err := i.platform.removeSettings()
	if err != nil {
		return err
	}
	if err := i.platform.shareSettings(ctx, false); err != nil {
		return err
	}
	if err := i.writeSettings(settings); err != nil {
		return errors.Join(err, restoreBackups(i.changedPaths()...))
	}
	return i.confirmChange(ctx, i.goal.layout(), true)
}

func (i *installer) writeSettings(content []byte) error {
	file := bundle.File{Target: i.platform.settingsPath(), Mode: 0o600, Content: content}
	return i.applyChange("Update "+file.Target+", which restarts the API server", func() error {
		if !exists(file.Target) { // an empty file has no effect, and can be restored like any other
			if err := writeFile(bundle.File{Target: file.Target, Mode: file.Mode}); err != nil {
				return err
			}
		}
		return i.writeAPIServerFile(file)
	})
}

// writeAPIServerFile keeps a backup only while this node holds the Lease. Otherwise, a peer could come
// to rely on the change before it is reverted.
func (i *installer) writeAPIServerFile(f bundle.File) error {
	if i.lease.isHeld() {
		return writeWithBackup(f)
	}
	return writeFile(f)
}

// confirmChange waits until the API server uses the changed files.
func (i *installer) confirmChange(ctx context.Context, to transition.Layout, restarts bool) error {
	description := fmt.Sprintf("Wait for the API server to load stage %d (about a minute)", to.Stage(i.spec.final.layout()))
	return i.applyChange(description, func() (err error) {
		if restarts {
			err = i.platform.restart(ctx)
		}
		// A reload does not affect readiness, which may also depend on a later step.
		if err == nil && restarts && i.hasUnconfirmedChange() {
			err = i.waitUntilReady(ctx)
		} else if err == nil {
			err = i.waitUntilLoaded(ctx)
		}
		return i.keepOrRevert(ctx, err)
	})
}

// resume finishes a change that an earlier run did not confirm. If the API server has loaded it, it is
// kept even if the server is not ready, which can have another cause by now.
func (i *installer) resume(ctx context.Context) error {
	if !i.hasUnconfirmedChange() {
		return nil
	}
	i.hasAdvanced = true
	return i.applyChange("Wait for the API server to load an interrupted change", func() (err error) {
		if exists(backupPath(i.platform.settingsPath())) && i.checkLoaded(ctx) != nil {
			err = i.platform.restart(ctx)
		}
		if err == nil {
			err = i.waitUntilLoaded(ctx)
		}
		return i.keepOrRevert(ctx, err)
	})
}

// keepOrRevert restores the previous files if the wait for a change failed with err. After an
// interruption, it leaves that decision to the next run.
func (i *installer) keepOrRevert(ctx context.Context, err error) error {
	settingsPath := i.platform.settingsPath()
	switch {
	case err == nil:
		return errors.Join(discardBackups(i.changedPaths()...), removeIfEmpty(settingsPath))
	case ctx.Err() != nil:
		return err
	case !i.hasUnconfirmedChange():
		return fmt.Errorf("%w; %s, and run the command again", err, logHint)
	case hasOtherImage(backupPath(settingsPath), settingsPath):
		err = fmt.Errorf("%w; the previous manifest was not restored, because the API server has been upgraded since", err)
		return errors.Join(err, discardBackups(i.changedPaths()...))
	}
	i.Log("Restore the previous API server configuration")
	restarts := exists(backupPath(settingsPath))
	restoreErr := errors.Join(restoreBackups(i.changedPaths()...), removeIfEmpty(settingsPath))
	if restoreErr == nil && restarts {
		restoreErr = i.platform.restart(ctx)
	}
	if restoreErr == nil {
		restoreErr = i.waitUntilReady(ctx)
	}
	if restoreErr != nil {
		i.lease.keep()
		return fmt.Errorf("%w\nThe API server is not ready with its previous configuration either: %w; %s, and run the command again",
			err, restoreErr, logHint)
	}
	return fmt.Errorf("%w\nThe previous configuration was restored, and the API server is ready; %s", err, logHint)
}

func removeIfEmpty(path string) error {
	if info, err := os.Stat(path); err != nil || info.Size() > 0 {
		return nil //nolint:nilerr // There is nothing to remove.
	}
	return removeFile(path)
}
