package openbao

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/baokms/baokms/internal/provider/problem"
)

// Options configures the connection to one OpenBao cluster.
type Options struct {
	// Addresses holds the URLs from openbao.address, already validated by package config. They must
	// all belong to the same cluster. Required.
	Addresses []string
	// CAFile is the absolute path of the PEM bundle of trusted CAs. System roots are not used.
	// Required for HTTPS.
	CAFile string
	// ServerName is the name to verify in the certificate of every server. If it is empty, each
	// server is verified under the host of its own address.
	ServerName string
	// ClientCertificate, if set, returns the certificate for a listener that requires one. It is
	// called for each new connection, possibly concurrently, except for a request that has its own
	// certificate. The connection presents the result even if there is an error, and reports the
	// error, which must be a *fault.Error, only if the listener refuses it.
	ClientCertificate func() (ClientCertificate, error)
	// Namespace is the OpenBao namespace for requests. Empty means the root namespace.
	Namespace string
	// AuthNamespace is the namespace for logins and token renewals. It defaults to Namespace.
	AuthNamespace string
	// Timeout is the time limit for one call, including retries. Required.
	Timeout time.Duration
	// MaxConns is the maximum number of idle connections per address, normally the sum of the
	// concurrency limits. Zero selects the net/http default.
	MaxConns int
	// Observer is notified of each completed request. Optional.
	Observer Observer
	// RequestIDs enables reporting OpenBao's request IDs to the observer, at the cost of decoding
	// each response a second time.
	RequestIDs bool
	// RoundTripper, if set, replaces the network in tests and benchmarks. It acts as a single
	// address, and CAFile and ServerName are ignored.
	RoundTripper http.RoundTripper
}

// Conn is a client for one OpenBao cluster with one or more addresses. It is safe for concurrent
// use.
type Conn struct {
	// base is the first configured address, with the path "/".
	base *url.URL
	// authNamespace applies to logins and renewals, and namespace to all other requests.
	namespace, authNamespace string
	timeout, hedgeDelay      time.Duration
	addresses                *addressPool
	dialer                   *dialer // nil if Options.RoundTripper is set
	observer                 Observer
	requestIDs               bool
	breaker                  *breaker
	// minIndex is the storage index that the active node last reported, or nil.
	minIndex atomic.Pointer[storageIndex]
	// checkToken is set by CheckLogins, or nil.
	checkToken func(context.Context, Server, Secret) error
}

// New loads the CA file and returns a Conn without contacting OpenBao. Errors name the invalid
// configuration field.
func New(o Options) (*Conn, error) {
	var urls []*url.URL
	for _, address := range o.Addresses {
		u, err := url.Parse(address)
		if err != nil {
			return nil, err
		}
		u.Path = "/" // otherwise JoinPath returns a relative path
		if urls = append(urls, u); u.Scheme != urls[0].Scheme {
			return nil, problem.New("", "openbao.address: HTTP and HTTPS addresses cannot be mixed", "use https")
		}
	}
	c := &Conn{
		base:          urls[0],
		namespace:     o.Namespace,
		authNamespace: cmp.Or(o.AuthNamespace, o.Namespace),
		timeout:       o.Timeout,
		hedgeDelay:    defaultHedgeDelay,
		observer:      o.Observer,
		requestIDs:    o.RequestIDs,
		breaker:       newBreaker(),
	}
	if o.RoundTripper != nil {
		c.addresses = &addressPool{targets: []*target{{host: c.base.Host, transport: o.RoundTripper}}, cancel: func() {}}
		return c, nil
	}
	var err error
	if c.dialer, err = newDialer(c.base.Scheme == "http", o); err != nil {
		return nil, err
	}
	c.addresses = newAddressPool(urls, c.dialer.newTarget)
	return c, nil
}

// Close stops DNS lookups and closes idle connections. It does not interrupt running requests.
func (c *Conn) Close() { c.addresses.close() }

// Endpoint is an immutable, precomputed method and URL of the OpenBao API.
type Endpoint struct {
	op     Operation
	method string
	url    *url.URL
}

// Endpoint returns the API endpoint for path, which is relative to /v1. Paths validated by package
// config need no escaping.
func (c *Conn) Endpoint(op Operation, method, path string) *Endpoint {
	return &Endpoint{op: op, method: method, url: c.base.JoinPath("v1", path)}
}

// Call sends a request with an optional body and returns the response body. The caller owns both
// buffers and must zero them if they are sensitive. The request is limited by the earlier of ctx's
// deadline and Options.Timeout.
//
// Every error is a *fault.Error that contains no URL and no text from OpenBao. If ctx is done, the
// error wraps the context error. If Options.Timeout expires, the cause is fault.TimedOut and no
// context error is wrapped. While the circuit breaker is open, Call returns fault.BreakerOpen
// without sending the request.
func (c *Conn) Call(ctx context.Context, e *Endpoint, token Secret, body []byte) ([]byte, error) {
	return c.CallGuarded(ctx, e, token, body, nil)
}

// CallGuarded is like Call, but passes every attempt through guard, which may be nil.
func (c *Conn) CallGuarded(ctx context.Context, e *Endpoint, token Secret, body []byte, guard Guard) ([]byte, error) {
	info := callInfo{op: e.op, callerCtx: ctx, timeout: c.timeout, start: time.Now()}
	requestCtx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return c.sendWithBreaker(requestCtx, cancel, info, message{endpoint: e, token: token, body: body, guard: guard})
}

// message is the address-independent content of a request.
type message struct {
	endpoint *Endpoint
	token    Secret
	// certificate is the optional TLS client certificate.
	certificate ClientCertificate
	body        []byte
	guard       Guard
	// minIndex is the oldest acceptable storage index of the response, or nil.
	minIndex *storageIndex
	// forward makes a standby forward the request even if it has reached minIndex.
	forward bool
}

// Header values shared by all requests. They must not be modified.
var userAgent, headerTrue, contentTypeJSON = []string{"bao-kms-provider"}, []string{"true"}, []string{"application/json"}

// newRequest builds the HTTP request that sends m to t.
func (c *Conn) newRequest(ctx context.Context, m message, t *target) *http.Request {
	r := &http.Request{
		Method: m.endpoint.method,
		URL:    m.endpoint.url,
		Host:   t.host,
		Proto:  "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: http.Header{"User-Agent": userAgent, "X-Vault-Request": headerTrue},
	}
	if !m.token.IsZero() {
		r.Header["X-Vault-Token"] = []string{m.token.Reveal()}
	}
	namespace := c.namespace
	if m.endpoint.op.grantsToken() {
		namespace = c.authNamespace
	}
	if namespace != "" {
		r.Header["X-Vault-Namespace"] = []string{namespace}
	}
	if m.minIndex != nil {
		// A standby that has not reached this index forwards the request to the active node.
		r.Header["X-Vault-Index"] = []string{m.minIndex.header}
		if m.forward {
			r.Header["X-Vault-Index"] = []string{m.minIndex.unreachableHeader()}
		}
		r.Header["X-Vault-Inconsistent"] = []string{"forward-active-node"}
	}
	if m.body != nil {
		r.Header["Content-Type"] = contentTypeJSON
		// GetBody is left nil so that net/http cannot resend the body.
		r.Body = &requestBody{remaining: m.body}
		r.ContentLength = int64(len(m.body))
	}
	return r.WithContext(ctx)
}
