package rewrite

import (
	"bufio"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

const (
	quota = 16 << 20
	// secretSize is small relative to the quota, because etcd needs contiguous pages for several
	// values at once, and the resulting fragmentation varies between runs.
	secretSize = 16 << 10
)

// etcdPod imitates the mirror pod of an etcd that kubeadm manages.
const etcdPod = `
apiVersion: v1
kind: Pod
metadata: {name: etcd-cp-1, namespace: kube-system, labels: {component: etcd, tier: control-plane}}
spec: {containers: [{name: etcd, image: etcd, command: [etcd, --quota-backend-bytes=%d]}]}
`

func (c *cluster) etcdStatus(t *testing.T) framework.EtcdStatus {
	t.Helper()
	status, err := c.etcd.Status(t.Context())
	must.Succeed(t, err)
	return status
}

// fillEtcd creates Secrets until the database has the given size. As in a real cluster, the order
// of their names differs from the order of their revisions.
func (c *cluster) fillEtcd(t *testing.T, size int64) {
	t.Helper()
	secrets := testenv.Client(t, c.api).CoreV1().Secrets("default")
	for i := 0; c.etcdStatus(t).Size < size; i++ {
		_, err := secrets.Create(t.Context(), &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, i)))},
			Data:       map[string][]byte{"value": make([]byte, secretSize)},
		}, metav1.CreateOptions{})
		must.Succeed(t, err)
		if i%10 == 0 {
			must.Succeed(t, c.etcd.Compact(t.Context())) // also commits the writes, so that the size includes them
		}
	}
}

// rotateKey makes the API server encrypt with a new key version.
func (c *cluster) rotateKey(t *testing.T) {
	t.Helper()
	version, err := c.bao.Rotate(t.Context(), c.bao.Key())
	must.Succeed(t, err)
	kmstest.WaitForActiveVersion(t, c.provider, version)
	c.restartAPIServer(t)
}

func (c *cluster) testRotationWithinQuota(t *testing.T) {
	c.fillEtcd(t, quota*60/100)
	c.rotateKey(t)

	c.rewrite(t, "--etcd-quota=10Mi", "secrets").AssertExit(t, 4, "did not start", "etcdctl defrag")
	c.assertStoredVersion(t, "secrets/", "1")

	c.apply(t, fmt.Sprintf(etcdPod, quota))
	c.rewriteWithCompaction(t, "secrets")
	c.assertStoredVersion(t, "secrets/", "2")
	status := c.etcdStatus(t)
	t.Logf("the database uses %d%% of its quota", status.Size*100/quota)
	if len(status.Errors) > 0 {
		t.Errorf("etcd reports %q", status.Errors)
	}
	c.assertEvidence(t, 0, "--socket", c.provider.Files.Socket)
}

// rewriteWithCompaction rewrites a resource, and compacts etcd only when the command pauses.
func (c *cluster) rewriteWithCompaction(t *testing.T, resource string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), testenv.Binaries(t).Manager, "rewrite", "--kubeconfig", c.kubectl.Kubeconfig(), resource)
	output, err := cmd.StdoutPipe()
	must.Succeed(t, err)
	cmd.Stderr = cmd.Stdout
	must.Succeed(t, cmd.Start())
	for lines, i := bufio.NewScanner(output), 0; lines.Scan(); i++ {
		t.Log(lines.Text())
		if strings.Contains(lines.Text(), "paused at") {
			// Like the API server's compactor, advance the revision first.
			c.runKubectl(t, "create", "configmap", fmt.Sprint(resource, i))
			must.Succeed(t, c.etcd.Compact(t.Context()))
		}
	}
	must.Succeed(t, cmd.Wait())
}

// The ClusterRoles still use version 1, so every patch is a write.
func (c *cluster) testNoSpaceAlarm(t *testing.T) {
	secrets := testenv.Client(t, c.api).CoreV1().Secrets("default")
	filler := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "filler"}, Data: map[string][]byte{"value": make([]byte, 256<<10)}}
	filler, err := secrets.Create(t.Context(), filler, metav1.CreateOptions{})
	for err == nil {
		filler.Data["value"][0]++
		filler, err = secrets.Update(t.Context(), filler, metav1.UpdateOptions{})
	}
	c.rewrite(t, "clusterroles").AssertExit(t, 4, "did not start")
	c.rewrite(t, "--skip-space-check", "clusterroles").AssertExit(t, 5, "stopped at 0 of", "NOSPACE", "etcdctl alarm disarm")
}

func (c *cluster) testAlarmRecovery(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", doctest.Code(t, kmstest.ReadFile(t, "../../../docs/rewrite.md"), "recover-nospace"))
	cmd.Env = []string{"ETCDCTL_ENDPOINTS=" + c.etcd.Endpoint(), "PATH=" + findOldestBinaries(t) + ":" + os.Getenv("PATH")}
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	c.rewriteWithCompaction(t, "clusterroles")
	c.assertStoredVersion(t, "clusterroles/", "2")
}
