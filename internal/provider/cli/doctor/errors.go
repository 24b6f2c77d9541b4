package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/files"
)

// Remedies for errors that do not provide their own.
const (
	reportBugAdvice = "report this as a bug"
	retryAdvice     = "run the command again; if it still fails, check the OpenBao log and network connectivity"
)

// failFromFault converts a connection or OpenBao error into a failed check whose reason is the
// error class.
func failFromFault(err error) report.Check {
	message, next := describeFault(err)
	return newFailure(string(fault.ClassOf(err)), message, next)
}

// describeFault returns the message and remedy of a *fault.Error, which contain no secrets. The
// text of any other error is omitted.
func describeFault(err error) (message, next string) {
	f := asFault(err)
	if f == nil {
		return fault.Unknown.Text(), reportBugAdvice
	}
	if message = f.Cause.Text(); f.Detail != "" {
		message += ": " + f.Detail
	}
	if f.HTTPStatus != 0 {
		message += fmt.Sprintf(" (HTTP %d)", f.HTTPStatus)
	}
	return message, cmp.Or(f.NextStep, retryAdvice)
}

func asFault(err error) *fault.Error {
	f, _ := errors.AsType[*fault.Error](err)
	return f
}

func isPermissionError(err error) bool { return errors.Is(err, fs.ErrPermission) }

// findForeignOwner returns the owner of a regular file if it is neither root nor the current user.
func findForeignOwner(path string) (owner string, foreign bool) {
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() {
		return "", false
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok || st.Uid == 0 || int(st.Uid) == os.Geteuid() {
		return "", false
	}
	return files.UserName(int(st.Uid)), true
}

func currentUser() string { return files.UserName(os.Geteuid()) }

// formatTime formats t as RFC 3339 in UTC.
func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// formatDuration formats d with a precision of seconds, minutes or days, depending on its size.
func formatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	switch d = d.Round(time.Second); {
	case d >= 2*day:
		return fmt.Sprintf("%d days", d/day)
	case d >= time.Hour:
		d = d.Round(time.Minute)
	}
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	return s
}
