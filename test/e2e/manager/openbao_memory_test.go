package manager

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/managertest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// BenchmarkOpenBaoControllerMemory reports the peak resident memory of a controller process with one
// three-voter cluster per iteration. `make bench-openbao` runs it with 50 clusters. The pods exist
// but do not run, so the result excludes the short-lived connections to OpenBao.
func BenchmarkOpenBaoControllerMemory(b *testing.B) {
	const voters = 3
	controller := startControllerProcess(b)
	managertest.CreateObject(b, newSecret("bao-seal", map[string][]byte{"2026": make([]byte, 32)}))
	for i := 0; b.Loop(); i++ {
		name := fmt.Sprint("cluster", i)
		for ordinal := range voters { // With existing volumes, all pods are created at once.
			managertest.CreateObject(b, newDataPVC(name, ordinal))
		}
		managertest.CreateObject(b, managertest.NewCluster(openbaoNamespace, name, nil))
	}
	poll.Eventually(b, func() (int, error) {
		pods := &corev1.PodList{}
		err := managertest.Env.Client.List(b.Context(), pods, client.InNamespace(openbaoNamespace))
		return len(pods.Items), err
	}).WithTimeout(10 * time.Minute).WithPolling(time.Second).Should(gomega.Equal(voters * b.N))
	time.Sleep(time.Minute) // Include a full resync interval in the measurement.

	managertest.ReportPeakMemory(b, controller.Pid())
	b.ReportMetric(0, "ns/op")
}

// startControllerProcess runs bao-kms-manager openbao and the Kubernetes StatefulSet controller.
func startControllerProcess(b *testing.B) *framework.Process {
	g := gomega.NewWithT(b)
	g.Expect(managertest.ApplyManifests("openbao-base/namespace.yaml", "openbao/role.yaml", "openbao/binding.yaml")).To(gomega.Succeed())
	statefulSets, err := managertest.Env.API.StartControllers(b.TempDir(), "statefulset-controller")
	g.Expect(err).NotTo(gomega.HaveOccurred())
	b.Cleanup(statefulSets.Kill)

	admin := testenv.Kubectl(b, managertest.Env.API, framework.User{Namespace: openbaoNamespace})
	token, err := admin.Run(b.Context(), "create", "token", "bao-kms-openbao")
	g.Expect(err).NotTo(gomega.HaveOccurred())
	account := testenv.Kubectl(b, managertest.Env.API, framework.User{Namespace: openbaoNamespace, Token: strings.TrimSpace(token)})
	controller, err := framework.Run(nil, testenv.Binaries(b).Manager, "openbao", "--kubeconfig="+account.Kubeconfig(),
		"--manager-image=bao-kms-manager", "--metrics-bind-address="+testenv.Address(b), "--health-probe-bind-address="+testenv.Address(b))
	g.Expect(err).NotTo(gomega.HaveOccurred())
	b.Cleanup(controller.Kill)
	return controller
}
