package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/baokms/baokms/internal/bundle"
)

// readStage sets i.manifest and returns the stage that the API server's files configure.
func (i *installer) readStage() (stage Stage, err error) {
	if i.manifest, err = readManifest(manifestPath); err != nil {
		return 0, err
	}
	checksum, err := i.manifest.readConfigChecksum()
	if err != nil {
		return 0, err
	}
	switch stage, found := i.spec.findStage(checksum); {
	case found:
		return stage, nil
	case checksum == "":
		return 0, refuse("the bundle was created with --migrate-from, but the API server has no EncryptionConfiguration; " +
			"use this cluster's bundle, or restore the flag --" + configFlag)
	default:
		return 0, refuse("the API server uses %s, which does not match the bundle for cluster %s; use this cluster's bundle, "+
			"or pass that file to 'kubectl baokms init --migrate-from' to replace its providers", i.manifest.hostPath(configFlag), i.spec.Cluster)
	}
}

// hasUnconfirmedChange reports whether the API server's files were replaced but not yet seen in use.
func (i *installer) hasUnconfirmedChange() bool {
	return exists(backupPath(manifestPath)) || exists(backupPath(i.spec.configPath))
}

// checkLoaded returns an error unless the API server uses the configuration that is on disk.
func (i *installer) checkLoaded(ctx context.Context) error {
	current, err := readManifest(manifestPath)
	if err != nil {
		return err
	}
	checksum, err := current.readConfigChecksum()
	if err != nil {
		return err
	}
	state, err := i.local.readState(ctx)
	if err == nil && state.checksum != checksum {
		return errors.New("the API server still uses its previous configuration")
	}
	return err
}

func (i *installer) waitForAPIServer(ctx context.Context) error {
	return i.waitFor(ctx, func() error {
		if err := i.checkLoaded(ctx); err != nil {
			return err
		}
		return i.local.checkReady(ctx)
	})
}

// switchAPIServer applies the settings and, unless it is nil, an EncryptionConfiguration.
func (i *installer) switchAPIServer(ctx context.Context, to Stage, s settings, config []byte) error {
	// Read the manifest again, because a rewrite can take a long time.
	current, err := readManifest(manifestPath)
	if err != nil {
		return err
	}
	pod := bundle.File{Target: manifestPath, Mode: 0o600}
	if pod.Content, err = s.applyToManifest(current.content); err != nil {
		return err
	}
	if config != nil {
		file := *i.spec.File(bundle.FinalFile)
		file.Content = config
		err = i.applyChange(fmt.Sprintf("Write %s for stage %d", file.Target, to), func() error { return writeWithBackup(file) })
	}
	if err == nil && !isInstalled(pod) {
		err = i.applyChange("Update "+manifestPath+", which restarts the API server", func() error { return writeWithBackup(pod) })
	}
	if err != nil {
		return errors.Join(err, restoreBackups(manifestPath, i.spec.configPath))
	}
	return i.applyChange(fmt.Sprintf("Wait for the API server to load stage %d (about a minute)", to), func() error {
		return i.confirmOrRevert(ctx)
	})
}

// confirmOrRevert waits until the API server uses the changed files, and restores the previous ones
// if it does not. After an interruption, it leaves that decision to the next run.
func (i *installer) confirmOrRevert(ctx context.Context) error {
	err := i.waitForAPIServer(ctx)
	if err == nil {
		return discardBackups(manifestPath, i.spec.configPath)
	}
	if ctx.Err() != nil {
		return err
	}
	if previous, readErr := readManifest(backupPath(manifestPath)); readErr == nil && previous.container.Image != i.manifest.container.Image {
		return fmt.Errorf("%w; the previous manifest was not restored, because the API server has been upgraded since", err)
	}
	i.Log("Restore the previous API server configuration")
	if restoreErr := errors.Join(restoreBackups(manifestPath, i.spec.configPath), i.waitForAPIServer(ctx)); restoreErr != nil {
		return fmt.Errorf("%w\nThe API server is not ready with its previous configuration either: %w\n"+
			"Check the logs of the kubelet and kube-apiserver, and run the command again", err, restoreErr)
	}
	return fmt.Errorf("%w\nThe previous configuration was restored, and the API server is ready. Check the logs of the kubelet and "+
		"kube-apiserver", err)
}

// original records the encryption settings that an installation replaced.
type original struct {
	Args []argument `json:"args"`
	// Config is the previous EncryptionConfiguration if the installation overwrote it, as a key
	// migration does.
	Config []byte `json:"config,omitempty"`
}

func (i *installer) originalPath() string {
	return fmt.Sprintf("%s/original-%d.json", stateDir, i.spec.Instance)
}

func (i *installer) saveOriginal() (err error) {
	var o original
	for _, arg := range i.spec.settings.Args {
		o.Args = append(o.Args, argument{Name: arg.Name, Value: i.manifest.flag(arg.Name)})
	}
	if i.manifest.hostPath(configFlag) == i.spec.configPath {
		if o.Config, err = os.ReadFile(i.spec.configPath); err != nil {
			return err
		}
	}
	content, err := json.Marshal(o)
	if err != nil {
		return err
	}
	return writeState(i.originalPath(), content)
}

// loadOriginal returns the arguments for switchAPIServer that restore StageOriginal.
func (i *installer) loadOriginal() (s settings, config []byte, err error) {
	var o original
	if i.spec.MigrateFromSHA256 == "" {
		for _, arg := range i.spec.settings.Args {
			o.Args = append(o.Args, argument{Name: arg.Name})
		}
	} else if o, err = i.readOriginal(); err != nil {
		return settings{}, nil, err
	}
	s.Args = o.Args
	if o.Config == nil {
		for _, v := range i.spec.settings.Volumes {
			s.removedVolumes = append(s.removedVolumes, v.Name)
		}
	}
	return s, o.Config, nil
}

func (i *installer) readOriginal() (o original, err error) {
	content, err := os.ReadFile(i.originalPath())
	if errors.Is(err, fs.ErrNotExist) {
		return o, refuse("the settings from before the migration are unknown; copy %s from a node that took part in it", i.originalPath())
	}
	if err == nil {
		err = json.Unmarshal(content, &o)
	}
	return o, err
}

// checkOriginalFile verifies that the file that the original settings refer to is still intact.
func (i *installer) checkOriginalFile(s settings) error {
	content, err := s.applyToManifest(i.manifest.content)
	if err != nil {
		return err
	}
	restored, err := parseManifest(content)
	if err != nil {
		return err
	}
	if checksum, err := restored.readConfigChecksum(); err != nil || checksum != i.spec.MigrateFromSHA256 {
		return refuse("%s is missing or has changed since the migration; restore it and its volume", restored.hostPath(configFlag))
	}
	return nil
}
