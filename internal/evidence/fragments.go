package evidence

import (
	"bytes"
	"iter"
	"regexp"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/baokms/baokms/internal/apiserver/resources"
)

// An object in protobuf encoding is wrapped in a runtime.Unknown, which starts with a TypeMeta and
// ends with two empty fields.
const (
	typeMetaPrefix  = protobufPrefix + "\x0a"
	protobufTrailer = "\x1a\x00\x22\x00"
	fieldAPIVersion = 1
	fieldKind       = 2
)

// The start of a Secret in the default encoding, and with --storage-media-type=application/json.
const (
	secretHeader     = typeMetaPrefix + "\x0c\x0a\x02v1\x12\x06Secret"
	secretJSONHeader = `{"kind":"Secret","apiVersion":"v1","metadata":{"name":`
)

// secretTypeFields holds the encoded type field of the built-in and other common Secret types. Only
// the immutable field can follow it.
var secretTypeFields = []string{
	"\x1a\x06Opaque", "\x1a\x11kubernetes.io/tls", "\x1a\x1ekubernetes.io/dockerconfigjson",
	"\x1a\x23kubernetes.io/service-account-token", "\x1a\x17kubernetes.io/dockercfg", "\x1a\x18kubernetes.io/basic-auth",
	"\x1a\x16kubernetes.io/ssh-auth", "\x1a\x1dbootstrap.kubernetes.io/token", "\x1a\x12helm.sh/release.v1",
	"\x1a\x17cluster.x-k8s.io/secret",
}

const immutableTrue, immutableFalse = "\x28\x01", "\x28\x00"

// legacyHeader matches the start of a value from a provider other than KMS v2. It requires the key
// name, because compliance scripts in ConfigMaps mention the part before it.
var legacyHeader = regexp.MustCompile(`^k8s:enc:(aescbc|aesgcm|secretbox|kms):v1:[\w.-]+:`)

func countNonZero(b []byte) int { return len(b) - bytes.Count(b, []byte{0}) }

// addFragment counts the non-zero bytes of data whose key is unknown as unattributed. It also counts
// the values that it recognizes in them.
func (c *counter) addFragment(location string, fragment []byte) {
	if size := countNonZero(fragment); size > 0 {
		c.addUnattributed(location, size)
		c.identifyValues(location, fragment)
	}
}

// identifyValues counts the values that it recognizes in a fragment. It records no name from the
// fragment, such as that of a KMS v2 provider, because the name could be part of a plaintext value.
func (c *counter) identifyValues(location string, fragment []byte) {
	for range countSecrets(fragment) {
		c.countResidual(location, secretsResource, Identity, nil)
	}
	for value := range findValues(fragment, typeMetaPrefix) {
		// Secrets are already counted. The API server's unencrypted address leases are Endpoints.
		kind := readKind(value)
		if resource, isKnown := resources.ByKind()[kind]; isKnown && kind != "Secret" && kind != "Endpoints" {
			c.countResidual(location, []byte(findStoragePath(resource)), Identity, nil)
		}
	}
	for value := range findValues(fragment, encryptedPrefix) {
		if legacyHeader.Match(value) {
			encryption, _ := classifyHeader(value)
			c.countResidual(location, nil, encryption, nil)
		}
	}
}

// findValues yields the first bytes of each value in fragment that starts with prefix.
func findValues(fragment []byte, prefix string) iter.Seq[[]byte] {
	const maxHeaderSize = 300
	return func(yield func([]byte) bool) {
		for rest := fragment; ; {
			start := bytes.Index(rest, []byte(prefix))
			if start < 0 || !yield(rest[start:min(start+maxHeaderSize, len(rest))]) {
				return
			}
			rest = rest[start+len(prefix):]
		}
	}
}

// readKind returns the kind of a value that starts with typeMetaPrefix, or "" if it is cut off.
func readKind(value []byte) string {
	typeMeta, _ := protowire.ConsumeBytes(value[len(typeMetaPrefix):])
	_, kind, _ := readFieldPair(typeMeta, fieldAPIVersion, fieldKind)
	return string(kind)
}

// countSecrets returns the number of plaintext Secrets that start or end in fragment.
func countSecrets(fragment []byte) int {
	ends := 0
	for part := range bytes.SplitAfterSeq(fragment, []byte(protobufTrailer)) {
		object, isEnd := bytes.CutSuffix(part, []byte(protobufTrailer))
		object = bytes.TrimSuffix(bytes.TrimSuffix(object, []byte(immutableTrue)), []byte(immutableFalse))
		if isEnd && slices.ContainsFunc(secretTypeFields, func(field string) bool { return bytes.HasSuffix(object, []byte(field)) }) {
			ends++
		}
	}
	return max(ends, bytes.Count(fragment, []byte(secretHeader))) + bytes.Count(fragment, []byte(secretJSONHeader))
}
