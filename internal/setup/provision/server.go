package provision

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/openbao/openbao/api/v2"

	"github.com/baokms/baokms/internal/baoclient"
	"github.com/baokms/baokms/internal/provider/problem"
)

const (
	healthTimeout  = 15 * time.Second
	requestTimeout = time.Minute
	// maxResponseBytes far exceeds the metadata of a key with thousands of versions.
	maxResponseBytes = 32 << 20
)

// Server is a connection to one of a cluster's OpenBao addresses. It needs no cleanup.
type Server struct {
	// Address is the configured address that answered.
	Address string
	// Warnings describes the configured addresses that did not.
	Warnings []string

	spec    *Spec
	options baoclient.Options
	client  *api.Client
	health  health
}

// health is the response of sys/health.
type health struct {
	Initialized        bool  `json:"initialized"`
	Sealed             bool  `json:"sealed"`
	Standby            bool  `json:"standby"`
	PerformanceStandby bool  `json:"performance_standby"`
	Time               int64 `json:"server_time_utc"`
	// Enterprise is present only in Vault's response.
	Enterprise *bool `json:"enterprise"`
}

func (h health) isStandby() bool { return h.Standby || h.PerformanceStandby }

// Connect tries all configured addresses at once, each under its own name unless the configuration
// sets one. It returns the first active server, or else the first standby, because a standby may
// serve stale data. The environment selects a proxy and a client certificate, but never the server
// or the namespace. token may be empty.
func Connect(ctx context.Context, spec *Spec, env Environment, token string) (*Server, error) {
	certificate, err := spec.selectCertificate(env, token)
	if err != nil {
		return nil, err
	}
	servers, errs := probeAddresses(ctx, spec, env, spec.ServerCA, certificate)
	var usable []*Server
	var failures []string
	for i, server := range servers {
		if errs[i] != nil {
			failures = append(failures, fmt.Sprintf("%s is not available (%s)", server.Address, describeCause(errs[i])))
		} else {
			usable = append(usable, server)
		}
	}
	if len(usable) == 0 {
		// A listener that refuses a client can look like any lost connection, so the advice covers both.
		return nil, problem.New(CodeUnreachable, strings.Join(failures, ", and "),
			"check the address, the CA and that OpenBao is unsealed, set BAO_CLIENT_CERT and BAO_CLIENT_KEY "+
				"if its listener requires a client certificate, and run init again")
	}
	server := usable[max(0, slices.IndexFunc(usable, func(s *Server) bool { return !s.health.isStandby() }))]
	server.Warnings = failures
	return server.withCredentials(token, certificate)
}

// CheckCAChange compares spec.ServerCA with previousCA, which the nodes have. It returns an error if
// only previousCA verifies one of the addresses, and a warning for each address that only the new
// certificates verify.
func CheckCAChange(ctx context.Context, spec *Spec, env Environment, token string, previousCA []byte) (warnings []string, err error) {
	certificate, err := spec.selectCertificate(env, token)
	if err != nil {
		return nil, err
	}
	_, before := probeAddresses(ctx, spec, env, previousCA, certificate)
	_, after := probeAddresses(ctx, spec, env, spec.ServerCA, certificate)
	for i, address := range spec.Config.OpenBao.Address {
		switch {
		case isUntrusted(after[i]) && !isUntrusted(before[i]):
			return nil, problem.New(CodeLockout, "the new CA file does not verify "+address+", so the nodes would lose their connection to it",
				"pass a file with both the old and the new CA until every server has its new certificate. "+
					"See docs/install/init.md#replace-openbaos-ca")
		case isUntrusted(before[i]) && after[i] == nil:
			warnings = append(warnings, "The previous CA file does not verify "+address+
				". Nodes that have that file cannot connect to it until you install the new bundles")
		}
	}
	return warnings, nil
}

func isUntrusted(err error) bool {
	_, ok := errors.AsType[*tls.CertificateVerificationError](err)
	return ok
}

// selectCertificate returns the certificate for OpenBao's listener, or nil.
func (s *Spec) selectCertificate(env Environment, token string) (*tls.Certificate, error) {
	certificate, err := env.clientCertificate()
	if certificate == nil && err == nil {
		certificate = s.findNodeCertificate(token)
	}
	return certificate, err
}

// probeAddresses returns a Server without credentials for each address, and the reason why it is not usable.
func probeAddresses(ctx context.Context, spec *Spec, env Environment, ca []byte, certificate *tls.Certificate) ([]*Server, []error) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	addresses := spec.Config.OpenBao.Address
	servers, errs := make([]*Server, len(addresses)), make([]error, len(addresses))
	var group sync.WaitGroup
	for i, address := range addresses {
		servers[i] = &Server{Address: address, spec: spec, options: baoclient.Options{
			Address: address, RootCAs: roots, ServerName: spec.Config.OpenBao.TLSServerName,
			ClientCertificate: certificate, Proxy: env.proxy, Timeout: requestTimeout,
		}}
		// Each goroutine writes only its own elements, and stops within healthTimeout.
		group.Go(func() { errs[i] = servers[i].readHealth(ctx) })
	}
	group.Wait()
	return servers, errs
}

// withCredentials returns a connection to the same address, in the cluster's namespace.
func (s *Server) withCredentials(token string, certificate *tls.Certificate) (*Server, error) {
	other := *s
	other.options.ClientCertificate = certificate
	client, err := baoclient.New(other.options)
	if err != nil {
		return nil, err
	}
	client.SetToken(token)
	other.client = client.WithNamespace(s.spec.Config.OpenBao.Namespace)
	return &other, nil
}

func (s *Server) readHealth(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	client, err := baoclient.New(s.options)
	if err != nil {
		return err
	}
	ok := []string{"200"}
	body, err := readBody(client.Logical().ReadRawWithDataWithContext(ctx, "sys/health",
		url.Values{"standbycode": ok, "performancestandbycode": ok, "sealedcode": ok, "uninitcode": ok}))
	switch {
	case err != nil:
		return err
	case json.Unmarshal(body, &s.health) != nil || s.health.Time == 0:
		return errors.New("it is not an OpenBao server")
	case !s.health.Initialized:
		return errors.New("it is not initialized")
	case s.health.Sealed:
		return errors.New("it is sealed")
	}
	return nil
}

// CLI returns the name of the server's command-line client: bao or vault.
func (s *Server) CLI() string {
	if s.health.Enterprise != nil {
		return "vault"
	}
	return "bao"
}

func readBody(response *api.Response, err error) ([]byte, error) {
	if response != nil {
		defer response.Body.Close()
	}
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
}

// get returns the response to a read, or nil if OpenBao answers with absentStatus.
func (s *Server) get(ctx context.Context, path string, query url.Values, absentStatus int) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	body, err := readBody(s.client.Logical().ReadRawWithDataWithContext(ctx, path, query))
	// A response in another format comes from a proxy, and does not describe the object.
	if response, ok := errors.AsType[*api.ResponseError](err); ok && response.StatusCode == absentStatus && !response.RawError {
		return nil, nil
	}
	return body, s.describeFailure("read", path, err)
}

// read returns the data at path, or nil if there is none.
func read[T any](ctx context.Context, s *Server, path string) (*T, error) {
	absentStatus := http.StatusNotFound
	if strings.HasPrefix(path, mountPath("")) {
		absentStatus = http.StatusBadRequest
	}
	body, err := s.get(ctx, path, nil, absentStatus)
	if body == nil || err != nil {
		return nil, err
	}
	return decodeData[T](s, path, body)
}

func decodeData[T any](s *Server, path string, body []byte) (*T, error) {
	var response struct{ Data *T }
	if err := json.Unmarshal(body, &response); err != nil || response.Data == nil {
		return nil, s.describeFailure("read", path, errors.New("the response has an unknown format"))
	}
	return response.Data, nil
}

// write returns an empty secret for a response without a body.
func (s *Server) write(ctx context.Context, path string, data fields) (*api.Secret, error) {
	secret, err := s.client.Logical().WriteWithContext(ctx, path, data)
	if secret == nil {
		secret = &api.Secret{}
	}
	return secret, s.describeFailure("write", path, err)
}

// describeFailure adds the request and a remedy to an error. It returns nil for nil.
func (s *Server) describeFailure(verb, path string, err error) error {
	if err == nil {
		return nil
	}
	summary := fmt.Sprintf("the request to %s %s at %s failed (%s)", verb, path, s.Address, describeCause(err))
	if response, ok := errors.AsType[*api.ResponseError](err); ok && response.StatusCode == http.StatusForbidden {
		return problem.New(CodeDenied, summary, "log in to that server with the permissions in docs/install/init.md, and run init again. "+
			"If another team administers OpenBao, use --dry-run, and finish without a token: unset BAO_TOKEN and VAULT_TOKEN, "+
			"and set BAO_TOKEN_PATH=/dev/null")
	}
	return problem.New(CodeFailed, summary, "correct the cause, and run the same command again to continue")
}

// describeCause returns one line without the request's method and URL.
func describeCause(err error) string {
	if response, ok := errors.AsType[*api.ResponseError](err); ok {
		if response.RawError {
			return fmt.Sprintf("status %d from a proxy or another service", response.StatusCode)
		}
		return strings.Join(strings.Fields(fmt.Sprintf("status %d: %s", response.StatusCode, strings.Join(response.Errors, ", "))), " ")
	}
	if request, ok := errors.AsType[*url.Error](err); ok {
		err = request.Err
	}
	return err.Error()
}
