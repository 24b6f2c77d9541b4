package install

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/provider/config"
)

// updateMarkerPath exists during an update of the provider. It identifies the process that ran before
// the update, by the creation time of its socket.
const updateMarkerPath = stateDir + "/provider-update"

// isOutdated reports whether a file must be written. A file that the bundle has not changed keeps
// its local edits, such as a renewed credential.
func isOutdated(f bundle.File, saved *bundle.Bundle) bool {
	if saved == nil || !exists(f.Target) {
		return !isInstalled(f)
	}
	previous := saved.File(f.Name)
	return previous == nil || previous.Target != f.Target || !bytes.Equal(previous.Content, f.Content)
}

func (i *installer) findOutdatedFiles(role bundle.Role) []bundle.File {
	return slices.DeleteFunc(i.spec.FilesWithRole(role), func(f bundle.File) bool { return !isOutdated(f, i.saved) })
}

func (i *installer) installFile(f bundle.File, write func(bundle.File) error) error {
	if isInstalled(f) {
		return nil
	}
	return i.applyChange("Write "+f.Target, func() error { return write(f) })
}

// installProvider installs or updates the provider. It saves the bundle last, so that the next run
// repeats an interrupted update.
func (i *installer) installProvider(ctx context.Context) error {
	targets := []string{i.spec.serviceFile().Target}
	for _, f := range i.spec.FilesWithRole(bundle.RoleProvider) {
		targets = append(targets, f.Target)
	}
	// An interrupted update may have left files that were never checked.
	if err := i.restoreProviderFiles(ctx, targets); err != nil {
		return err
	}
	if err := cmp.Or(i.spec.checkInstalledSocket(), i.checkProviderLocation()); err != nil {
		return err
	}
	if err := i.removePlaceholders(); err != nil {
		return err
	}
	if err := i.defineSharedDirectories(); err != nil {
		return err
	}
	archive, err := i.spec.Marshal()
	if err != nil {
		return err
	}
	record := bundle.File{Target: savedBundlePath, Mode: 0o600, Content: archive}
	system, files := i.findOutdatedFiles(bundle.RoleSystem), i.findOutdatedFiles(bundle.RoleProvider)
	isCurrent := isInstalled(record) && len(system)+len(files) == 0 && exists(i.spec.serviceFile().Target) &&
		!exists(updateMarkerPath) && !i.usesOtherBinary(ctx)
	if isCurrent && (!i.canStartProvider() || i.isProviderListening(ctx) && !i.spec.readInstalledConfig().hasLostFiles()) {
		return i.enableService(ctx)
	}
	if err := cmp.Or(checkRestartSpace(), readSources(files)); err != nil {
		return i.noteRevokedKey(err, files)
	}
	if err := i.createUserAndDirectories(ctx, slices.DeleteFunc(slices.Clone(system), isMarker)); err != nil {
		return i.noteRevokedKey(err, files)
	}
	if err := i.configureAndStartProvider(ctx, files); err != nil {
		return i.noteRevokedKey(errors.Join(err, i.restoreProvider(ctx, targets)), files)
	}
	if err := i.installMarker(); err != nil {
		return err
	}
	return i.applyChange("Save the bundle in "+stateDir, func() error {
		return errors.Join(discardBackups(targets...), writeFile(record), removeFile(updateMarkerPath))
	})
}

func isMarker(f bundle.File) bool { return strings.HasPrefix(f.Name, bundle.MarkerPrefix) }

// lacksMarker reports whether the bundle has a marker that is not installed.
func (s *spec) lacksMarker() bool {
	return slices.ContainsFunc(s.Files, func(f bundle.File) bool { return isMarker(f) && !exists(f.Target) })
}

// listMarkers returns the paths of this node's markers, including those of other clusters.
func (s *spec) listMarkers() []string {
	paths, _ := filepath.Glob(filepath.Join(filepath.Dir(s.configPath), bundle.MarkerPrefix+"*"))
	return paths
}

// installMarker lets the API server of the bundle's cluster start, so it must follow the provider's checks.
// On a new node, it also removes the marker of a cluster that the machine belonged to earlier.
func (i *installer) installMarker() error {
	n := slices.IndexFunc(i.spec.Files, isMarker)
	if n < 0 {
		return nil
	}
	marker := i.spec.Files[n]
	if i.apiServer == nil && i.saved == nil {
		others := slices.DeleteFunc(i.spec.listMarkers(), func(path string) bool { return path == marker.Target })
		if err := i.removeFiles(others...); err != nil {
			return err
		}
	}
	return i.installFile(marker, writeFile)
}

// restoreEarlierMarker replaces the lost marker of an earlier key, which an API server from before a key
// migration still mounts. The API server can then start, so its EncryptionConfiguration must be a verified one.
func (i *installer) restoreEarlierMarker() error {
	n := slices.IndexFunc(i.spec.Files, isMarker)
	if n < 0 {
		return nil
	}
	marker := i.spec.Files[n]
	for instance := 1; instance < i.spec.Instance; instance++ {
		marker.Target = filepath.Join(filepath.Dir(marker.Target), bundle.MarkerPrefix+bundle.FormatInstanceName(i.spec.Cluster, instance))
		if info, err := os.Lstat(marker.Target); marker.Target != i.apiServer.markerPath || err == nil && !info.IsDir() {
			continue
		}
		// removePlaceholders explains the directory.
		return i.applyChange("Write "+marker.Target, func() error { return cmp.Or(removeFile(marker.Target), writeFile(marker)) })
	}
	return nil
}

// removePlaceholders removes the empty directories that a container runtime creates in place of a
// mounted file, if that file is missing when a container restarts.
func (i *installer) removePlaceholders() error {
	for _, f := range slices.Concat(i.spec.FilesWithRole(bundle.RoleSystem), i.spec.FilesWithRole(bundle.RoleProvider)) {
		if info, err := os.Lstat(f.Target); err != nil || !info.IsDir() {
			continue
		}
		if err := i.applyChange("Remove the directory "+f.Target, func() error { return removeFile(f.Target) }); err != nil {
			return err
		}
	}
	return nil
}

// noteRevokedKey extends the error of an update to a new TPM key. Unlike after other failures, the
// restored files do not keep the node working.
func (i *installer) noteRevokedKey(err error, files []bundle.File) error {
	if i.saved == nil || !slices.ContainsFunc(files, func(f bundle.File) bool { return f.Source != "" }) {
		return err
	}
	return fmt.Errorf("%w\nthe enrollment has revoked this node's previous key, so the provider stops working when its token expires; "+
		"correct the cause now, or see docs/install/tpm.md#undo-an-enrollment", err)
}

// readSources replaces the content of each file that comes from the node instead of the bundle.
func readSources(files []bundle.File) (err error) {
	for n, f := range files {
		if f.Source == "" {
			continue
		}
		if files[n].Content, err = os.ReadFile(f.Source); err != nil {
			return refuse("the bundle is for a key in this node's TPM, but the key cannot be read: %w; "+
				"run 'bao-kms-provider tpm-request' and enroll the node again, as described in docs/install/tpm.md", err)
		}
	}
	return nil
}

// checkInstalledSocket refuses to replace a provider that serves another socket. init recognizes an
// earlier provider only by its socket, so a migration from a custom one reuses its files and service.
func (s *spec) checkInstalledSocket() error {
	if socket := s.readInstalledConfig().Server.SocketPath; socket != "" && socket != s.socketPath {
		return refuse("%s configures a provider on %s, which the API server may still need; move that provider to %s "+
			"and create new bundles with --migrate-from, or move the file away if it is unused",
			s.File(bundle.ConfigFile).Target, socket, s.socketPath)
	}
	return nil
}

// installedConfig is the part of the provider's configuration that names its files.
type installedConfig struct {
	Server struct{ SocketPath, ReportSocketPath string }
	State  config.State
}

// readInstalledConfig returns the zero value if the node has no valid configuration. Unlike config.Load, it
// accepts the fields of other versions.
func (s *spec) readInstalledConfig() (installed installedConfig) {
	content, err := os.ReadFile(s.File(bundle.ConfigFile).Target)
	if err != nil || yaml.Unmarshal(content, &installed) != nil {
		return installedConfig{}
	}
	installed.State.Path = cmp.Or(installed.State.Path, config.Default().State.Path)
	return installed
}

// hasLostFiles reports whether a running provider lacks its state file or its report socket. Only a new
// process creates them again.
func (c installedConfig) hasLostFiles() bool {
	return c.State.Path != "" && !c.State.InMemory() && !exists(c.State.Path) ||
		c.Server.ReportSocketPath != "" && !exists(c.Server.ReportSocketPath)
}

// markUpdate records the running process before any file changes. The marker of an interrupted update
// takes precedence.
func (i *installer) markUpdate() error {
	if i.DryRun || exists(updateMarkerPath) {
		return nil
	}
	return writeFile(bundle.File{Target: updateMarkerPath, Mode: 0o600, Content: i.identifyProcess()})
}

func (i *installer) identifyProcess() []byte {
	return []byte(i.readSocketTime().UTC().Format(time.RFC3339Nano))
}

// hasRestartedDuringUpdate reports whether the process from before an unfinished update has ended. Its
// successor may have loaded the update's configuration, which it keeps when the files are restored.
func (i *installer) hasRestartedDuringUpdate(ctx context.Context) bool {
	before, err := os.ReadFile(updateMarkerPath)
	return err == nil && (!bytes.Equal(before, i.identifyProcess()) || !i.isProviderListening(ctx))
}

// restoreProvider undoes a failed update, even if the run was interrupted. It does not wait for the
// provider, whose previous files may be the reason for the update.
func (i *installer) restoreProvider(ctx context.Context, targets []string) error {
	ctx = context.WithoutCancel(ctx)
	if err := i.restoreProviderFiles(ctx, targets); err != nil || i.DryRun {
		return err
	}
	if i.hasRestartedDuringUpdate(ctx) && i.canStartProvider() && exists(i.spec.serviceFile().Target) {
		i.Log("Restart " + i.spec.Service + " with its previous files")
		if err := i.requestRestart(ctx); err != nil {
			return fmt.Errorf("restarting the provider with its previous files: %w; run the command again", err)
		}
	}
	return removeFile(updateMarkerPath)
}

// requestRestart restarts the provider with the installed unit or manifest. A stopped service stays stopped.
func (i *installer) requestRestart(ctx context.Context) (err error) {
	if i.spec.Platform != bundle.StaticPod {
		return runCommand(ctx, "systemctl", "try-restart", i.spec.Service)
	}
	file := i.spec.serviceFile()
	if file.Content, err = os.ReadFile(file.Target); err != nil {
		return err
	}
	if file.Content, err = annotateRestart(file.Content); err != nil {
		return err
	}
	return writeFile(file)
}

// annotateRestart changes a static pod's manifest so that the kubelet restarts the pod. Removing the
// manifest would also restart it, but an interruption would leave it stopped.
func annotateRestart(manifest []byte) ([]byte, error) {
	return editYAML(manifest, func(pod object) error {
		return unstructured.SetNestedField(pod, time.Now().Format(time.RFC3339Nano), "metadata", "annotations", "kms.baokms.io/restarted-at")
	})
}

func (i *installer) restoreProviderFiles(ctx context.Context, targets []string) error {
	hasNewUnit := i.spec.Platform != bundle.StaticPod && exists(backupPath(i.spec.serviceFile().Target))
	if i.DryRun {
		return nil
	}
	if err := restoreBackups(targets...); err != nil || !hasNewUnit {
		return err
	}
	return runCommand(context.WithoutCancel(ctx), "systemctl", "daemon-reload")
}

func (i *installer) createUserAndDirectories(ctx context.Context, files []bundle.File) error {
	for _, f := range files {
		if err := i.installFile(f, writeFile); err != nil {
			return err
		}
	}
	definitions := []string{i.spec.File(bundle.TmpfilesFile).Target}
	// systemd-tmpfiles would reset the owner of a directory that an earlier provider is using.
	if i.spec.Instance > 1 && !exists(filepath.Dir(i.spec.socketPath)) {
		definitions = slices.Insert(definitions, 0, sharedTmpfilesName)
	}
	return i.applyChange("Create the provider's user and directories", func() error {
		if err := runCommand(ctx, "systemd-sysusers", i.spec.File(bundle.SysusersFile).Target); err != nil {
			return err
		}
		return runCommand(ctx, "systemd-tmpfiles", append([]string{"--create"}, definitions...)...)
	})
}

// sharedTmpfilesName is the first provider's file in tmpfiles.d. It also defines the directories that all
// providers use.
const sharedTmpfilesName = "openbao-kms.conf"

// defineSharedDirectories replaces the first provider's tmpfiles.d file on a node that never had it or has
// lost it. The sockets' directory would otherwise be missing after the next boot.
func (i *installer) defineSharedDirectories() error {
	target := filepath.Join(filepath.Dir(i.spec.File(bundle.TmpfilesFile).Target), sharedTmpfilesName)
	if i.spec.Instance <= 1 || exists(target) || exists("/usr/lib/tmpfiles.d/"+sharedTmpfilesName) {
		return nil
	}
	content := fmt.Appendf(nil, "# The directories that all instances of bao-kms-provider share.\n"+
		"d %[1]s 0750 %[3]s %[4]s -\nd %[2]s 0750 root %[4]s -\n",
		filepath.Dir(i.spec.socketPath), filepath.Dir(i.spec.configPath), providerUser, i.spec.File(bundle.FinalFile).Group)
	return i.installFile(bundle.File{Target: target, Mode: 0o644, Content: content}, writeFile)
}

func (i *installer) configureAndStartProvider(ctx context.Context, files []bundle.File) error {
	for _, path := range i.spec.ExternalFiles {
		if !exists(path) {
			return refuse("the credential %s is missing, and the bundle does not include it; "+
				"install it with mode 0640 and group %s, and run the command again", path, providerUser)
		}
	}
	if err := i.markUpdate(); err != nil {
		return err
	}
	for _, f := range files {
		if err := i.installFile(f, i.writeProviderFile); err != nil {
			return err
		}
	}
	if err := i.applyChange("Check the configuration and OpenBao", func() error { return i.runDoctor(ctx) }); err != nil {
		return err
	}
	needsRestart := len(files) > 0 || isOutdated(i.spec.serviceFile(), i.saved) ||
		i.hasRestartedDuringUpdate(ctx) || i.usesOtherBinary(ctx) || i.spec.readInstalledConfig().hasLostFiles()
	if !i.isProviderListening(ctx) {
		// A pod can run without a socket, if it mounts a deleted directory.
		mayRun := i.canStartProvider() && exists(i.spec.serviceFile().Target)
		return i.applyChange("Start "+i.spec.Service, func() error { return i.startProvider(ctx, mayRun) })
	}
	if needsRestart {
		return i.applyChange("Restart "+i.spec.Service, func() error { return i.startProvider(ctx, true) })
	}
	return i.enableService(ctx)
}

// enableService makes a running provider start at the next boot. The API server cannot start without it.
func (i *installer) enableService(ctx context.Context) error {
	if i.spec.Platform == bundle.StaticPod {
		return nil
	}
	// The exit code is also 0 for a service that is enabled only until the next boot.
	if state, _ := exec.CommandContext(ctx, "systemctl", "is-enabled", i.spec.Service).Output(); string(bytes.TrimSpace(state)) == "enabled" {
		return nil
	}
	return i.applyChange("Enable "+i.spec.Service, func() error { return runCommand(ctx, "systemctl", "enable", i.spec.Service) })
}

// canStartProvider is false for a static pod until kubeadm starts the kubelet.
func (i *installer) canStartProvider() bool {
	return i.spec.Platform != bundle.StaticPod || i.apiServer != nil
}

func (i *installer) startProvider(ctx context.Context, restart bool) error {
	oldSocket := i.readSocketTime()
	if err := i.writeServiceFile(restart); err != nil || !i.canStartProvider() {
		return err
	}
	hint := "check that the image is available on this node, and read the pod's log with crictl"
	if i.spec.Platform != bundle.StaticPod {
		hint = "see 'journalctl -u " + i.spec.Service + "'"
		if err := i.restartService(ctx); err != nil {
			return err
		}
	}
	err := i.waitFor(ctx, func() error {
		if !i.isProviderListening(ctx) || restart && i.readSocketTime().Equal(oldSocket) {
			return errors.New("no new process is listening on " + i.spec.socketPath)
		}
		return i.probeProvider(ctx, i.spec.socketPath)
	})
	if err != nil {
		return fmt.Errorf("the provider did not become ready; %s: %w", hint, errors.Join(err, i.runDoctor(ctx)))
	}
	return nil
}

func (i *installer) restartService(ctx context.Context) error {
	if err := runCommand(ctx, "systemctl", "daemon-reload"); err != nil {
		return err
	}
	if program := i.readServiceProgram(ctx); program != "" && !hasSameContent(resolveProgram(program), i.providerPath) {
		return refuse("%s runs %s instead of %s, which was checked; remove that ExecStart setting, which 'systemctl cat %[1]s' shows",
			i.spec.Service, program, i.providerPath)
	}
	if err := runCommand(ctx, "systemctl", "enable", i.spec.Service); err != nil {
		return err
	}
	return runCommand(ctx, "systemctl", "restart", i.spec.Service)
}

func (i *installer) writeServiceFile(restart bool) (err error) {
	file := i.spec.serviceFile()
	if !isOutdated(file, i.saved) {
		if file.Content, err = os.ReadFile(file.Target); err != nil {
			return err
		}
	}
	if i.spec.Platform != bundle.StaticPod {
		file.Content = replaceMissingProgram(file.Content, i.providerPath, func(program string) bool { return resolveProgram(program) != "" })
	} else if restart {
		file.Content, err = annotateRestart(file.Content)
	}
	if err != nil || isInstalled(file) {
		return err
	}
	return i.writeProviderFile(file)
}

// writeProviderFile is like writeWithBackup, but takes the backup of a lost file from the saved bundle. A
// failed update would otherwise leave its own version, which later runs would keep as a local edit.
func (i *installer) writeProviderFile(f bundle.File) error {
	if i.saved != nil && !exists(f.Target) {
		if previous := i.saved.File(f.Name); previous != nil && previous.Target == f.Target && previous.Source == "" {
			backup := *previous
			backup.Target = backupPath(f.Target)
			if err := writeFile(backup); err != nil {
				return err
			}
		}
	}
	return writeWithBackup(f)
}

// readSocketTime returns when the provider created its socket, or the zero time.
func (i *installer) readSocketTime() time.Time {
	if info, err := os.Stat(i.spec.socketPath); err == nil {
		return info.ModTime()
	}
	return time.Time{}
}

func (i *installer) isProviderListening(ctx context.Context) bool {
	return isSocketListening(ctx, i.spec.socketPath)
}

func isSocketListening(ctx context.Context, path string) bool {
	conn, err := (&net.Dialer{Timeout: requestTimeout}).DialContext(ctx, "unix", path)
	return err == nil && conn.Close() == nil
}

// removeProvider stops the provider. It keeps the configuration and state, which etcd backups need.
func (i *installer) removeProvider(ctx context.Context) error {
	target := i.spec.serviceFile().Target
	if !exists(target) {
		return nil
	}
	return i.applyChange("Stop "+i.spec.Service+" and remove "+target, func() error {
		if i.spec.Platform == bundle.StaticPod {
			return removeFile(target)
		}
		if err := runCommand(ctx, "systemctl", "disable", "--now", i.spec.Service); err != nil {
			return err
		}
		return errors.Join(removeFile(target), runCommand(ctx, "systemctl", "daemon-reload"))
	})
}
