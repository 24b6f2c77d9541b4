package rewrite

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
)

const sampleMetrics = `# TYPE apiserver_storage_size_bytes gauge
apiserver_storage_size_bytes{storage_cluster_id="etcd-0"} 6e+08
apiserver_storage_size_bytes{storage_cluster_id="etcd-1"} 1000
apiserver_resource_size_estimate_bytes{group="",resource="secrets"} 1e+08
apiserver_resource_size_estimate_bytes{group="",resource="configmaps"} 1e+08
apiserver_resource_size_estimate_bytes{group="",resource="pods"} -1
`

func TestCheckMigration(t *testing.T) {
	usage, err := parseUsage(strings.NewReader(sampleMetrics))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, resources string
		quota           int64
		want            error
	}{
		{"one resource fits", "secrets", 1e9, nil},
		{"sizes add up", "secrets configmaps", 1e9, ErrInsufficientSpace},
		{"failed estimate", "pods", 1e9, ErrInsufficientSpace},
		{"missing estimate", "nodes", 1e9, ErrInsufficientSpace},
		{"the whole database fits twice", "secrets pods nodes", 1.4e9, nil},
	} {
		var resources []metav1.GroupResource
		for name := range strings.FieldsSeq(c.resources) {
			resources = append(resources, metav1.GroupResource{Resource: name})
		}
		if err := usage.CheckMigration(resources, c.quota); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

func TestParseUsageRequiresDatabaseSize(t *testing.T) {
	if _, err := parseUsage(strings.NewReader("up 1\n")); !errors.Is(err, errNoSizeMetric) {
		t.Errorf("got %v, want %v", err, errNoSizeMetric)
	}
}

// The budget must hold even if compaction frees nothing and objects take four times their size.
func TestBudgetStopsBelowQuota(t *testing.T) {
	const objectSize = 1 << 20
	b, size := &budget{quota: DefaultQuota}, DefaultQuota/2
	for b.renew(size, objectSize) == nil {
		for b.hasRoomFor(objectSize) {
			b.spend(objectSize)
			size += 4 * objectSize
		}
		if size >= DefaultQuota {
			t.Fatalf("the database grew to %d bytes", size)
		}
	}
	if size < percentOf(DefaultQuota, startPercent) {
		t.Errorf("the rewrite stopped early, at %d bytes", size)
	}
}

// newRewriterWithSizes returns a Rewriter whose API server cycles through the database sizes of
// several etcd members. Zero stands for a member that does not respond.
func newRewriterWithSizes(t *testing.T, sizes ...int) *Rewriter {
	t.Helper()
	var scrapes atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/metrics" {
			return
		}
		if size := sizes[int(scrapes.Add(1)-1)%len(sizes)]; size > 0 {
			fmt.Fprintln(w, databaseSizeMetric, size)
		}
	}))
	t.Cleanup(server.Close)
	r, err := New(&rest.Config{Host: server.URL}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestMeasureDatabaseRetriesUnresponsiveMember(t *testing.T) {
	if size, err := newRewriterWithSizes(t, 0, 0, 500).MeasureDatabase(t.Context()); size != 500 || err != nil {
		t.Errorf("MeasureDatabase() = %d, %v; want 500", size, err)
	}
}

func TestMeasureDatabaseKeepsLargestMember(t *testing.T) {
	r := newRewriterWithSizes(t, 800, 100, 850)
	for _, want := range []int64{800, 800, 850} {
		if size, err := r.MeasureDatabase(t.Context()); size != want || err != nil {
			t.Errorf("MeasureDatabase() = %d, %v; want %d", size, err, want)
		}
	}
}
