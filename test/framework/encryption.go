package framework

import (
	"bytes"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
	kmsv2 "k8s.io/apiserver/pkg/storage/value/encrypt/envelope/kmsv2/v2"
	"sigs.k8s.io/yaml"
)

// EncryptionConfig is an EncryptionConfiguration. The API server applies the first rule that matches
// a resource. The type is independent of the product's parser, which the tests verify.
type EncryptionConfig []EncryptionRule

// EncryptionRule assigns providers to resources. The first provider encrypts writes.
type EncryptionRule struct {
	Resources []string             `json:"resources"`
	Providers []EncryptionProvider `json:"providers"`
}

// EncryptionProvider maps a provider type, such as kms, to its settings.
type EncryptionProvider map[string]map[string]any

// KMS returns a KMS v2 provider that listens on the Unix socket at the given path.
func KMS(name, socket string) EncryptionProvider {
	return EncryptionProvider{"kms": {"apiVersion": "v2", "name": name, "endpoint": "unix://" + socket, "timeout": "30s"}}
}

// Identity returns the provider that stores plaintext.
func Identity() EncryptionProvider { return EncryptionProvider{"identity": {}} }

// EncryptSecrets returns a configuration whose only rule covers Secrets.
func EncryptSecrets(providers ...EncryptionProvider) EncryptionConfig {
	return EncryptionConfig{{Resources: []string{"secrets"}, Providers: providers}}
}

// Write replaces file atomically, with mode 0600.
func (c EncryptionConfig) Write(file string) error {
	raw, err := yaml.Marshal(map[string]any{
		"apiVersion": "apiserver.config.k8s.io/v1",
		"kind":       "EncryptionConfiguration",
		"resources":  c,
	})
	if err != nil {
		return fmt.Errorf("encoding the encryption configuration: %w", err)
	}
	return writeFile(file, raw)
}

// EncryptedValue is an etcd value that the API server encrypted with a KMS v2 provider.
type EncryptedValue struct {
	// Provider is the provider's name in the EncryptionConfiguration.
	Provider string
	*kmsv2.EncryptedObject
}

// ParseEncryptedValue parses a raw etcd value. It fails if the value is not in KMS v2 format.
func ParseEncryptedValue(value []byte) (EncryptedValue, error) {
	rest, isV2 := bytes.CutPrefix(value, []byte("k8s:enc:kms:v2:"))
	provider, message, found := bytes.Cut(rest, []byte(":"))
	if !isV2 || !found {
		return EncryptedValue{}, errors.New("the value is not encrypted by a KMS v2 provider")
	}
	e := EncryptedValue{string(provider), &kmsv2.EncryptedObject{}}
	return e, proto.Unmarshal(message, e.EncryptedObject)
}
