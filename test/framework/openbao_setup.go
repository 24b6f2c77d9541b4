package framework

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"sync"

	"github.com/baokms/baokms/internal/policy"
)

// Default paths and names in a server configured by StartOpenBao.
const (
	DefaultMount = "transit-kms"
	DefaultKey   = "kubernetes-secrets"
	// JWTMount is the path of the JWT auth method, with the auth/ prefix that the provider
	// configuration requires.
	JWTMount = "auth/jwt-kms"
	// JWTRole is the role to log in with.
	JWTRole = "kms-provider"
	// CertMount is the path of the auth method that EnableCertLogin enables.
	CertMount = "auth/cert-kms"
	// AppRoleMount is the path of the auth method that EnableAppRole enables.
	AppRoleMount = "auth/approle"
	// PolicyName is the policy attached to provider tokens.
	PolicyName = "kms-provider"
)

// jwtRole stores the current fields of the JWT role.
type jwtRole struct {
	mu     sync.Mutex
	fields map[string]any
}

// mergeFields updates the role and returns a copy of all its fields.
func (r *jwtRole) mergeFields(fields map[string]any) map[string]any {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.Copy(r.fields, fields)
	return maps.Clone(r.fields)
}

// defaultRole returns the JWT role that init creates.
func defaultRole() map[string]any {
	return map[string]any{
		"role_type":               "jwt",
		"user_claim":              "sub",
		"bound_audiences":         []string{JWTAudience},
		"bound_subject":           JWTSubject,
		"token_policies":          []string{PolicyName},
		"token_no_default_policy": true,
		"token_ttl":               "1h",
		"token_max_ttl":           "1h",
	}
}

// configureForProvider creates the audit device, Transit key, policy and JWT auth method.
func (b *OpenBao) configureForProvider(ctx context.Context) error {
	if !b.options.NoAudit {
		if err := b.enableAudit(ctx); err != nil {
			return err
		}
	}
	mount := map[string]any{"type": "transit"}
	if err := b.Root().Do(ctx, http.MethodPost, "sys/mounts/"+b.options.Mount, mount, nil); err != nil {
		return fmt.Errorf("mounting the Transit engine: %w", err)
	}
	if err := b.CreateKey(ctx, b.options.Key, nil); err != nil {
		return err
	}
	if err := b.AllowUpsert(ctx, false); err != nil {
		return err
	}
	if err := b.WritePolicy(ctx, PolicyName, policy.Render(b.options.Mount, b.options.Key)); err != nil {
		return err
	}
	return b.enableJWTAuth(ctx)
}

func (b *OpenBao) enableJWTAuth(ctx context.Context) error {
	if err := b.Root().Do(ctx, http.MethodPost, "sys/"+JWTMount, map[string]any{"type": "jwt"}, nil); err != nil {
		return fmt.Errorf("enabling the JWT auth method: %w", err)
	}
	if err := b.TrustIssuers(ctx, b.issuer); err != nil {
		return err
	}
	return b.UpdateRole(ctx, nil)
}

// TrustIssuers configures the JWT auth method to accept only JWTs from the given issuers.
func (b *OpenBao) TrustIssuers(ctx context.Context, issuers ...*Issuer) error {
	var keys []string
	for _, i := range issuers {
		pub, err := i.PublicKeyPEM()
		if err != nil {
			return err
		}
		keys = append(keys, pub)
	}
	config := map[string]any{"jwt_validation_pubkeys": keys, "bound_issuer": JWTIssuer}
	if err := b.Root().Do(ctx, http.MethodPost, JWTMount+"/config", config, nil); err != nil {
		return fmt.Errorf("configuring the JWT auth method: %w", err)
	}
	return nil
}

// Issuer returns the issuer that the JWT auth method trusts by default.
func (b *OpenBao) Issuer() *Issuer { return b.issuer }

// MintJWT returns a JWT that the role accepts. See [Issuer.Mint] for overrides.
func (b *OpenBao) MintJWT(overrides map[string]any) (string, error) { return b.issuer.Mint(overrides) }

// WriteJWT atomically writes a new JWT to file with mode 0600.
func (b *OpenBao) WriteJWT(file string, overrides map[string]any) error {
	jwt, err := b.issuer.Mint(overrides)
	if err != nil {
		return err
	}
	return writeFile(file, []byte(jwt+"\n"))
}

// UpdateRole sets fields of the JWT role, such as token_ttl or token_num_uses. Other fields keep
// their previous values.
func (b *OpenBao) UpdateRole(ctx context.Context, fields map[string]any) error {
	if err := b.Root().Do(ctx, http.MethodPost, JWTMount+"/role/"+JWTRole, b.role.mergeFields(fields), nil); err != nil {
		return fmt.Errorf("writing the JWT role: %w", err)
	}
	return nil
}

// EnableCertLogin enables the certificate auth method at CertMount. It creates a role named JWTRole
// that trusts ca and grants the provider policy.
func (b *OpenBao) EnableCertLogin(ctx context.Context, ca *CA) error {
	if err := b.Root().Do(ctx, http.MethodPost, "sys/"+CertMount, map[string]any{"type": "cert"}, nil); err != nil {
		return fmt.Errorf("enabling the certificate auth method: %w", err)
	}
	return b.UpdateCertRole(ctx, ca, nil)
}

// UpdateCertRole replaces the certificate role with one that trusts ca. Entries in fields, such as
// token_ttl, override the defaults.
func (b *OpenBao) UpdateCertRole(ctx context.Context, ca *CA, fields map[string]any) error {
	pem, err := os.ReadFile(ca.CertFile())
	if err != nil {
		return fmt.Errorf("reading the CA for the certificate role: %w", err)
	}
	role := map[string]any{
		"certificate": string(pem), "token_policies": []string{PolicyName}, "token_no_default_policy": true,
		"token_ttl": "1h", "token_max_ttl": "1h",
	}
	maps.Copy(role, fields)
	if err := b.Root().Do(ctx, http.MethodPost, CertMount+"/certs/"+JWTRole, role, nil); err != nil {
		return fmt.Errorf("writing the certificate role: %w", err)
	}
	return nil
}

// EnableAppRole enables the AppRole auth method at AppRoleMount. It creates a role that grants the
// provider policy and uses JWTRole as its name and role ID. Entries in fields override the
// defaults.
func (b *OpenBao) EnableAppRole(ctx context.Context, fields map[string]any) error {
	role := map[string]any{
		"role_id": JWTRole, "token_policies": []string{PolicyName}, "token_no_default_policy": true, "token_ttl": "1h", "token_max_ttl": "1h",
	}
	maps.Copy(role, fields)
	if err := b.Root().Do(ctx, http.MethodPost, "sys/"+AppRoleMount, map[string]any{"type": "approle"}, nil); err != nil {
		return fmt.Errorf("enabling the AppRole auth method: %w", err)
	}
	// Disable the lockout, as init does.
	tuning := map[string]any{"user_lockout_config": map[string]any{"lockout_disable": true}}
	if err := b.Root().Do(ctx, http.MethodPost, "sys/"+AppRoleMount+"/tune", tuning, nil); err != nil {
		return fmt.Errorf("disabling the AppRole lockout: %w", err)
	}
	if err := b.Root().Do(ctx, http.MethodPost, AppRoleMount+"/role/"+JWTRole, role, nil); err != nil {
		return fmt.Errorf("writing the AppRole: %w", err)
	}
	return nil
}

// WriteSecretID generates an AppRole secret ID and writes it to file with mode 0600. Entries in
// fields, such as num_uses and ttl, are passed to OpenBao.
func (b *OpenBao) WriteSecretID(ctx context.Context, file string, fields map[string]any) error {
	var response struct {
		Data struct {
			SecretID string `json:"secret_id"`
		} `json:"data"`
	}
	if err := b.Root().Do(ctx, http.MethodPost, AppRoleMount+"/role/"+JWTRole+"/secret-id", fields, &response); err != nil {
		return fmt.Errorf("generating a secret ID: %w", err)
	}
	return writeFile(file, []byte(response.Data.SecretID+"\n"))
}
