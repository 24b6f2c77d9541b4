package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/files"
	"github.com/baokms/baokms/internal/provider/problem"
)

// Reason codes of socket.path.
const (
	reasonSocketGroup     = "socket_group_invalid"
	reasonSocketUnsafe    = "socket_path_unsafe"
	reasonNoSocketDir     = "socket_directory_missing"
	reasonSocketDirClosed = "socket_directory_inaccessible"
	reasonSocketMode      = "socket_permissions_differ"
	reasonSocketShared    = "socket_group_shared"
)

// checkSocketPath checks the paths and permissions of the KMS and report sockets without binding
// them.
func checkSocketPath(_ context.Context, e *checkEnv) report.Check {
	s := e.config.Server
	worst := report.Check{}
	for _, socket := range []struct {
		field, path string
		groupField  string
		group       config.Group
		client      string
	}{
		{"server.socketPath", s.SocketPath, "server.socketGroup", s.SocketGroup, "an API server"},
		{"server.reportSocketPath", s.ReportSocketPath, "server.reportSocketGroup", s.ReportSocketGroup, "a reader of the node report"},
	} {
		if socket.path == "" {
			continue
		}
		mode, gid := s.SocketMode.OwnerOnly(), os.Getegid()
		if socket.group != "" {
			var groupFailure *report.Check
			if gid, groupFailure = resolveSocketGroup(socket.groupField, socket.group); groupFailure != nil {
				return *groupFailure
			}
			mode = s.SocketMode
		}
		f := checkSocketFile(socket.field, socket.path, gid, mode.FileMode())
		if f.Result.Severity() < report.Warn.Severity() && isDirClosedToGroup(gid, socket.path) {
			f = newWarning(reasonSocketDirClosed,
				fmt.Sprintf("the group in %s cannot access the directory of %s: %s that does not run as root cannot reach the socket",
					socket.groupField, socket.field, socket.client),
				"assign the directory to that group with mode 0750 (chgrp, chmod), and in "+
					"/etc/tmpfiles.d/openbao-kms.conf for the next boot; if all clients run as root, set "+
					socket.groupField+" to the provider's own group instead")
		}
		if f.Result.Severity() > worst.Result.Severity() || worst.Message == "" {
			worst = f
		}
	}
	if worst.Result.Severity() < report.Warn.Severity() && hasSharedSocketGroup(s) {
		return newWarning(reasonSocketShared,
			"server.reportSocketGroup is the same as server.socketGroup, so readers of the node report can also call Decrypt",
			"create a separate group for report readers, add the provider's user to it, set "+
				"server.reportSocketGroup, and restart the provider")
	}
	return worst
}

// hasSharedSocketGroup reports whether both sockets use the same group. The root group is exempt
// because it has no unprivileged clients to separate.
func hasSharedSocketGroup(s config.Server) bool {
	if s.ReportSocketPath == "" || s.ReportSocketGroup == "" {
		return false
	}
	kmsGID, kmsErr := s.SocketGroup.GID("server.socketGroup")
	reportGID, reportErr := s.ReportSocketGroup.GID("server.reportSocketGroup")
	return kmsErr == nil && reportErr == nil && kmsGID == reportGID && kmsGID != 0
}

// isDirClosedToGroup reports whether members of gid lack search permission on the socket's
// directory. It returns false for the root group and for the provider's own group (the default of
// the init command), because no client depends on them.
func isDirClosedToGroup(gid int, path string) bool {
	var st unix.Stat_t
	if gid == 0 || gid == os.Getegid() || unix.Stat(filepath.Dir(path), &st) != nil {
		return false
	}
	if int(st.Gid) == gid {
		return st.Mode&unix.S_IXGRP == 0
	}
	return st.Mode&unix.S_IXOTH == 0
}

// resolveSocketGroup resolves a group and verifies that the current user can assign it to a socket.
// It returns a failed check otherwise.
func resolveSocketGroup(field string, group config.Group) (gid int, groupFailure *report.Check) {
	gid, err := group.GID(field)
	if err != nil {
		text, next := field+" cannot be resolved on this node", "make the group database readable, or use a numeric group ID"
		if configErr, ok := errors.AsType[*config.Error](err); ok && len(configErr.Problems) == 1 {
			p := configErr.Problems[0]
			text, next = p.Field+" "+p.Text, p.Fix
		}
		f := newFailure(reasonSocketGroup, text, next)
		return 0, &f
	}
	if os.Geteuid() == 0 || gid == os.Getegid() {
		return gid, nil
	}
	if groups, err := os.Getgroups(); err == nil && slices.Contains(groups, gid) {
		return gid, nil
	}
	f := newFailure(reasonSocketGroup, currentUser()+" is not a member of "+field+", so the socket's group cannot be set",
		"if this is not the provider's user, "+runAsProvider+
			"; otherwise add the user to the group (usermod -aG GROUP USER) and restart the provider")
	return 0, &f
}

// checkSocketFile checks the path of one socket and, if it is in use, its mode and group.
func checkSocketFile(field, path string, gid int, wantMode fs.FileMode) report.Check {
	socket, err := files.CheckSocket(path)
	if err != nil {
		return diagnoseSocketPathError(field, path, err)
	}
	switch socket.State {
	case files.Stale:
		return newPass(field + " is a stale socket: the provider replaces it on its next start")
	case files.Listening:
		if socket.Mode != wantMode || socket.GID != gid {
			return newWarning(reasonSocketMode,
				fmt.Sprintf("%s has mode %04o and group %d, but the configuration specifies %04o and %d",
					field, socket.Mode, socket.GID, wantMode, gid),
				"restart the provider to re-create the socket with the configured permissions")
		}
	}
	return report.Check{}
}

// diagnoseSocketPathError converts an error from files.CheckSocket into a check result.
func diagnoseSocketPathError(field, path string, err error) report.Check {
	p := problem.FromError(err)
	if p.Code == files.Missing {
		return newWarning(reasonNoSocketDir, "the directory of "+field+" does not exist",
			"create it, owned by the provider's user or root with mode 0750, or run "+
				"systemd-tmpfiles --create; then restart the provider if it is running")
	}
	next := p.NextStep
	var st unix.Stat_t
	ownedByOther := unix.Lstat(filepath.Dir(path), &st) == nil && st.Uid != 0 && int(st.Uid) != os.Geteuid()
	if ownedByOther || errors.Is(err, unix.EACCES) {
		next = "if this is not the provider's user, " + runAsProvider + "; otherwise " + next
	}
	return newFailure(reasonSocketUnsafe, field+": "+p.Message(), next)
}
