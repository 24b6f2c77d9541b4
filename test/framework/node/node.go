// Package node runs a single-node Kubernetes cluster for tests: kubelet, containerd, Services, DNS
// and a kubeadm control plane of static pods. It requires root, but not Docker, a registry or
// installed packages.
//
// The node runs in Linux namespaces under one init process and disappears when that process exits,
// even if the test is killed. It does not modify the host's files, network or settings. A killed
// test leaves empty cgroups, which the next run removes.
//
// The package is only for tests and demos. `make servers tools` provides the binaries.
package node

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/baokms/baokms/test/framework"
)

//go:embed conf
var conf embed.FS

// Address is the node's IP address, reachable from its processes and pods.
const Address = "10.88.0.1"

// OperationTimeout limits each script or wait on a node. A playbook for three nodes takes over ten minutes.
const OperationTimeout = 20 * time.Minute

// T is the subset of testing.TB that a node needs. The demo also implements it.
type T interface {
	Helper()
	// Context returns a context that is canceled before the cleanup functions run.
	Context() context.Context
	TempDir() string
	Cleanup(func())
	Logf(format string, args ...any)
	Errorf(format string, args ...any)
	Failed() bool
	// Fatal and Fatalf must not return.
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

// Node is a running node.
type Node struct {
	// LogDir is the host directory with the component logs. Container logs are under pods/.
	LogDir string
	// BinDir is the bin directory of the repository.
	BinDir string
	cmd    *exec.Cmd
	// stop permanently stops all processes on the node.
	stop func()
}

// Start starts a node and waits until its API server is ready. It fails without root. The node
// stops when the test ends; if the test failed, the last lines of each log are printed.
func Start(t T) *Node {
	t.Helper()
	n := boot(t, "node.sh", newCgroupName())
	n.Import(t, Image{Names: []string{"localhost/pause:1"}, Binaries: []string{n.ToolPath("bin/busybox")},
		Entrypoint: []string{"busybox", "sleep", "2147483647"}})
	const version = ":v1.37.2"
	n.Import(t, Image{Names: []string{"localhost/etcd" + version, "localhost/kube-apiserver" + version},
		Binaries: []string{n.ServerPath("etcd"), n.ServerPath("kube-apiserver")}})
	n.Import(t, Image{Names: []string{"localhost/kube-controller-manager" + version, "localhost/kube-scheduler" + version},
		Binaries: []string{n.ServerPath("kube-controller-manager"), n.ServerPath("kube-scheduler")}})
	// Write the manifests after importing the images, to avoid the kubelet's image pull backoff.
	n.Run(t, `
		kubeadm init phase etcd local --config /opt/conf/kubeadm.yaml
		kubeadm init phase control-plane all --config /opt/conf/kubeadm.yaml
		until curl -fks https://127.0.0.1:6443/readyz; do sleep 0.2; done # polling with kubectl uses too much CPU
		for object in node/node serviceaccount/default; do # kubectl cannot wait for two missing objects
			kubectl wait --for=create --timeout=2m $object
		done
		kubectl wait --for=condition=Ready --timeout=2m node/node
				kubectl create clusterrolebinding kubeadm:apiserver-kubelet-client \
			--clusterrole=system:kubelet-api-admin --user=kube-apiserver-kubelet-client
		kubectl label node/node node-role.kubernetes.io/control-plane=
		# Upload a configuration without an apiServer section, as in most clusters.
		sed '/^apiServer:/,/^#/{/^#/!d}' /opt/conf/kubeadm.yaml > /run/kubeadm.yaml
		kubeadm init phase upload-config all --config /run/kubeadm.yaml`)
	return n
}

// StartMachine starts a machine on the node's network. The machine is not part of the cluster and
// keeps running if the node stops.
func (n *Node) StartMachine(t T) *Node {
	t.Helper()
	m := boot(t, "node.sh", "")
	n.Connect(t, m)
	return m
}

// StartDebian boots a minimal Debian system with systemd and no network. It does not wait for
// systemd.
func StartDebian(t T) *Node {
	t.Helper()
	return boot(t, "debian.sh", newCgroupName())
}

// RestartDebian boots a stopped Debian system from its disk. It does not wait for systemd.
func (n *Node) RestartDebian(t T) {
	t.Helper()
	n.startInit(t, filepath.Dir(n.LogDir), "debian.sh", newCgroupName())
}

// Stop kills all processes on the node. Only its disk survives.
func (n *Node) Stop() { n.stop() }

// PID returns the host's process ID of the node's init process, which identifies its namespaces.
func (n *Node) PID() int { return n.cmd.Process.Pid }

// Connect moves machine m from its current network to the node's network.
func (n *Node) Connect(t T, m *Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), OperationTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "nsenter", "--target", fmt.Sprint(n.cmd.Process.Pid), "--net", "--", "sh", "-ec", fmt.Sprintf(`
		until [ -e /proc/%[1]d/root/opt/conf ]; do sleep 0.05; done # wait for the machine to boot
		nsenter --target %[1]d --net ip link delete eth0 2> /dev/null || true
		ip link add outside master cni0 type veth peer name eth0 netns %[1]d
		ip link set outside up`, m.cmd.Process.Pid)).CombinedOutput()
	if err != nil {
		t.Fatalf("connecting a machine: %v\n%s", err, out)
	}
	m.Run(t, `
		ip link set eth0 up
		ip addr add 10.88.200.1/16 dev eth0
		ip route add default via `+Address)
}

// boot runs a script from conf/ as the init process of a new node. An empty cgroup starts a machine
// without Kubernetes.
func boot(t T, initScript, cgroup string) *Node {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Fatal("a Kubernetes node requires root to create mounts, namespaces and cgroups")
	}
	RemoveStaleCgroups()
	paths, err := framework.FindBinaries()
	if err != nil {
		t.Fatal(err)
	}
	n := &Node{BinDir: filepath.Join(paths.Root, "bin")}
	for _, file := range []string{n.ToolPath("bin/busybox"), n.ServerPath("kube-apiserver"), n.ServerPath("kubelet")} {
		if _, err := os.Stat(file); err != nil {
			t.Fatalf("%v; run `make servers tools`", err)
		}
	}
	dir := t.TempDir()
	n.LogDir = filepath.Join(dir, "log")
	for _, d := range []string{"root", "log/pods", "log/containers"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.CopyFS(dir, conf); err != nil {
		t.Fatal(err)
	}
	n.startInit(t, dir, initScript, cgroup)
	t.Cleanup(func() {
		if t.Failed() {
			n.printLogs(t)
		}
	})
	return n
}

// ReadDoc returns the content of a file in the repository's docs directory.
func (n *Node) ReadDoc(t T, name string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(n.BinDir, "..", "docs", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// startInit starts the node's init process in new namespaces.
func (n *Node) startInit(t T, dir, initScript, cgroup string) {
	t.Helper()
	n.cmd = exec.Command("bash", filepath.Join(dir, "conf", initScript), dir, n.ToolPath(""), n.ServerPath(""), cgroup)
	log, err := os.Create(filepath.Join(n.LogDir, "node.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }()
	n.cmd.Stdout, n.cmd.Stderr = log, log
	n.cmd.SysProcAttr = &syscall.SysProcAttr{
		Setpgid: true,
		// Stop the node even if the test process is killed.
		Pdeathsig: syscall.SIGKILL,
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET |
			syscall.CLONE_NEWIPC | syscall.CLONE_NEWUTS,
	}
	started, stop, finished := make(chan error), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(finished)
		// The kernel sends Pdeathsig when the parent thread exits, so hold the thread until the
		// node stops.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := n.cmd.Start()
		started <- err
		if err == nil {
			<-stop
			_ = n.cmd.Process.Kill()
			_ = n.cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		t.Fatalf("starting the node: %v", err)
	}
	n.stop = sync.OnceFunc(func() {
		close(stop)
		<-finished
		if cgroup == "" {
			return
		}
		if err := removeCgroups(cgroup); err != nil {
			t.Errorf("removing the node's cgroups: %v", err)
		}
	})
	t.Cleanup(n.stop)
}

// ToolPath returns the path of a file unpacked by `make tools`.
func (n *Node) ToolPath(name string) string { return filepath.Join(n.BinDir, "tools", "node", name) }

// ServerPath returns the path of a binary provided by `make servers`.
func (n *Node) ServerPath(name string) string { return filepath.Join(n.BinDir, "servers", name) }

// Run runs a Bash script as root on the node and returns its standard output. The first failing
// command fails the test. kubectl has cluster-admin permissions.
func (n *Node) Run(t T, script string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), OperationTimeout)
	defer cancel()
	cmd := n.Command(ctx, "bash", "-euo", "pipefail", "-c", script)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("script failed on the node: %v\n%s\n%s%s", errors.Join(ctx.Err(), err), script, stdout.String(), stderr.String())
	}
	return stdout.String()
}

// PowerCycle simulates a power failure: it kills all processes on the node, which then reboots.
func (n *Node) PowerCycle(t T) {
	t.Helper()
	n.Run(t, "touch /power-cut; kill -KILL -1")
}

// Path returns the host path of a file on the node.
func (n *Node) Path(file string) string {
	return filepath.Join("/proc", fmt.Sprint(n.cmd.Process.Pid), "root", file)
}

// Import loads an image into the node's containerd.
func (n *Node) Import(t T, image Image) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), OperationTimeout)
	defer cancel()
	cmd := n.Command(ctx, "bash", "-c", `
		until ctr version >/dev/null 2>&1; do sleep 0.1; done
		ctr --namespace k8s.io images import -`)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	err = errors.Join(image.writeArchive(stdin), stdin.Close(), cmd.Wait())
	if err != nil {
		t.Fatalf("importing the image %s: %v\n%s", image.Names[0], err, out.String())
	}
}

// Command returns a command that runs as root in the node's namespaces.
func (n *Node) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", append([]string{
		"--target", fmt.Sprint(n.cmd.Process.Pid), "--mount", "--uts", "--ipc", "--net", "--pid", "--"}, args...)...)
	cmd.Env = append(os.Environ(), "HOME=/root", "TMPDIR=/tmp", "KUBECONFIG=/etc/kubernetes/super-admin.conf",
		"PATH=/opt/servers:/opt/tools/usr/bin:"+os.Getenv("PATH"))
	cmd.WaitDelay = 5 * time.Second
	return cmd
}

func (n *Node) printLogs(t T) {
	_ = filepath.WalkDir(n.LogDir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return nil
		}
		content, err := os.ReadFile(path)
		if err != nil || len(content) == 0 {
			return nil
		}
		lines := strings.Split(strings.TrimSpace(string(content)), "\n")
		name, _ := filepath.Rel(n.LogDir, path)
		t.Logf("%s:\n%s", name, strings.Join(lines[max(0, len(lines)-15):], "\n"))
		return nil
	})
}
