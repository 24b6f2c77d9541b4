package encryptionconfig

import (
	"bytes"
	"crypto/sha256"
	"fmt"
)

// Key is one way to store values: identity, a KMS provider, or one key of a provider with local keys.
// It contains no secret. Two API servers can read each other's writes if they have equal Keys.
type Key struct {
	Type ProviderType `json:"type"`
	// Name is that of the KMS provider or of the local key.
	Name string `json:"name,omitempty"`
	// Material is the socket path of a KMS provider, or the SHA-256 checksum of a local key.
	Material string `json:"material,omitempty"`
}

// Plaintext is the Key of the identity provider.
var Plaintext = Key{Type: Identity}

// String returns "identity", or a description such as "aescbc key1".
func (k Key) String() string {
	if k == Plaintext {
		return string(Identity)
	}
	return string(k.Type) + " " + k.Name
}

// IsKMS reports whether k is a KMS provider of either version.
func (k Key) IsKMS() bool { return k.Type == KMSv1 || k.Type == KMSv2 }

const encryptedPrefix = "k8s:enc:"

// Prefix returns FindPrefix of the values that k writes.
func (k Key) Prefix() string {
	format := string(k.Type) + ":v1"
	switch k.Type {
	case Identity:
		return ""
	case KMSv1:
		format = "kms:v1"
	case KMSv2:
		format = "kms:v2"
	default:
	}
	return string(FindPrefix([]byte(encryptedPrefix + format + ":" + k.Name + ":")))
}

// FindPrefix returns the start of a stored value that selects its key, such as "k8s:enc:aescbc:v1:key1:",
// or nil if the value is not encrypted. A name is cut at its first colon, which a value does not escape.
func FindPrefix(value []byte) []byte {
	if !bytes.HasPrefix(value, []byte(encryptedPrefix)) {
		return nil
	}
	length := len(encryptedPrefix)
	for range 3 { // the type, the version and the name
		length += bytes.IndexByte(value[length:], ':') + 1
	}
	return value[:length]
}

// Keys returns the keys of a provider. The first one encrypts.
func (p Provider) Keys() (keys []Key) {
	if len(p.keys) == 0 {
		return []Key{{Type: p.Type, Name: p.Name, Material: p.SocketPath}}
	}
	for _, key := range p.keys {
		keys = append(keys, Key{Type: p.Type, Name: key.name, Material: fmt.Sprintf("%x", sha256.Sum256([]byte(key.secret)))})
	}
	return keys
}
