package auth

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
)

const (
	opFetchJWT = "get a JWT"

	fieldTokenURL = "auth.jwt.oauth2.tokenUrl"

	// connectTimeout ends a dial or handshake that net/http continues after its request is canceled.
	connectTimeout = 15 * time.Second
)

// fetchJWT obtains a JWT with the OAuth 2.0 client credentials grant (RFC 6749, section 4.4;
// auth.jwt.oauth2 in docs/configuration.md). Errors never include free-form text from the
// token endpoint.
func fetchJWT(ctx context.Context, issuer *openbao.Failover, cfg *config.OAuth2, authFiles []File) (string, error) {
	secret, err := authFiles[0].readText(opFetchJWT)
	if err != nil {
		return "", err
	}
	tlsConfig, err := loadIssuerTLSConfig(authFiles[1:])
	if err != nil {
		return "", err
	}
	request := clientcredentials.Config{
		TokenURL: cfg.TokenURL, ClientID: cfg.ClientID, ClientSecret: secret, Scopes: cfg.Scopes,
		AuthStyle: oauth2.AuthStyleInHeader, EndpointParams: url.Values{},
	}
	if cfg.AuthMethod == config.SecretPost {
		request.AuthStyle = oauth2.AuthStyleInParams
	}
	if cfg.Audience != "" {
		request.EndpointParams.Set("audience", cfg.Audience)
	}
	if len(cfg.Resources) > 0 {
		request.EndpointParams["resource"] = cfg.Resources
	}
	token, err := issuer.Do(ctx, func(ctx context.Context, address netip.AddrPort) ([]byte, error) {
		token, err := request.Token(context.WithValue(ctx, oauth2.HTTPClient, newOAuth2Client(tlsConfig, address)))
		if err != nil {
			return nil, err
		}
		return []byte(token.AccessToken), nil
	}, func(err error) bool {
		_, responded := errors.AsType[*oauth2.RetrieveError](err)
		_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
		return responded || untrusted
	})
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return "", fault.Wrap(fault.Canceled, opFetchJWT, ctx.Err())
	case err != nil:
		return "", classifyFetchError(err)
	}
	return string(token), nil
}

// newIssuerFailover returns the address selection for the token endpoint, or nil without OAuth 2.0.
func newIssuerFailover(c *config.JWTAuth) *openbao.Failover {
	if c == nil || c.OAuth2 == nil {
		return nil
	}
	u, err := url.Parse(c.OAuth2.TokenURL)
	if err != nil {
		u = &url.URL{} // package config reports the invalid URL
	}
	return openbao.NewFailover(u)
}

// newOAuth2Client returns a single-use HTTP client for one address. Like the OpenBao client, it
// ignores redirects and proxies.
func newOAuth2Client(tlsConfig *tls.Config, address netip.AddrPort) *http.Client {
	return &http.Client{
		Transport: &http.Transport{
			TLSClientConfig:     tlsConfig,
			TLSHandshakeTimeout: connectTimeout,
			DisableKeepAlives:   true,
			DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, network, address.String())
			},
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// loadIssuerTLSConfig trusts the CAs in caFiles, or the system roots if there are none.
func loadIssuerTLSConfig(caFiles []File) (*tls.Config, error) {
	tlsConfig := &tls.Config{MinVersion: tls.VersionTLS12}
	for _, f := range caFiles {
		content, err := f.readBytes(opFetchJWT)
		if err != nil {
			return nil, err
		}
		tlsConfig.RootCAs = x509.NewCertPool()
		if !tlsConfig.RootCAs.AppendCertsFromPEM(content) {
			return nil, newCredentialError(opFetchJWT, fieldTokenCA+": no certificate found",
				"provide the token endpoint's CA certificate in PEM format")
		}
	}
	return tlsConfig, nil
}

// classifyFetchError converts an OAuth 2.0 client error to an error that is safe to log.
func classifyFetchError(err error) error {
	if response, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return classifyOAuth2Response(response)
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return newCredentialError(opFetchJWT, "the token endpoint's host name could not be resolved",
			"correct "+fieldTokenURL+", or fix the DNS resolver")
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return newCredentialError(opFetchJWT, "the token endpoint did not respond within auth.loginTimeout",
			"check "+fieldTokenURL+", the network path and the issuer's load")
	}
	if _, ok := errors.AsType[*url.Error](err); !ok {
		return newCredentialError(opFetchJWT, "the token endpoint's response contains no access token",
			"check that "+fieldTokenURL+" is the issuer's token endpoint")
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return newCredentialError(opFetchJWT, "the token endpoint's certificate is not signed by a trusted CA", "add its CA to "+fieldTokenCA)
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return newCredentialError(opFetchJWT, "the token endpoint's certificate is not currently valid for "+fieldTokenURL,
			"correct the URL or this host's clock, or renew the certificate")
	}
	return newCredentialError(opFetchJWT, "the token endpoint cannot be reached",
		"check "+fieldTokenURL+", and that the issuer is running and does not depend on this cluster")
}

// classifyOAuth2Response describes an error response from the token endpoint.
func classifyOAuth2Response(response *oauth2.RetrieveError) error {
	status := response.Response.StatusCode
	detail := fmt.Sprintf("the token endpoint returned HTTP %d", status)
	switch {
	case status >= 300 && status < 400:
		return newCredentialError(opFetchJWT, detail+" (redirects are not followed)", "correct "+fieldTokenURL)
	case status == 429 || status >= 500:
		return newCredentialError(opFetchJWT, detail, "see the issuer's log")
	}
	switch response.ErrorCode {
	case "invalid_client", "unauthorized_client":
		return newCredentialError(opFetchJWT, detail+" ("+response.ErrorCode+")",
			"check auth.jwt.oauth2.clientId and authMethod, that the secret in "+fieldClientSecret+
				" is current, and that the client may use the client_credentials grant")
	case "invalid_scope", "invalid_target":
		return newCredentialError(opFetchJWT, detail+" ("+response.ErrorCode+")", "correct auth.jwt.oauth2.scopes, audience or resources")
	}
	return newCredentialError(opFetchJWT, detail, "check "+fieldTokenURL+" and the client settings; see the issuer's log for details")
}
