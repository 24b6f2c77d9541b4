package snapshot

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/openbao/openbao/api/v2"

	"github.com/baokms/baokms/internal/baoclient"
)

// Server describes how to connect and authenticate to OpenBao.
type Server struct {
	// Address is the URL of any node or of the Service. The server's certificate must be valid for
	// ServerName and chain to the PEM bundle in CAFile.
	Address, ServerName, CAFile string
	// TokenFile contains the ServiceAccount token for Role in the auth method at Mount, a path that
	// starts with auth/.
	TokenFile, Mount, Role string
}

// waitForLeader is like newLeaderClient, but waits up to a minute for a connection and a leader.
func (s Server) waitForLeader(ctx context.Context) (leader *api.Client, health *api.HealthResponse, err error) {
	err = retryFirstRequest(ctx, func() (err error) {
		leader, health, err = s.newLeaderClient(ctx)
		return err
	})
	return leader, health, err
}

// newLeaderClient returns an authenticated client for the leader, and the leader's health. A
// standby's data may be stale, and it redirects snapshot requests. If the leader changes after the
// lookup, such a request fails with baoclient.ErrRedirect and the Job is retried.
func (s Server) newLeaderClient(ctx context.Context) (*api.Client, *api.HealthResponse, error) {
	jwt, err := os.ReadFile(s.TokenFile)
	if err != nil {
		return nil, nil, fmt.Errorf("reading the token: %w", err)
	}
	node, err := s.newClient(s.Address)
	if err != nil {
		return nil, nil, err
	}
	response, err := node.Sys().LeaderWithContext(ctx)
	if _, isResponse := errors.AsType[*api.ResponseError](err); isResponse { // The node is sealed or starting.
		return nil, nil, fmt.Errorf("%w: %w", errNoLeader, err)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("looking up the leader: %w", err)
	}
	if response.LeaderAddress == "" {
		return nil, nil, errNoLeader
	}
	if node, err = s.newClient(response.LeaderAddress); err != nil {
		return nil, nil, err
	}
	health, err := node.Sys().HealthWithContext(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("reading the cluster ID: %w", err)
	}
	if !clusterIDPattern.MatchString(health.ClusterID) {
		return nil, nil, fmt.Errorf("the leader reported the invalid cluster ID %q", health.ClusterID)
	}
	node, err = baoclient.WithInlineAuth(node, s.Mount+"/login",
		map[string]string{"role": s.Role, "jwt": strings.TrimSpace(string(jwt))})
	return node, health, err
}

func (s Server) newClient(address string) (*api.Client, error) {
	roots := x509.NewCertPool()
	if err := appendCAFile(roots, s.CAFile); err != nil {
		return nil, err
	}
	return baoclient.New(baoclient.Options{Address: address, RootCAs: roots, ServerName: s.ServerName})
}

func appendCAFile(roots *x509.CertPool, path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("reading the CA: %w", err)
	}
	if !roots.AppendCertsFromPEM(content) {
		return fmt.Errorf("%s contains no PEM certificate", path)
	}
	return nil
}
