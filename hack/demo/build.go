package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/baokms/baokms/test/framework"
)

// errManagerBuild means that the background build failed. The servers are not involved.
var errManagerBuild = errors.New("building the manager")

// backgroundBuild builds the manager while the demo runs the steps that do not need it.
type backgroundBuild struct {
	cmd *exec.Cmd
	// done is closed after make has exited and err is set.
	done chan struct{}
	err  error

	// mu guards output.
	mu     sync.Mutex
	output bytes.Buffer
}

// startBackgroundBuild runs make in its own process group, so that Ctrl-C reaches only the demo,
// which then stops the build. tempDir receives the files that an interrupted go command leaves.
// The build has a low priority, so that it does not delay the servers on a small machine.
func startBackgroundBuild(root, tempDir string) (*backgroundBuild, error) {
	b := &backgroundBuild{cmd: exec.Command("nice", "make", "--no-print-directory", "manager"), done: make(chan struct{})}
	b.cmd.Dir = root
	b.cmd.Env = append(os.Environ(), "GOTMPDIR="+tempDir)
	b.cmd.Stdout, b.cmd.Stderr = b, b
	b.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	b.cmd.WaitDelay = 10 * time.Second
	if err := b.cmd.Start(); err != nil {
		return nil, fmt.Errorf("%w: %w", errManagerBuild, err)
	}
	go func() {
		defer close(b.done)
		b.err = b.cmd.Wait()
	}()
	return b, nil
}

// Write captures the output of make.
func (b *backgroundBuild) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.output.Write(p)
}

func (b *backgroundBuild) logs() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.output.String()
}

// wait blocks until the build finishes. It shows progress in the status line of a terminal, and
// otherwise prints one line per minute.
func (b *backgroundBuild) wait(ctx context.Context, out *console) error {
	interval := time.Minute
	if out.isTerminal {
		interval = time.Second
	}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	start := time.Now()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-b.done:
			// A first build prints a line for each downloaded module before any error.
			out.addDetail("%s", framework.LastLines(b.logs(), 20))
			if b.err != nil {
				return fmt.Errorf("%w: %w; fix the error above until `make manager` succeeds, then run the demo again", errManagerBuild, b.err)
			}
			return nil
		case <-ticker.C:
			status := fmt.Sprintf(" … build running (%.0fs): %s", time.Since(start).Seconds(), framework.LastLines(b.logs(), 1))
			if out.isTerminal {
				out.setStatus(status)
			} else {
				fmt.Fprintln(out.w, truncate(status, width))
			}
		}
	}
}

// stop interrupts the build if it is still running. Compiled packages remain in the build cache.
func (b *backgroundBuild) stop() error {
	select {
	case <-b.done:
		return nil
	default:
	}
	if err := syscall.Kill(-b.cmd.Process.Pid, syscall.SIGINT); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("stopping the build: %w", err)
	}
	<-b.done
	return nil
}
