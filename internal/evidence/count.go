package evidence

import (
	"bytes"
	"slices"
	"strings"
)

// encryptedPrefix starts every value that the API server has encrypted.
const encryptedPrefix = "k8s:enc:"

// protobufPrefix starts every unencrypted object in protobuf encoding.
const protobufPrefix = "k8s\x00"

// plaintextPrefixes identify unencrypted protobuf, JSON and CBOR objects.
var plaintextPrefixes = [][]byte{[]byte(protobufPrefix), []byte("{"), []byte("\xd9\xd9\xf7")}

// groupKey identifies objects that are counted together. For objects encrypted by bao-kms-provider,
// encryption is empty. For all others, only encryption and resource are set. Outside the scope,
// resource is empty.
type groupKey struct {
	provider, keyID, resource, encryption string
	version                               int32
}

type group struct {
	groupKey
	live, retained int64
	objects        []string // names of the live objects
}

// nonKubernetes is the encryption of a value outside the scope that no API server wrote.
const nonKubernetes = "non-kubernetes"

// counter accumulates the values that a source reads. It is not safe for concurrent use.
type counter struct {
	collectNames bool   // whether to record object names
	prefix       []byte // without the leading slash; empty matches any single-segment prefix
	onEnvelope   func(Envelope)
	onLiveValue  func(resource, value []byte)

	groups           map[groupKey]*group
	plans            map[string]bool
	observedPrefixes map[string]bool
	residual         map[residualKey]*int64
	unattributed     map[string]int64 // bytes by location; has an entry for every inspected location
	// limitErr is set if a limit kept a value from being counted. finishScan returns it.
	limitErr error
}

func newCounter(o Options) *counter {
	c := &counter{
		collectNames: o.Names, onEnvelope: o.OnEnvelope, onLiveValue: o.OnLiveValue,
		groups: map[groupKey]*group{}, plans: map[string]bool{}, observedPrefixes: map[string]bool{},
		residual: map[residualKey]*int64{}, unattributed: map[string]int64{},
	}
	if prefix := strings.Trim(o.Prefix, "/"); prefix != "" {
		c.prefix = []byte(prefix + "/")
	}
	return c
}

// add counts one revision of an etcd key that clients can still read.
func (c *counter) add(key, value []byte, live bool) {
	resource, object := c.identifyObject(key, value)
	ref, encryption := classifyValue(value)
	switch {
	case len(resource) > 0 && isKubernetesValue(value):
		c.observePrefix(key)
	case len(resource) == 0 && encryption == Unknown && !isKubernetesValue(value):
		encryption = nonKubernetes
	}
	if live && string(resource) == "kms.baokms.io/kmsrotationplans" {
		c.plans[string(object)] = true
	}
	if c.onLiveValue != nil && live && len(resource) > 0 {
		c.onLiveValue(resource, value)
	}
	if c.onEnvelope != nil && encryption == "" && len(resource) > 0 {
		c.onEnvelope(Envelope{
			ProviderName: ref.provider, KeyID: ref.id, TransitVersion: ref.version, Seed: ref.seed, Message: ref.message,
			Resource: resource, Object: object, Live: live,
		})
	}
	// Building the key inside the index expression avoids allocating its strings.
	g := c.groups[groupKey{string(ref.provider), string(ref.id), string(resource), encryption, ref.version}]
	if g == nil {
		if !c.admitGroup(resource, ref.provider) {
			return
		}
		g = &group{groupKey: groupKey{string(ref.provider), string(ref.id), string(resource), encryption, ref.version}}
		c.groups[g.groupKey] = g
	}
	if live {
		g.live++
		if c.collectNames {
			g.objects = append(g.objects, string(object))
		}
	} else {
		g.retained++
	}
}

var secretsResource = []byte("secrets")

// identifyObject is like splitKey, but also recognizes a plaintext Secret by its contents. The key
// alone is misleading if one API server's prefix is nested in another's.
func (c *counter) identifyObject(key, value []byte) (resource, object []byte) {
	resource, object = splitKey(key, c.prefix)
	if len(resource) > 0 && bytes.HasPrefix(value, []byte(secretHeader)) {
		resource = secretsResource
	}
	return resource, object
}

// observePrefix records the prefix of a key in the scope.
func (c *counter) observePrefix(key []byte) {
	length := len(c.prefix)
	if length == 0 {
		length = 1 + bytes.IndexByte(key[1:], '/')
	}
	if !c.observedPrefixes[string(key[:length])] {
		c.observedPrefixes[string(key[:length])] = true
	}
}

// isKubernetesValue reports whether an API server wrote value. Other applications also store JSON
// and CBOR, so those formats count only with an apiVersion.
func isKubernetesValue(value []byte) bool {
	return bytes.HasPrefix(value, []byte(encryptedPrefix)) || bytes.HasPrefix(value, []byte(protobufPrefix)) ||
		isPlaintext(value) && bytes.Contains(value, []byte("apiVersion"))
}

func isPlaintext(value []byte) bool {
	return slices.ContainsFunc(plaintextPrefixes, func(prefix []byte) bool { return bytes.HasPrefix(value, prefix) })
}

// splitKey splits a key such as /registry/secrets/default/name into resource and object name. The
// resource is the segment after the prefix, or two segments if the first is an API group,
// "services" or "oauth". It is nil if the key is not an API server object under the prefix.
func splitKey(key, prefix []byte) (resource, object []byte) {
	// k3s, RKE2 and Talos store their own data under keys without a leading slash.
	key, isAbsolute := bytes.CutPrefix(key, []byte("/"))
	rest, found := bytes.CutPrefix(key, prefix)
	if len(prefix) == 0 {
		prefix, rest, found = bytes.Cut(key, []byte("/"))
	}
	// k3s stores its server certificates under /bootstrap, in a key derived from its token.
	if !isAbsolute || !found || string(prefix) == "bootstrap" && bytes.IndexByte(rest, '/') < 0 {
		return nil, nil
	}
	first, object, _ := bytes.Cut(rest, []byte("/"))
	if bytes.IndexByte(first, '.') < 0 && string(first) != "services" && string(first) != "oauth" {
		return first, object
	}
	second, object, _ := bytes.Cut(object, []byte("/"))
	return rest[:min(len(first)+1+len(second), len(rest))], object
}

// classifyValue returns the key reference of a value encrypted by bao-kms-provider, or else the
// value's encryption type.
func classifyValue(value []byte) (ref keyRef, encryption string) {
	rest, ok := bytes.CutPrefix(value, []byte(encryptedPrefix))
	if !ok {
		if isPlaintext(value) {
			return ref, Identity
		}
		return ref, Unknown
	}
	if v1, ok := bytes.CutPrefix(rest, []byte("kms:v1:")); ok {
		// The wrapped key follows the provider name and a two-byte length.
		if _, key, _ := bytes.Cut(v1, []byte(":")); len(key) > 2 && isTransit(key[2:]) {
			return ref, Transit
		}
		return ref, "kms-v1"
	}
	for _, f := range []string{"aescbc", "aesgcm", "secretbox"} {
		if bytes.HasPrefix(rest, []byte(f+":")) {
			return ref, f
		}
	}
	switch ref, err := parseKeyRef(value); {
	case err != nil:
		return keyRef{}, Unknown
	case ref.version > 0:
		return ref, ""
	case ref.transit:
		return keyRef{}, Transit
	default:
		return keyRef{}, OtherKMS
	}
}
