package rewrite

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
)

// A starting API server may reject a request that it allows a moment later. The retry must send the
// same request.
func TestRewriteRetriesRejectionDuringStartup(t *testing.T) {
	attempts := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.URL.Path == "/readyz":
		case strings.HasSuffix(r.URL.Path, "/selfsubjectaccessreviews"):
			review, _ := io.ReadAll(r.Body)
			if attempts++; attempts == 1 || !bytes.Contains(review, []byte("secrets")) {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			_, _ = io.WriteString(w, `{"kind": "SelfSubjectAccessReview", "apiVersion": "authorization.k8s.io/v1", "status": {"allowed": true}}`)
		default:
			_, _ = io.WriteString(w, `{"kind": "ThingList", "apiVersion": "example.org/v1", "metadata": {}, "items": []}`)
		}
	}))
	defer server.Close()
	r, err := New(&rest.Config{Host: server.URL}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	secrets := schema.GroupVersionResource{Version: "v1", Resource: "secrets"}
	if _, err := r.ListObjects(t.Context(), secrets); err != nil {
		t.Error(err)
	}
}

// A deleted object counts as done, but a 404 for a resource that is not served counts as a
// rejection.
func TestRewriteDistinguishesDeletedObjectFromUnservedResource(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.URL.Path == "/readyz":
		case r.Method == http.MethodPost:
			_, _ = io.WriteString(w, `{"kind": "SelfSubjectAccessReview", "apiVersion": "authorization.k8s.io/v1", "status": {"allowed": true}}`)
		case strings.HasSuffix(r.URL.Path, "/things"):
			_, _ = io.WriteString(w, `{"kind": "ThingList", "apiVersion": "example.org/v1", "metadata": {}, "items": [
				{"metadata": {"name": "gone", "namespace": "a"}}, {"metadata": {"name": "there", "namespace": "a"}}]}`)
		case strings.HasSuffix(r.URL.Path, "/gone"):
			w.WriteHeader(http.StatusNotFound)
			_, _ = io.WriteString(w, `{"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "NotFound", "code": 404,
			"details": {"name": "gone", "kind": "things"}}`)
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	r, err := New(&rest.Config{Host: server.URL}, Options{OnProgress: func(_ Progress, rejection error) {
		if rejection != nil && !strings.HasPrefix(rejection.Error(), "a/there: ") {
			t.Error(rejection)
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	things := schema.GroupVersionResource{Group: "example.org", Version: "v1", Resource: "things"}
	inventory, err := r.ListObjects(t.Context(), things)
	if err != nil {
		t.Fatal(err)
	}
	p, err := r.Rewrite(t.Context(), inventory)
	want := Progress{Resource: things.GroupResource(), State: Patching, Total: 2, Done: 2, Rejected: 1, Superseded: 1}
	if err != nil || p != want {
		t.Errorf("Rewrite() = %+v, %v; want %+v", p, err, want)
	}
}

// A compaction between two pages expires the continue token. The response offers a new one.
func TestListObjectsContinuesAfterCompaction(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch token := r.URL.Query().Get("continue"); {
		case r.Method == http.MethodPost:
			_, _ = io.WriteString(w, `{"kind": "SelfSubjectAccessReview", "apiVersion": "authorization.k8s.io/v1", "status": {"allowed": true}}`)
		case token == "":
			_, _ = io.WriteString(w, `{"kind": "SecretList", "apiVersion": "v1", "metadata": {"continue": "old"},
				"items": [{"metadata": {"name": "a", "resourceVersion": "10"}}]}`)
		case token == "old":
			w.WriteHeader(http.StatusGone)
			_, _ = io.WriteString(w, `{"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "Expired", "code": 410,
				"metadata": {"continue": "new"}}`)
		default:
			_, _ = io.WriteString(w, `{"kind": "SecretList", "apiVersion": "v1", "items": [{"metadata": {"name": "b", "resourceVersion": "9"}}]}`)
		}
	}))
	defer server.Close()
	r, err := New(&rest.Config{Host: server.URL}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	inventory, err := r.ListObjects(t.Context(), schema.GroupVersionResource{Version: "v1", Resource: "secrets"})
	if err != nil {
		t.Fatal(err)
	}
	if inventory.Count() != 2 || inventory.objects[0].name != "b" {
		t.Errorf("listed %v, want b and a in revision order", inventory.objects)
	}
}
