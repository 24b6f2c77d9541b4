package openbao

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/baokms/baokms/internal/provider/files"
	"github.com/baokms/baokms/internal/provider/problem"
)

const (
	maxCAFileBytes = 1 << 20
	// idleTimeout is well below OpenBao's five-minute idle timeout, so that the client does not
	// reuse a connection that the server is closing.
	idleTimeout = 90 * time.Second
)

// portOf returns the port of u, or the default port of its scheme.
func portOf(u *url.URL) uint16 {
	if port, err := strconv.ParseUint(u.Port(), 10, 16); err == nil {
		return uint16(port)
	}
	if u.Scheme == "http" {
		return 80
	}
	return 443
}

// dialer creates connections to OpenBao. Dialing has its own timeout because net/http continues a
// dial after the request is canceled and pools the connection for later requests.
type dialer struct {
	timeout      time.Duration
	maxIdleConns int
	// serverName and loadCertificate are Options.ServerName and Options.ClientCertificate.
	serverName      string
	loadCertificate func() (ClientCertificate, error)
	// trust is nil for plain HTTP.
	trust *trustStore
}

// minDialTimeout is the minimum time allowed for dialing and the TLS handshake. It covers the
// kernel's SYN retransmissions after 1s and 3s.
const minDialTimeout = 5 * time.Second

func newDialer(plain bool, o Options) (*dialer, error) {
	d := &dialer{
		timeout: max(o.Timeout, minDialTimeout), maxIdleConns: o.MaxConns, serverName: o.ServerName, loadCertificate: o.ClientCertificate,
	}
	if plain {
		return d, nil
	}
	d.trust = &trustStore{file: o.CAFile, config: &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"http/1.1"},
	}}
	return d, d.trust.reloadFile()
}

// newTarget returns a target with an HTTP/1.1 transport for address.
//
// HTTP/2 is disabled because one stalled shared connection would fail every call until a ping
// detects it, whereas a stalled HTTP/1.1 connection affects one call. In BenchmarkProtocol on two
// cores, HTTP/2 also uses about twice the CPU (client plus server) for sequential calls, which are
// typical of an API server. With 32 concurrent callers it uses about 25% less CPU and the same
// wall-clock time.
func (d *dialer) newTarget(host string, address netip.AddrPort) *target {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	t := &http.Transport{
		Proxy:                  nil,
		Protocols:              protocols,
		MaxIdleConnsPerHost:    d.maxIdleConns,
		IdleConnTimeout:        idleTimeout,
		DisableCompression:     true,
		MaxResponseHeaderBytes: maxErrorBytes,
	}
	if d.trust == nil {
		t.DialContext = d.dialPlain(address)
	} else {
		t.DialTLSContext = d.dialPooled(host, address)
	}
	return &target{host: host, address: address, transport: t}
}

type dialFunc = func(context.Context, string, string) (net.Conn, error)

// dialPooled returns the dial function for the connection pool of one address. Its connections
// present a certificate only if Options.ClientCertificate is set.
func (d *dialer) dialPooled(host string, address netip.AddrPort) dialFunc {
	sessions := new(sessionCache)
	return func(ctx context.Context, _, _ string) (net.Conn, error) {
		offer := &certificateOffer{field: fieldListenerCert}
		if d.loadCertificate == nil {
			return d.dialTLS(ctx, host, address, offer, nil)
		}
		offer.certificate, offer.loadErr = d.loadCertificate()
		return d.dialTLS(ctx, host, address, offer, sessions)
	}
}

// dialTLS connects to address and performs the TLS handshake itself, so that dial and handshake
// errors can be distinguished. If sessions is nil, no TLS session is resumed.
func (d *dialer) dialTLS(
	ctx context.Context, host string, address netip.AddrPort, offer *certificateOffer, sessions *sessionCache,
) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", address.String())
	if err != nil {
		return nil, &dialError{err}
	}
	config, reloadErr := d.trust.currentConfig()
	config.ServerName = cmp.Or(d.serverName, certificateName(host))
	config.GetClientCertificate = offer.present
	if sessions != nil {
		config.ClientSessionCache = sessions.get(offer.certificate, config.RootCAs)
	}
	signer := &handshakeSigner{ctx: ctx}
	conn := tls.Client(raw, signer.configureTLS(config))
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		if signer.err != nil {
			return nil, signer.err
		}
		return nil, &handshakeError{err: offer.explain(err), reloadErr: reloadErr, hasServerName: d.serverName != ""}
	}
	return &alertConn{Conn: conn, offer: offer, firstRead: make(chan struct{})}, nil
}

// sessionCache lets new connections to one address resume a TLS session, which needs no signature.
// A burst of requests would otherwise queue for a slow private key, such as one in a TPM.
type sessionCache struct {
	// mu guards the fields below.
	mu       sync.Mutex
	leaf     string
	roots    *x509.CertPool
	sessions tls.ClientSessionCache
}

// get returns the sessions that were established with this certificate and these CAs. It discards
// all others, because a resumed session keeps the certificates of its first handshake.
func (c *sessionCache) get(certificate ClientCertificate, roots *x509.CertPool) tls.ClientSessionCache {
	c.mu.Lock()
	defer c.mu.Unlock()
	if leaf := certificate.leaf(); leaf != c.leaf || roots != c.roots {
		c.leaf, c.roots, c.sessions = leaf, roots, tls.NewLRUClientSessionCache(1)
	}
	return c.sessions
}

// certificateName returns the name under which a certificate lists the host of a URL: without the
// port, and without the brackets and zone of an IPv6 address.
func certificateName(host string) string {
	name, _, _ := strings.Cut((&url.URL{Host: host}).Hostname(), "%")
	return name
}

// alertWait limits how long a failed write waits for the server's alert. The read that it waits for
// normally fails at once, because the connection is broken.
const alertWait = time.Second

// alertConn reports why a server refused a connection after a TLS 1.3 handshake. The server sends an
// alert and closes the connection, so the first write may fail before the alert has been read.
// net/http would then report only the reset.
type alertConn struct {
	*tls.Conn
	offer *certificateOffer
	// firstRead is closed when the first Read returns. refusal is set before that, or never.
	firstRead chan struct{}
	refusal   *certificateError
}

// Read must not be called concurrently. net/http reads each connection in one goroutine.
func (c *alertConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	select {
	case <-c.firstRead:
	default:
		err = c.offer.explain(err)
		c.refusal, _ = errors.AsType[*certificateError](err)
		close(c.firstRead)
	}
	return n, err
}

func (c *alertConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if err == nil {
		return n, nil
	}
	select {
	case <-c.firstRead:
		if c.refusal != nil {
			return n, c.refusal
		}
	case <-time.After(alertWait):
	}
	return n, err
}

// dialPlain dials without TLS, for `serve --dev`. Package config allows this only for loopback
// addresses.
func (d *dialer) dialPlain(address netip.AddrPort) dialFunc {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		conn, err := (&net.Dialer{Timeout: d.timeout}).DialContext(ctx, network, address.String())
		if err != nil {
			return nil, &dialError{err}
		}
		return conn, nil
	}
}

// trustStore holds the CAs from openbao.caCertFile. The file is read for every new connection, so
// that the CA can be rotated without a restart.
type trustStore struct {
	file    string
	mu      sync.Mutex
	content []byte
	config  *tls.Config
}

// currentConfig returns a copy of the TLS configuration for a new connection. If the file cannot be
// loaded, it returns the last valid configuration together with the error.
func (t *trustStore) currentConfig() (config *tls.Config, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	err = t.reloadFile()
	return t.config.Clone(), err
}

// reloadFile updates the trusted CAs if the file has changed and is valid.
func (t *trustStore) reloadFile() error {
	content, err := files.Read(t.file, files.Rule{
		Description:   "the file in openbao.caCertFile",
		Forbid:        files.PublicReadOnly,
		MaxSize:       maxCAFileBytes,
		MissingRemedy: "write the PEM certificate of OpenBao's CA to that path, or correct the field",
	})
	if err != nil || t.content != nil && bytes.Equal(content, t.content) {
		return err
	}
	roots, err := parseRoots(content)
	if err != nil {
		return err
	}
	t.content, t.config.RootCAs = content, roots
	return nil
}

// parseRoots parses a PEM bundle, which must contain only certificates.
func parseRoots(rest []byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	for n := 1; ; n++ {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		switch {
		case block == nil && strings.Contains(string(rest), "-----BEGIN"):
			return nil, problem.New("", fmt.Sprintf("openbao.caCertFile: PEM block %d is malformed", n), "copy the file again")
		case block == nil && n == 1:
			return nil, problem.New("", "openbao.caCertFile: no certificate found", "provide the CA certificate in PEM format")
		case block == nil:
			return pool, nil
		case block.Type != "CERTIFICATE":
			return nil, problem.New("", fmt.Sprintf("openbao.caCertFile: PEM block %d is not a certificate", n), "remove it from the file")
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, problem.New("", fmt.Sprintf("openbao.caCertFile: the certificate in PEM block %d cannot be parsed", n), "replace it")
		}
		pool.AddCert(cert)
	}
}
