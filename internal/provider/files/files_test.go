package files_test

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/baokms/baokms/internal/provider/files"
	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/testutil/goldentest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
)

const content = "canary-file-content-123"

var privateRule = files.Rule{Description: "test file", Forbid: files.Private, MaxSize: int64(len(content)), MissingRemedy: "create it"}

// writeTestFile creates a file with the given mode and returns its path.
func writeTestFile(t *testing.T, mode fs.FileMode) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	// Chmod is not subject to the umask, unlike WriteFile.
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestReadValidatesMode(t *testing.T) {
	cases := []struct {
		mode   fs.FileMode
		forbid fs.FileMode
		remedy string // empty if the mode is accepted
	}{
		{0o400, files.Private, ""},
		{0o600, files.Private, ""},
		{0o640, files.Private, ""},
		{0o700, files.Private, ""},
		{0o750, files.Private, ""},
		{0o660, files.Private, "chmod 0640"},
		{0o620, files.Private, "chmod 0600"},
		{0o644, files.Private, "chmod 0640"},
		{0o604, files.Private, "chmod 0600"},
		{0o602, files.Private, "chmod 0600"},
		{0o601, files.Private, "chmod 0600"},
		{0o777, files.Private, "chmod 0750"},
		{0o644, files.PublicReadOnly, ""},
		{0o444, files.PublicReadOnly, ""},
		{0o755, files.PublicReadOnly, ""},
		{0o664, files.PublicReadOnly, "chmod 0644"},
		{0o646, files.PublicReadOnly, "chmod 0644"},
		{0o666, files.PublicReadOnly, "chmod 0644"},
	}
	for _, c := range cases {
		path := writeTestFile(t, c.mode)
		b, err := files.Read(path, files.Rule{Description: "test file", Forbid: c.forbid, MaxSize: 100})
		if c.remedy == "" {
			if err != nil || string(b) != content {
				t.Errorf("mode %04o: %q, %v", c.mode, b, err)
			}
			continue
		}
		assertReadError(t, b, err, path, fmt.Sprintf("%04o", c.mode), c.remedy)
	}
}

// assertGoldenError compares the message of err, without its path, with a file in testdata/errors.
func assertGoldenError(t *testing.T, err error, name string) {
	t.Helper()
	message := strings.ReplaceAll(problem.FromError(err).Error(), files.UserName(os.Geteuid()), "{}")
	goldentest.Check(t, "testdata/errors/"+name+".golden", message+"\n")
}

// assertReadError checks that Read returned no data, and that its error identifies the file and
// contains the given values.
func assertReadError(t *testing.T, b []byte, err error, path string, values ...string) {
	t.Helper()
	e, ok := errors.AsType[*problem.Error](err)
	if b != nil || !ok {
		t.Fatalf("Read(%s) = %q, %v (%T); want only a *problem.Error", path, b, err, err)
	}
	text := err.Error()
	if !strings.HasPrefix(text, path+": test file ") {
		t.Errorf("error = %q, want it to start with the file's path and description", text)
	}
	for _, value := range values {
		if !strings.Contains(e.Error(), value) {
			t.Errorf("error = %q, want it to contain %q", e, value)
		}
	}
	if strings.Contains(e.Error(), path) {
		t.Errorf("wrapped error leaks the path: %q", e)
	}
	if strings.Contains(text, "canary") {
		t.Errorf("error leaks the file content: %q", text)
	}
}

func TestReadValidatesPathAndFileType(t *testing.T) {
	good := writeTestFile(t, 0o600)
	dir := t.TempDir()
	inDir := func(name string) string { return filepath.Join(dir, name) }
	must.Succeed(t, os.Symlink(good, inDir("link")))
	must.Succeed(t, os.Symlink(inDir("nothing"), inDir("dangling")))
	must.Succeed(t, os.Symlink("..data/other", inDir("no-volume")))
	must.Succeed(t, unix.Mkfifo(inDir("fifo"), 0o600))
	must.Succeed(t, os.Mkdir(inDir("dir"), 0o700))
	l, err := net.Listen("unix", inDir("socket"))
	must.Succeed(t, err)
	defer l.Close()

	cases := []struct{ name, path, golden string }{
		{"symlink", inDir("link"), "file-symlink"},
		{"dangling symlink", inDir("dangling"), "file-symlink"},
		{"volume symlink with a different name", inDir("no-volume"), "file-symlink"},
		{"directory", inDir("dir"), "file-not-regular"},
		{"FIFO", inDir("fifo"), "file-not-regular"},
		{"socket", inDir("socket"), "file-not-regular"},
		{"device", "/dev/null", "file-not-regular"},
		{"missing", inDir("nothing"), "file-missing"},
		{"parent is a file", good + "/x", "file-open-failed"},
		{"relative", "a/file", "file-relative-path"},
		{"relative with a dot", "./file", "file-relative-path"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			b, err := files.Read(c.path, privateRule)
			assertReadError(t, b, err, c.path)
			assertGoldenError(t, err, c.golden)
		})
	}
	t.Run("no path", func(t *testing.T) {
		b, err := files.Read("", privateRule)
		if b != nil || err == nil {
			t.Fatalf("Read = %q, %v; want only an error", b, err)
		}
		goldentest.Check(t, "testdata/errors/file-empty-path.golden", err.Error()+"\n")
	})
	t.Run("pod volume", func(t *testing.T) {
		volume := t.TempDir()
		must.Succeed(t, os.Mkdir(volume+"/..2026", 0o755))
		must.Succeed(t, os.Link(good, volume+"/..2026/file"))
		must.Succeed(t, os.Symlink("..2026", volume+"/..data"))
		must.Succeed(t, os.Symlink("..data/file", volume+"/file"))
		b, err := files.Read(volume+"/file", privateRule)
		if err != nil || string(b) != content {
			t.Errorf("got %q, %v", b, err)
		}
		must.Succeed(t, os.Chmod(good, 0o644))
		b, err = files.Read(volume+"/file", privateRule)
		assertReadError(t, b, err, volume+"/file", "0644", "chmod 0640")
		must.Succeed(t, os.Chmod(good, 0o600))
	})
	t.Run("rotated kubelet certificate", func(t *testing.T) {
		pki := t.TempDir()
		current, newest := pki+"/kubelet-client-current.pem", pki+"/kubelet-client-2026-12-23-17-00-00.pem"
		must.Succeed(t, os.Link(good, newest))
		must.Succeed(t, os.Symlink(newest, current))
		if b, err := files.Read(current, privateRule); err != nil || string(b) != content {
			t.Errorf("got %q, %v", b, err)
		}
		must.Succeed(t, os.Remove(current))
		must.Succeed(t, os.Symlink(pki+"/other.pem", current))
		b, err := files.Read(current, privateRule)
		assertReadError(t, b, err, current)
		assertGoldenError(t, err, "file-symlink")
	})
	t.Run("symlinked parent directory", func(t *testing.T) {
		must.Succeed(t, os.Symlink(filepath.Dir(good), inDir("dirlink")))
		b, err := files.Read(inDir("dirlink")+"/file", privateRule)
		if err != nil || string(b) != content {
			t.Errorf("got %q, %v", b, err)
		}
	})
}

func TestReadAcceptsRootOwnedFile(t *testing.T) {
	b, err := files.Read("/etc/passwd", files.Rule{Description: "test file", Forbid: files.PublicReadOnly, MaxSize: 1 << 20})
	if err != nil || len(b) == 0 {
		t.Errorf("Read = %d bytes, %v; want the file content", len(b), err)
	}
}

// A file that another user owns is unsafe even with a private mode, because that user can modify it.
func TestReadValidatesOwnerAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "changing a file's owner")
	path := writeTestFile(t, 0o600)
	must.Succeed(t, os.Chown(path, 12345, 0))
	b, err := files.Read(path, privateRule)
	assertReadError(t, b, err, path, "12345", "root")
	if strings.Contains(err.Error(), "user 0") {
		t.Errorf("error lists root twice, once by its ID: %v", err)
	}
	must.Succeed(t, os.Chown(path, 0, 12345))
	if b, err := files.Read(path, privateRule); err != nil || string(b) != content {
		t.Errorf("Read with a different group = %q, %v; want the file content", b, err)
	}
}

func TestReadEnforcesSizeLimit(t *testing.T) {
	path := writeTestFile(t, 0o600)
	n := int64(len(content))
	for _, limit := range []int64{n, n + 1} {
		b, err := files.Read(path, files.Rule{Description: "test file", Forbid: files.Private, MaxSize: limit})
		if err != nil || string(b) != content {
			t.Errorf("limit %d: %q, %v", limit, b, err)
		}
	}
	b, err := files.Read(path, files.Rule{Description: "test file", Forbid: files.Private, MaxSize: n - 1})
	assertReadError(t, b, err, path, "22 bytes")
	assertGoldenError(t, err, "file-too-large")

	// The limit also applies when stat reports a size of 0, as it does in /proc.
	b, err = files.Read("/proc/version", files.Rule{Description: "test file", Forbid: files.PublicReadOnly, MaxSize: 4})
	assertReadError(t, b, err, "/proc/version", "4 bytes")

	must.Succeed(t, os.Truncate(path, 0))
	if b, err := files.Read(path, privateRule); err != nil || len(b) != 0 {
		t.Errorf("an empty file: %q, %v", b, err)
	}
}

func TestReadReportsMissingFile(t *testing.T) {
	_, err := files.Read("/no/such/file", privateRule)
	if problem.FromError(err).Code != files.Missing {
		t.Errorf("error = %v, want code Missing", err)
	}
	if strings.Count(err.Error(), "/no/such/file") != 1 {
		t.Errorf("%q does not name the path exactly once", err)
	}
}

func TestReadDoesNotModifyFile(t *testing.T) {
	path := writeTestFile(t, 0o640)
	before, err := os.Lstat(path)
	must.Succeed(t, err)
	_, err = files.Read(path, privateRule)
	must.Succeed(t, err)
	after, err := os.Lstat(path)
	must.Succeed(t, err)
	if before.Mode() != after.Mode() || !before.ModTime().Equal(after.ModTime()) || !os.SameFile(before, after) {
		t.Errorf("before %v, after %v", before, after)
	}
}

func TestUserName(t *testing.T) {
	for uid, want := range map[int]string{0: "user 0 (root)", 1<<31 - 5: "user 2147483643"} {
		if got := files.UserName(uid); got != want {
			t.Errorf("files.UserName(%d) = %q, want %q", uid, got, want)
		}
	}
}

// A world-readable file is accepted on a read-only tmpfs, like a Secret volume, but not on a writable
// one.
func TestReadAcceptsMountedSecretAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "mounting a tmpfs")
	dir := t.TempDir()
	if err := unix.Mount("secret", dir, "tmpfs", 0, ""); err != nil {
		prereq.Missing(t, "cannot mount a tmpfs: %v; run with CAP_SYS_ADMIN", err)
	}
	t.Cleanup(func() { must.Succeed(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	path := dir + "/secret-id"
	must.Succeed(t, os.WriteFile(path, []byte(content), 0o600))
	must.Succeed(t, os.Chmod(path, 0o644))
	b, err := files.Read(path, privateRule)
	assertReadError(t, b, err, path, "0644", "chmod 0640")
	must.Succeed(t, unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	if b, err := files.Read(path, privateRule); err != nil || string(b) != content {
		t.Errorf("got %q, %v", b, err)
	}
}
