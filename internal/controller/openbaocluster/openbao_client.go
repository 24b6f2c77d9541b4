package openbaocluster

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/openbao/openbao/api/v2"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/baokms/baokms/internal/baoclient"
	"github.com/baokms/baokms/internal/controller/openbaocluster/certs"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

const (
	// requestTimeout limits an ordinary request to OpenBao.
	requestTimeout = 5 * time.Second
	// initTimeout limits the sys/init request, whose response is the only copy of the root token.
	initTimeout = 2 * time.Minute
	// tokenTTLSeconds is the requested lifetime of the controller's ServiceAccount tokens.
	tokenTTLSeconds = 3600
)

// tokenSource requests the ServiceAccount tokens that authenticate the controller to OpenBao. It
// caches one token per audience, in memory only, and is safe for concurrent use.
type tokenSource struct {
	client client.Client

	mu      sync.Mutex
	account client.ObjectKey
	tokens  map[string]authenticationv1.TokenRequestStatus
}

// serviceAccount returns the ServiceAccount that the controller runs as.
func (s *tokenSource) serviceAccount(ctx context.Context) (client.ObjectKey, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.account.Name != "" {
		return s.account, nil
	}
	review := &authenticationv1.SelfSubjectReview{}
	if err := s.client.Create(ctx, review); err != nil {
		return client.ObjectKey{}, fmt.Errorf("creating a SelfSubjectReview: %w", err)
	}
	name, ok := strings.CutPrefix(review.Status.UserInfo.Username, "system:serviceaccount:")
	namespace, account, hasName := strings.Cut(name, ":")
	if !ok || !hasName {
		return client.ObjectKey{}, fmt.Errorf("the controller runs as %q, but needs a ServiceAccount to authenticate to OpenBao; run it "+
			"in a pod or with a ServiceAccount token", review.Status.UserInfo.Username)
	}
	s.account = client.ObjectKey{Namespace: namespace, Name: account}
	return s.account, nil
}

// token returns a token for audience. It replaces a cached token after 80% of its lifetime.
func (s *tokenSource) token(ctx context.Context, audience string, now time.Time) (string, error) {
	account, err := s.serviceAccount(ctx)
	if err != nil {
		return "", err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if t, ok := s.tokens[audience]; ok && now.Before(t.ExpirationTimestamp.Add(-tokenTTLSeconds/5*time.Second)) {
		return t.Token, nil
	}
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
		Audiences:         []string{audience},
		ExpirationSeconds: new(int64(tokenTTLSeconds)),
	}}
	serviceAccount := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: account.Namespace, Name: account.Name}}
	if err := s.client.SubResource("token").Create(ctx, serviceAccount, request); err != nil {
		return "", fmt.Errorf("requesting a ServiceAccount token: %w", err)
	}
	if s.tokens == nil {
		s.tokens = map[string]authenticationv1.TokenRequestStatus{}
	}
	s.tokens[audience] = request.Status
	return request.Status.Token, nil
}

// audience returns the token audience, which is unique to the cluster.
func (sc *clusterScope) audience() string {
	return "openbao/" + sc.cluster.Namespace + "/" + sc.cluster.Name
}

// connector connects to the cluster's OpenBao pods and verifies them with the CA in tls.
type connector struct {
	*clusterScope
	tls tlsState
}

func newConnector(sc *clusterScope, tls tlsState) *connector {
	return &connector{clusterScope: sc, tls: tls}
}

// newClient returns an unauthenticated client for one OpenBao pod.
func (c *connector) newClient(pod string, timeout time.Duration) (*api.Client, error) {
	return c.newHostClient(render.PodHost(c.cluster, pod), timeout)
}

func (c *connector) newHostClient(host string, timeout time.Duration) (*api.Client, error) {
	roots := x509.NewCertPool()
	if c.tls.data == nil || !roots.AppendCertsFromPEM(c.tls.data[certs.CA]) {
		return nil, errors.New("no CA certificate is available to verify the OpenBao node")
	}
	return baoclient.New(baoclient.Options{
		Address:    fmt.Sprintf("https://%s:%d", host, render.PortAPI),
		RootCAs:    roots,
		ServerName: render.ServerName(c.cluster),
		Dial:       c.dial,
		Timeout:    timeout,
	})
}

// newAuthenticatedClient returns a client for one pod that uses inline authentication: every
// request carries the JWT, and OpenBao stores no token.
func (c *connector) newAuthenticatedClient(ctx context.Context, observed observedState, pod string) (*api.Client, error) {
	if err := observed.verifyIdentity(pod); err != nil {
		return nil, err
	}
	node, err := c.newClient(pod, requestTimeout)
	if err != nil {
		return nil, err
	}
	jwt, err := c.tokenSource.token(ctx, c.audience(), c.now())
	if err != nil {
		return nil, err
	}
	return baoclient.WithInlineAuth(node, "auth/"+authMount+"/login", map[string]string{"role": authRole, "jwt": jwt})
}

// newLeaderClient returns an authenticated client for the leader. observed.raft must not be nil.
func (c *connector) newLeaderClient(ctx context.Context, observed observedState) (*api.Client, error) {
	return c.newAuthenticatedClient(ctx, observed, observed.raft.Leader)
}

func (c *connector) readHealth(ctx context.Context, pod string) (*api.HealthResponse, error) {
	node, err := c.newClient(pod, requestTimeout)
	if err != nil {
		return nil, err
	}
	return node.Sys().HealthWithContext(ctx)
}

// stepDown makes the leader give up leadership. sys/step-down does not support inline
// authentication, so stepDown logs in for a batch token, which expires after a minute and is never
// stored.
func (c *connector) stepDown(ctx context.Context, observed observedState, pod string) error {
	if err := observed.verifyIdentity(pod); err != nil {
		return err
	}
	node, err := c.newClient(pod, requestTimeout)
	if err != nil {
		return err
	}
	jwt, err := c.tokenSource.token(ctx, c.audience(), c.now())
	if err != nil {
		return err
	}
	response, err := node.Logical().WriteWithContext(ctx, "auth/"+authMount+"/login", map[string]any{"role": authRole, "jwt": jwt})
	if err != nil {
		return err
	}
	if response == nil || response.Auth == nil {
		return errors.New("the login response contains no token")
	}
	node.SetToken(response.Auth.ClientToken)
	if err := node.Sys().StepDownWithContext(ctx); err != nil {
		return err
	}
	log.FromContext(ctx).Info("Requested leader step-down", "pod", pod)
	return nil
}

// isUnauthorized reports whether OpenBao rejected the login (400) or denied the request (403).
func isUnauthorized(err error) bool {
	var response *api.ResponseError
	return errors.As(err, &response) && (response.StatusCode == http.StatusForbidden || response.StatusCode == http.StatusBadRequest)
}
