package managertest

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/util/sets"
	apirequest "k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/client-go/rest"
)

// RequestRecorder records the resource requests of a Kubernetes client.
type RequestRecorder struct {
	// Intercept returns a response to use instead of the API server's, or nil to forward the
	// request.
	Intercept func(*http.Request) *http.Response

	// Each request holds inFlight for reading until it is recorded, because a test can observe the
	// effect of a write before its response arrives.
	inFlight sync.RWMutex
	mu       sync.Mutex
	requests []APIRequest
}

// APIRequest contains the RBAC attributes and response status of a request.
type APIRequest struct {
	namespace, Group, Resource, Verb string
	Status                           int
	MetadataOnly                     bool
	fieldSelector                    string
}

// String returns "namespace group/resource verb".
func (e APIRequest) String() string {
	return strings.Trim(e.namespace+" "+e.Group+"/"+e.Resource+" "+e.Verb, " ")
}

// WrapConfig adds the recorder to the transport of c and returns c.
func (rec *RequestRecorder) WrapConfig(c *rest.Config) *rest.Config {
	c.Wrap(func(next http.RoundTripper) http.RoundTripper { return &recordingTransport{rec, next} })
	return c
}

type recordingTransport struct {
	*RequestRecorder
	next http.RoundTripper
}

var requestInfo = apirequest.RequestInfoFactory{APIPrefixes: sets.NewString("api", "apis"), GrouplessAPIPrefixes: sets.NewString("api")}

func (t *recordingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	t.inFlight.RLock()
	defer t.inFlight.RUnlock()
	var response *http.Response
	var err error
	if t.Intercept != nil {
		response = t.Intercept(r)
	}
	if response == nil {
		if response, err = t.next.RoundTrip(r); err != nil {
			return nil, err
		}
	}
	info, err := requestInfo.NewRequestInfo(r)
	if err != nil {
		return nil, err
	}
	if info.IsResourceRequest {
		resource := info.Resource
		if info.Subresource != "" {
			resource += "/" + info.Subresource
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.requests = append(t.requests, APIRequest{info.Namespace, info.APIGroup, resource, info.Verb, response.StatusCode,
			strings.Contains(r.Header.Get("Accept"), "as=PartialObjectMetadata"), r.URL.Query().Get("fieldSelector")})
	}
	return response, nil
}

// RecordedRequests waits for in-flight requests and returns all requests so far.
func (rec *RequestRecorder) RecordedRequests() []APIRequest {
	rec.inFlight.Lock()
	defer rec.inFlight.Unlock()
	return slices.Clone(rec.requests)
}

// RejectWatchList simulates an API server without streaming lists. Clients then fall back to list
// requests, which exercises their list permissions.
func RejectWatchList(r *http.Request) *http.Response {
	if r.URL.Query().Get("sendInitialEvents") == "" {
		return nil
	}
	body := `{"kind":"Status","apiVersion":"v1","status":"Failure","reason":"Invalid","code":422,"message":"sendInitialEvents is forbidden"}`
	return &http.Response{StatusCode: http.StatusUnprocessableEntity, Request: r, Body: io.NopCloser(strings.NewReader(body)),
		Header: http.Header{"Content-Type": {"application/json"}}}
}
