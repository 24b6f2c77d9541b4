package doctor

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/prereq"
)

// A stopped provider is a failure, except before its first start and in commands that report it
// separately.
func TestSocketKMSWithStoppedProvider(t *testing.T) {
	for _, c := range []struct {
		name            string
		files           []string
		encryption      string
		requireProvider bool
		want            expectation
	}{
		{"before the first start", nil, "", true, wantSkip("server.socketPath", "does not exist")},
		{"with an EncryptionConfiguration", nil, "-", true,
			wantFail("provider_not_running", "does not exist",
				"systemctl start bao-kms-provider", "journalctl -u bao-kms-provider", "crictl")},
		{"with state", []string{""}, "", true, wantFail("provider_not_running")},
		{"with a checkpoint", []string{".checkpoint"}, "", true, wantFail("provider_not_running")},
		{"verify-rotation", []string{""}, "", false, wantSkip("server.socketPath")},
	} {
		e := newStateEnv(t, c.files...)
		e.config.Server.SocketPath = filepath.Join(t.TempDir(), "kms.sock")
		e.requireProvider, e.opts.EncryptionConfig = c.requireProvider, c.encryption
		c.want.assert(t, c.name, checkSocketKMS(t.Context(), e))
	}
	// socket.path reports a file that is not a socket. A connection error would add no information.
	e := newStateEnv(t, "")
	e.config.Server.SocketPath, e.requireProvider = filepath.Join(t.TempDir(), "file"), true
	if err := os.WriteFile(e.config.Server.SocketPath, nil, 0o444); err != nil {
		t.Fatal(err)
	}
	wantSkip(socketPath).assert(t, "a regular file", checkSocketKMS(t.Context(), e))
	// registry.state reports an inaccessible state directory.
	e = newStateEnv(t)
	loop := filepath.Join(t.TempDir(), "loop")
	if err := os.Symlink(loop, loop); err != nil {
		t.Fatal(err)
	}
	e.config.State.Path, e.config.Server.SocketPath, e.requireProvider = filepath.Join(loop, "registry.json"),
		filepath.Join(t.TempDir(), "kms.sock"), true
	wantSkip(registryState).assert(t, "inaccessible state", checkSocketKMS(t.Context(), e))
}

// Members of the socket's group need search permission on its directory.
func TestSocketDirectoryGroupAccessAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "the test assigns directories to arbitrary groups")
	const other = 12346
	for _, c := range []struct {
		name  string
		group int
		mode  os.FileMode
		gid   int // group of the directory
		want  expectation
	}{
		{"the provider's own group", os.Getegid(), 0o700, os.Getegid(), passing},
		{"directory owned by the socket group", other, 0o750, other, passing},
		{"world-searchable directory", other, 0o751, os.Getegid(), passing},
		{"directory owned by another group", other, 0o750, os.Getegid(),
			wantWarn("socket_directory_inaccessible", "server.socketGroup", "server.socketPath", "API server", "0750")},
		{"no group search permission", other, 0o701, other, wantWarn("socket_directory_inaccessible")},
	} {
		dir := createSocketDir(t)
		if err := os.Chown(dir, -1, c.gid); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(dir, c.mode); err != nil {
			t.Fatal(err)
		}
		e := newCheckEnv(Options{})
		e.config = config.Default()
		e.config.Server.SocketPath, e.config.Server.SocketGroup = filepath.Join(dir, "kms.sock"), config.Group(strconv.Itoa(c.group))
		c.want.assert(t, c.name, checkSocketPath(t.Context(), e))
		if c.want.result == report.Warn {
			e.config.Server.ReportSocketPath, e.config.Server.SocketPath = e.config.Server.SocketPath,
				filepath.Join(createPublicSocketDir(t), "kms.sock")
			e.config.Server.ReportSocketGroup = e.config.Server.SocketGroup
			wantWarn("socket_directory_inaccessible", "server.reportSocketPath",
				"node report").assert(t, c.name+", report", checkSocketPath(t.Context(), e))
		}
	}
}

// Access to the node report must not grant access to Decrypt.
func TestSharedSocketGroupWarns(t *testing.T) {
	group := os.Getegid()
	if os.Geteuid() == 0 {
		group = 12346
	}
	e := newCheckEnv(Options{})
	e.config = config.Default()
	s := &e.config.Server
	s.SocketPath, s.ReportSocketPath = filepath.Join(createPublicSocketDir(t), "kms.sock"),
		filepath.Join(createPublicSocketDir(t), "report.sock")
	s.SocketGroup = config.Group(strconv.Itoa(group))
	passing.assert(t, "no report socket group", checkSocketPath(t.Context(), e))
	s.ReportSocketGroup = s.SocketGroup
	wantWarn("socket_group_shared", "Decrypt", "server.reportSocketGroup").assert(t, "shared group", checkSocketPath(t.Context(), e))
}

// createPublicSocketDir creates a socket directory with mode 0755.
func createPublicSocketDir(t *testing.T) string {
	t.Helper()
	dir := createSocketDir(t)
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}
