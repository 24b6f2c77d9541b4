//go:build e2e

package manager

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// BenchmarkOpenBaoControllerMemory reports the peak resident memory of a controller process with one
// three-voter cluster per iteration. `make bench-openbao` runs it with 50 clusters. The pods exist
// but do not run, so the result excludes the short-lived connections to OpenBao.
func BenchmarkOpenBaoControllerMemory(b *testing.B) {
	const voters = 3
	controller := startControllerProcess(b)
	createObject(b, newSecret("bao-seal", map[string][]byte{"2026": make([]byte, 32)}))
	for i := 0; b.Loop(); i++ {
		name := fmt.Sprint("cluster", i)
		for ordinal := range voters { // With existing volumes, all pods are created at once.
			createObject(b, newDataPVC(name, ordinal))
		}
		createObject(b, newCluster(openbaoNamespace, name, nil))
	}
	poll.Eventually(b, func() (int, error) {
		pods := &corev1.PodList{}
		err := env.client.List(b.Context(), pods, client.InNamespace(openbaoNamespace))
		return len(pods.Items), err
	}).WithTimeout(10 * time.Minute).WithPolling(time.Second).Should(gomega.Equal(voters * b.N))
	time.Sleep(time.Minute) // Include a full resync interval in the measurement.

	reportPeakMemory(b, controller.Pid())
	b.ReportMetric(0, "ns/op")
}

// reportPeakMemory reports the peak resident memory of a process.
func reportPeakMemory(b *testing.B, pid int) {
	g := gomega.NewWithT(b)
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	g.Expect(err).NotTo(gomega.HaveOccurred())
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kibibytes float64
	g.Expect(fmt.Sscan(peak, &kibibytes)).To(gomega.Equal(1))
	b.ReportMetric(kibibytes/1024, "peak-MiB")
}

// startControllerProcess runs bao-kms-manager openbao and the Kubernetes StatefulSet controller.
func startControllerProcess(b *testing.B) *framework.Process {
	g := gomega.NewWithT(b)
	g.Expect(applyManifests("openbao-base/namespace.yaml", "openbao/role.yaml", "openbao/binding.yaml")).To(gomega.Succeed())
	statefulSets, err := env.api.StartControllers(b.TempDir(), "statefulset-controller")
	g.Expect(err).NotTo(gomega.HaveOccurred())
	b.Cleanup(statefulSets.Kill)

	admin := testenv.Kubectl(b, env.api, framework.User{Namespace: openbaoNamespace})
	token, err := admin.Run(b.Context(), "create", "token", "bao-kms-openbao")
	g.Expect(err).NotTo(gomega.HaveOccurred())
	account := testenv.Kubectl(b, env.api, framework.User{Namespace: openbaoNamespace, Token: strings.TrimSpace(token)})
	controller, err := framework.Run(nil, testenv.Binaries(b).Manager, "openbao", "--kubeconfig="+account.Kubeconfig(),
		"--image=bao-kms-manager", "--metrics-bind-address="+testenv.Address(b), "--health-probe-bind-address="+testenv.Address(b))
	g.Expect(err).NotTo(gomega.HaveOccurred())
	b.Cleanup(controller.Kill)
	return controller
}
