// Package throughput rewrites a large number of Secrets, which saturates the CPU for several minutes.
package throughput

import (
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestRewriteThroughput logs the rewrite rate for 100,000 Secrets and the rate of plain updates as
// a baseline. It does not assert on either rate.
func TestRewriteThroughput(t *testing.T) {
	// The Secrets exceed the API server's default limit, above which it collects garbage continuously.
	t.Setenv("GOMEMLIMIT", "4GiB")
	c := kmstest.NewCluster(t)
	n := c.StartNode(kmstest.FastRotationConfig("1s"))
	config := testenv.RESTConfig(n.APIServer)
	config.QPS, config.ContentType = -1, runtime.ContentTypeProtobuf
	client, err := kubernetes.NewForConfig(config)
	must.Succeed(t, err)
	secrets := make([]*corev1.Secret, 100_000)
	kmstest.RunParallel(t, len(secrets), func(i int) (err error) {
		secrets[i], err = client.CoreV1().Secrets("default").Create(t.Context(), &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("secret-%d", i)}, Data: map[string][]byte{"value": make([]byte, 1000)},
		}, metav1.CreateOptions{})
		return err
	})
	measure := func(description string, n int, fn func()) {
		start := time.Now()
		fn()
		elapsed := time.Since(start)
		t.Logf("%s: %d in %.1f s, %.0f/s", description, n, elapsed.Seconds(), float64(n)/elapsed.Seconds())
	}
	c.RotateKey(2, n)
	sample := secrets[:len(secrets)/5]
	measure("plain updates", len(sample), func() {
		kmstest.RunParallel(t, len(sample), func(i int) error {
			_, err := client.CoreV1().Secrets("default").Update(t.Context(), sample[i], metav1.UpdateOptions{})
			return err
		})
	})
	c.RotateKey(3, n)
	measure("rewrite command", len(secrets), func() {
		kmstest.StartRewrite(t, testenv.Kubectl(t, n.APIServer, framework.User{}), "--rate=0", "secrets").AssertExit(t, 0,
			fmt.Sprintf(" %d rewritten, 0 rejected", len(secrets)))
	})
	if remaining := c.CountLiveObjects("secrets", 1) + c.CountLiveObjects("secrets", 2); remaining > 0 {
		t.Errorf("%d Secrets still need an older version", remaining)
	}
}
