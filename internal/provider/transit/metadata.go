package transit

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/registry"
)

// Key is the metadata of a Transit key (see docs/design/openbao.md). ReadKey guarantees that it is
// self-consistent. Use CheckProfile to validate its settings.
type Key struct {
	// Type is the Transit key type, such as "aes256-gcm96".
	Type string `json:"type"`
	// Latest is the newest version. It is at least 1 and is present in CreatedAtUnix.
	Latest int `json:"latest_version"`
	// CreatedAtUnix maps versions to their creation times in positive Unix seconds. OpenBao lists
	// only the versions from MinDecryption onward.
	CreatedAtUnix map[int]int64 `json:"-"`
	// MinDecryption, MinEncryption and MinAvailable range from 0 to Latest. Zero means no limit.
	MinDecryption int `json:"min_decryption_version"`
	MinEncryption int `json:"min_encryption_version"`
	MinAvailable  int `json:"min_available_version"`

	Derived              bool `json:"derived"`
	ConvergentEncryption bool `json:"convergent_encryption"`
	Exportable           bool `json:"exportable"`
	AllowPlaintextBackup bool `json:"allow_plaintext_backup"`
	DeletionAllowed      bool `json:"deletion_allowed"`
	SoftDeleted          bool `json:"soft_deleted"`
	SupportsEncryption   bool `json:"supports_encryption"`
	SupportsDecryption   bool `json:"supports_decryption"`
	// AutoRotatePeriod is 0 if automatic rotation is disabled.
	AutoRotatePeriod time.Duration `json:"-"`
}

// Metadata returns the fields that the registry uses.
func (k Key) Metadata() registry.Metadata {
	return registry.Metadata{
		Latest:        k.Latest,
		CreatedAtUnix: k.CreatedAtUnix,
		MinDecryption: k.MinDecryption,
		MinEncryption: k.MinEncryption,
		MinAvailable:  k.MinAvailable,
	}
}

// Observed returns the values that an identity.Pin checks. mountAccessor is empty if it is unknown.
func (k Key) Observed(mountAccessor string) identity.ObservedKey {
	created := make(map[int]time.Time, len(k.CreatedAtUnix))
	for version, seconds := range k.CreatedAtUnix {
		created[version] = time.Unix(seconds, 0).UTC()
	}
	return identity.ObservedKey{MountAccessor: mountAccessor, Latest: k.Latest, Created: created}
}

// ReadKey reads the key's metadata. A missing or inconsistent field returns fault.ResponseInvalid
// with the field's name.
func (c *Client) ReadKey(ctx context.Context) (Key, error) { return c.readKey(ctx, nil) }

func (c *Client) readKey(ctx context.Context, guard openbao.Guard) (Key, error) {
	key, err := callAndDecode(ctx, c, &c.metadata, nil, guard, DecodeKey)
	if errors.Is(err, openbao.ErrStaleServer) {
		// The response predates the last login: either the server lags or OpenBao was restored.
		return c.confirmKey(ctx, guard)
	}
	return key, err
}

// ConfirmKey reads the key's metadata when an earlier response may have come from a lagging
// standby. It first renews the token or logs in to learn OpenBao's current index, and rejects a
// response with an older index. See docs/design/openbao.md.
func (c *Client) ConfirmKey(ctx context.Context) (Key, error) { return c.confirmKey(ctx, nil) }

func (c *Client) confirmKey(ctx context.Context, guard openbao.Guard) (Key, error) {
	if err := c.tokens.Refresh(ctx); err != nil {
		return Key{}, err
	}
	return callAndDecode(ctx, c, &c.metadata, nil, guard, DecodeKey)
}

// Capabilities returns the shared token's capabilities, such as "read", "update", "deny" or "root".
// The result has at least one capability for each path.
func (c *Client) Capabilities(ctx context.Context, paths []string) (map[string][]string, error) {
	token, err := c.tokens.Token(ctx)
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(map[string][]string{"paths": paths})
	if err != nil {
		return nil, err
	}
	response, err := c.send(ctx, &c.capabilities, token, body, nil)
	if err != nil {
		return nil, err
	}
	var parsed struct {
		Data map[string][]string `json:"data"` // also contains keys that are not paths
	}
	if err := decodeResponse(openbao.CapabilitiesSelf, response, &parsed); err != nil {
		return nil, err
	}
	for _, path := range paths {
		if len(parsed.Data[path]) == 0 {
			return nil, newResponseError(openbao.CapabilitiesSelf, detailMissingCapabilities)
		}
	}
	return parsed.Data, nil
}

// Denied reports whether the shared token lacks the capability to encrypt or to decrypt with the
// key. It returns false if the capabilities cannot be read.
func (c *Client) Denied(ctx context.Context) bool {
	capabilities, err := c.Capabilities(ctx, c.cryptoPaths)
	return err == nil && slices.ContainsFunc(c.cryptoPaths, func(path string) bool {
		return !slices.Contains(capabilities[path], "update") && !slices.Contains(capabilities[path], "root")
	})
}

// ReadUpsertDisabled reads the mount's disable_upsert setting, which prevents an encrypt request
// from creating a missing key. A response without the setting is an error.
func (c *Client) ReadUpsertDisabled(ctx context.Context) (bool, error) {
	return callAndDecode(ctx, c, &c.upsert, nil, nil, decodeUpsert)
}

func decodeUpsert(response []byte) (bool, error) {
	var parsed struct {
		Data struct {
			DisableUpsert *bool `json:"disable_upsert"`
		} `json:"data"`
	}
	if err := decodeResponse(openbao.UpsertRead, response, &parsed); err != nil {
		return false, err
	}
	if parsed.Data.DisableUpsert == nil {
		return false, newMissingFieldError(openbao.UpsertRead, "data.disable_upsert")
	}
	return *parsed.Data.DisableUpsert, nil
}
