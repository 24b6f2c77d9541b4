package doctor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/auth"
	"github.com/baokms/baokms/internal/provider/backend"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/files"
	"github.com/baokms/baokms/internal/provider/problem"
)

// Reason codes of config.valid and config.permissions.
const (
	reasonConfigMissing    = "config_missing"
	reasonConfigUnreadable = "config_unreadable"
	reasonConfigInvalid    = "config_invalid"
	reasonConfigUnsafe     = "config_unsafe"
	reasonAsRoot           = "running_as_root"
)

// maxReportedProblems limits the number of configuration problems in one message.
const maxReportedProblems = 3

// runAsProvider is the remedy when the command runs as the wrong user.
const runAsProvider = "run this command as the provider's user (runuser -u openbao-kms -- bao-kms-provider ...)"

// checkConfigValid validates the content of the configuration file, even if its permissions are
// unsafe, and creates the OpenBao client.
func checkConfigValid(_ context.Context, e *checkEnv) report.Check {
	inspection := config.Inspect(e.opts.ConfigPath, config.Getenv(e.opts.Getenv))
	if r := inspection.ContentErr; r != nil {
		if r.Err != nil {
			return diagnoseConfigReadError(r.Err, e.describeConfigPath())
		}
		return summarizeConfigProblems(r.Problems)
	}
	e.config = inspection.Config
	// openbao.tls reports any error from creating the client.
	if e.backend, e.backendErr = backend.Open(inspection.Config, backend.Options{}); e.backend != nil {
		e.readKey = e.readPinnedKey
	}
	return report.Check{}
}

// describeConfigPath names the source of the configuration path without revealing the path.
func (e *checkEnv) describeConfigPath() string {
	switch e.opts.ConfigPath {
	case config.DefaultPath:
		return "the default path"
	case e.opts.Getenv(config.EnvConfig):
		return "the path in $" + config.EnvConfig
	case e.opts.Getenv(config.EnvConfigPath):
		return "the path in $" + config.EnvConfigPath
	}
	return "the path in --config"
}

// diagnoseConfigReadError returns the result for a configuration file that could not be read.
func diagnoseConfigReadError(err error, pathSource string) report.Check {
	p := problem.FromError(err)
	switch {
	case p.Code == files.Missing:
		return newFailure(reasonConfigMissing, "no configuration file exists at "+pathSource, p.NextStep)
	case isPermissionError(err):
		return newSkipBlockedBy(configPermissions)
	}
	return newFailure(reasonConfigUnreadable, p.Message(), p.NextStep)
}

// summarizeConfigProblems reports the number of problems and the first few. A message with all of
// them would be unreadable, and the config command prints the full list.
func summarizeConfigProblems(all []config.Problem) report.Check {
	if len(all) == 1 {
		return newFailure(reasonConfigInvalid, formatConfigProblem(all[0]), all[0].Fix)
	}
	var first []string
	for _, p := range all[:min(len(all), maxReportedProblems)] {
		first = append(first, formatConfigProblem(p))
	}
	message := fmt.Sprintf("%d problems: %s", len(all), strings.Join(first, "; "))
	if more := len(all) - len(first); more > 0 {
		message += fmt.Sprintf("; and %d more", more)
	}
	return newFailure(reasonConfigInvalid, message,
		"run 'bao-kms-provider config' with the same --config to list every problem and its fix")
}

// formatConfigProblem formats a problem without its fix. The name of an unknown field is omitted
// because it could be a misplaced secret.
func formatConfigProblem(p config.Problem) string {
	if p.Unknown {
		return fmt.Sprintf("line %d: unknown field", p.Line)
	}
	p.Fix = ""
	return p.String()
}

// checkConfigPermissions checks the owner and mode of the configuration file and of the directories
// that contain the configuration, the CA bundle and the credentials.
func checkConfigPermissions(_ context.Context, e *checkEnv) report.Check {
	if f := e.checkConfigFile(); f.Result != "" {
		return f
	}
	if f := e.checkTrustedDirectories(); f.Result != "" {
		return f
	}
	if e.config != nil && os.Geteuid() == 0 && e.isProviderLikelyNonRoot() {
		return newWarning(reasonAsRoot,
			"this command ran as root, which bypasses file permissions, so access for the provider's user was not checked", runAsProvider)
	}
	return report.Check{}
}

// isProviderLikelyNonRoot reports whether the provider probably runs unprivileged: there is no
// state in a root-owned directory, and the socket group is not root. It returns false for cases
// that other checks report: a state directory owned by another user (registry.state) and an unknown
// group (socket.path).
func (e *checkEnv) isProviderLikelyNonRoot() bool {
	if !e.config.State.InMemory() {
		var st unix.Stat_t
		switch err := unix.Stat(filepath.Dir(e.config.State.Path), &st); {
		case err == nil && st.Uid != 0, e.detectState() != stateAbsent:
			return false
		}
	}
	gid, err := e.config.Server.SocketGroup.GID("server.socketGroup")
	return err == nil && gid != 0
}

// checkConfigFile checks the owner and mode of the configuration file.
func (e *checkEnv) checkConfigFile() report.Check {
	inspection := config.Inspect(e.opts.ConfigPath, config.Getenv(e.opts.Getenv))
	if inspection.FileErr == nil {
		return report.Check{}
	}
	var readErr error
	if inspection.ContentErr != nil {
		readErr = inspection.ContentErr.Err
	}
	switch {
	case isPermissionError(inspection.FileErr), isPermissionError(readErr):
		return newFailure(reasonConfigUnsafe, "the configuration file cannot be read by "+currentUser(), runAsProvider+
			"; if you already are, set the owner of the file and its directory to root, the group to "+
			"the provider's group, and the modes to 0640 and 0750")
	case readErr != nil:
		return newSkipBlockedBy(configValid) // There is no file to check.
	}
	p := problem.FromError(inspection.FileErr)
	message, next := p.Message(), p.NextStep
	if owner, foreign := findForeignOwner(e.opts.ConfigPath); foreign {
		message = "the configuration file is owned by " + owner + ", but must be owned by root or the current user (" + currentUser() + ")"
		next = runAsProvider + "; if you already are, change the owner of the file to root"
	}
	return newFailure(reasonConfigUnsafe, message, next)
}

// reasonDirectoryWritable means that other users can replace a trusted file.
const reasonDirectoryWritable = "directory_writable"

// trustedDirectory is a directory that contains the configuration, the CA bundle or credentials.
type trustedDirectory struct {
	path  string
	files []string // display names for messages
}

// trustedDirectories returns the distinct directories of the configuration file and of the files
// that it references. If the configuration is invalid, only its own directory is returned.
func (e *checkEnv) trustedDirectories() []trustedDirectory {
	dirs := []trustedDirectory{{filepath.Dir(e.opts.ConfigPath), []string{"the configuration file"}}}
	if e.config == nil {
		return dirs
	}
	add := func(file, path string) {
		dir := filepath.Dir(path)
		for i := range dirs {
			if dirs[i].path == dir {
				dirs[i].files = append(dirs[i].files, file)
				return
			}
		}
		dirs = append(dirs, trustedDirectory{dir, []string{file}})
	}
	add(fieldCA, e.config.OpenBao.CACertFile)
	for _, f := range auth.AllFiles(e.config) {
		add(f.Field, f.Path)
	}
	return dirs
}

// checkTrustedDirectories checks whether other users could replace the files that the provider
// reads. The serve command validates only the opened files, not their directories.
func (e *checkEnv) checkTrustedDirectories() report.Check {
	var findings []report.Check
	for _, d := range e.trustedDirectories() {
		if f := checkTrustedDirectory(d); f.Result != "" {
			findings = append(findings, f)
		}
	}
	if len(findings) == 0 {
		return report.Check{}
	}
	slices.SortStableFunc(findings, func(a, b report.Check) int { return b.Result.Severity() - a.Result.Severity() })
	worst := findings[0]
	for _, f := range findings[1:] {
		worst.Message += "; " + f.Message
		worst.NextStep += "; " + f.NextStep
	}
	worst.Message += ": a user who can replace these files controls which server and credentials the provider trusts"
	return worst
}

// checkTrustedDirectory checks one directory. If the directory is inaccessible, the checks of its
// files report the error.
func checkTrustedDirectory(d trustedDirectory) report.Check {
	var st unix.Stat_t
	if unix.Stat(d.path, &st) != nil {
		return report.Check{}
	}
	subject := "the directory of " + joinWithAnd(d.files)
	mode := st.Mode & 0o7777
	chmod := fmt.Sprintf("run chmod %04o on %s", mode&^0o022, subject)
	switch {
	case st.Uid != 0 && int(st.Uid) != os.Geteuid():
		return newFailure(reasonDirectoryWritable,
			subject+" is owned by "+files.UserName(int(st.Uid))+", who is neither root nor the current user",
			runAsProvider+"; if you already are, make root the owner of "+subject)
	case mode&unix.S_ISVTX != 0: // The sticky bit prevents users from replacing each other's files.
		return report.Check{}
	case mode&unix.S_IWOTH != 0:
		return newFailure(reasonDirectoryWritable, fmt.Sprintf("%s is world-writable (mode %04o)", subject, mode), chmod)
	case mode&unix.S_IWGRP != 0 && st.Gid != 0:
		return newWarning(reasonDirectoryWritable, fmt.Sprintf("%s is group-writable (mode %04o)", subject, mode), chmod)
	}
	return report.Check{}
}
