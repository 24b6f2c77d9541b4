package robustness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// machine is a Debian system with systemd.
type machine struct {
	*node.Node
	t             *testing.T
	transcript    *log.Logger
	name, address string
	// prologue precedes every script.
	prologue string
	// commands has the times of those in the transcript.
	commands []period
}

type period struct{ start, end time.Time }

func (p period) overlaps(other period) bool {
	return p.start.Before(other.end) && other.start.Before(p.end)
}

func bootMachine(t *testing.T, transcript *log.Logger, name, address string) *machine {
	t.Helper()
	m := &machine{Node: nodetest.BootDebian(t), t: t, transcript: transcript, name: name, address: address}
	m.mustRun("hostname " + name + "; echo 127.0.0.1 localhost > /etc/hosts; ln -s /opt/servers/kubectl /usr/bin")
	m.mustRun("ln -s bao-kms-manager /usr/bin/kubectl-baokms")
	for _, name := range []string{"bao-kms-provider", "bao-kms-manager"} {
		content, err := os.ReadFile(m.BinDir + "/" + name)
		must.Succeed(t, err)
		must.Succeed(t, os.WriteFile(m.Path("/usr/bin/"+name), content, 0o755))
	}
	return m
}

// result is the outcome of a script.
type result struct {
	// exitCode is negative if the script was killed.
	exitCode int
	// stdout is also part of output.
	stdout, output string
}

// execute runs a Bash script as root, and kills it when ctx is done. It is safe for concurrent use.
func (m *machine) execute(ctx context.Context, stdin []byte, script string) result {
	cmd := m.Command(ctx, "bash", "-euo", "pipefail", "-c", m.prologue+script)
	cmd.Env = []string{"HOME=/root", "PATH=/usr/sbin:/usr/bin:/opt/servers", "KUBECONFIG=/etc/kubernetes/admin.conf"}
	var stdout, stderr bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(stdin), &stdout, &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	err := cmd.Run()
	if cmd.ProcessState == nil {
		return result{exitCode: -1, output: err.Error()}
	}
	return result{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String() + stdout.String()}
}

// run is like execute, but adds the script and its result to the transcript. A machine runs one at a time.
func (m *machine) run(ctx context.Context, stdin []byte, script string) result {
	start := time.Now()
	r := m.execute(ctx, stdin, script)
	m.commands = append(m.commands, period{start, time.Now()})
	output := strings.TrimSuffix(strings.ReplaceAll("\n"+r.output, "\n", "\n    "), "\n    ")
	m.transcript.Printf("%s$ %s (exit code %d)%s", m.name, script, r.exitCode, output)
	return r
}

// mustRun runs a script that only prepares or damages the machine, and returns its standard output.
func (m *machine) mustRun(script string) string {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), stepTimeout)
	defer cancel()
	r := m.execute(ctx, nil, script)
	if r.exitCode != 0 {
		m.t.Fatalf("%s$ %s (exit code %d)\n%s", m.name, script, r.exitCode, r.output)
	}
	return r.stdout
}

func (m *machine) writeFile(path string, content []byte) {
	m.t.Helper()
	must.Succeed(m.t, errors.Join(os.MkdirAll(filepath.Dir(m.Path(path)), 0o755), os.WriteFile(m.Path(path), content, 0o644)))
}

// readFile returns nil if the file cannot be read.
func (m *machine) readFile(path string) []byte {
	content, _ := os.ReadFile(m.Path(path))
	return content
}

// serverEnvironment is a setting for the servers that are not under test. Dozens of them share the machine, and
// would otherwise spend much of its time on idle threads and garbage collection.
const serverEnvironment = "Environment=GOMAXPROCS=1 GOGC=400"

// startService starts or replaces a service that systemd restarts after any exit. settings holds lines of
// its Service section.
func (m *machine) startService(ctx context.Context, name string, command []string, settings ...string) error {
	unit := fmt.Sprintf("[Unit]\nStartLimitIntervalSec=0\n[Service]\nExecStart=%s\nRestart=always\nRestartSec=2\nKillSignal=SIGKILL\n"+
		"StandardOutput=append:/opt/log/%s.log\n%s\n", strings.Join(command, " "), name, strings.Join(settings, "\n"))
	r := m.execute(ctx, []byte(unit), "cat > /run/systemd/system/"+name+".service; systemctl daemon-reload; systemctl restart "+name)
	if r.exitCode != 0 {
		return fmt.Errorf("starting %s on %s: %s", name, m.name, r.output)
	}
	return nil
}

// dial connects from the machine's network namespace. address must contain an IP address.
func (m *machine) dial(ctx context.Context, network, address string) (net.Conn, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	original, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer original.Close()
	target, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", m.PID()))
	if err != nil {
		return nil, err
	}
	defer target.Close()
	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, network, address)
	return conn, errors.Join(err, unix.Setns(int(original.Fd()), unix.CLONE_NEWNET))
}

// saveLogs copies the logs of the machine's services to a new directory.
func (m *machine) saveLogs(dir string) error {
	m.execute(context.Background(), nil, "journalctl --no-pager --output short-precise --unit 'bao-kms-provider*' > /opt/log/provider.log")
	return os.CopyFS(dir, os.DirFS(m.LogDir))
}

func newTranscript(w io.Writer) *log.Logger { return log.New(w, "", log.Ltime|log.LUTC) }
