package robustness

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"

	"github.com/baokms/baokms/internal/testutil/must"
)

const (
	// marker starts every value that the client writes.
	marker        = "planted-secret-value-"
	writeInterval = 250 * time.Millisecond
	// The client updates a few objects, and sometimes creates one. The others keep their old keys.
	updatedObjects = 3
	initialObjects = 6
	createEvery    = 41
)

// object identifies a Secret or a ConfigMap in the default namespace.
type object struct{ resource, name string }

func (o object) etcdKey() string {
	return etcdPrefix(o.resource) + metav1.NamespaceDefault + "/" + o.name
}

func (o object) String() string { return o.resource + "/" + o.name }

func (o object) write(ctx context.Context, client kubernetes.Interface, value string) error {
	meta, data := metav1.ObjectMeta{Name: o.name}, map[string]string{"value": value}
	var body any = &corev1.Secret{ObjectMeta: meta, StringData: data}
	if o.resource == configMaps {
		body = &corev1.ConfigMap{ObjectMeta: meta, Data: data}
	}
	api := client.CoreV1().RESTClient()
	err := api.Put().Namespace(metav1.NamespaceDefault).Resource(o.resource).Name(o.name).Body(body).MaxRetries(0).Do(ctx).Error()
	if apierrors.IsNotFound(err) {
		err = api.Post().Namespace(metav1.NamespaceDefault).Resource(o.resource).Body(body).MaxRetries(0).Do(ctx).Error()
	}
	return err
}

func (o object) read(ctx context.Context, client kubernetes.Interface) (string, error) {
	if o.resource == configMaps {
		configMap, err := client.CoreV1().ConfigMaps(metav1.NamespaceDefault).Get(ctx, o.name, metav1.GetOptions{})
		return configMap.Data["value"], err
	}
	secret, err := client.CoreV1().Secrets(metav1.NamespaceDefault).Get(ctx, o.name, metav1.GetOptions{})
	return string(secret.Data["value"]), err
}

// ledger records the client's writes.
type ledger struct {
	// acknowledged has the last value of each object that an API server has confirmed.
	acknowledged map[object]string
	// unconfirmed has the values of the failed writes, which can take effect at any later time.
	unconfirmed map[string]object
}

func (l ledger) clone() ledger { return ledger{maps.Clone(l.acknowledged), maps.Clone(l.unconfirmed)} }

func (l ledger) allows(o object, value string) bool {
	return value == l.acknowledged[o] || l.unconfirmed[value] == o
}

func (l ledger) listObjects() []object {
	return slices.SortedFunc(maps.Keys(l.acknowledged), func(a, b object) int { return strings.Compare(a.String(), b.String()) })
}

// writer is the cluster's client. It writes through each API server in turn.
type writer struct {
	// mu is held during each write, and guards the other fields.
	mu                  sync.Mutex
	ledger              ledger
	attempts, successes int
}

func (c *cluster) startWriter() *writer {
	c.t.Helper()
	w := &writer{ledger: ledger{map[object]string{}, map[string]object{}}}
	for number := range initialObjects {
		for _, resource := range resources {
			must.Succeed(c.t, w.write(c.t.Context(), c.hosts[0].client, object{resource, fmt.Sprint("object-", number)}))
		}
	}
	var group wait.Group
	turn := 0
	group.Start(func() {
		wait.UntilWithContext(c.t.Context(), func(ctx context.Context) {
			turn++
			number := turn / len(resources) % updatedObjects
			if turn%createEvery == 0 {
				number = turn
			}
			ctx, cancel := context.WithTimeout(ctx, requestTimeout)
			defer cancel()
			// The ledger has the outcome.
			_ = w.write(ctx, pick(c.listMembers(), turn/len(resources)).client, object{pick(resources, turn), fmt.Sprint("object-", number)})
		}, writeInterval)
	})
	c.t.Cleanup(group.Wait)
	return w
}

func (w *writer) write(ctx context.Context, client kubernetes.Interface, o object) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.attempts++
	value := fmt.Sprint(marker, w.attempts)
	if err := o.write(ctx, client, value); err != nil {
		w.ledger.unconfirmed[value] = o
		return err
	}
	w.ledger.acknowledged[o] = value
	w.successes++
	return nil
}

// whilePaused calls f between two writes.
func (w *writer) whilePaused(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}
