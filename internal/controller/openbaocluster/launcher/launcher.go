// Package launcher starts the OpenBao server of a pod.
//
// OpenBao lets any client initialize a node that has no data, and has no setting to prevent that. The
// launcher therefore runs such a node without a reachable API until it has joined the cluster, and only
// then starts it with the real configuration. See docs/design/openbao-cluster.md.
package launcher

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// Files in the data directory.
const (
	// databaseFile is created by OpenBao at its first start, even if the node never joins.
	databaseFile = "vault.db"
	// joiningFile exists from before that start until the node has the cluster's data.
	joiningFile = "joining"
)

// Options describes a server.
type Options struct {
	// Binary is the name or path of the bao executable.
	Binary string
	// ConfigFile is the server configuration that package render generates.
	ConfigFile string
	// InitConfigFile is the node's initialization file. It is empty for a read replica.
	InitConfigFile string
	Logger         *slog.Logger
}

// Run replaces the process with the server, after the node has joined its cluster if necessary. It
// returns only if that fails, or with nil if ctx is canceled first.
func Run(ctx context.Context, o Options) error {
	binary, err := exec.LookPath(o.Binary)
	if err != nil {
		return fmt.Errorf("%w; the OpenBao image must have bao in its PATH", err)
	}
	config, err := readConfig(o.ConfigFile)
	if err != nil {
		return fmt.Errorf("reading %s: %w", o.ConfigFile, err)
	}
	mustJoin, err := prepareJoin(config.dataDir, o.InitConfigFile)
	if err != nil {
		return err
	}
	if mustJoin {
		o.Logger.Info("node.joining")
		if err := join(ctx, binary, config, o.Logger); ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		if err := os.Remove(filepath.Join(config.dataDir, joiningFile)); err != nil {
			return err
		}
		o.Logger.Info("node.joined")
	}
	args := []string{o.Binary, "server", "-config=" + o.ConfigFile}
	if o.InitConfigFile != "" {
		args = append(args, "-config="+o.InitConfigFile)
	}
	return syscall.Exec(binary, args, os.Environ())
}

// prepareJoin reports whether the node has yet to join, and records that on its volume. The first node
// of a new cluster has nothing to join.
func prepareJoin(dataDir, initConfigFile string) (bool, error) {
	if initConfigFile != "" {
		text, err := os.ReadFile(initConfigFile)
		if err != nil || string(text) != render.EmptyInitConfig {
			return false, err
		}
	}
	marker := filepath.Join(dataDir, joiningFile)
	switch database, err := os.Stat(filepath.Join(dataDir, databaseFile)); {
	case errors.Is(err, fs.ErrNotExist), err == nil && database.Size() == 0:
		return true, os.WriteFile(marker, nil, 0o660) //nolint:gosec // A later pod may have another user in the same group.
	case err != nil:
		return false, err
	}
	_, err := os.Stat(marker)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return true, err
}

// CopyExecutable copies the running, statically linked executable to dir as render.ManagerExecutable, so
// that it can run in the OpenBao image.
func CopyExecutable(dir string) error {
	path, err := os.Executable()
	if err != nil {
		return err
	}
	source, err := os.Open(path)
	if err != nil {
		return err
	}
	defer source.Close()
	//nolint:gosec // The two images have different users, unless the pod's security context selects one.
	target, err := os.OpenFile(filepath.Join(dir, render.ManagerExecutable), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Close())
}
