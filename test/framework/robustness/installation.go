package robustness

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/node"
)

// This file has the actions of the quick start, docs/install/maintain.md and docs/migrate-key.md.

// installCommand gives an API server time to restart on a busy machine.
const installCommand = "kubectl baokms install - --yes --timeout 45s"

const defaultCertDays = 1825

// timers makes the providers notice a change within seconds.
const timers = `
status: {probeInterval: 1s}
rotation: {activationDelay: 3s, requireStableObservationCount: 2}
`

func (i instance) initCommand() string {
	return "kubectl baokms init " + clusterName + " --dir " + i.name()
}

func (c *cluster) listHostNames() string {
	var names []string
	for _, h := range c.hosts {
		names = append(names, h.name)
	}
	return strings.Join(names, ",")
}

// initializeInstance creates the key and the bundles of a provider, and backs up OpenBao.
func (c *cluster) initializeInstance(ctx context.Context, i instance, flags ...string) error {
	first := i.initCommand() + " --address $BAO_ADDR --ca ca.pem --nodes " + c.listHostNames() + " " + strings.Join(flags, " ")
	if err := c.administer(ctx, first); err != nil {
		return err
	}
	path := node.InstallDir + "/" + i.name() + "/config.yaml"
	c.workstation.writeFile(path, append(c.workstation.readFile(path), timers...))
	c.current = i
	c.backUpOpenBao()
	return c.runInit(ctx, "")
}

// runInit runs init with more flags, after repeating the earlier runs that have failed.
func (c *cluster) runInit(ctx context.Context, flags string) error {
	if !slices.Contains(c.unfinishedInit, flags) {
		c.unfinishedInit = append(c.unfinishedInit, flags)
	}
	return c.finishInit(ctx).check()
}

// runInitFirst is like runInit, for flags that remove the cause of the earlier failures.
func (c *cluster) runInitFirst(ctx context.Context, flags string) error {
	c.unfinishedInit = slices.Insert(c.unfinishedInit, 0, flags)
	return c.finishInit(ctx).check()
}

// finishInit performs the unfinished runs of init, and returns the result of the last one that it has started.
func (c *cluster) finishInit(ctx context.Context) (last result) {
	for ; len(c.unfinishedInit) > 0; c.unfinishedInit = c.unfinishedInit[1:] {
		command := c.current.initCommand() + " " + c.unfinishedInit[0]
		if c.workstation.readFile(node.InstallDir+"/"+c.current.name()+"/private/client-ca-key.pem") == nil {
			command += " --recover-from saved.tar"
		}
		if last = c.workstation.run(ctx, nil, command); last.exitCode != 0 {
			return last
		}
		for _, h := range c.hosts {
			bundle := c.readBundle(c.current, h)
			if bundle != nil && (len(h.bundles) == 0 || !bytes.Equal(bundle, pick(h.bundles, 0))) {
				h.bundles = append(h.bundles, bundle)
			}
		}
	}
	return last
}

// readBundle returns nil if init has written no bundle for the host.
func (c *cluster) readBundle(i instance, h *host) []byte {
	return c.workstation.readFile(node.InstallDir + "/" + i.name() + "/" + h.name + ".tar")
}

// listEncryptedResources returns the client's resources that the newest bundles encrypt.
func (c *cluster) listEncryptedResources() []string {
	for _, h := range c.hosts {
		if len(h.bundles) > 0 && bytes.Contains(pick(h.bundles, 0), []byte("- "+configMaps+"\n")) {
			return resources
		}
	}
	return []string{secrets}
}

// selectBundle returns the bundle that a step passes to a host, or nil if there is none.
func (c *cluster) selectBundle(h *host, s Step) []byte {
	bundles := h.bundles
	if s.Slip == WrongNode {
		bundles = pick(c.hosts, s.Node+1).bundles
	}
	switch {
	case s.Slip == Outdated && len(bundles) > 1:
		return pick(bundles[:len(bundles)-1], s.Choice)
	case s.Slip == Outdated || len(bundles) == 0:
		return nil
	}
	return pick(bundles, 0)
}

func (c *cluster) install(ctx context.Context, s Step) error {
	h := pick(c.hosts, s.Node)
	bundle := c.selectBundle(h, s)
	if bundle == nil {
		return errImpossible
	}
	return h.run(ctx, bundle, installCommand).check()
}

func (c *cluster) installAll(ctx context.Context, s Step) error {
	err := errImpossible
	for _, answer := range c.runOnHosts(ctx, s, installCommand+" --wait") {
		if err = answer.check(); err != nil {
			break
		}
	}
	return err
}

// answer is the result of a command on a host. The host is nil for the workstation.
type answer struct {
	host *host
	result
}

// runOnHosts passes each host its bundle, and runs a command on all of them at once.
func (c *cluster) runOnHosts(ctx context.Context, s Step, command string) []answer {
	var answers []answer
	for _, h := range c.hosts {
		if c.selectBundle(h, s) != nil {
			answers = append(answers, answer{host: h})
		}
	}
	var group sync.WaitGroup
	for i, a := range answers {
		bundle := c.selectBundle(a.host, s)
		group.Go(func() { answers[i].result = a.host.run(ctx, bundle, command) })
	}
	group.Wait()
	return answers
}

func (c *cluster) addResource(ctx context.Context, _ Step) error {
	return c.runInit(ctx, "--resources "+configMaps)
}

// renewCertificates shortens cert-days by a day, because a renewal by age would take years. init renews a
// certificate that outlasts that setting in the same way, with the same key and CA.
func (c *cluster) renewCertificates(ctx context.Context, _ Step) error {
	path := node.InstallDir + "/" + c.current.name() + "/init.yaml"
	var settings map[string]any
	must.Succeed(c.t, yaml.Unmarshal(c.workstation.readFile(path), &settings))
	c.renewals++
	settings["cert-days"] = defaultCertDays - c.renewals
	c.workstation.writeFile(path, must.Value(yaml.Marshal(settings)))
	before := c.readBundle(c.current, c.hosts[0])
	err := c.runInit(ctx, "")
	if err == nil && bytes.Equal(before, c.readBundle(c.current, c.hosts[0])) {
		c.t.Fatal("init has not renewed the certificates; see the transcript")
	}
	return err
}

// replaceCA replaces every credential, as after the loss of the CA's key.
func (c *cluster) replaceCA(ctx context.Context, _ Step) error {
	if len(c.unfinishedInit) > 0 {
		return errImpossible
	}
	c.discardCA()
	return c.runInit(ctx, "")
}

// discardCA deletes the client CA's key. The next run of init then adds another CA.
func (c *cluster) discardCA() {
	c.t.Helper()
	c.workstation.mustRun(fmt.Sprintf("cp %[1]s/%[2]s.tar saved.tar; rm -rf %[1]s/private/{client-ca-key.pem,nodes}", c.current.name(), c.hosts[0].name))
}

func (c *cluster) removeOldCA(ctx context.Context, _ Step) error {
	return c.administer(ctx, c.current.initCommand()+" --remove other-CAs")
}

func (c *cluster) migrateKey(ctx context.Context, _ Step) error {
	// The guide starts from a finished installation.
	if c.current != *c.monitored.Load() || c.backups.hasLostVersions() || len(c.unfinishedInit) > 0 || !c.isInstalled(ctx) {
		return errImpossible
	}
	for _, h := range c.listMembers() {
		h.oldDisk = h.archive(diskFiles)
	}
	c.workstation.writeFile(node.InstallDir+"/current.yaml", c.listMembers()[0].readFile(encryptionConfigPath))
	return c.initializeInstance(ctx, c.current+1, "--migrate-from current.yaml")
}

// finishMigration stops the old provider and deletes its role, once the installer has reported completion on
// every node. Some administrators keep the provider's files.
func (c *cluster) finishMigration(ctx context.Context, s Step) error {
	old := *c.monitored.Load()
	if old == c.current {
		return errImpossible
	}
	if !c.isInstalled(ctx) {
		return refusedError{}
	}
	removeFiles := pick([]string{"; rm -rf /etc/openbao-kms%[1]s/* /var/lib/openbao-kms/state%[1]s/*", ""}, s.Choice)
	for _, h := range c.hosts {
		h.run(c.t.Context(), nil, fmt.Sprintf("systemctl disable --now bao-kms-provider%[1]s"+removeFiles, old.suffix()))
	}
	c.workstation.run(c.t.Context(), nil, "bao delete auth/cert-kms"+old.suffix()+"/certs/"+old.name())
	c.monitored.Store(new(c.current))
	c.manifests = append(c.manifests, c.renderPlan())
	if err := c.syncPlan(ctx); err != nil {
		return err
	}
	// A reporter that still uses the old socket would create its report again.
	for _, h := range c.listMembers() {
		c.workstation.run(ctx, nil, "kubectl wait --for create --timeout 20s kmsnodereport/"+c.current.name()+"."+h.name)
	}
	return c.administer(ctx, "kubectl get kmsnodereports -o name | grep -F /"+old.name()+". | xargs -r kubectl delete")
}

// admitNode boots a machine and creates its bundle.
func (c *cluster) admitNode(ctx context.Context, _ Step) error {
	if len(c.hosts) == maxNodes || len(c.hosts) > len(c.listMembers()) {
		return errImpossible
	}
	h := c.bootHost(len(c.machines) - 1) // The workstation and the oracle have no number.
	return c.runInit(ctx, "--nodes "+h.name)
}

// joinNode takes the API server's settings from the cluster, whether or not the node is prepared for them.
func (c *cluster) joinNode(ctx context.Context, _ Step) error {
	h := pick(c.hosts, 0)
	if h.hasJoined() {
		return errImpossible
	}
	var configuration string
	err := c.tryAPIServers(ctx, func(ctx context.Context, client kubernetes.Interface) error {
		configMap, err := client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, "kubeadm-config", metav1.GetOptions{})
		configuration = configMap.Data["ClusterConfiguration"]
		return err
	})
	if err != nil {
		return errImpossible
	}
	c.join(h, configuration)
	h.waitForAPIServer(ctx)
	return nil
}

// removeNode switches a machine off, and deletes its Node.
func (c *cluster) removeNode(ctx context.Context, s Step) error {
	if len(c.listMembers()) == minNodes {
		return errImpossible
	}
	h := pick(c.listMembers(), s.Node)
	h.stopKubelet()
	h.mustRun("systemctl stop kube-apiserver; systemctl stop reporter 'bao-kms-provider*' || true")
	c.hosts, c.unrevoked = slices.DeleteFunc(c.hosts, func(other *host) bool { return other == h }), append(c.unrevoked, h.name)
	c.updateMembers()
	return c.deleteNode(ctx, h.name)
}

// deleteNode also deletes the node's pod, which Kubernetes would do after a minute.
func (c *cluster) deleteNode(ctx context.Context, name string) error {
	return c.administer(ctx, "kubectl --namespace kube-system delete --ignore-not-found --force node/"+name+" pod/kube-apiserver-"+name)
}

func (c *cluster) revokeNode(ctx context.Context, _ Step) error {
	if len(c.unrevoked) == 0 {
		return errImpossible
	}
	names := strings.Join(c.unrevoked, ",")
	c.unrevoked = nil
	return c.administer(ctx, c.current.initCommand()+" --remove "+names)
}
