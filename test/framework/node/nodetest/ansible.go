package nodetest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const ansibleGuide = "install/ansible.md"

// RunAnsible encrypts kubeadm hosts with the playbook of docs/install/ansible.md, which must first
// reject a modified archive. With several hosts, some API server must accept writes at all times.
func RunAnsible(t *testing.T, hosts int) {
	c, playbook := newAnsibleCluster(t, hosts)
	c.run("cp -r dist modified; echo >> $(echo modified/bao-kms-manager-*.tar.gz)")
	AssertContains(t, c.run("! "+playbook+" -e baokms_dist_dir=$PWD/modified"), "does not match SHA256SUMS")
	for _, h := range c.hosts {
		h.Run(t, "[ ! -e /usr/bin/bao-kms-provider ]")
	}

	c.installClient()
	c.runWithClient(func() { c.encryptWithPlaybook(playbook) })
	c.workstation.Run(t, c.clientCommand("verify"))
}

// RunKubespray follows docs/install/ansible.md on kubeadm hosts that have Kubespray's files, and
// repeats the play before and after an upgrade.
func RunKubespray(t *testing.T, hosts int) {
	c, playbook := newAnsibleCluster(t, hosts)
	first := c.hosts[0]

	// The play fails until the inventory has the settings, and then skips the remaining hosts.
	first.Run(t, "touch /etc/kubernetes/{kubelet.env,kubeadm-config.yaml}")
	AssertContains(t, c.run("! "+playbook+" -e baokms_kubespray=true"), "kubespray-vars.yaml")
	AssertContains(t, c.run("! "+playbook), ansibleGuide)
	c.run(c.readGuide(ansibleGuide, "kubespray-vars"))
	if got := countUnchangedHosts(c.run(playbook + " --check")); got != 0 {
		t.Errorf("check mode predicts no changes on %d hosts", got)
	}
	for _, h := range c.hosts {
		h.Run(t, "[ ! -e /etc/openbao-kms ]")
	}

	if len(c.hosts) > 1 {
		c.interruptInstallation()
	}
	c.encryptWithPlaybook(playbook)

	const describe = `pidof kube-apiserver bao-kms-provider
		find /etc/kubernetes /etc/openbao-kms /usr/bin/bao-kms-* -type f -printf '%p %C@\n' | sort`
	before := first.Run(t, describe)
	if got := countUnchangedHosts(c.run(playbook)); got != len(c.hosts) {
		t.Errorf("the second run reports no changes on %d hosts, want %d", got, len(c.hosts))
	}
	if after := first.Run(t, describe); after != before {
		t.Errorf("the second run changed cp-1 from\n%sto\n%s", before, after)
	}

	c.regenerateManifestFromInventory()
	first.createSecret(t, "upgraded")
	AssertEncryptedAndReadable(t, first.Node, "before", "upgraded")
	if got := countUnchangedHosts(c.run(playbook)); got != len(c.hosts) {
		t.Errorf("the run after the upgrade reports no changes on %d hosts, want %d", got, len(c.hosts))
	}
}

// newAnsibleCluster returns an unencrypted cluster that has the Secret "before", and the command
// that runs the playbook.
func newAnsibleCluster(t *testing.T, hosts int) (c *cluster, playbook string) {
	t.Helper()
	RequireRoot(t)
	c = newCluster(t, hosts)
	c.createControlPlane("")
	c.hosts[0].createSecret(t, "before")
	c.run(c.readGuide(quickStart, "extract", "init"))
	c.installAnsible()
	return c, strings.TrimSpace(c.readGuide(ansibleGuide, "playbook"))
}

func (c *cluster) encryptWithPlaybook(playbook string) {
	c.t.Helper()
	c.run(playbook)
	for _, h := range c.hosts {
		AssertEncryptedAndReadable(c.t, h.Node, "before")
		h.assertNoPlaintext(c.t, etcdDatabase)
	}
}

// interruptInstallation brings cp-1 to stage 1, and kills the installer on cp-2 while it holds the
// Lease and restarts the API server.
func (c *cluster) interruptInstallation() {
	c.t.Helper()
	const install = "bao-kms-manager install /var/lib/baokms-bundle.tar --ignore-owner"
	c.hosts[0].Run(c.t, install)
	c.hosts[1].Run(c.t, install+` &
		until grep -q encryption-provider-config /etc/kubernetes/manifests/kube-apiserver.yaml; do sleep 0.1; done
		kill -KILL $!`)
}

// installAnsible installs Ansible, deploy/ansible and the guide's inventory on the workstation.
func (c *cluster) installAnsible() {
	c.t.Helper()
	w := c.workstation
	if err := os.CopyFS(w.Path("/tmp/deploy/ansible"), os.DirFS(filepath.Join(w.BinDir, "../deploy/ansible"))); err != nil {
		c.t.Fatal(err)
	}
	writeNodeFile(c.t, w, "/tmp/inventory.ini", c.readGuide(ansibleGuide, "inventory", "kubespray-group"))
	w.Run(c.t, `cd ~/work
		mv /tmp/{deploy,inventory.ini} .
		ln -s /opt/ansible/bin/ansible* /usr/bin
		echo /opt/ansible | install -D /dev/stdin /usr/lib/python3/dist-packages/ansible.pth
		printf '%s\n' [defaults] interpreter_python=/usr/bin/python3 timeout=120 [connection] pipelining=true > ansible.cfg`)
}

// regenerateManifestFromInventory replaces kubeadm's API server settings on cp-1 with those of the
// inventory, as a Kubespray upgrade does, and restarts the API server.
func (c *cluster) regenerateManifestFromInventory() {
	c.t.Helper()
	writeNodeFile(c.t, c.workstation, "/tmp/settings.j2", `apiServer:
  extraArgs: {{ kube_kubeadm_apiserver_extra_args | dict2items(key_name='name') | to_json }}
  extraVolumes: {{ apiserver_extra_volumes | to_json }}
`)
	c.run("ansible -i inventory.ini cp-1 -m template -a 'src=/tmp/settings.j2 dest=/tmp/settings.yaml'")
	first := c.hosts[0]
	first.writeKubeadmConfig(c.t, first.Run(c.t, "cat /tmp/settings.yaml"))
	first.Run(c.t, `
		kubeadm init phase upload-config kubeadm --config /home/admin/kubeadm.yaml
		kubeadm init phase control-plane apiserver --config /home/admin/kubeadm.yaml`)
	c.powerCycle()
}

// countUnchangedHosts counts the hosts with changed=0 in the recap of a play.
func countUnchangedHosts(output string) int {
	return len(regexp.MustCompile(`(?m)^cp-\d +: ok=\d+ +changed=0 `).FindAllString(output, -1))
}
