package framework

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
)

// logFile is the name of the log file in an OpenBao server's directory.
const logFile = "openbao.log"

// OpenBaoServerName is a DNS name in OpenBao's certificate, which also covers localhost and the
// loopback addresses.
const OpenBaoServerName = "openbao.example.test"

// OpenBaoOptions configures StartOpenBao. Only Dir is required.
type OpenBaoOptions struct {
	// Dir stores the data, configuration, logs and certificates. It is created if necessary.
	Dir string
	// CA issues the serving certificate. If nil, a CA is created in Dir.
	CA *CA
	// Mount and Key are the Transit mount path and key name. They default to DefaultMount and
	// DefaultKey.
	Mount string
	Key   string
	// NoAudit disables the audit device, for benchmarks. CountRequests and AuditEntries then return
	// an error.
	NoAudit bool
	// NoSetup leaves the server unsealed but without mounts, policies or an audit device.
	NoSetup bool
	// SealKeys selects a static seal instead of Shamir. It holds the IDs of the current and, optionally,
	// the previous key. Each key is derived from its ID. Vault has no static seal.
	SealKeys []string

	// Hosts maps a Raft node ID, such as "node-2", to the names in that server's certificate. They
	// replace localhost and the loopback addresses.
	Hosts map[string][]string

	// clientCAFile and listener are set by RequireClientCerts.
	clientCAFile string
	listener     map[string]any
	// raftMultiplier scales the Raft timeouts. The default of 1 suits a single server.
	raftMultiplier int
}

// OpenBao is a server with a Transit key, a policy and a JWT role (see docs/design/openbao.md).
// Methods that start, stop, seal or unseal the server must not run concurrently with each other.
// All other methods are safe for concurrent use.
type OpenBao struct {
	options OpenBaoOptions
	// nodeID is the server's Raft node ID.
	nodeID string
	// clustered is true if the server has Raft peers and may therefore be a standby.
	clustered bool
	ports     []int
	issuer    *Issuer
	// unsealKey is the only key share, encoded in base64.
	unsealKey string
	// role and audit are shared by all servers of a cluster.
	role  *jwtRole
	audit *auditLog

	// mu guards the fields below.
	mu   sync.Mutex
	proc *Process
	root *Client
}

// StartOpenBao starts, initializes and unseals a new server. It then configures a Transit key with
// upsert disabled, the JWT auth method, the provider policy and a file audit device. Dir must not
// contain data from an earlier server.
func StartOpenBao(ctx context.Context, o OpenBaoOptions) (*OpenBao, error) {
	b, err := newOpenBao(o)
	if err != nil {
		return nil, err
	}
	if err := withPorts(2, func(ports []int) error { b.ports = ports; return b.launch(ctx) }); err != nil {
		return nil, err
	}
	start := func() error {
		if err := b.initialize(ctx); err != nil {
			return err
		}
		if err := b.Unseal(ctx); err != nil {
			return err
		}
		if b.options.NoSetup {
			return nil
		}
		return b.configureForProvider(ctx)
	}
	if err := start(); err != nil {
		err = fmt.Errorf("%w\nlast log lines of openbao:\n%s", err, LastLines(b.Logs(), 15))
		b.Kill()
		return nil, err
	}
	return b, nil
}

// newOpenBao applies the option defaults and creates the data directory, the CA and the JWT issuer.
func newOpenBao(o OpenBaoOptions) (*OpenBao, error) {
	o.Mount = cmp.Or(o.Mount, DefaultMount)
	o.Key = cmp.Or(o.Key, DefaultKey)
	if err := os.MkdirAll(filepath.Join(o.Dir, "data"), 0o700); err != nil {
		return nil, fmt.Errorf("creating OpenBao's directory: %w", err)
	}
	var err error
	if o.CA == nil {
		if o.CA, err = NewCA(filepath.Join(o.Dir, "ca")); err != nil {
			return nil, err
		}
	}
	issuer, err := NewIssuer()
	if err != nil {
		return nil, err
	}
	return &OpenBao{
		options: o, nodeID: "node-1", issuer: issuer,
		role:  &jwtRole{fields: defaultRole()},
		audit: &auditLog{file: filepath.Join(o.Dir, "audit.log")},
	}, nil
}

// launch starts the process and waits until it responds. The server may still be sealed.
func (b *OpenBao) launch(ctx context.Context) error {
	pair, err := b.issueServingCert()
	if err != nil {
		return err
	}
	var rootCertificates []tls.Certificate
	if b.options.clientCAFile != "" {
		rootCertificates = append(rootCertificates, b.options.CA.signer.Issue().TLSCertificate())
	}
	raw, err := b.renderServerConfig(pair)
	if err != nil {
		return err
	}
	configFile := filepath.Join(b.options.Dir, "server.json")
	if err := writeFile(configFile, raw); err != nil {
		return err
	}
	bins, err := FindBinaries()
	if err != nil {
		return err
	}
	c := serverCommand(bins.OpenBao, configFile)
	c.logFile = filepath.Join(b.options.Dir, logFile)
	p, err := startProcess(c)
	if err != nil {
		return err
	}
	b.mu.Lock()
	token := ""
	if b.root != nil {
		token = b.root.token
		b.root.http.CloseIdleConnections()
	}
	b.root = &Client{baseURL: b.Address(), token: token, http: newHTTPClient(b.options.CA, OpenBaoServerName, rootCertificates...)}
	b.proc = p
	b.mu.Unlock()
	err = waitUntil(ctx, p, "OpenBao responds", func(ctx context.Context) error {
		_, err := b.healthStatus(ctx)
		return err
	})
	if err != nil {
		p.Kill()
	}
	return err
}

func (b *OpenBao) issueServingCert() (CertFiles, error) {
	name := "openbao-" + b.nodeID
	if hosts := b.options.Hosts[b.nodeID]; hosts != nil {
		return b.options.CA.Issue(name, CertRequest{CommonName: name, Hosts: append([]string{OpenBaoServerName}, hosts...)})
	}
	return b.options.CA.issueServerCert(name, OpenBaoServerName)
}

// healthStatus returns the HTTP status of sys/health: 200 (active), 429 (standby), 501
// (uninitialized) or 503 (sealed).
func (b *OpenBao) healthStatus(ctx context.Context) (int, error) {
	err := b.Root().WithToken("").Do(ctx, http.MethodGet, "sys/health", nil, nil)
	var apiErr *APIError
	if errors.As(err, &apiErr) {
		return apiErr.Status, nil
	}
	return http.StatusOK, err
}

func (b *OpenBao) initialize(ctx context.Context) error {
	var response struct {
		Keys      []string `json:"keys_base64"`
		RootToken string   `json:"root_token"`
	}
	in := map[string]any{"secret_shares": 1, "secret_threshold": 1}
	if len(b.options.SealKeys) > 0 {
		clear(in)
	}
	if err := b.Root().Do(ctx, http.MethodPut, "sys/init", in, &response); err != nil {
		return fmt.Errorf("initializing OpenBao: %w", err)
	}
	if response.RootToken == "" {
		return errors.New("initializing OpenBao: the response lacks the root token")
	}
	if len(response.Keys) > 0 {
		b.unsealKey = response.Keys[0]
	}
	b.mu.Lock()
	b.root = b.root.WithToken(response.RootToken)
	b.mu.Unlock()
	return nil
}

// Unseal unseals the server and waits until it is active or, in a cluster, a standby.
func (b *OpenBao) Unseal(ctx context.Context) error {
	if len(b.options.SealKeys) == 0 {
		if err := b.Root().Do(ctx, http.MethodPut, "sys/unseal", map[string]any{"key": b.unsealKey}, nil); err != nil {
			return fmt.Errorf("unsealing OpenBao: %w", err)
		}
	}
	return waitUntil(ctx, b.process(), "OpenBao is active", func(ctx context.Context) error {
		status, err := b.healthStatus(ctx)
		if err == nil && status != http.StatusOK && (!b.clustered || status != http.StatusTooManyRequests) {
			err = fmt.Errorf("sys/health returned %d", status)
		}
		return err
	})
}

// Seal seals the server and waits until it responds with 503.
func (b *OpenBao) Seal(ctx context.Context) error {
	if err := b.Root().Do(ctx, http.MethodPut, "sys/seal", nil, nil); err != nil {
		return fmt.Errorf("sealing OpenBao: %w", err)
	}
	return waitUntil(ctx, b.process(), "OpenBao is sealed", func(ctx context.Context) error {
		status, err := b.healthStatus(ctx)
		if err == nil && status != http.StatusServiceUnavailable {
			err = fmt.Errorf("sys/health returned %d", status)
		}
		return err
	})
}

// Stop shuts the server down gracefully and preserves its data.
func (b *OpenBao) Stop() error { return b.process().Stop() }

// Kill terminates the server with SIGKILL and preserves its data.
func (b *OpenBao) Kill() { b.process().Kill() }

// StartSealed starts a stopped server again on the same port with the same data, and leaves it
// sealed.
func (b *OpenBao) StartSealed(ctx context.Context) error {
	if _, exited := b.process().ExitCode(); !exited {
		return errors.New("cannot start OpenBao: the server is still running")
	}
	return b.launch(ctx)
}

// RestartWithCA restarts the server with a certificate from ca, which simulates an untrusted server
// at the same address. CAFile and CA then return the new CA.
func (b *OpenBao) RestartWithCA(ctx context.Context, ca *CA) error {
	if err := b.Stop(); err != nil {
		return err
	}
	b.options.CA = ca
	return b.Restart(ctx)
}

// RequireClientCerts restarts the server with a listener that requires a client certificate from its
// own CA or from a CA in one of the PEM files. Entries in listener are further listener settings.
func (b *OpenBao) RequireClientCerts(ctx context.Context, listener map[string]any, caFiles ...string) error {
	bundle := b.options.CA.signer.CertPEM()
	for _, file := range caFiles {
		content, err := os.ReadFile(file)
		if err != nil {
			return fmt.Errorf("reading a client CA: %w", err)
		}
		bundle = append(bundle, content...)
	}
	b.options.clientCAFile, b.options.listener = filepath.Join(b.options.Dir, "client-cas.pem"), listener
	if err := writeFile(b.options.clientCAFile, bundle); err != nil {
		return err
	}
	return b.Restart(ctx)
}

// RestartWithSealKeys is like Restart, but replaces OpenBaoOptions.SealKeys.
func (b *OpenBao) RestartWithSealKeys(ctx context.Context, ids ...string) error {
	b.options.SealKeys = ids
	return b.Restart(ctx)
}

// Restart stops the server if it is running, starts it with the same port and data, and unseals it.
func (b *OpenBao) Restart(ctx context.Context) error {
	if err := b.Stop(); err != nil {
		return err
	}
	if err := b.StartSealed(ctx); err != nil {
		return err
	}
	return b.Unseal(ctx)
}

func (b *OpenBao) process() *Process {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.proc
}

// Address returns https://127.0.0.1:PORT. It is stable across restarts.
func (b *OpenBao) Address() string { return "https://" + loopbackAddress(b.ports[0]) }

// CAFile returns the path of the PEM CA certificate that verifies the server.
func (b *OpenBao) CAFile() string { return b.options.CA.CertFile() }

// CA returns the issuer of the serving certificate.
func (b *OpenBao) CA() *CA { return b.options.CA }

// ServerName returns the name to expect in the server's certificate.
func (b *OpenBao) ServerName() string { return OpenBaoServerName }

// Mount returns the Transit mount path.
func (b *OpenBao) Mount() string { return b.options.Mount }

// Key returns the Transit key name.
func (b *OpenBao) Key() string { return b.options.Key }

// Root returns a client with the root token. Code under test must not use it.
func (b *OpenBao) Root() *Client {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.root
}

// Client returns a client without a token that presents the given TLS client certificates.
func (b *OpenBao) Client(certificates ...tls.Certificate) *Client {
	return &Client{baseURL: b.Address(), http: newHTTPClient(b.options.CA, OpenBaoServerName, certificates...)}
}

// Pid returns the server's process ID.
func (b *OpenBao) Pid() int { return b.process().Pid() }

// Suspend freezes the server. Its connections stay open, but it does not respond until Resume.
func (b *OpenBao) Suspend() error { return b.process().Suspend() }

// Resume continues a suspended server.
func (b *OpenBao) Resume() error { return b.process().Resume() }

// Logs returns the most recent output since the server's last start.
func (b *OpenBao) Logs() string { return b.process().Logs() }
