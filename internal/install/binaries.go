package install

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/bundle"
)

var (
	// systemdPath lists the directories in which systemd looks for a program, in its order.
	systemdPath = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"}
	// binDirs lists the directories in which the binaries can be installed. The installer cannot rely
	// on PATH, which sudo replaces. /opt/bin is for systems with a read-only /usr.
	binDirs = append(slices.Clone(systemdPath), "/opt/bin")
)

// findProvider returns the provider's path. It refuses a node with different copies of a binary,
// because a shell, sudo and systemd may each choose another one.
func findProvider() (string, error) {
	for _, name := range []string{providerProgram, "bao-kms-manager", "kubectl-baokms"} {
		if err := checkCopies(findCopies(name, binDirs)); err != nil {
			return "", err
		}
	}
	// A static pod needs the binary only for checks, so it can be anywhere.
	self, _ := os.Executable()
	copies := findCopies(providerProgram, slices.Concat(binDirs, filepath.SplitList(os.Getenv("PATH")), []string{filepath.Dir(self)}))
	if len(copies) == 0 {
		return "", refuse("%s is not installed on this node; install its package or archive", providerProgram)
	}
	return copies[0], nil
}

// findCopies returns the executables with the given name in dirs.
func findCopies(name string, dirs []string) (paths []string) {
	for _, dir := range dirs {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			paths = append(paths, path)
		}
	}
	return paths
}

func checkCopies(paths []string) error {
	for _, path := range paths {
		if !hasSameContent(paths[0], path) {
			return refuse("%s and %s are different versions; remove the one that you do not want, and run the command again "+
				"(a package installs only to /usr/bin)", paths[0], path)
		}
	}
	return nil
}

// hasSameContent is false if a file cannot be read.
func hasSameContent(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	if errA != nil || errB != nil || infoA.Size() != infoB.Size() {
		return false
	}
	if os.SameFile(infoA, infoB) {
		return true
	}
	contentA, errA := os.ReadFile(a)
	contentB, errB := os.ReadFile(b)
	return errA == nil && errB == nil && bytes.Equal(contentA, contentB)
}

// checkProviderLocation refuses to run a service from a place such as a home directory, which the unit
// hides and which other users may be able to change.
func (i *installer) checkProviderLocation() error {
	if i.spec.Platform != bundle.StaticPod && !slices.Contains(binDirs, filepath.Dir(i.providerPath)) {
		return refuse("the service cannot run %s; install it in /usr/bin, or in /opt/bin if /usr is read-only", i.providerPath)
	}
	return nil
}

// resolveProgram returns the file that systemd would run for a unit's program, or "" if there is none.
func resolveProgram(program string) string {
	dirs := systemdPath
	if filepath.IsAbs(program) {
		dirs = []string{"/"}
	}
	if paths := findCopies(program, dirs); len(paths) > 0 {
		return paths[0]
	}
	return ""
}

// execStartPattern matches a unit's command up to the end of its program.
var execStartPattern = regexp.MustCompile(`(?m)^ExecStart=\S+`)

// replaceMissingProgram makes a unit run providerPath if the provider that it names does not exist. It
// omits a directory that systemd searches, so that the unit keeps working if a package replaces an archive.
func replaceMissingProgram(unit []byte, providerPath string, canRun func(program string) bool) []byte {
	replacement := providerPath
	if slices.Contains(systemdPath, filepath.Dir(providerPath)) {
		replacement = providerProgram
	}
	return execStartPattern.ReplaceAllFunc(unit, func(setting []byte) []byte {
		if program := findUnitProgram(setting); program == "" || canRun(program) {
			return setting
		}
		return []byte("ExecStart=" + replacement)
	})
}

// findUnitProgram returns the program of the last ExecStart setting, which overrides the others. It
// returns "" unless that is the provider, because the installer cannot know what a wrapper runs.
func findUnitProgram(unit []byte) string {
	settings := execStartPattern.FindAll(unit, -1)
	if len(settings) == 0 {
		return ""
	}
	program := strings.TrimPrefix(string(settings[len(settings)-1]), "ExecStart=")
	if program != providerProgram && (!filepath.IsAbs(program) || filepath.Base(program) != providerProgram) {
		return ""
	}
	return program
}

// readServiceProgram applies findUnitProgram to the unit and its drop-in files. It returns "" if there
// is no unit.
func (i *installer) readServiceProgram(ctx context.Context) string {
	unit, _ := exec.CommandContext(ctx, "systemctl", "cat", i.spec.Service).Output()
	return findUnitProgram(unit)
}

// usesOtherBinary reports whether the service runs, or would start, another binary than the checked one.
func (i *installer) usesOtherBinary(ctx context.Context) bool {
	if i.spec.Platform == bundle.StaticPod {
		return false
	}
	program := i.readServiceProgram(ctx)
	if program == "" {
		return false
	}
	if !hasSameContent(resolveProgram(program), i.providerPath) {
		return true
	}
	pid, _ := exec.CommandContext(ctx, "systemctl", "show", "--property=MainPID", "--value", i.spec.Service).Output()
	running := "/proc/" + string(bytes.TrimSpace(pid)) + "/exe"
	_, err := os.Stat(running)
	return err == nil && !hasSameContent(running, i.providerPath)
}
