package manager

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/process"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework/managertest"
)

// The controller reports an OpenBao that stores the KMS keys of its host cluster. It continues to
// reconcile when it is not allowed to read node reports.
func TestOpenBaoCircularDependency(t *testing.T) {
	t.Parallel()
	const id = "9ac8b7e4-6b8c-2a6f-0d0f-5a3f5f3f6f6e"
	namespace := managertest.CreateObject(t, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: managertest.UniqueName(t, "keys")}}).Name
	managertest.CreateObject(t, managertest.NewCluster(namespace, "bao", managertest.Fields{"paused": true}))
	bao := &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "bao"}}
	managertest.MergePatchStatus(t, bao, `{"clusterID":"`+id+`"}`)

	var allowed atomic.Bool
	var rejected atomic.Int32
	rec := &managertest.RequestRecorder{Intercept: func(r *http.Request) *http.Response {
		if allowed.Load() || !strings.HasSuffix(r.URL.Path, "/kmsnodereports") {
			return nil
		}
		rejected.Add(1)
		return &http.Response{StatusCode: http.StatusForbidden, Request: r, Header: http.Header{"Content-Type": {"application/json"}},
			Body: io.NopCloser(strings.NewReader(`{"kind":"Status","apiVersion":"v1","status":"Failure","reason":"Forbidden","code":403}`))}
	}}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- openbaocluster.Run(ctx, rec.WrapConfig(managertest.Env.RESTConfig()),
			openbaocluster.Options{Namespaces: []string{namespace}, Options: process.Options{Logger: slog.New(slog.DiscardHandler)}})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("the controller returned an error: %v", err)
		}
	})
	// Patching an annotation triggers a reconciliation without waiting for the resync interval. The
	// patches are infrequent, because each one makes a concurrent status update fail with a conflict.
	waitForDegraded := func(want, detail string) {
		t.Helper()
		poll.Eventually(t, func(g gomega.Gomega) {
			touch := fmt.Appendf(nil, `{"metadata":{"annotations":{"reconcile-at":"%d"}}}`, time.Now().UnixNano())
			g.Expect(managertest.Env.Client.Patch(t.Context(), bao, client.RawPatch(types.MergePatchType, touch))).To(gomega.Succeed())
			current := meta.FindStatusCondition(bao.Status.Conditions, v1alpha1.ConditionDegraded)
			g.Expect(current).NotTo(gomega.BeNil())
			g.Expect(string(current.Status) + " " + current.Reason + " " + current.Message).To(gomega.And(gomega.HavePrefix(want),
				gomega.ContainSubstring(detail)))
		}).WithPolling(3 * time.Second).Should(gomega.Succeed())
	}

	f := managertest.NewFleet(t)
	status := f.HealthyStatus(1, 1)
	status.Report.OpenBaoClusterIDHash = identity.Hash(id)
	own := f.NodeName(1)
	f.WriteReport(own, status)
	f.WriteReport(f.NodeName(2), status) // This node belongs to another cluster.
	node := managertest.CreateObject(t, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: own}})
	managertest.MergePatch(t, managertest.EmptyReport(own, f.Provider),
		fmt.Sprintf(`{"metadata":{"ownerReferences":[{"apiVersion":"v1","kind":"Node","name":%q,"uid":%q}]}}`, own, node.UID))

	waitForDegraded("False AsExpected", "")
	managertest.Eventually(t, func(g gomega.Gomega) { g.Expect(rejected.Load()).To(gomega.BeNumerically(">", 0)) })
	allowed.Store(true)
	waitForDegraded("True CircularDependency", own)
	message := meta.FindStatusCondition(bao.Status.Conditions, v1alpha1.ConditionDegraded).Message
	if strings.Contains(message, f.NodeName(2)) {
		t.Errorf("Degraded message includes a node of another cluster: %s", message)
	}
	status.Report.OpenBaoClusterIDHash = identity.Hash("another")
	f.WriteReport(own, status)
	waitForDegraded("False AsExpected", "")
}
