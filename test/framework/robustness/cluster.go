package robustness

import (
	"context"
	"crypto/sha256"
	_ "embed" // for the scripts
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

const (
	clusterName  = "workload-a"
	initialNodes = 3
	minNodes     = 2
	maxNodes     = 4

	openBaoAddress = node.Address
	etcdAddress    = "10.88.0.2"
	etcdURL        = "http://" + etcdAddress + ":2379"
	adminConfPath  = "/etc/kubernetes/super-admin.conf"
	requestTimeout = 3 * time.Second
)

//go:embed testdata/workstation.sh
var workstationScript string

// cluster is a control plane, and what its administrator knows about it. Unless a field says otherwise,
// only the test's goroutine uses it.
type cluster struct {
	t                *testing.T
	transcript       *log.Logger
	automaticRewrite bool
	// workstation is the administrator's machine. It also runs OpenBao, etcd and the controllers.
	workstation *machine
	etcd        *clientv3.Client
	// machines lists all that were booted, and hosts those that have not been removed.
	machines []*machine
	hosts    []*host
	// members lists the hosts that have joined. The client and the kubelets read it.
	members atomic.Pointer[[]*host]
	writer  *writer
	oracle  *oracle

	// current is the provider in the newest bundles, and monitored the one that the plan describes. They
	// differ during a key migration. The kubelets read monitored.
	current   instance
	monitored atomic.Pointer[instance]
	// unfinishedInit holds the arguments of an init command that has failed, and must be repeated.
	unfinishedInit []string
	// renewals counts those of the nodes' certificates.
	renewals int
	// unrevoked lists the removed nodes that can still log in.
	unrevoked []string
	// manifests lists the versions of plan.yaml, oldest first.
	manifests []string
	backups   backups
}

// instance is the number of a provider. Each key migration increments it.
type instance int

// suffix distinguishes the provider's files and service.
func (i instance) suffix() string {
	if i == 1 {
		return ""
	}
	return fmt.Sprintf("-%d", i)
}

// name is that of the provider, its Transit key, its plan and the directory of init.
func (i instance) name() string {
	if i == 1 {
		return clusterName
	}
	return fmt.Sprintf("%s-key%d", clusterName, i)
}

func (i instance) keyPath() string { return "transit-kms/keys/" + i.name() }

// selectProvider is a script prefix that makes the provider's commands use this instance.
func (i instance) selectProvider() string {
	return "export BAO_KMS_PROVIDER_CONFIG=/etc/openbao-kms" + i.suffix() + "/config.yaml; "
}

// startCluster returns an unencrypted cluster with a client, the manager, bundles and the first backups.
func startCluster(t *testing.T, transcript *log.Logger, automaticRewrite bool) *cluster {
	t.Helper()
	c := &cluster{t: t, transcript: transcript, automaticRewrite: automaticRewrite, current: 1}
	c.monitored.Store(new(c.current))
	c.startWorkstation()
	for number := 1; number <= initialNodes; number++ {
		c.join(c.bootHost(number), string(c.workstation.readFile(node.InstallDir+"/kubeadm.yaml")))
	}
	c.oracle = c.startOracle()
	for _, h := range c.hosts {
		h.mustRun("until curl -fks https://127.0.0.1:6443/readyz; do sleep 0.5; done")
	}
	c.hosts[0].mustRun("kubeadm init phase upload-config kubeadm --config /run/kubeadm.yaml")
	c.startControllers()
	c.writer = c.startWriter()
	if c.initializeInstance(t.Context(), c.current) != nil || c.backUpEtcd(t.Context(), Step{}) != nil {
		t.Fatal("cannot create the bundles and the first backups; see the transcript")
	}
	return c
}

func (c *cluster) startWorkstation() {
	c.t.Helper()
	w := bootMachine(c.t, c.transcript, "workstation", openBaoAddress)
	c.workstation, c.machines = w, append(c.machines, w)
	nodetest.CopyBinaries(c.t, w.Node, c.t.TempDir())
	w.prologue = "cd " + node.InstallDir + "; export BAO_ADDR=https://" + openBaoAddress + ":8200 BAO_CACERT=ca.pem BACKUPS=CHG-1043; "
	w.mustRun(workstationScript)
	must.Succeed(c.t, w.startService(c.t.Context(), "openbao",
		strings.Fields("/opt/servers/bao server -config="+node.InstallDir+"/openbao.hcl"), serverEnvironment))
	c.etcd = w.startEtcd(etcdAddress)
	token := w.mustRun(`until curl -ks $BAO_ADDR/v1/sys/health > /dev/null; do sleep 0.1; done
		bao operator init -recovery-shares=1 -recovery-threshold=1 -format=json | sed -n 's/.*"root_token": "\(.*\)".*/\1/p'`)
	w.prologue += "export BAO_TOKEN=" + strings.TrimSpace(token) + "; "
	c.waitForServers()
}

// waitForServers returns when OpenBao and etcd serve requests.
func (c *cluster) waitForServers() {
	c.t.Helper()
	c.workstation.mustRun("until curl -fks $BAO_ADDR/v1/sys/health && curl -fs " + etcdURL + "/health; do sleep 0.2; done")
}

// bootOnNetwork boots a machine and connects it to the workstation's bridge.
func (c *cluster) bootOnNetwork(name, address string) *machine {
	c.t.Helper()
	m := bootMachine(c.t, c.transcript, name, address)
	c.machines = append(c.machines, m)
	output, err := exec.CommandContext(c.t.Context(), "nsenter", "--target", strconv.Itoa(c.workstation.PID()), "--net",
		"ip", "link", "add", name, "up", "master", "lan", "type", "veth", "peer", "name", "eth0", "netns", strconv.Itoa(m.PID())).CombinedOutput()
	if err != nil {
		c.t.Fatalf("connecting %s: %v\n%s", name, err, output)
	}
	m.mustRun("ip link set eth0 up; ip addr add " + address + "/16 dev eth0; ip route add default via " + openBaoAddress)
	return m
}

// updateMembers publishes the hosts that have joined.
func (c *cluster) updateMembers() {
	c.t.Helper()
	c.members.Store(new(slices.DeleteFunc(slices.Clone(c.hosts), func(h *host) bool { return !h.hasJoined() })))
	c.writeHostsFiles()
}

func (c *cluster) listMembers() []*host {
	if members := c.members.Load(); members != nil {
		return *members
	}
	return nil
}

// writeHostsFiles makes the control plane's endpoint resolve to every member. Clients try them in turn.
func (c *cluster) writeHostsFiles() {
	c.t.Helper()
	names := "127.0.0.1 localhost\n"
	for _, h := range c.listMembers() {
		names += h.address + " " + h.name + " api.example.net\n"
	}
	c.workstation.writeFile("/etc/hosts", []byte(names))
	for _, h := range c.hosts {
		h.writeFile("/etc/hosts", []byte(names))
	}
}

// newClient returns an administrator's client for the API server at an IP address.
func (c *cluster) newClient(address string) kubernetes.Interface {
	c.t.Helper()
	config, err := clientcmd.RESTConfigFromKubeConfig(c.workstation.readFile(adminConfPath))
	must.Succeed(c.t, err)
	config.Host, config.ServerName, config.Dial, config.QPS = "https://"+address+":6443", "kubernetes", c.workstation.dial, -1
	config.NextProtos = []string{"http/1.1"} // A request that times out then closes its connection.
	client, err := kubernetes.NewForConfig(config)
	must.Succeed(c.t, err)
	return client
}

// tryAPIServers calls request with each member's client until it succeeds.
func (c *cluster) tryAPIServers(ctx context.Context, request func(context.Context, kubernetes.Interface) error) error {
	err := errors.New("the cluster has no API server")
	for _, h := range c.listMembers() {
		attemptCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		err = request(attemptCtx, h.client)
		if cancel(); err == nil {
			break
		}
	}
	return err
}

// newKubeconfig returns a kubeconfig for one of the manager's ServiceAccounts. boundTo may be nil.
func (c *cluster) newKubeconfig(
	ctx context.Context, client kubernetes.Interface, account string, boundTo *authenticationv1.BoundObjectReference,
) ([]byte, error) {
	token, err := client.CoreV1().ServiceAccounts(managerNamespace).CreateToken(ctx, account, &authenticationv1.TokenRequest{
		Spec: authenticationv1.TokenRequestSpec{BoundObjectRef: boundTo, ExpirationSeconds: new(int64(24 * 60 * 60))},
	}, metav1.CreateOptions{})
	if err != nil {
		return nil, err
	}
	config, err := clientcmd.Load(c.workstation.readFile(adminConfPath))
	if err != nil {
		return nil, err
	}
	current := config.Contexts[config.CurrentContext]
	user := config.AuthInfos[current.AuthInfo]
	user.ClientCertificateData, user.ClientKeyData, user.Token, current.Namespace = nil, nil, token.Status.Token, managerNamespace
	return clientcmd.Write(*config)
}

// startControllers installs the manager with its own permissions, and creates the plan.
func (c *cluster) startControllers() {
	c.t.Helper()
	w, ctx := c.workstation, c.t.Context()
	must.Succeed(c.t, os.CopyFS(w.Path(node.InstallDir+"/config"), os.DirFS(filepath.Join(w.BinDir, "..", "config"))))
	w.mustRun("kubectl apply --server-side -k config/default; kubectl wait --for=condition=Established crd --all")
	kubeconfig, err := c.newKubeconfig(ctx, c.hosts[0].client, "bao-kms-manager", nil)
	must.Succeed(c.t, err)
	w.writeFile("/run/manager.conf", kubeconfig)
	must.Succeed(c.t, w.startService(ctx, "manager", strings.Fields(
		"bao-kms-manager run --kubeconfig=/run/manager.conf --leader-elect=false --metrics-bind-address=0 --any-settle-time")))
	// The garbage collector deletes the report of a removed Node.
	must.Succeed(c.t, w.startService(ctx, "kube-controller-manager", strings.Fields("/opt/servers/kube-controller-manager --kubeconfig="+
		adminConfPath+" --leader-elect=false --secure-port=0 --controllers=garbage-collector-controller,storage-version-migrator-controller")))
	c.manifests = []string{c.renderPlan()}
	poll.Until(c.t, "the plan to be created", func() bool { return c.syncPlan(ctx) == nil })
}

// waitFor polls for at most timeout, and reports whether the condition was met.
func waitFor(ctx context.Context, timeout time.Duration, condition func() bool) bool {
	return wait.PollUntilContextTimeout(ctx, 200*time.Millisecond, timeout, true, func(context.Context) (bool, error) { return condition(), nil }) == nil
}

func digest(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }
