package retire

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/kms"
)

const (
	// stopTimeout limits the wait for the provider to exit, including the kubelet's grace period.
	stopTimeout = 2 * time.Minute
	// healthyTimeout limits the wait for the restarted provider to become healthy.
	healthyTimeout = 5 * time.Minute
	pollInterval   = 200 * time.Millisecond
)

// Node describes how the provider is run on this node.
type Node struct {
	// Executable is the path of the bao-kms-provider binary.
	Executable string
	Config     *config.Config
	// Manifest is the path of the static pod manifest. If the file does not exist, the provider is
	// assumed to be a systemd service.
	Manifest string
	// Stdin is the standard input of each run of the binary.
	Stdin []byte
	// Log receives one progress line per step.
	Log io.Writer
}

// Run runs the binary with args as the owner of the state directory. It requires root.
func (n Node) Run(args []string, stdout, stderr io.Writer) error {
	command, err := n.newCommandAsStateOwner(args, stdout, stderr)
	if err != nil {
		return err
	}
	if err := command.Run(); err != nil {
		return fmt.Errorf("the command failed: %w", err)
	}
	return nil
}

// Restart runs the binary with args and --dry-run as the owner of the state directory. Only if that
// succeeds, it stops the provider, runs the command, starts the provider and waits until it is
// healthy. It starts the provider even if the command fails or ctx is canceled. It requires root.
func (n Node) Restart(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	if os.Geteuid() != 0 {
		return errors.New("stopping and starting the provider requires root; run the same command with sudo")
	}
	if err := n.dryRun(args, stdout, stderr); err != nil {
		if n.isStaticPod() {
			// An earlier run may have been killed after it moved the manifest.
			_, start := n.staticPodActions()
			err = errors.Join(err, start(ctx))
		}
		return err
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("interrupted before the provider was stopped: %w", err)
	}
	stop, start := n.systemdActions()
	if n.isStaticPod() {
		stop, start = n.staticPodActions()
	}
	releaseSignals := holdSignals()
	n.logStep("stopping the provider")
	err := stop(ctx)
	if err == nil {
		err = n.waitForLockRelease(ctx)
	}
	if err == nil {
		err = n.Run(args, stdout, stderr)
	}
	n.logStep("starting the provider")
	ctx = context.WithoutCancel(ctx)
	startErr := start(ctx)
	releaseSignals()
	if startErr != nil {
		return errors.Join(err, fmt.Errorf("could not restart the provider: %w; start it manually now", startErr))
	}
	return errors.Join(err, n.waitUntilHealthy(ctx))
}

// dryRun checks the plan while the provider is running. It prints the report only on failure, so
// that stdout never receives two reports.
func (n Node) dryRun(args []string, stdout, stderr io.Writer) error {
	n.logStep("checking the plan")
	command, err := n.newCommandAsStateOwner(append(args, "--dry-run"), nil, stderr)
	if err != nil {
		return err
	}
	if report, err := command.Output(); err != nil {
		_, _ = stdout.Write(report)
		return fmt.Errorf("the plan check failed, so the provider was not stopped: %w", err)
	}
	return nil
}

// holdSignals prevents repeated SIGINT and SIGTERM signals from terminating the process until
// release is called. Other signal handlers still receive them.
func holdSignals() (release func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	return func() { signal.Stop(signals) }
}

func (n Node) logStep(message string) { fmt.Fprintln(n.Log, message) }

// newCommandAsStateOwner returns a command that runs as the owner of the state directory. State
// files created by root would be inaccessible to the provider.
func (n Node) newCommandAsStateOwner(args []string, stdout, stderr io.Writer) (*exec.Cmd, error) {
	info, err := os.Stat(filepath.Dir(n.Config.State.Path))
	if err != nil {
		return nil, fmt.Errorf("stat the directory of state.path: %w", err)
	}
	owner := info.Sys().(*syscall.Stat_t)
	credential := &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}
	// A static pod's user has no account on the node, and therefore no supplementary groups.
	if u, err := user.LookupId(strconv.Itoa(int(owner.Uid))); err == nil {
		groups, _ := u.GroupIds()
		for _, g := range groups {
			if id, err := strconv.ParseUint(g, 10, 32); err == nil {
				credential.Groups = append(credential.Groups, uint32(id))
			}
		}
	}
	// An explicit --restart=false signals to the child process that its caller restarts the provider.
	cmd := exec.Command(n.Executable, append(args, "--restart=false")...)
	cmd.Stdin = bytes.NewReader(n.Stdin)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = stdout, stderr, &syscall.SysProcAttr{Credential: credential}
	return cmd, nil
}

// systemdActions returns functions that stop and start the unit. systemctl waits for completion.
func (n Node) systemdActions() (stop, start func(context.Context) error) {
	unit := n.Config.Instance().Name() + ".service"
	systemctl := func(verb string) func(context.Context) error {
		return func(ctx context.Context) error {
			cmd := exec.CommandContext(ctx, "systemctl", verb, unit)
			// A separate process group keeps Ctrl-C from killing "systemctl start".
			cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
			if out, err := cmd.CombinedOutput(); err != nil {
				// The error is not wrapped, so that systemctl's exit code does not become the command's.
				return fmt.Errorf("systemctl %s %s: %s: %s", verb, unit, err.Error(), out)
			}
			return nil
		}
	}
	return systemctl("stop"), systemctl("start")
}

// stoppedManifestPath returns the location of the manifest while the provider is stopped: outside
// the kubelet's manifest directory, but on the same file system. If a run is killed, the next run
// moves the manifest back.
func (n Node) stoppedManifestPath() string {
	return filepath.Join(filepath.Dir(filepath.Dir(n.Manifest)), filepath.Base(n.Manifest)+".stopped")
}

func (n Node) isStaticPod() bool {
	for _, path := range []string{n.Manifest, n.stoppedManifestPath()} {
		if _, err := os.Lstat(path); err == nil {
			return true
		}
	}
	return false
}

// staticPodActions returns functions that stop and start the static pod by moving its manifest.
func (n Node) staticPodActions() (stop, start func(context.Context) error) {
	return func(context.Context) error {
			if err := os.Rename(n.Manifest, n.stoppedManifestPath()); !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			return nil // An earlier run already moved the manifest.
		}, func(context.Context) error {
			if _, err := os.Lstat(n.Manifest); err == nil {
				return nil // The manifest was never moved.
			}
			return os.Rename(n.stoppedManifestPath(), n.Manifest)
		}
}

// waitForLockRelease waits until no provider holds the state lock.
func (n Node) waitForLockRelease(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	for {
		f, err := os.Open(n.Config.State.Path + ".lock")
		if errors.Is(err, fs.ErrNotExist) {
			return nil // The child command handles a missing lock file.
		}
		if err != nil {
			return fmt.Errorf("open the lock file of state.path: %w", err)
		}
		err = unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB)
		f.Close()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the provider still holds the lock of state.path after the stop request: %w", ctx.Err())
		case <-time.After(pollInterval):
		}
	}
}

// waitUntilHealthy polls Status, as the API server does, until the provider is healthy.
func (n Node) waitUntilHealthy(ctx context.Context) error {
	n.logStep("waiting for the provider to become healthy")
	ctx, cancel := context.WithTimeout(ctx, healthyTimeout)
	defer cancel()
	lastStatus := "no response"
	for {
		// Use a new client for each attempt to avoid gRPC's reconnection backoff.
		client, err := kms.NewClient(n.Config.Server.SocketPath)
		if err != nil {
			return err
		}
		response, err := client.Status(ctx)
		_ = client.Close()
		switch {
		case err == nil && response.GetHealthz() == "ok":
			n.logStep("the provider is healthy")
			return nil
		case err == nil:
			lastStatus = response.GetHealthz()
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the provider did not become healthy within %s (last status: %q); run `bao-kms-provider "+
				"doctor`, and do not continue with other nodes until it is healthy", healthyTimeout, lastStatus)
		case <-time.After(pollInterval):
		}
	}
}
