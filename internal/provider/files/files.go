// Package files reads security-sensitive files and creates Unix sockets. To avoid time-of-check to
// time-of-use races, it validates the open descriptor of a file, and requires that other users
// cannot modify the directory of a socket.
//
// The package maintains these invariants:
//
//   - Read enforces a size limit, rejects files that other users can write, and follows only the
//     symbolic links that the kubelet creates.
//   - A socket never grants more access than its configured mode and group, even briefly.
//   - A socket that is in use is never replaced. If two providers start simultaneously, a lock on
//     the directory excludes one of them.
//   - Only sockets are ever removed, and errors never include file content.
//
// Each error wraps a *problem.Error and prefixes it with the path. The wrapped error omits the
// path, so it can be included in reports. State files are read by package store instead.
package files

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/baokms/baokms/internal/provider/problem"
)

// Missing is the problem.Error code for a file or socket directory that does not exist. Other
// errors from this package have no code.
const Missing = "missing"

// Rule specifies the requirements for a file.
type Rule struct {
	// Description identifies the file in errors, preferably by its configuration field, as in "the
	// file in openbao.caCertFile".
	Description string
	// Forbid holds the permission bits that must not be set.
	Forbid fs.FileMode
	// MaxSize is the largest accepted size in bytes; it must be positive.
	MaxSize int64
	// MissingRemedy is the remedy to report if the file does not exist.
	MissingRemedy string
}

// Values for Rule.Forbid.
const (
	// Private forbids group write access and all world access. Use it for files that contain
	// secrets or determine where secrets are sent.
	Private fs.FileMode = 0o027
	// PublicReadOnly forbids group and world write access.
	PublicReadOnly fs.FileMode = 0o022
)

// Read returns the content of the file at the absolute path. The file must be a regular file that
// is owned by root or the current user and satisfies rule. Read rejects a symbolic link unless it
// follows one of the kubelet's naming conventions.
func Read(path string, rule Rule) ([]byte, error) { return readFile(path, rule, false) }

// ReadUntrusted is like Read but follows symbolic links and skips the owner and mode checks. Use it
// only for diagnostics.
func ReadUntrusted(path string, rule Rule) ([]byte, error) { return readFile(path, rule, true) }

func readFile(path string, rule Rule, untrusted bool) ([]byte, error) {
	switch {
	case path == "":
		return nil, problem.New("", rule.Description+" has no path", "set an absolute path")
	case !filepath.IsAbs(path):
		return nil, fmt.Errorf("%s: %w", path, problem.New("", rule.Description+" has a relative path", "use an absolute path"))
	}
	content, err := readChecked(path, rule, untrusted)
	if err != nil {
		err.Summary = rule.Description + " " + err.Summary
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return content, nil
}

// readChecked opens, validates and reads a file. The cause in a returned error is a predicate that
// follows the file's description.
func readChecked(path string, rule Rule, untrusted bool) ([]byte, *problem.Error) {
	flags := unix.O_RDONLY | unix.O_CLOEXEC | unix.O_NONBLOCK | unix.O_NOCTTY
	if !untrusted {
		flags |= unix.O_NOFOLLOW
	}
	fd, err := unix.Open(path, flags, 0)
	if errors.Is(err, unix.ELOOP) { // O_NOFOLLOW returns ELOOP for a symbolic link
		if file := kubeletLinkTarget(path); file != "" {
			fd, err = unix.Open(file, flags, 0)
		}
	}
	switch {
	case errors.Is(err, unix.ELOOP):
		return nil, problem.New("", "is a symbolic link", "use the path of the link's target")
	case errors.Is(err, unix.ENXIO): // a socket
		return nil, notRegularError()
	case errors.Is(err, unix.ENOENT):
		return nil, problem.New(Missing, "does not exist", rule.MissingRemedy)
	case err != nil:
		return nil, &problem.Error{Summary: "cannot be opened", NextStep: "make it readable by " + currentUser(), Err: err}
	}
	f := os.NewFile(uintptr(fd), path)
	defer f.Close()

	if err := validateFile(f, rule, untrusted); err != nil {
		return nil, err
	}
	content, err := io.ReadAll(io.LimitReader(f, rule.MaxSize+1))
	if err != nil {
		return nil, &problem.Error{Summary: "cannot be read", NextStep: "check its file system", Err: err}
	}
	if int64(len(content)) > rule.MaxSize { // the size reported by stat can be wrong
		return nil, tooLargeError(rule)
	}
	return content, nil
}

// kubeletLinkTarget returns the target of path if it is a kubelet-managed symbolic link, and ""
// otherwise. The kubelet uses two conventions:
//
//   - In a ConfigMap, Secret or projected volume, NAME links to ..data/NAME, and ..data links to
//     the current content.
//   - For rotated certificates, NAME-current.pem links to NAME-*.pem in the same directory.
func kubeletLinkTarget(path string) string {
	dir, name := filepath.Split(path)
	target, err := os.Readlink(path)
	if err != nil {
		return ""
	}
	target = strings.TrimPrefix(target, dir)
	prefix, current := strings.CutSuffix(name, "current.pem")
	if target == "..data/"+name || current && strings.HasPrefix(target, prefix) && !strings.Contains(target, "/") {
		return dir + target
	}
	return ""
}

func validateFile(f *os.File, rule Rule, untrusted bool) *problem.Error {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return &problem.Error{Summary: "cannot be inspected", NextStep: "check its file system", Err: err}
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return notRegularError()
	}
	if st.Size > rule.MaxSize {
		return tooLargeError(rule)
	}
	if untrusted {
		return nil
	}
	if uid := os.Geteuid(); st.Uid != 0 && int(st.Uid) != uid {
		return problem.New("", "is owned by "+UserName(int(st.Uid)), "its owner must be "+allowedOwners(uid))
	}
	mode := fs.FileMode(st.Mode & 0o777)
	if bad := mode & rule.Forbid; bad != 0 && !(bad == othersRead && isMountedSecret(f)) {
		return problem.New("", fmt.Sprintf("has mode %04o", mode), fmt.Sprintf("run chmod %04o on it", mode&^rule.Forbid))
	}
	return nil
}

// othersRead is the world-readable bit, which files in a Secret volume have by default.
const othersRead fs.FileMode = 0o004

func notRegularError() *problem.Error {
	return problem.New("", "is not a regular file", "replace it with a regular file")
}

func tooLargeError(rule Rule) *problem.Error {
	return problem.New("", fmt.Sprintf("is larger than %d bytes", rule.MaxSize), "check that the path refers to the correct file")
}

// allowedOwners describes the owners that a process running as uid trusts.
func allowedOwners(uid int) string {
	if uid == 0 {
		return "root"
	}
	return "root or " + UserName(uid)
}

func currentUser() string { return UserName(os.Geteuid()) }

// UserName formats a user for messages, as in "user 990 (openbao-kms)". It omits the name if the
// lookup fails.
func UserName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil && u.Username != "" {
		return fmt.Sprintf("user %d (%s)", uid, u.Username)
	}
	return fmt.Sprintf("user %d", uid)
}
