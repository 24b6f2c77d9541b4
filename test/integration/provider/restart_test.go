package provider

import (
	"bufio"
	"bytes"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/provider/cli/retire"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestRestartStaticPodAsRoot verifies that --restart moves the static pod manifest away, waits for
// the provider to exit, applies the plan and restores the manifest. The manifest is also in place
// afterward if the plan is rejected or an earlier run was killed.
func TestRestartStaticPodAsRoot(t *testing.T) {
	t.Parallel()
	prereq.RequireRoot(t, "run retire-versions --restart")
	s := newRetirementFixture(t)
	p := s.provider
	must.Succeed(t, p.Start(t.Context()))
	dir := testenv.Dir(t)
	manifest, movedManifest := filepath.Join(dir, "manifests", "bao-kms-provider.yaml"), filepath.Join(dir, "bao-kms-provider.yaml.stopped")
	must.Succeed(t, os.Mkdir(filepath.Dir(manifest), 0o700))
	must.Succeed(t, os.WriteFile(manifest, []byte("the pod"), 0o600))

	// Simulate the kubelet: run the provider while the manifest exists.
	stopKubelet, kubeletErr := make(chan struct{}), make(chan error, 1)
	go func() {
		isRunning := true
		for {
			select {
			case <-stopKubelet:
				kubeletErr <- nil
				return
			case <-time.After(50 * time.Millisecond):
			}
			_, err := os.Stat(manifest)
			if shouldRun := !errors.Is(err, fs.ErrNotExist); shouldRun != isRunning {
				act := p.Stop
				if shouldRun {
					act = func() error { return p.Start(t.Context()) }
				}
				if err := act(); err != nil {
					kubeletErr <- err
					return
				}
				isRunning = shouldRun
			}
		}
	}()

	loaded, err := config.Load(p.Files.Config)
	must.Succeed(t, err)
	restart := func(args ...string) (string, error) {
		var out bytes.Buffer
		node := retire.Node{Executable: testenv.Binaries(t).Provider, Config: loaded, Manifest: manifest, Log: &out}
		err := node.Restart(t.Context(), append(args, "--config", p.Files.Config), &out, &out)
		if content, readErr := os.ReadFile(manifest); readErr != nil || string(content) != "the pod" {
			t.Errorf("manifest after the restart = %q, %v; want the original content", content, readErr)
		}
		if _, statusErr := kmstest.NewClient(t, p).Status(t.Context(), &kmsapi.StatusRequest{}); err == nil && statusErr != nil {
			t.Errorf("Restart() returned before the provider was serving: %v", statusErr)
		}
		kmstest.WaitForReady(t, p)
		return out.String(), err
	}
	request := []string{"retire-versions", "--before-version", "2"}
	stale := *s.plan
	stale.StateHash = "sha256:" + strings.Repeat("0", 64)
	if out, err := restart(kmstest.ApplyArgs(&stale, request...)...); err == nil || !strings.Contains(out, "plan_stale") {
		t.Errorf("Restart() with a stale plan = %v, want plan_stale:\n%s", err, out)
	}
	must.Succeed(t, os.Rename(manifest, movedManifest)) // simulate a killed run
	out, err := restart(s.args...)
	if err != nil || kmstest.ReadRegistry(t, p).Version(1).State != "removed" {
		t.Errorf("Restart() = %v, want version 1 removed:\n%s", err, out)
	}
	if strings.Contains(out, "systemctl start") {
		t.Errorf("the output asks for a manual start although the provider was restarted:\n%s", out)
	}
	close(stopKubelet)
	must.Succeed(t, <-kubeletErr)
}

// newRestartCommand returns a command that runs args, and the directory of a fake
// systemctl. The fake runs script in that directory, creates a file named after the verb and fails.
func (s *retirementFixture) newRestartCommand(t *testing.T, script string, args []string) (*exec.Cmd, string) {
	t.Helper()
	dir := testenv.Dir(t)
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "systemctl"), []byte("#!/bin/sh\n"+script+"\n: >$1\nexit 1\n"), 0o700))
	cmd := exec.CommandContext(t.Context(), s.provider.Binary(), append(args, "--config", s.provider.Files.Config)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
	return cmd, dir
}

func TestRestartValidatesBeforeStoppingAsRoot(t *testing.T) {
	t.Parallel()
	prereq.RequireRoot(t, "run retire-versions --restart")
	s := newRetirementFixture(t)
	must.Succeed(t, s.provider.Start(t.Context()))
	assertRejected := func(reason string, extraArgs ...string) {
		t.Helper()
		cmd, dir := s.newRestartCommand(t, "", append(append(s.args, "--restart"), extraArgs...))
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 4 || !strings.Contains(string(out), reason) {
			t.Errorf("exit code %d, want 4 and %s:\n%s", cmd.ProcessState.ExitCode(), reason, out)
		}
		if _, err := os.Stat(filepath.Join(dir, "stop")); err == nil {
			t.Errorf("the provider was stopped despite %s", reason)
		}
	}
	wrongHash := "sha256:" + strings.Repeat("0", 64)
	assertRejected("plan_stale", "--expected-state-hash", wrongHash)
	must.Succeed(t, os.WriteFile(s.provider.Files.JWT, []byte("not a JWT"), 0o600))
	assertRejected("credential_unusable")
}

// Neither losing the terminal nor repeated signals may leave the provider stopped.
func TestRestartSurvivesSignalsAsRoot(t *testing.T) {
	t.Parallel()
	prereq.RequireRoot(t, "run retire-versions --restart")
	s := newRetirementFixture(t)
	const script = `until [ -e closed ]; do sleep 0.01; done
for signal in HUP TERM TERM INT TERM; do kill -$signal $PPID; sleep 0.05; done`
	cmd, dir := s.newRestartCommand(t, script, append(s.args, "--restart"))
	terminal, err := cmd.StderrPipe()
	must.Succeed(t, err)
	must.Succeed(t, cmd.Start())
	_, err = bufio.NewReader(terminal).ReadString('\n')
	must.Succeed(t, err)
	must.Succeed(t, terminal.Close())
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "closed"), nil, 0o600))
	waitErr := cmd.Wait()
	if _, err := os.Stat(filepath.Join(dir, "start")); err != nil || !cmd.ProcessState.Exited() {
		t.Errorf("the command ended before it started the provider: %v", waitErr)
	}
}

// A dry run accepts a reviewed plan before and after it is applied, and never changes the state.
func TestApplyDryRun(t *testing.T) {
	t.Parallel()
	s := newRetirementFixture(t)
	must.Succeed(t, s.provider.Start(t.Context()))
	for _, request := range [][]string{{"retire-versions", "--before-version", "2"}, {"restore-versions", "--versions", "1"}} {
		plan := kmstest.PlanChange(t, s.provider, request...)
		dryRun := append(kmstest.ApplyArgs(plan, request...), "--dry-run")
		before := readStateFiles(t, s.provider)
		kmstest.MustRunCommand(t, s.provider, 0, dryRun...)
		if readStateFiles(t, s.provider) != before {
			t.Fatalf("%s --dry-run changed the state files", request[0])
		}
		kmstest.ApplyChange(t, s.provider, plan, request...)
		kmstest.MustRunCommand(t, s.provider, 0, dryRun...)
	}
}
