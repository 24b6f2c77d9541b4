package nodetest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/baokms/baokms/test/framework/node"
)

const (
	maintenanceGuide = "install/maintain.md"

	installationIsComplete = "The installation is complete"
	// configMapCanary is the value of the ConfigMap "before".
	configMapCanary = "planted-configmap-value"
)

// RunLifecycle encrypts three hosts with the quick start, and then follows docs/install/maintain.md. It
// adds ConfigMaps, replaces a host, restores the backup from before the installation, and uninstalls.
func RunLifecycle(t *testing.T) {
	c, backup := newClusterWithBackup(t, 3)
	c.runWithClient(c.followQuickStart)
	c.assertRestartedServersRead(canary)

	c.runWithClient(c.addConfigMaps)
	c.assertRestartedServersRead(canary, configMapCanary)

	c.replaceLastHost()
	c.assertRestartedServersRead(canary, configMapCanary)

	c.restoreEtcd(backup)
	first := c.hosts[0]
	first.Run(t, "kubectl delete node cp-3")
	c.encryptRestoredPlaintext()
	c.assertRestartedServersRead(canary, configMapCanary)

	c.runWithClient(c.rollBack)
	c.deleteCredentials()
	c.workstation.Run(t, "kill -KILL $(pidof bao)")
	c.assertRestartedServersRead()
	c.assertSettings(false)
}

// RunRestore restores a backup from before the installation, first in place and then on a new machine.
func RunRestore(t *testing.T) {
	c, backup := newClusterWithBackup(t, 1)
	h := c.hosts[0]
	c.followQuickStart()
	c.restoreEtcd(backup)
	c.encryptRestoredPlaintext()
	c.assertRestartedServersRead(canary)

	h.Run(t, "cp -a /etc/kubernetes/pki /home/admin")
	keyLine := c.copyCredential(h)
	c.runAsRoot(h, c.readGuide(maintenanceGuide, "clean-node"))
	c.assertNoCredential(h, keyLine)
	h.Run(t, "cp -a /home/admin/pki /etc/kubernetes; rm -r /etc/kubernetes/openbao-kms\n"+c.formatRestoreCommand(h))
	c.run("ssh cp-1 sudo kubectl baokms install - < workload-a/cp-1.tar")
	h.writeKubeadmConfig(t, c.workstation.Run(t, "tar -xOf ~/work/workload-a/cp-1.tar kubeadm-apiserver.yaml")+
		"  - {name: site, hostPath: /opt/conf, mountPath: /site, readOnly: true}\n")
	h.Run(t, "kubeadm init --config /home/admin/kubeadm.yaml"+ignoreHostChecks+",DirAvailable--var-lib-etcd")
	c.runAsRoot(h, c.readGuide(maintenanceGuide, "allow-identity"))
	c.assertRestartedServersRead(canary)
}

// RunRepairs damages an encrypted host in several ways, and repairs each with the same command.
func RunRepairs(t *testing.T) {
	c, _ := newClusterWithBackup(t, 1)
	h := c.hosts[0]
	c.followQuickStart()
	c.run("cp workload-a/cp-1.tar older.tar")
	const install = "ssh cp-1 sudo kubectl baokms install --yes - < workload-a/cp-1.tar"

	// The runtime creates a directory in place of a mounted file when it restarts the API server.
	h.Run(t, `systemctl disable --now bao-kms-provider
		rm -r /etc/systemd/system/bao-kms-provider.service /etc/openbao-kms /etc/kubernetes/openbao-kms /var/lib/{openbao-kms,baokms-install}
		pkill -KILL -x kube-apiserver
		until [ -d /etc/kubernetes/openbao-kms/cluster-workload-a ]; do sleep 0.5; done`)
	AssertContains(t, c.run(install), installationIsComplete)
	c.assertRestartedServersRead(canary)

	// A running API server keeps its mounts, and logs no error about a directory that was only moved.
	h.Run(t, "mv /etc/kubernetes/openbao-kms /root/moved; rm -r /run/openbao-kms")
	restart := "kill " + strings.TrimSpace(h.Run(t, "pgrep -x kube-apiserver"))
	AssertContains(t, c.run(install+" || test $? = 4"), "/etc/kubernetes/openbao-kms and /run/openbao-kms", restart)
	h.Run(t, restart)
	AssertContains(t, c.run(install), installationIsComplete)
	c.assertRestartedServersRead(canary)

	// An edit must neither block a new bundle, nor be mistaken for its goal.
	h.Run(t, "echo '# an edit' >> /etc/kubernetes/openbao-kms/encryption-config.yaml")
	c.addConfigMaps()
	const describe = "sha256sum /etc/kubernetes/openbao-kms/* /var/lib/baokms-install/*"
	before := h.Run(t, describe)
	AssertContains(t, c.run("ssh cp-1 sudo kubectl baokms install --wait --yes - < older.tar || test $? = 4"), "configmaps", "--allow resource-removal")
	if after := h.Run(t, describe); after != before {
		t.Fatalf("an older bundle changed the node from\n%sto\n%s", before, after)
	}

	// The API server loses its flags, and writes plaintext.
	h.Run(t, `sed -i /--encryption-provider-config/d /etc/kubernetes/manifests/kube-apiserver.yaml
		while pgrep -f '^kube-apiserver .*--encryption-provider-config'; do pkill -KILL -x kube-apiserver; sleep 1; done
		until kubectl create secret generic unprotected --from-literal=canary=`+canary+`; do sleep 1; done`)
	AssertContains(t, c.run(install), installationIsComplete)
	c.assertRestartedServersRead(canary, configMapCanary)

	c.run(c.readGuide("install/init.md", "remove-resources"))
	AssertContains(t, c.run(strings.Replace(install, "--yes", "--yes --allow resource-removal", 1)), installationIsComplete)
	c.assertRestartedServersRead(canary)
	h.waitForBytes(t, etcdDatabase, configMapCanary)
}

// RunEarlyJoin joins a host to an encrypted cluster before it has a bundle, and then follows the guide.
func RunEarlyJoin(t *testing.T) {
	c, _ := newClusterWithBackup(t, 1)
	c.followQuickStart()
	added := c.addHost(4)
	// The kubelet waits for its own API server. Only a configuration file can shorten kubeadm's timeout.
	added.Run(t, "set -- "+c.createJoinCommand()+`
		cat > /home/admin/join.yaml <<-END
		apiVersion: kubeadm.k8s.io/v1beta4
		kind: JoinConfiguration
		discovery: {bootstrapToken: {apiServerEndpoint: "$3", token: "$5", caCertHashes: ["$7"]}}
		controlPlane: {certificateKey: "${10}"}
		timeouts: {tlsBootstrap: 20s}
		END
		if kubeadm join --config /home/admin/join.yaml`+ignoreHostChecks+` 2> /home/admin/error; then exit 1; fi
		grep 'TLS bootstrap' /home/admin/error
		ln -s admin.conf $KUBECONFIG`)

	AssertContains(t, c.run(c.readGuide(maintenanceGuide, "admit-node", "prepare-node")), installationIsComplete, "mark-control-plane")
	added.Run(t, "until kubectl get node cp-4; do sleep 1; done")
	c.runAsRoot(added, c.readGuide(maintenanceGuide, "finish-join"))
	AssertContains(t, added.Run(t, "kubectl get node cp-4 --output jsonpath={.spec.taints}"), "node-role.kubernetes.io/control-plane")
	if output := c.run(c.readGuide(maintenanceGuide, "verify-node")); strings.Contains(output, "Warning") {
		t.Errorf("the installer warns about the repaired node:\n%s", output)
	}
	c.assertRestartedServersRead(canary)
}

// newClusterWithBackup returns a cluster without encryption, and an etcd snapshot of it.
func newClusterWithBackup(t *testing.T, hosts int) (c *cluster, backup []byte) {
	RequireRoot(t)
	c = newCluster(t, hosts)
	c.createControlPlane(existingSettings)
	first := c.hosts[0]
	first.createSecret(t, "before")
	first.Run(t, "kubectl create configmap before --from-literal=canary="+configMapCanary+"; mkdir -p "+node.InstallDir)
	c.installClient()
	c.workstation.Run(t, "touch /tmp/acknowledged")
	BackUpEtcd(t, first.Node)
	backup, err := os.ReadFile(first.Path(node.InstallDir + "/backup.db"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(backup), canary) || !strings.Contains(string(backup), configMapCanary) {
		t.Fatal("the backup from before the installation lacks the plaintext")
	}
	return c, backup
}

// runAsRoot runs a script on a host with only sudo's PATH, and returns its combined output.
func (c *cluster) runAsRoot(h *host, script string) string {
	c.t.Helper()
	return c.run("ssh " + h.name + " sudo KUBECONFIG=/etc/kubernetes/admin.conf bash -e <<'END'\n" + script + "\nEND")
}

func (c *cluster) addConfigMaps() {
	c.run(c.readGuide("install/init.md", "add-resources"))
	c.runOnAllHosts(c.readGuide(maintenanceGuide, "install-bundles"), installationIsComplete)
}

// loginWithCopy logs in with the credential that copyCredential has saved.
const loginWithCopy = "bao login -no-store -address=https://openbao.example.net:8200 -ca-cert=ca.pem -method=cert -path=cert-kms " +
	"-client-cert=copy/client.pem -client-key=copy/client-key.pem > /dev/null"

// copyCredential saves a host's working credential on the workstation, and returns a line of its private key.
func (c *cluster) copyCredential(h *host) (keyLine string) {
	c.run("mkdir -p copy; tar -xf workload-a/" + h.name + ".tar -C copy; " + loginWithCopy)
	return strings.TrimSpace(c.workstation.Run(c.t, "sed -n 2p ~/work/copy/client-key.pem"))
}

func (c *cluster) assertNoCredential(h *host, keyLine string) {
	c.t.Helper()
	if h.hasBytes(c.t, "/etc /var/lib --exclude-dir=containerd", keyLine) || h.Run(c.t, "pidof bao-kms-provider || true") != "" {
		c.t.Errorf("%s still has its private key or its provider", h.name)
	}
}

// replaceLastHost replaces cp-3 with cp-4. The old credential must neither remain on cp-3 nor work.
func (c *cluster) replaceLastHost() {
	old := c.hosts[2]
	keyLine := c.copyCredential(old)
	c.runAsRoot(old, c.readGuide(maintenanceGuide, "clean-node"))
	c.assertNoCredential(old, keyLine)
	old.Stop()
	c.hosts = c.hosts[:2]
	c.runAsRoot(c.hosts[0], c.readGuide(maintenanceGuide, "delete-node"))
	c.run(c.readGuide(maintenanceGuide, "revoke-node") + "if " + loginWithCopy + "; then exit 1; fi")

	added := c.addHost(4)
	c.run(c.readGuide(maintenanceGuide, "admit-node", "prepare-node"))
	c.join(added)
	AssertContains(c.t, c.run(c.readGuide(maintenanceGuide, "verify-node")), installationIsComplete)
}

// deleteCredentials completes an uninstallation after the rollback.
func (c *cluster) deleteCredentials() {
	for _, h := range c.hosts {
		keyLine := c.copyCredential(h)
		c.runAsRoot(h, c.readGuide(maintenanceGuide, "delete-files"))
		c.assertNoCredential(h, keyLine)
	}
	c.run(c.readGuide(maintenanceGuide, "delete-role") + "if " + loginWithCopy + "; then exit 1; fi")
}

func (c *cluster) formatRestoreCommand(h *host) string {
	var members []string
	for _, member := range c.hosts {
		members = append(members, fmt.Sprintf("%s=https://%s:2380", member.name, member.address))
	}
	return fmt.Sprintf(`rm -rf /var/lib/etcd
		/opt/servers/etcdutl snapshot restore /home/admin/backup.db --data-dir /var/lib/etcd --bump-revision 1000000000 --mark-compacted \
			--name %s --initial-advertise-peer-urls https://%s:2380 --initial-cluster %s
		`, h.name, h.address, strings.Join(members, ","))
}

// restoreEtcd restores a backup from before the installation on all hosts, which makes its Secrets
// unreadable. It discards the client's record of later writes.
func (c *cluster) restoreEtcd(backup []byte) {
	for _, h := range c.hosts {
		writeNodeFile(c.t, h.Node, "/home/admin/backup.db", string(backup))
		h.Run(c.t, `mv /etc/kubernetes/manifests/*.yaml /home/admin
			while pgrep -f '^(etcd|kube-[a-z-]+) '; do pkill -KILL -f '^(etcd|kube-[a-z-]+) ' || true; sleep 0.5; done`)
	}
	for _, h := range c.hosts {
		h.Run(c.t, c.formatRestoreCommand(h)+"mv /home/admin/{etcd,kube-*}.yaml /etc/kubernetes/manifests; systemctl restart kubelet")
	}
	for _, h := range c.hosts {
		h.Run(c.t, "until { kubectl --server https://"+h.name+":6443 get secret before 2>&1 || true; } | grep 'no matching prefix'; do sleep 1; done")
	}
	c.workstation.Run(c.t, ": > /tmp/acknowledged")
}

// encryptRestoredPlaintext checks that the installer names the request and changes nothing without it.
func (c *cluster) encryptRestoredPlaintext() {
	first := c.hosts[0]
	command := strings.TrimSpace(c.readGuide(maintenanceGuide, "after-restore"))
	AssertContains(c.t, c.runAsRoot(first, command+" --wait || test $? = 4"), "secrets (", "--allow identity")
	first.Run(c.t, "if grep identity /etc/kubernetes/openbao-kms/encryption-config.yaml; then exit 1; fi")

	AssertContains(c.t, c.runAsRoot(first, c.readGuide(maintenanceGuide, "allow-identity")), installationIsComplete)
	for _, h := range c.hosts[1:] {
		AssertContains(c.t, c.runAsRoot(h, command), installationIsComplete)
	}
	c.assertSettings(true)
}

// assertRestartedServersRead restarts each API server, which empties its caches, and reads every Secret
// and ConfigMap through it. No etcd database may contain one of the secret values.
func (c *cluster) assertRestartedServersRead(secretValues ...string) {
	c.t.Helper()
	for _, h := range c.hosts {
		// A changed manifest avoids the kubelet's restart backoff.
		h.Run(c.t, `old=$(pidof kube-apiserver)
			sed -i "/^    restarted: /d; 0,/^  annotations:/s//&\n    restarted: '$EPOCHSECONDS'/" /etc/kubernetes/manifests/kube-apiserver.yaml
			sleep 2
			kill -KILL $old || true
			while kill -0 $old; do sleep 0.2; done
			`+waitForAPIServer)
		objects := h.Run(c.t, "kubectl --server https://"+h.name+":6443 get secrets,configmaps --all-namespaces --output json")
		if !strings.Contains(objects, configMapCanary) || !strings.Contains(objects, `"word": "aGVsbG8="`) {
			c.t.Errorf("%s does not return the Secret and the ConfigMap from before the installation", h.name)
		}
		for _, value := range secretValues {
			if h.hasBytes(c.t, etcdDatabase, value) {
				c.t.Errorf("etcd's database on %s contains %q", h.name, value)
			}
		}
	}
	c.workstation.Run(c.t, c.clientCommand("verify"))
}
