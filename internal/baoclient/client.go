// Package baoclient constructs the manager's OpenBao clients. No other package may construct or
// clone one, which test/architecture enforces.
//
// A client sends requests only to its configured address, does not retry them, and ignores the
// BAO_* and VAULT_* environment variables.
package baoclient

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/openbao/openbao/api/v2"
)

const tlsHandshakeTimeout = 5 * time.Second

// ErrRedirect is the error for a response with a 3xx status. A standby returns 307 for a request
// that it cannot forward to the leader, for example during an election. The caller must look up the
// leader again before it repeats the request.
var ErrRedirect = errors.New("the server returned a redirect, which is never followed; retry on the current leader")

// Options describes the connection to one OpenBao server.
type Options struct {
	// Address is an https URL, or an http URL if RootCAs is nil.
	Address string
	// The server's certificate must chain to RootCAs and be valid for ServerName, which defaults to
	// the host in Address.
	RootCAs    *x509.CertPool
	ServerName string
	// ClientCertificate is presented to a server that asks for one, if it is not nil.
	ClientCertificate *tls.Certificate
	// Proxy selects a proxy as in http.Transport. By default there is none.
	Proxy func(*http.Request) (*url.URL, error)
	// Dial replaces the default dialer if it is not nil.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Timeout limits each request except the transfer of a Raft snapshot. Zero means no limit.
	Timeout time.Duration
}

// New returns a client without credentials. The client keeps no idle connections, so it needs no
// cleanup. New returns an error if the address is invalid or its scheme does not match RootCAs.
func New(o Options) (*api.Client, error) {
	scheme := "https://"
	if o.RootCAs == nil {
		scheme = "http://"
	}
	// An address can come from a server's response, which must not be able to turn TLS off.
	if !strings.HasPrefix(o.Address, scheme) {
		return nil, fmt.Errorf("the OpenBao address %q does not start with %s; check the server's api_addr", o.Address, scheme)
	}
	transport := &http.Transport{
		Proxy:               o.Proxy,
		DialContext:         o.Dial,
		DisableKeepAlives:   true,
		TLSHandshakeTimeout: tlsHandshakeTimeout,
		TLSClientConfig:     &tls.Config{RootCAs: o.RootCAs, ServerName: o.ServerName, MinVersion: tls.VersionTLS12},
	}
	if o.ClientCertificate != nil {
		// The cert auth method's CAs are not among those that the listener advertises.
		transport.TLSClientConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return o.ClientCertificate, nil
		}
	}
	return api.NewClient(&api.Config{
		Address:            o.Address,
		Timeout:            o.Timeout,
		DisableEnvironment: true,
		HttpClient:         &http.Client{Transport: redirectRejecter{transport}},
	})
}

// redirectRejecter turns a redirect into an error before net/http or the api package can follow it
// with the request's credentials. Their own settings are insufficient: the api package treats an
// unfollowed redirect as a successful write, or as a read of a path that does not exist.
type redirectRejecter struct{ next http.RoundTripper }

func (r redirectRejecter) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := r.next.RoundTrip(request)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices && response.StatusCode < http.StatusBadRequest {
		_ = response.Body.Close()
		return nil, ErrRedirect
	}
	return response, err
}

// WithInlineAuth returns a client that logs in at loginPath, such as auth/jwt/login, as part of
// every request, so that OpenBao stores no token. It shares its timeout with client, and leaves the
// credentials of client unchanged.
//
// It replaces api.Client.WithInlineAuth, whose result takes its namespace and response wrapping
// from the environment.
func WithInlineAuth(client *api.Client, loginPath string, parameters map[string]string) (*api.Client, error) {
	inline := client.WithNamespace(client.Namespace()) // This copies the client and its headers.
	inline.ClearToken()
	inline.AddHeader(api.InlineAuthPathHeaderName, loginPath)
	for key, value := range parameters {
		parameter, err := json.Marshal(map[string]string{"key": key, "value": value})
		if err != nil {
			return nil, fmt.Errorf("encoding the login parameter %s: %w", key, err)
		}
		inline.AddHeader(api.InlineAuthParameterHeaderPrefix+key, base64.RawURLEncoding.EncodeToString(parameter))
	}
	return inline, nil
}
