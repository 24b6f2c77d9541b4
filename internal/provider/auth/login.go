package auth

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/tpm"
)

// maxTTLSeconds caps a token's TTL at ten years so that it cannot overflow a time.Duration.
const maxTTLSeconds = 10 * 365 * 24 * 60 * 60

// Grant is the result of a successful login or renewal.
type Grant struct {
	// Token is the client token.
	Token openbao.Secret
	// TTL is the lease duration that OpenBao returned. It is always positive.
	TTL time.Duration
	// Renewable reports whether the token can be renewed. It is false for batch tokens.
	Renewable bool
	// NumUses is the number of requests that the token allows, or 0 for unlimited.
	NumUses int
	// DefaultPolicy is set when the token has OpenBao's `default` policy.
	DefaultPolicy bool
	// Unverified is set if the server did not prove that it has the expected Transit key.
	Unverified bool
}

// Credential describes a locally validated credential.
type Credential struct {
	// IssuedByKubernetes reports whether the credential is a Kubernetes service account token.
	IssuedByKubernetes bool
	// CommonName is the subject common name of a client certificate.
	CommonName string
}

// Login obtains and renews tokens with one OpenBao auth method.
type Login interface {
	// Method returns "jwt", "cert" or "approle".
	Method() string
	// Login reads the current credential and logs in. Errors are of type *fault.Error, with cause
	// fault.LoginRejected if the credential is invalid or OpenBao rejects it.
	Login(ctx context.Context) (Grant, error)
	// Renew requests a new TTL of increment for a token obtained by Login. OpenBao may grant less.
	// Errors are of type *fault.Error.
	Renew(ctx context.Context, token openbao.Secret, increment time.Duration) (Grant, error)
	// Check performs the same local validation as Login, without network access.
	Check() (Credential, error)
}

// New returns the Login for the configured auth method, without reading any files. conn must use
// HTTPS for certificate auth, and device signs for a key file of package tpm. Both may be nil if only
// Check is called.
func New(conn *openbao.Conn, c config.Auth, device *tpm.Device) Login {
	switch list := Files(c); {
	case c.AppRole != nil:
		return &appRoleLogin{conn: conn, config: c.AppRole, files: list}
	case c.Cert != nil:
		return &Cert{conn: conn, config: c.Cert, keyPair: newLoginPair(c.Cert, device)}
	default:
		return &jwtLogin{conn: conn, config: c.JWT, files: list, issuer: newIssuerFailover(c.JWT)}
	}
}

// requestToken sends a login or renewal request and validates the returned token.
func requestToken(ctx context.Context, conn *openbao.Conn, r openbao.Request) (Grant, error) {
	var response struct {
		Auth struct {
			Token     string   `json:"client_token"`
			Seconds   int      `json:"lease_duration"`
			Renewable bool     `json:"renewable"`
			NumUses   int      `json:"num_uses"`
			Policies  []string `json:"policies"`
		} `json:"auth"`
	}
	err := conn.Post(ctx, r, &response)
	unverified := errors.Is(err, openbao.ErrUnverifiedToken)
	if err != nil && !unverified {
		return Grant{}, err
	}
	granted := response.Auth
	switch {
	case !isPrintable(granted.Token):
		return Grant{}, fault.New(fault.Unavailable, r.Operation.Description(), "the returned token is not a valid header value",
			"check that openbao.address points to OpenBao")
	case granted.Seconds <= 0:
		return Grant{}, fault.New(fault.Unavailable, r.Operation.Description(), "the returned token has no TTL", "set token_ttl on the role")
	}
	return Grant{
		Token:         openbao.NewSecret(granted.Token),
		TTL:           time.Duration(min(granted.Seconds, maxTTLSeconds)) * time.Second,
		Renewable:     granted.Renewable && !isBatch(granted.Token),
		NumUses:       max(0, granted.NumUses),
		DefaultPolicy: slices.Contains(granted.Policies, "default"),
		Unverified:    unverified,
	}, nil
}

// isBatch reports whether token is a batch token. OpenBao does not store batch tokens, so they
// cannot be renewed even if the response marks them renewable.
func isBatch(token string) bool {
	return strings.HasPrefix(token, "b.") || strings.HasPrefix(token, "hvb.")
}

func isPrintable(s string) bool {
	for i := range len(s) {
		if s[i] <= 0x20 || s[i] >= 0x7f {
			return false
		}
	}
	return true
}
