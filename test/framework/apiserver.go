package framework

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
)

// APIServerOptions configures StartAPIServer. Etcd and Dir are required. API servers that share an
// etcd should also share a CA, so that they accept the same client certificates and service account
// tokens.
type APIServerOptions struct {
	Etcd *Etcd
	// StorageURL replaces Etcd with another server of the etcd API, such as kine.
	StorageURL string
	// Dir stores the certificates and the log. It is created if necessary.
	Dir string
	// CA issues the serving and client certificates. If nil, a CA is created in Dir.
	CA *CA
	// EncryptionConfig is the path of an EncryptionConfiguration; empty leaves objects unencrypted.
	EncryptionConfig string
	// Flags are appended to the command line and override the default flags.
	Flags []string
	// StartupPath is the health endpoint that startup waits for. It defaults to /readyz.
	StartupPath string
	// Hostname, if set, is the host name from which the server derives its identity. It requires root.
	Hostname string
	// Launcher, if set, is a program that executes its arguments, which are the server's command line.
	Launcher string
	// WorkingDir is the working directory of the process. It defaults to that of the caller.
	WorkingDir string
}

// APIServer is a kube-apiserver process with RBAC enabled. Methods that start or stop the server
// must not run concurrently with methods other than Check.
type APIServer struct {
	*Process
	options           APIServerOptions
	ports             []int
	servingCert       CertFiles
	adminCert         CertFiles
	serviceAccountKey CertFiles
	client            *http.Client
}

// StartAPIServer starts an API server and waits until it and its KMS providers are ready.
func StartAPIServer(ctx context.Context, o APIServerOptions) (*APIServer, error) {
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("creating the API server's directory: %w", err)
	}
	var err error
	if o.CA == nil {
		if o.CA, err = NewCA(filepath.Join(o.Dir, "ca")); err != nil {
			return nil, err
		}
	}
	if o.StorageURL == "" {
		o.StorageURL = o.Etcd.Endpoint()
	}
	a := &APIServer{options: o}
	if err := a.issueCertificates(); err != nil {
		return nil, err
	}
	admin, err := tls.LoadX509KeyPair(a.adminCert.CertFile, a.adminCert.KeyFile)
	if err != nil {
		return nil, fmt.Errorf("loading the administrator's certificate: %w", err)
	}
	a.client = newHTTPClient(o.CA, "", admin)
	err = withPorts(1, func(ports []int) error {
		a.ports = ports
		return a.launch(ctx)
	})
	if err != nil {
		return nil, err
	}
	return a, nil
}

// issueCertificates issues the serving certificate and the key pairs that all servers with the same
// CA share.
func (a *APIServer) issueCertificates() error {
	var err error
	// The directory hash gives each server a unique certificate file name.
	serving := fmt.Sprintf("kube-apiserver-%x", sha256.Sum256([]byte(a.options.Dir)))[:31]
	if a.servingCert, err = a.options.CA.issueServerCert(serving, "kubernetes", "kubernetes.default.svc"); err != nil {
		return err
	}
	admin := CertRequest{CommonName: "admin", Organizations: []string{"system:masters"}}
	if a.adminCert, err = a.options.CA.issueOnce("kubernetes-admin", admin); err != nil {
		return err
	}
	a.serviceAccountKey, err = a.options.CA.issueOnce("service-accounts", CertRequest{CommonName: "service accounts"})
	return err
}

// apiServerStarts limits concurrent API server startups. A startup uses two CPUs for several
// seconds, and kube-apiserver exits if it is starved of CPU for too long.
var apiServerStarts = make(chan struct{}, 2)

func (a *APIServer) launch(ctx context.Context) error {
	select {
	case apiServerStarts <- struct{}{}:
		defer func() { <-apiServerStarts }()
	case <-ctx.Done():
		return fmt.Errorf("waiting for other API servers to start: %w", ctx.Err())
	}
	bins, err := FindBinaries()
	if err != nil {
		return err
	}
	c := command{
		name: "kube-apiserver", path: bins.APIServer, args: append(a.flags(), a.options.Flags...), dir: a.options.WorkingDir,
		logFile: filepath.Join(a.options.Dir, "kube-apiserver.log"),
		// Short-lived servers rarely need garbage collection. A test with more live data must raise the limit.
		env: []string{"GOGC=off", "GOMEMLIMIT=" + cmp.Or(os.Getenv("GOMEMLIMIT"), "1GiB")},
	}
	if name := a.options.Hostname; name != "" {
		c.path, c.args = "unshare", append([]string{"--uts", "sh", "-c", `hostname "$0" && exec "$@"`, name, c.path}, c.args...)
	}
	if launcher := a.options.Launcher; launcher != "" {
		c.path, c.args = launcher, append([]string{c.path}, c.args...)
	}
	p, err := startProcess(c)
	if err != nil {
		return err
	}
	a.Process = p
	path := cmp.Or(a.options.StartupPath, "/readyz")
	err = waitUntil(ctx, p, "the API server is ready", func(ctx context.Context) error {
		status, body, err := a.Check(ctx, path)
		if err == nil && status != http.StatusOK {
			err = fmt.Errorf("%s returned %d: %s", path, status, LastLines(body, 40))
		}
		return err
	})
	if err != nil {
		p.Kill()
	}
	return err
}

func (a *APIServer) flags() []string {
	flags := []string{
		"--etcd-servers=" + a.options.StorageURL,
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", fmt.Sprintf("--secure-port=%d", a.ports[0]),
		"--tls-cert-file=" + a.servingCert.CertFile, "--tls-private-key-file=" + a.servingCert.KeyFile,
		"--client-ca-file=" + a.options.CA.CertFile(),
		"--authorization-mode=RBAC", "--anonymous-auth=false",
		"--service-account-issuer=https://kubernetes.default.svc.cluster.local",
		"--service-account-key-file=" + a.serviceAccountKey.CertFile, "--service-account-signing-key-file=" + a.serviceAccountKey.KeyFile,
		"--service-cluster-ip-range=10.0.0.0/24",
		// No pods or controllers run, so endpoints and default service accounts are not needed.
		"--endpoint-reconciler-type=none", "--disable-admission-plugins=ServiceAccount",
		"--profiling=false", "--event-ttl=1h",
	}
	if a.options.EncryptionConfig != "" {
		flags = append(flags, "--encryption-provider-config="+a.options.EncryptionConfig)
	}
	return flags
}

// Check requests a health endpoint, such as /readyz?verbose or /healthz/kms-providers, and returns
// the HTTP status and body.
func (a *APIServer) Check(ctx context.Context, path string) (int, string, error) {
	return get(ctx, a.client, a.URL()+path)
}

// Restart stops the server if it is running and starts it on the same port.
func (a *APIServer) Restart(ctx context.Context) error {
	if err := a.Stop(); err != nil {
		return err
	}
	return a.launch(ctx)
}

// AddFlags appends command-line flags, which take effect on Restart.
func (a *APIServer) AddFlags(flags ...string) { a.options.Flags = append(a.options.Flags, flags...) }

// URL returns https://127.0.0.1:PORT. It is stable across restarts.
func (a *APIServer) URL() string { return "https://" + loopbackAddress(a.ports[0]) }

// CAFile returns the path of the CA certificate that verifies the server.
func (a *APIServer) CAFile() string { return a.options.CA.CertFile() }

// AdminCert returns a cluster administrator's client certificate.
func (a *APIServer) AdminCert() CertFiles { return a.adminCert }
