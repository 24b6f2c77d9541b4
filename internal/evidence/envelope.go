package evidence

import (
	"bytes"
	"errors"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// versionAnnotation records the Transit key version that bao-kms-provider used. See
// docs/design/identity.md.
const versionAnnotation = "transit-key-version.kms.openbao.org"

// Protobuf field numbers of the API server's EncryptedObject (k8s.io/apiserver,
// pkg/storage/value/encrypt/envelope/kmsv2/v2).
const (
	fieldKeyID       = 2
	fieldWrappedSeed = 3
	fieldAnnotations = 4
)

// Envelope is a stored value that bao-kms-provider encrypted. Its slices point into the source and
// are valid only during the call to Options.OnEnvelope.
type Envelope struct {
	ProviderName, KeyID []byte
	TransitVersion      int32
	// Message is the API server's EncryptedObject in protobuf encoding, and Seed is its
	// encryptedDEKSource.
	Message, Seed    []byte
	Resource, Object []byte
	Live             bool
}

// keyRef identifies the key that encrypted a stored value. Its slices point into that value.
type keyRef struct {
	// provider is the provider's name in the EncryptionConfiguration.
	provider, id []byte
	// message is the EncryptedObject, and seed is its encrypted seed.
	message, seed []byte
	// version is the Transit key version, or 0 for a third-party provider.
	version int32
	// transit is true if the seed was wrapped by a Transit key, regardless of the provider.
	transit bool
}

var errInvalidEnvelope = errors.New("unrecognized KMS v2 envelope")

// parseKeyRef extracts the key reference from a KMS v2 value without copying it. On error, the
// caller must assume that the value may require any key.
func parseKeyRef(value []byte) (k keyRef, err error) {
	rest, isV2 := bytes.CutPrefix(value, []byte(kmsV2Prefix))
	name, message, found := bytes.Cut(rest, []byte(":"))
	if !isV2 || !found || len(name) == 0 {
		return k, errInvalidEnvelope
	}
	k.provider, k.message = name, message
	var version []byte
	hasVersion := false
	err = forEachField(message, func(field protowire.Number, content []byte) error {
		switch field {
		case fieldKeyID:
			k.id = content
		case fieldWrappedSeed:
			k.seed, k.transit = content, isTransit(content)
		case fieldAnnotations:
			name, text, err := readFieldPair(content, 1, 2)
			if string(name) == versionAnnotation {
				version, hasVersion = text, true
			}
			return err
		}
		return nil
	})
	if err != nil || len(k.id) == 0 {
		return k, errInvalidEnvelope
	}
	if hasVersion {
		n, err := strconv.ParseUint(string(version), 10, 31)
		if err != nil || n == 0 {
			return k, errInvalidEnvelope
		}
		k.version = int32(n)
	}
	return k, nil
}

// isTransit reports whether ciphertext has the Transit prefix.
func isTransit(ciphertext []byte) bool { return bytes.HasPrefix(ciphertext, []byte("vault:v")) }

// readFieldPair returns the contents of two length-delimited fields of a protobuf message.
func readFieldPair(message []byte, first, second protowire.Number) (a, b []byte, err error) {
	err = forEachField(message, func(field protowire.Number, content []byte) error {
		switch field {
		case first:
			a = content
		case second:
			b = content
		}
		return nil
	})
	return a, b, err
}

// forEachField calls f for each length-delimited field of a protobuf message.
func forEachField(message []byte, f func(field protowire.Number, content []byte) error) error {
	for len(message) > 0 {
		field, wireType, n := protowire.ConsumeTag(message)
		if n < 0 {
			return errCorruptPage
		}
		message = message[n:]
		if n = protowire.ConsumeFieldValue(field, wireType, message); n < 0 {
			return errCorruptPage
		}
		if wireType == protowire.BytesType {
			content, _ := protowire.ConsumeBytes(message)
			if err := f(field, content); err != nil {
				return err
			}
		}
		message = message[n:]
	}
	return nil
}
