package openbaocluster

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// A changed certificate causes one signal within 10 seconds, and an unchanged one causes none
// (behavior 16 in docs/design/openbao-cluster.md).
func TestReloader(t *testing.T) {
	if os.Getenv("BAOKMS_TEST_SIGHUP") != "" {
		hangups := make(chan os.Signal, 9)
		signal.Notify(hangups, syscall.SIGHUP)
		fmt.Println("ready")
		for range hangups {
			fmt.Println("reload")
		}
	}
	dir := t.TempDir()
	// Run the test binary under the name bao, and expose only that process in a fake procfs so that
	// no real server is signaled.
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(dir, "bao")
	if err := os.Symlink(self, binary); err != nil {
		t.Fatal(err)
	}
	bao := exec.Command(binary, "-test.run=^TestReloader$")
	bao.Env = append(os.Environ(), "BAOKMS_TEST_SIGHUP=1")
	bao.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stdout, err := bao.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := bao.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = bao.Process.Kill(); _ = bao.Wait() })
	id := strconv.Itoa(bao.Process.Pid)
	if err := os.Symlink(filepath.Join("/proc", id), filepath.Join(dir, id)); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewReader(stdout)
	expectLine := func(want string) {
		t.Helper()
		if line, err := lines.ReadString('\n'); line != want+"\n" {
			t.Fatalf("process output = %q (error: %v), want %s", line, err, want)
		}
	}
	expectLine("ready")
	file := filepath.Join(dir, "tls.crt")
	write := func(content string) { // Replace the file atomically, as the kubelet does.
		t.Helper()
		if err := os.WriteFile(file+".new", []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(file+".new", file); err != nil {
			t.Fatal(err)
		}
	}
	write("one")
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r := Reloader{File: file, ProcDir: dir, Interval: 10 * time.Second, Logger: slog.New(slog.DiscardHandler)}
		go func() {
			if err := r.Run(ctx); err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		for _, content := range []string{"two", "three"} {
			write(content)
			time.Sleep(10 * time.Second)
			synctest.Wait()
			expectLine("reload")
			write(content)
			time.Sleep(time.Minute)
		}
	})
	_ = bao.Process.Signal(syscall.SIGKILL)
	if rest, err := io.ReadAll(lines); err != nil || len(rest) > 0 {
		t.Errorf("an unchanged certificate caused output %q (error: %v)", rest, err)
	}
}
