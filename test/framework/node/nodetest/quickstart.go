package nodetest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

const (
	quickStart   = "quick-start.md"
	kubeadmGuide = "install/kubeadm.md"

	// maxCommands is the length of the quick start for three nodes.
	maxCommands = 8

	// existingSettings must survive the installation, an upgrade and the rollback.
	existingSettings = `apiServer:
  extraArgs: [{name: event-ttl, value: 2h}]
  extraVolumes: [{name: site, hostPath: /opt/conf, mountPath: /site, readOnly: true}]
`
)

// RunQuickStart runs the commands of docs/quick-start.md over SSH, with only the release
// files, while a client reads and writes Secrets. The cluster is then upgraded, restarted and
// rolled back.
func RunQuickStart(t *testing.T, hosts int) {
	RequireRoot(t)
	c := newCluster(t, hosts)
	c.createControlPlane(existingSettings)
	c.hosts[0].createSecret(t, "before")
	c.installClient()
	for _, h := range c.hosts {
		h.waitForBytes(t, etcdDatabase, canary)
	}

	c.runWithClient(c.followQuickStart)
	c.checkStatus()
	c.assertEncrypted("installed")
	if hosts == 1 { // other nodes would still be recovering during the upgrade
		c.testMissingKey()
	} else {
		c.testUnreachablePeer()
	}

	c.runWithClient(c.upgrade)
	c.assertEncrypted("upgraded")

	c.powerCycle()
	c.assertEncrypted("restarted")

	c.runWithClient(c.rollBack)
	c.workstation.Run(t, "kill -KILL $(pidof bao)")
	c.powerCycle()
	c.workstation.Run(t, c.clientCommand("verify"))
	c.assertSettings(false)
}

func (c *cluster) followQuickStart() {
	count := 0
	runCommands := func(commands string) {
		for command := range strings.Lines(commands) {
			count++
			c.run(command)
		}
	}
	runCommands(c.readGuide(quickStart, "verify-checksums", "extract", "init", "snapshot", "copy-binaries"))
	// Raft encrypts only the values, so the snapshot shows the storage path of the new key.
	c.run("tar -xzOf openbao-*.snap state.bin | grep -ac /policy/workload-a")
	count++
	c.runOnAllHosts(c.readGuide(quickStart, "install"), installationIsComplete)
	if count > maxCommands {
		c.t.Errorf("the quick start has %d commands, want at most %d", count, maxCommands)
	}
}

// checkStatus runs the quick start's last command on a node, because the workstation has no kubeconfig.
func (c *cluster) checkStatus() {
	command := strings.TrimSpace(c.readGuide(quickStart, "status"))
	output := c.run("ssh cp-1 sudo " + command + " --kubeconfig /etc/kubernetes/admin.conf")
	AssertContains(c.t, output, "healthy", "secrets: KMS v2 provider workload-a", "reached cp-1", "(optional)")
}

// testMissingKey hides the Transit mount from a finished installation. The provider and the API server
// keep working for a while, and the installer has nothing to change.
func (c *cluster) testMissingKey() {
	const move = "bao secrets move -address=https://openbao.example.net:8200 -ca-cert=ca.pem "
	c.run(move + "transit-kms moved")
	AssertContains(c.t, c.run("ssh cp-1 sudo kubectl baokms install || test $? = 4"), "not healthy", "transit.key")
	c.run(move + "moved transit-kms")
	AssertContains(c.t, c.run("ssh cp-1 sudo kubectl baokms install"), installationIsComplete)
}

// testUnreachablePeer blocks the connections from cp-1 to the API server of cp-3. The installer must
// name that peer, and leave its own API server unchanged.
func (c *cluster) testUnreachablePeer() {
	rule := "to " + c.hosts[2].address + " ipproto tcp dport 6443 unreachable"
	c.hosts[0].Run(c.t, "ip rule add "+rule)
	const describe = "pidof kube-apiserver; sha256sum /etc/kubernetes/{manifests,openbao-kms}/*"
	before := c.hosts[0].Run(c.t, describe)
	AssertContains(c.t, c.run("! ssh cp-1 sudo kubectl baokms install"), "kubectl delete node cp-3")
	if after := c.hosts[0].Run(c.t, describe); after != before {
		c.t.Fatalf("the installer changed cp-1 from\n%sto\n%s", before, after)
	}
	c.hosts[0].Run(c.t, "ip rule delete "+rule)
}

// runOnAllHosts runs a script that starts the installer on every host. Background jobs have no exit
// code, so each host must print the message.
func (c *cluster) runOnAllHosts(script, message string) {
	c.t.Helper()
	output := c.run(script)
	for _, h := range c.hosts {
		if !strings.Contains(output, message+" on "+h.name) {
			c.t.Fatalf("%s did not report %q", h.name, message)
		}
	}
}

func (c *cluster) rollBack() {
	var script string
	for _, h := range c.hosts {
		script += "ssh " + h.name + " sudo " + strings.TrimSpace(c.readGuide(kubeadmGuide, "rollback")) + " &\n"
	}
	c.runOnAllHosts(script+"wait", "The rollback is complete")
}

// assertEncrypted writes a Secret through each API server, and checks that all data is readable and
// that no etcd database contains plaintext.
func (c *cluster) assertEncrypted(step string) {
	c.t.Helper()
	for _, h := range c.hosts {
		name := step + "-" + h.name
		h.createSecret(c.t, name)
		AssertEncryptedAndReadable(c.t, h.Node, "before", name)
		h.assertNoPlaintext(c.t, etcdDatabase)
	}
	c.workstation.Run(c.t, c.clientCommand("verify"))
	c.assertSettings(true)
}

// assertSettings checks the API server settings in kubeadm's ConfigMap and in each manifest.
func (c *cluster) assertSettings(wantEncryption bool) {
	c.t.Helper()
	documents := []string{c.hosts[0].Run(c.t, "kubectl --namespace kube-system get configmap kubeadm-config -o jsonpath={.data}")}
	for _, h := range c.hosts {
		documents = append(documents, h.Run(c.t, "cat /etc/kubernetes/manifests/kube-apiserver.yaml"))
	}
	for _, document := range documents {
		AssertContains(c.t, document, "event-ttl", "/site")
		for _, setting := range []string{"encryption-provider-config", "/run/openbao-kms"} {
			if got := strings.Contains(document, setting); got != wantEncryption {
				c.t.Errorf("%s is present = %t, want %t:\n%s", setting, got, wantEncryption, document)
			}
		}
	}
}

// installClient copies testdata/client.py and its credentials to the workstation.
func (c *cluster) installClient() {
	c.t.Helper()
	script, err := testdata.ReadFile("testdata/client.py")
	if err != nil {
		c.t.Fatal(err)
	}
	writeNodeFile(c.t, c.workstation, "/tmp/client.py", string(script))
	c.workstation.Run(c.t, `cd /tmp
		ssh cp-1 sudo cat /etc/kubernetes/pki/ca.crt > ca.crt
		ssh cp-1 sudo cat /etc/kubernetes/admin.conf | sed -n 's/.*client-.*-data: //p' | base64 -d > client.pem`)
}

func (c *cluster) clientCommand(mode string) string {
	command := fmt.Sprintf("cd /tmp; python3 client.py %s %s", mode, canary)
	for _, h := range c.hosts {
		command += " " + h.name
	}
	return command
}

// runWithClient runs an operation under client traffic. With several hosts, some API server must
// accept writes at all times.
func (c *cluster) runWithClient(operation func()) {
	c.t.Helper()
	var output strings.Builder
	c.workstation.Run(c.t, "rm -f /tmp/stop")
	client := c.workstation.Command(c.t.Context(), "sh", "-c", c.clientCommand("run"))
	client.Stdout, client.Stderr = &output, &output
	if err := client.Start(); err != nil {
		c.t.Fatal(err)
	}
	operation()
	c.workstation.Run(c.t, "touch /tmp/stop")
	if err := client.Wait(); err != nil {
		c.t.Fatalf("the client failed: %v\n%s", err, &output)
	}
	var counts struct{ Writes, Reads, Outages int }
	if err := json.Unmarshal([]byte(output.String()), &counts); err != nil {
		c.t.Fatal(err)
	}
	c.t.Logf("client: %+v", counts)
	if len(c.hosts) > 1 && counts.Outages > 0 {
		c.t.Errorf("client: %+v, want no outage", counts)
	}
}
