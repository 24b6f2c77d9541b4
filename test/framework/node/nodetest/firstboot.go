package nodetest

import (
	"strings"
	"testing"
)

// RunForeignBundle prepares a host with the bundle of another cluster, and gives kubeadm the settings
// that a join would read from the right one. The API server must not start. The host then recovers
// as docs/install/kubeadm.md describes.
func RunForeignBundle(t *testing.T) {
	RequireRoot(t)
	c := newCluster(t, 1)
	h := c.hosts[0]
	c.run(c.readGuide(quickStart, "extract", "init", "copy-binaries"))
	c.run(strings.ReplaceAll(c.readGuide(quickStart, "init"), "workload-a", "workload-b"))
	h.writeKubeadmConfig(t, c.workstation.Run(t, "tar -xOf ~/work/workload-a/cp-1.tar kubeadm-apiserver.yaml"))
	const kubeadmInit = "kubeadm init --config /home/admin/kubeadm.yaml" + ignoreHostChecks

	c.run("ssh cp-1 sudo kubectl baokms install - < workload-b/cp-1.tar")
	h.Run(t, kubeadmInit+` &
		until grep -s 'hostPath type check failed.*cluster-workload-a' /opt/log/kubelet.log; do
			if pidof kube-apiserver; then exit 1; fi
			sleep 0.5
		done
		kill $!`)

	// kubeadm empties etcd's directory before it stops an etcd that may still be starting.
	h.Run(t, `kubeadm reset --force
		rm -rf /var/lib/etcd
		kubectl baokms install --rollback --yes`)
	// Neither the rollback nor a refused bundle may leave a file that lets an API server start.
	AssertContains(t, c.run("ssh cp-1 sudo kubectl baokms install - < workload-a/cp-1.tar || test $? = 4"), "move the state directory away")
	h.Run(t, `if ls /etc/kubernetes/openbao-kms/cluster-*; then exit 1; fi
		rm -r /var/lib/{openbao-kms,baokms-install}
		touch /etc/kubernetes/openbao-kms/cluster-earlier`)
	c.run("ssh cp-1 sudo kubectl baokms install - < workload-a/cp-1.tar")
	h.Run(t, "test ! -e /etc/kubernetes/openbao-kms/cluster-earlier")
	h.Run(t, kubeadmInit)
	h.createSecret(t, h.name)
	AssertEncryptedAndReadable(t, h.Node, h.name)
}

// RunFirstBoot prepares each host before `kubeadm init` or `kubeadm join`, and searches all
// of etcd's files for plaintext. The bootstrap token is the first Secret that a cluster stores.
func RunFirstBoot(t *testing.T, hosts int) {
	RequireRoot(t)
	c := newCluster(t, hosts)
	c.run(c.readGuide(quickStart, "extract", "init", "copy-binaries"))
	for i, h := range c.hosts {
		c.run("scp workload-a/" + h.name + ".tar " + h.name + ":")
		prepare := strings.ReplaceAll(c.readGuide(kubeadmGuide, "prepare-node"), "cp-1", h.name)
		c.run("ssh " + h.name + " sudo " + prepare)
		if i > 0 {
			c.join(h)
			continue
		}
		h.writeKubeadmConfig(t, "")
		h.Run(t, "cd /home/admin\n"+strings.TrimSpace(c.readGuide(kubeadmGuide, "kubeadm-init"))+ignoreHostChecks)
	}

	tokens := strings.Fields(c.hosts[0].Run(t, `kubectl --namespace kube-system get secrets \
		--field-selector type=bootstrap.kubernetes.io/token \
		-o go-template='{{range .items}}{{index .data "token-secret" | base64decode}} {{end}}'`))
	if len(tokens) == 0 {
		t.Fatal("kubeadm created no bootstrap token")
	}
	for _, h := range c.hosts {
		h.createSecret(t, h.name)
		AssertEncryptedAndReadable(t, h.Node, "cp-1", h.name)
	}
	// A later ConfigMap shows that the search finds plaintext and that etcd has written the Secrets.
	const control = configMapCanary
	c.hosts[0].Run(t, "kubectl create configmap control --from-literal=word="+control)
	for _, h := range c.hosts {
		h.waitForBytes(t, etcdDatabase, control)
		h.waitForBytes(t, etcdWAL, control)
		for _, secret := range append(tokens, canary) {
			if h.hasBytes(t, "/var/lib/etcd", secret) {
				t.Errorf("etcd's data directory on %s contains %q", h.name, secret)
			}
		}
		AssertContains(t, c.run("ssh "+h.name+" sudo kubectl baokms install"), "Encryption verdict: pass")
	}
}
