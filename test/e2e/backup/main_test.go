// Package backup tests the commands of the backup Jobs against real OpenBao and S3 servers.
package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m, 4) }

// server is an OpenBao that the commands can log in to.
type server struct {
	*framework.OpenBao
	flags []string
}

func startServer(t *testing.T, sealKeys ...string) server {
	t.Helper()
	bao, token := testenv.OpenBao(t, framework.OpenBaoOptions{NoAudit: true, SealKeys: sealKeys}), filepath.Join(t.TempDir(), "token")
	must.Succeed(t, bao.WriteJWT(token, nil))
	must.Succeed(t, bao.WritePolicy(t.Context(), framework.PolicyName, `
		path "sys/storage/raft/snapshot" { capabilities = ["read", "update"] }
		path "sys/mounts" { capabilities = ["read"] }
		path "transit-kms/keys" { capabilities = ["list"] }
		path "team/transit/keys/+" { capabilities = ["read"] }
		path "+/keys/+" { capabilities = ["read"] }`))
	return server{bao, []string{
		"--address", bao.Address(), "--tls-server-name", bao.ServerName(), "--ca", bao.CAFile(), "--token-file", token,
		"--auth-mount", framework.JWTMount, "--auth-role", framework.JWTRole,
	}}
}

// snapshotArgs returns a command that retains as few snapshots as possible, unless flags override it.
func (s server) snapshotArgs(flags ...string) []string {
	return slices.Concat([]string{"snapshot", "--keep=1", "--min-age=0s", "--transit-key-path", s.Mount() + "/keys/" + s.Key()}, s.flags, flags)
}

// store holds a store's settings, and functions that access it without the code under test.
type store struct {
	flags, env []string
	listFiles  func(t *testing.T) []string
	writeFile  func(t *testing.T, name, content string)
}

// run runs a subcommand of `bao-kms-manager openbao` and returns its report.
func (s store) run(t *testing.T, args ...string) snapshot.Report {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), testenv.Binaries(t).Manager, slices.Concat([]string{"openbao", args[0]}, s.flags, args[1:])...)
	cmd.Env, cmd.Stderr = append([]string{"TMPDIR=" + t.TempDir()}, s.env...), &stderr
	output, runErr := cmd.Output()
	var report snapshot.Report
	if err := json.Unmarshal(output, &report); err != nil {
		t.Fatalf("%s printed no report: %v\n%s", args[0], errors.Join(runErr, err), &stderr)
	}
	if wantFailure := report.Error != "" && report.File == ""; (runErr != nil) != wantFailure {
		t.Errorf("%s exited with %v, but reported %+v", args[0], runErr, report)
	}
	return report
}

func (s store) expectSuccess(t *testing.T, args ...string) snapshot.Report {
	t.Helper()
	report := s.run(t, args...)
	if report.Error != "" {
		t.Fatalf("%s failed: %s", args[0], report.Error)
	}
	return report
}

func (s store) expectError(t *testing.T, want error, args ...string) snapshot.Report {
	t.Helper()
	report := s.run(t, args...)
	if report.Cause() != want {
		t.Errorf("%s reported %+v, want the error %q", args[0], report, want)
	}
	return report
}

// expectSnapshots checks that the store contains exactly the given snapshots and their manifests.
func (s store) expectSnapshots(t *testing.T, reports ...snapshot.Report) {
	t.Helper()
	var want []string
	for _, report := range reports {
		want = append(want, report.File, report.File+".json")
	}
	got := s.listFiles(t)
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the store contains %q, want %q", got, want)
	}
}
