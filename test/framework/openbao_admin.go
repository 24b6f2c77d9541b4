package framework

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// The administrative operations in this file use the root token.

// CreateKey creates a key on the Transit mount with parameters such as type, derived or exportable.
func (b *OpenBao) CreateKey(ctx context.Context, key string, parameters map[string]any) error {
	if err := b.Root().Do(ctx, http.MethodPost, b.options.Mount+"/keys/"+key, parameters, nil); err != nil {
		return fmt.Errorf("creating a Transit key: %w", err)
	}
	return nil
}

// ConfigureKey changes a key's configuration, such as min_decryption_version,
// min_encryption_version, deletion_allowed or exportable.
func (b *OpenBao) ConfigureKey(ctx context.Context, key string, fields map[string]any) error {
	if err := b.Root().Do(ctx, http.MethodPost, b.options.Mount+"/keys/"+key+"/config", fields, nil); err != nil {
		return fmt.Errorf("configuring a Transit key: %w", err)
	}
	return nil
}

// DeleteKey sets deletion_allowed on a Transit key and deletes it.
func (b *OpenBao) DeleteKey(ctx context.Context, key string) error {
	if err := b.ConfigureKey(ctx, key, map[string]any{"deletion_allowed": true}); err != nil {
		return err
	}
	if err := b.Root().Do(ctx, http.MethodDelete, b.options.Mount+"/keys/"+key, nil, nil); err != nil {
		return fmt.Errorf("deleting a Transit key: %w", err)
	}
	return nil
}

// Rotate creates a new version of a key and returns its number.
func (b *OpenBao) Rotate(ctx context.Context, key string) (int, error) {
	if err := b.Root().Do(ctx, http.MethodPost, b.options.Mount+"/keys/"+key+"/rotate", nil, nil); err != nil {
		return 0, fmt.Errorf("rotating a Transit key: %w", err)
	}
	var response struct {
		Latest int `json:"latest_version"`
	}
	if err := b.Root().requestData(ctx, http.MethodGet, b.options.Mount+"/keys/"+key, nil, &response); err != nil {
		return 0, fmt.Errorf("reading a Transit key: %w", err)
	}
	return response.Latest, nil
}

// AllowUpsert sets whether an encrypt request creates a missing key. It is the inverse of the
// mount's disable_upsert setting.
func (b *OpenBao) AllowUpsert(ctx context.Context, allowed bool) error {
	in := map[string]any{"disable_upsert": !allowed}
	if err := b.Root().Do(ctx, http.MethodPost, b.options.Mount+"/config/keys", in, nil); err != nil {
		return fmt.Errorf("configuring the Transit mount: %w", err)
	}
	return nil
}

// WritePolicy creates or replaces an ACL policy. The change also applies to existing tokens.
// Providers use the policy PolicyName.
func (b *OpenBao) WritePolicy(ctx context.Context, name, text string) error {
	in := map[string]any{"policy": text}
	if err := b.Root().Do(ctx, http.MethodPut, "sys/policies/acl/"+name, in, nil); err != nil {
		return fmt.Errorf("writing a policy: %w", err)
	}
	return nil
}

// RevokeLogins revokes all tokens that were issued by a login and returns their number. Tests use
// it to revoke a provider's token without knowing its value.
func (b *OpenBao) RevokeLogins(ctx context.Context) (int, error) {
	var list struct {
		Keys []string `json:"keys"`
	}
	if err := b.Root().requestData(ctx, "LIST", "auth/token/accessors", nil, &list); err != nil {
		return 0, fmt.Errorf("listing the tokens: %w", err)
	}
	revoked := 0
	for _, accessor := range list.Keys {
		var token struct {
			Path string `json:"path"`
		}
		in := map[string]any{"accessor": accessor}
		if err := b.Root().requestData(ctx, http.MethodPost, "auth/token/lookup-accessor", in, &token); err != nil {
			// The token may have expired since it was listed.
			continue
		}
		if !strings.HasSuffix(token.Path, "/login") {
			continue
		}
		if err := b.Root().Do(ctx, http.MethodPost, "auth/token/revoke-accessor", in, nil); err != nil {
			return revoked, fmt.Errorf("revoking a token: %w", err)
		}
		revoked++
	}
	return revoked, nil
}

// SetRateLimit creates a named quota that allows limit requests per interval and rejects the rest
// with 429. The path is a mount such as "transit-kms", or empty for all paths. The sys/ paths
// needed to remove the quota are exempt.
func (b *OpenBao) SetRateLimit(ctx context.Context, name, path string, limit int, interval time.Duration) error {
	in := map[string]any{"path": path, "rate": limit, "interval": interval.String()}
	if err := b.Root().Do(ctx, http.MethodPost, "sys/quotas/rate-limit/"+name, in, nil); err != nil {
		return fmt.Errorf("adding a rate limit: %w", err)
	}
	return nil
}

// RemoveRateLimit deletes a quota created by SetRateLimit.
func (b *OpenBao) RemoveRateLimit(ctx context.Context, name string) error {
	if err := b.Root().Do(ctx, http.MethodDelete, "sys/quotas/rate-limit/"+name, nil, nil); err != nil {
		return fmt.Errorf("removing a rate limit: %w", err)
	}
	return nil
}
