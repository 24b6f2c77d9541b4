package manager

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"path"
	"sync"
	"testing"
	"time"

	"github.com/onsi/gomega"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/process"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/managertest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// openbaoNamespace is the namespace that config/openbao creates.
const openbaoNamespace = "baokms-openbao"

// clusterController runs the OpenBaoCluster controller with the RBAC permissions of config/openbao,
// together with the Kubernetes StatefulSet and volume controllers. No kubelet runs the pods. Tests
// that need a running OpenBao are in test/e2e/node.
type clusterController struct {
	managertest.RequestRecorder
	metrics string

	mu      sync.Mutex
	created []string // resources created for the cluster "ordered", in order
}

func startClusterController(t *testing.T) *clusterController {
	t.Helper()
	if err := managertest.ApplyManifests("openbao-base/namespace.yaml", "openbao/role.yaml", "openbao/binding.yaml",
		"openbao/controller-policy.yaml"); err != nil {
		t.Fatal(err)
	}
	controllers, err := managertest.Env.API.StartControllers(t.TempDir(), "statefulset-controller", "persistentvolume-binder-controller",
		"persistentvolumeclaim-protection-controller", "persistentvolume-protection-controller")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("last lines of the kube-controller-manager log:\n%s", framework.LastLines(controllers.Logs(), 20))
		}
		controllers.Kill()
	})
	f := &clusterController{metrics: testenv.Address(t)}
	f.Intercept = func(r *http.Request) *http.Response {
		f.recordCreate(r)
		return managertest.RejectWatchList(r)
	}
	user := rest.ImpersonationConfig{UserName: "system:serviceaccount:" + openbaoNamespace + ":bao-kms-openbao",
		Groups: []string{"system:serviceaccounts", "system:serviceaccounts:" + openbaoNamespace, "system:authenticated"}}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- openbaocluster.Run(ctx, f.WrapConfig(managertest.Env.ConfigFor(user)),
			openbaocluster.Options{Namespaces: []string{openbaoNamespace}, Image: "bao-kms-manager", Options: process.Options{
				Concurrency: 4, LeaseNamespace: openbaoNamespace, MetricsBindAddress: f.metrics, Logger: slog.New(slog.DiscardHandler),
				LeaseDuration: process.DefaultLeaseDuration, RenewDeadline: process.DefaultRenewDeadline,
				RetryPeriod: process.DefaultRetryPeriod}})
	}()
	t.Cleanup(func() {
		cancel()
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("the controller returned an error: %v", err)
			}
		case <-time.After(poll.Timeout):
			t.Error("the controller did not stop")
		}
	})
	return f
}

// recordCreate records create requests for the cluster "ordered". It searches the raw body, which
// may be JSON or protobuf.
func (f *clusterController) recordCreate(r *http.Request) {
	kind := path.Base(r.URL.Path)
	if r.Method != http.MethodPost || r.GetBody == nil || kind == "events" || kind == "token" {
		return
	}
	body, err := r.GetBody()
	if err != nil {
		return
	}
	text, err := io.ReadAll(body)
	if err == nil && bytes.Contains(text, []byte("ordered")) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.created = append(f.created, kind)
	}
}

func createCluster(t *testing.T, name string, change managertest.Fields) *v1alpha1.OpenBaoCluster {
	t.Helper()
	managertest.CreateObject(t, managertest.NewCluster(openbaoNamespace, name, change))
	return managertest.GetObject(t, &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{Namespace: openbaoNamespace, Name: name}})
}

// waitForCondition waits until a condition has the wanted status and reason, such as "False
// SecretMissing", and its message contains all details.
func waitForCondition(t *testing.T, c *v1alpha1.OpenBaoCluster, conditionType, want string, details ...string) {
	t.Helper()
	managertest.Eventually(t, func(g gomega.Gomega) {
		g.Expect(managertest.Env.Client.Get(t.Context(), client.ObjectKeyFromObject(c), c)).To(gomega.Succeed())
		current := meta.FindStatusCondition(c.Status.Conditions, conditionType)
		g.Expect(current).NotTo(gomega.BeNil())
		g.Expect(string(current.Status)+" "+current.Reason).To(gomega.Equal(want), "message: %s", current.Message)
		for _, detail := range details {
			g.Expect(current.Message).To(gomega.ContainSubstring(detail))
		}
	})
}

// listOwnedKinds returns the kinds of the objects that have the cluster's label.
func listOwnedKinds(t *testing.T, name string) []string {
	t.Helper()
	var all []string
	for kind, list := range map[string]client.ObjectList{
		"Secret": &corev1.SecretList{}, "ConfigMap": &corev1.ConfigMapList{}, "Service": &corev1.ServiceList{},
		"ServiceAccount":      &corev1.ServiceAccountList{},
		"PodDisruptionBudget": &policyv1.PodDisruptionBudgetList{}, "StatefulSet": &appsv1.StatefulSetList{}, "Pod": &corev1.PodList{},
	} {
		if err := managertest.Env.Client.List(t.Context(), list, client.InNamespace(openbaoNamespace),
			client.MatchingLabels{render.LabelCluster: name}); err != nil {
			t.Fatal(err)
		}
		if n := meta.LenList(list); n > 0 {
			all = append(all, kind)
		}
	}
	return all
}

func createOrUpdate[O client.Object](t *testing.T, o O) {
	t.Helper()
	err := managertest.Env.Client.Create(t.Context(), o.DeepCopyObject().(client.Object))
	if apierrors.IsAlreadyExists(err) {
		err = managertest.Env.Client.Update(t.Context(), o)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func newSecret(name string, data map[string][]byte) *corev1.Secret {
	return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: openbaoNamespace, Name: name}, Data: data}
}
