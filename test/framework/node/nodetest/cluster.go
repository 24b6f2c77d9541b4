package nodetest

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/onsi/gomega"

	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework/node"
)

const (
	// A cluster starts with initialVersion and can be upgraded to upgradeVersion. The images of
	// both versions contain the same binaries.
	initialVersion = "v1.37.1"
	upgradeVersion = "v1.37.2"

	// ignoreHostChecks skips the kubeadm checks that depend on the host's kernel, size or speed, or
	// on CoreDNS.
	ignoreHostChecks = " --ignore-preflight-errors=SystemVerification,NumCPU,Swap,CreateJob," +
		"CoreDNSUnsupportedPlugins,CoreDNSMigration"

	etcdDatabase = "/var/lib/etcd/member/snap/db"
	etcdWAL      = "/var/lib/etcd/member/wal"

	waitForAPIServer = "until curl -fks https://127.0.0.1:6443/readyz; do sleep 0.5; done\n"
)

// cluster is a network of Debian machines: control-plane hosts, and a workstation that runs OpenBao
// and can log in to the hosts with SSH. Only the workstation has the release files.
type cluster struct {
	t           *testing.T
	workstation *node.Node
	hosts       []*host
}

// host is a control-plane machine with systemd, sshd, containerd, the kubelet and kubeadm.
type host struct {
	*node.Node
	name, address string
}

// newCluster boots a workstation and the hosts cp-1 to cp-SIZE. It does not run kubeadm.
func newCluster(t *testing.T, size int) *cluster {
	t.Helper()
	c := &cluster{t: t, workstation: BootDebian(t)}
	c.writeHostsFiles()
	CopyInstallFiles(t, c.workstation, t.TempDir())
	RunTestdataScript(t, c.workstation, "workstation")
	RunTestdataScript(t, c.workstation, "openbao")
	for number := 1; number <= size; number++ {
		c.addHost(number)
	}
	return c
}

// addHost boots the host cp-NUMBER. It does not run kubeadm.
func (c *cluster) addHost(number int) *host {
	c.t.Helper()
	h := &host{Node: BootDebian(c.t), name: fmt.Sprintf("cp-%d", number), address: fmt.Sprintf("10.88.1.%d", number)}
	c.hosts = append(c.hosts, h)
	c.writeHostsFiles()
	writeNodeFile(c.t, h.Node, "/etc/ssh/authorized_keys", c.workstation.Run(c.t, "cat ~/.ssh/id_ed25519.pub"))
	c.connect(h)
	h.Run(c.t, "source /opt/conf/kubeadm-host/setup.sh")
	h.importImages(c.t)
	return h
}

func (c *cluster) writeHostsFiles() {
	c.t.Helper()
	names := "127.0.0.1 localhost\n" + node.Address + " workstation openbao.example.net\n"
	for _, h := range c.hosts {
		names += fmt.Sprintf("%s %s api.example.net\n", h.address, h.name)
	}
	writeNodeFile(c.t, c.workstation, "/etc/hosts", names)
	for _, h := range c.hosts {
		writeNodeFile(c.t, h.Node, "/etc/hosts", names)
	}
}

// BootDebian boots a minimal Debian system with systemd and no network.
func BootDebian(t *testing.T) *node.Node {
	t.Helper()
	if _, err := exec.LookPath("dpkg"); err != nil {
		prereq.Missing(t, "dpkg was not found; run this test on a Debian-based host")
	}
	n := node.StartDebian(t)
	waitForSystemd(t, n)
	return n
}

func waitForSystemd(t *testing.T, n *node.Node) {
	t.Helper()
	poll.Eventually(t, func() error {
		if _, err := os.Stat(n.Path("/")); err != nil {
			return gomega.StopTrying("the init process exited")
		}
		_, err := os.Stat(n.Path("/opt/conf/debian.sh"))
		return err
	}).WithTimeout(node.OperationTimeout).Should(gomega.Succeed(), "waiting for the Debian root file system to be mounted")
	n.Run(t, "until systemctl --quiet is-active basic.target; do sleep 0.1; done")
}

func writeNodeFile(t *testing.T, n *node.Node, path, content string) {
	t.Helper()
	if err := os.WriteFile(n.Path(path), []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

// connect attaches a host to the workstation's bridge.
func (c *cluster) connect(h *host) {
	c.t.Helper()
	out, err := exec.CommandContext(c.t.Context(), "nsenter", "--target", fmt.Sprint(c.workstation.PID()), "--net",
		"ip", "link", "add", h.name, "up", "master", "lan", "type", "veth",
		"peer", "name", "eth0", "netns", fmt.Sprint(h.PID())).CombinedOutput()
	if err != nil {
		c.t.Fatalf("connecting %s: %v\n%s", h.name, err, out)
	}
	h.Run(c.t, `
		hostname `+h.name+`
		echo 1 | unshare --mount-proc tee /proc/sys/net/ipv4/ip_forward
		ip link set eth0 up
		ip addr add `+h.address+`/16 dev eth0
		ip route add default via `+node.Address)
}

// importImages imports the control-plane images under the names that kubeadm expects.
func (h *host) importImages(t *testing.T) {
	t.Helper()
	findNames := func(pattern string) []string {
		return strings.Fields(h.Run(t, fmt.Sprintf(`for version in %s %s; do
			kubeadm config images list --image-repository localhost --kubernetes-version $version
		done | sort -u | grep -E '%s'`, initialVersion, upgradeVersion, pattern)))
	}
	// The health check of `kubeadm upgrade` runs the pause image with -v and waits for it to exit.
	h.Import(t, node.Image{Names: append(findNames("pause"), "localhost/pause:1"), Binaries: []string{h.ToolPath("bin/busybox")},
		Entrypoint: []string{"busybox", "sh", "-c", `[ "$1" = -v ] || exec busybox sleep 2147483647`, "pause"}})
	h.Import(t, node.Image{Names: findNames("etcd|apiserver"),
		Binaries: []string{h.ServerPath("etcd"), h.ServerPath("kube-apiserver")}})
	h.Import(t, node.Image{Names: findNames("controller-manager|scheduler"),
		Binaries: []string{h.ServerPath("kube-controller-manager"), h.ServerPath("kube-scheduler")}})
}

// writeKubeadmConfig writes kubeadm.yaml in the administrator's home directory. settings is YAML
// that is appended to the ClusterConfiguration.
func (h *host) writeKubeadmConfig(t *testing.T, settings string) {
	t.Helper()
	base := h.Run(t, "cat /opt/conf/kubelet.yaml; echo ---; cat /opt/conf/kubeadm-host/kubeadm.yaml")
	writeNodeFile(t, h.Node, "/home/admin/kubeadm.yaml", base+settings)
}

// createControlPlane runs `kubeadm init` on the first host and joins the others.
func (c *cluster) createControlPlane(settings string) {
	c.t.Helper()
	first := c.hosts[0]
	first.writeKubeadmConfig(c.t, settings)
	first.Run(c.t, "kubeadm init --config /home/admin/kubeadm.yaml"+ignoreHostChecks)
	for _, h := range c.hosts[1:] {
		c.join(h)
	}
}

// join adds a host to the control plane.
func (c *cluster) join(h *host) {
	c.t.Helper()
	h.Run(c.t, c.createJoinCommand()+ignoreHostChecks+`
		ln -s admin.conf $KUBECONFIG
		`+waitForAPIServer)
}

func (c *cluster) createJoinCommand() string {
	c.t.Helper()
	return strings.TrimSpace(c.hosts[0].Run(c.t, `
		key=$(kubeadm certs certificate-key)
		kubeadm init phase upload-certs --upload-certs --certificate-key $key >&2
		kubeadm token create --print-join-command --certificate-key $key`))
}

// powerCycle kills all hosts and then boots them again. Only their disks survive.
func (c *cluster) powerCycle() {
	c.t.Helper()
	for _, h := range c.hosts {
		c.workstation.Run(c.t, "ip link delete "+h.name)
		h.Stop()
	}
	for _, h := range c.hosts {
		h.RestartDebian(c.t)
		waitForSystemd(c.t, h.Node)
		c.connect(h)
	}
	for _, h := range c.hosts {
		h.Run(c.t, waitForAPIServer)
	}
}

// upgrade runs `kubeadm upgrade` on every host, which regenerates the static pod manifests.
func (c *cluster) upgrade() {
	c.t.Helper()
	command := "kubeadm upgrade apply --yes " + upgradeVersion
	for _, h := range c.hosts {
		h.Run(c.t, command+" --etcd-upgrade=false"+ignoreHostChecks+`
			grep image:.*`+upgradeVersion+` /etc/kubernetes/manifests/kube-apiserver.yaml
			`+waitForAPIServer)
		command = "kubeadm upgrade node"
	}
}

// run runs a script in the administrator's directory on the workstation, and logs and returns its
// combined output.
func (c *cluster) run(script string) string {
	c.t.Helper()
	return RunScript(c.t, c.workstation, strings.TrimSpace(script), "export LC_ALL=C.UTF-8 BAO_TOKEN=$(< token); cd ~/work; exec 2>&1\n"+script)
}

// readGuide returns the marked blocks of a page in docs/. For a single host, it omits the lines
// that concern cp-2 and cp-3.
func (c *cluster) readGuide(page string, markers ...string) string {
	c.t.Helper()
	code := doctest.Code(c.t, c.workstation.ReadDoc(c.t, page), markers...)
	if len(c.hosts) == 1 {
		code = strings.NewReplacer(",cp-2,cp-3", "", " cp-2 cp-3", "").Replace(code)
		code = regexp.MustCompile(`(?m)^.*cp-[23].*\n`).ReplaceAllString(code, "")
	}
	return strings.ReplaceAll(code, "linux-amd64", "linux-"+runtime.GOARCH)
}

// canary is part of the value of every Secret that createSecret and the client create.
const canary = "planted-secret-value"

// createSecret creates a Secret that assertEncryptedAndReadable accepts.
func (h *host) createSecret(t *testing.T, name string) {
	t.Helper()
	h.Run(t, "kubectl --server https://"+h.name+":6443 create secret generic "+name+
		" --from-literal=word=hello --from-literal=canary="+canary)
}

// hasBytes reports whether the file at path, or any file below it, contains text.
func (h *host) hasBytes(t *testing.T, path, text string) bool {
	t.Helper()
	return h.Run(t, fmt.Sprintf("LC_ALL=C grep -rlF %q %s || [ $? = 1 ]", text, path)) != ""
}

// waitForBytes waits until etcd, which writes in batches, has written text to path.
func (h *host) waitForBytes(t *testing.T, path, text string) {
	t.Helper()
	poll.Until(t, text+" in "+path, func() bool { return h.hasBytes(t, path, text) })
}

// assertNoPlaintext searches the raw bytes of etcd's files at path.
func (h *host) assertNoPlaintext(t *testing.T, path string) {
	t.Helper()
	h.waitForBytes(t, path, encryptedPrefix)
	if h.hasBytes(t, path, canary) {
		t.Errorf("%s on %s contains a plaintext Secret", path, h.name)
	}
}
