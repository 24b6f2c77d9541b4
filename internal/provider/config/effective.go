package config

import (
	"bytes"
	"cmp"
	"encoding/json"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/registry"
)

// Scope returns the identity from which every key_id is derived (docs/design/identity.md).
func (c *Config) Scope() identity.Scope {
	k := c.Transit.KeyIDScope
	return identity.Scope{
		ProviderName:      k.ProviderName,
		ClusterID:         k.ClusterID,
		OpenBaoInstanceID: c.OpenBao.InstanceID,
		OpenBaoNamespace:  c.OpenBao.Namespace,
		TransitMountID:    k.TransitMountID,
		KeyLineageID:      k.KeyLineageID,
	}
}

// OtherScope returns the scope of migration.otherIdentity. It equals Scope if that is not set.
func (c *Config) OtherScope() identity.Scope {
	scope, other := c.Scope(), c.Migration.OtherIdentity
	scope.OpenBaoInstanceID = cmp.Or(other.InstanceID, scope.OpenBaoInstanceID)
	scope.ProviderName = cmp.Or(other.ProviderName, scope.ProviderName)
	scope.ClusterID = cmp.Or(other.ClusterID, scope.ClusterID)
	return scope
}

// Fingerprint returns a hash of the fields that identify the key, for comparison across nodes and
// with the state file (docs/design/identity.md). It is safe to print.
func (c *Config) Fingerprint() string {
	return c.Scope().Fingerprint(c.Transit.MountPath, c.Transit.KeyName)
}

// Pin returns the values that bind the configuration to one Transit key. It is the zero Pin if the
// file has neither transit.mountAccessor nor transit.pinnedVersion.
func (c *Config) Pin() identity.Pin {
	createdAt, _ := time.Parse(time.RFC3339, c.Transit.PinnedVersion.CreatedAt) // empty or validated
	return identity.Pin{MountAccessor: c.Transit.MountAccessor, Version: c.Transit.PinnedVersion.Number, CreatedAt: createdAt.UTC()}
}

// Rules returns the settings that govern registry transitions.
func (c *Config) Rules() registry.Rules {
	return registry.Rules{
		StableObservations: c.Rotation.StableObservationCount,
		RejectRollback:     c.Rotation.RejectVersionRollback,
		ActivationSeconds:  int64(time.Duration(c.Rotation.ActivationDelay) / time.Second),
		InMemory:           c.State.InMemory(),
		RetiredBefore:      c.State.RetiredBefore,
	}
}

// YAML returns the effective configuration, including defaults and overrides, in documentation
// order. Parsing the result yields an equal Config.
//
// The output contains no secrets, but it includes OpenBao mount paths and the key name, so it must
// not be logged.
func (c *Config) YAML() ([]byte, error) {
	asJSON, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	var doc yaml.Node // JSON is valid YAML, and yaml.Node preserves key order
	if err := yaml.Unmarshal(asJSON, &doc); err != nil {
		return nil, err
	}
	if err := setBlockStyle(&doc); err != nil {
		return nil, err
	}
	var b bytes.Buffer
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	err = enc.Encode(&doc)
	return b.Bytes(), err
}

// setBlockStyle converts n from JSON style to block style and removes unnecessary quotes.
func setBlockStyle(n *yaml.Node) error {
	n.Style = 0
	if n.Kind == yaml.ScalarNode && n.ShortTag() == "!!str" {
		return n.Encode(n.Value)
	}
	for _, child := range n.Content {
		if err := setBlockStyle(child); err != nil {
			return err
		}
	}
	return nil
}
