package main

import (
	"bufio"
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework/testenv"
)

// encryptedSecret matches the line that shows the Secret's ciphertext.
const encryptedSecret = `value in etcd +"k8s:enc:kms:v2:`

func TestDemoEndsWithAPIServerState(t *testing.T) {
	r := startDemo(t, "")
	r.expectLine(encryptedSecret)
	r.expectLine(`^Plan demo: Steady \(ready\)`)
	r.expectLine(`^  API servers +all write with version 2$`)
	r.expectExit(0)
}

// The build never finishes, so the Secret can appear only if it does not depend on the manager.
func TestInterruptDuringManagerBuild(t *testing.T) {
	r := startDemo(t, `tail -f "$TMPDIR/../make" > /dev/null; exit 1`)
	r.expectLine(encryptedSecret)
	poll.Until(t, "the build, OpenBao, the provider, etcd and kube-apiserver to run", func() bool {
		return len(findProcessesUsing(t, r.tempDir)) >= 5
	})
	if err := r.cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if stderr := r.expectExit(130); !strings.Contains(stderr, interruptedMessage) {
		t.Errorf("stderr = %q, want the interruption message", stderr)
	}
}

func TestFailedManagerBuildIsReportedAfterEncryption(t *testing.T) {
	r := startDemo(t, "echo 'example compiler error' >&2; exit 2")
	r.expectLine(encryptedSecret)
	r.expectLine("example compiler error")
	if stderr := r.expectExit(1); !strings.Contains(stderr, "make manager") {
		t.Errorf("stderr = %q, want the command that failed", stderr)
	}
}

// demoRun is a running demo.
type demoRun struct {
	t   *testing.T
	cmd *exec.Cmd
	// tempDir is the demo's TMPDIR.
	tempDir string
	lines   *bufio.Scanner
	// stdout contains the lines that were read so far.
	stdout, stderr strings.Builder
}

// startDemo builds and starts the demo. If makeScript is not empty, that shell script replaces make.
func startDemo(t *testing.T, makeScript string) *demoRun {
	t.Helper()
	testenv.Binaries(t)
	dir := testenv.Dir(t)
	r := &demoRun{t: t, cmd: exec.Command(filepath.Join(dir, "demo")), tempDir: filepath.Join(dir, "t")}
	if out, err := exec.Command("go", "build", "-o", r.cmd.Path, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	must.Succeed(t, os.Mkdir(r.tempDir, 0o700))
	if makeScript != "" {
		must.Succeed(t, os.WriteFile(filepath.Join(dir, "make"), []byte("#!/bin/sh\n"+makeScript), 0o700))
	}
	r.cmd.Env = append(os.Environ(), "TMPDIR="+r.tempDir, "PATH="+dir+":"+os.Getenv("PATH"), "DEMO_KEEP=")
	r.cmd.Stderr = &r.stderr
	stdout, err := r.cmd.StdoutPipe()
	must.Succeed(t, err)
	r.lines = bufio.NewScanner(stdout)
	must.Succeed(t, r.cmd.Start())
	t.Cleanup(func() {
		r.cmd.Process.Signal(os.Interrupt)
		r.wait()
		if t.Failed() {
			t.Logf("output of the demo:\n%s%s", &r.stdout, &r.stderr)
		}
	})
	return r
}

// expectLine reads the output up to and including the next line that matches pattern.
func (r *demoRun) expectLine(pattern string) {
	r.t.Helper()
	want := regexp.MustCompile(pattern)
	for r.readLine() {
		if want.MatchString(r.lines.Text()) {
			return
		}
	}
	r.t.Fatalf("the output ended without a line that matches %q", pattern)
}

func (r *demoRun) readLine() bool {
	if !r.lines.Scan() {
		return false
	}
	r.stdout.WriteString(r.lines.Text() + "\n")
	return true
}

// wait reads the remaining output and waits until the demo has exited.
func (r *demoRun) wait() {
	for r.readLine() {
	}
	r.cmd.Wait()
}

// expectExit verifies that the demo exits with code and leaves no process or file behind. It
// returns the standard error output.
func (r *demoRun) expectExit(code int) string {
	r.t.Helper()
	r.wait()
	if got := r.cmd.ProcessState.ExitCode(); got != code {
		r.t.Errorf("exit code %d, want %d", got, code)
	}
	if running := findProcessesUsing(r.t, r.tempDir); len(running) > 0 {
		r.t.Errorf("still running: %q", running)
	}
	entries, err := os.ReadDir(r.tempDir)
	must.Succeed(r.t, err)
	for _, file := range entries {
		r.t.Errorf("%s was not removed", file.Name())
	}
	return r.stderr.String()
}

// findProcessesUsing returns the command lines that contain dir.
func findProcessesUsing(t *testing.T, dir string) (found []string) {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		line, err := os.ReadFile(file)
		if err == nil && bytes.Contains(line, []byte(dir)) {
			found = append(found, string(bytes.ReplaceAll(line, []byte{0}, []byte{' '})))
		}
	}
	return found
}
