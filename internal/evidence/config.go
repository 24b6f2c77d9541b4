package evidence

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	"sigs.k8s.io/yaml"
)

// EncryptionConfig holds the rules of an API server's EncryptionConfiguration, without its keys.
type EncryptionConfig struct {
	sha256 string
	rules  []encryptionRule
}

// encryptionRule describes how the API server stores the resources that match a pattern.
type encryptionRule struct {
	name    string // the pattern as written in the file
	pattern schema.GroupResource
	// covered is false if identity is the only provider, which exempts the resources.
	covered bool
	// writer is the name of the first provider, or empty if that is not a KMS v2 provider.
	writer string
}

var (
	errInvalidConfig = errors.New("not a valid EncryptionConfiguration; pass the file given to the API server's --encryption-provider-config")
	errMaskedRule    = errors.New("the API server rejects a resource that follows a matching wildcard; move the wildcard last")
)

// ParseEncryptionConfig parses an EncryptionConfiguration in YAML or JSON. Its errors omit the
// parser's message, which could quote a key.
func ParseEncryptionConfig(content []byte) (*EncryptionConfig, error) {
	var file apiserverv1.EncryptionConfiguration
	if yaml.UnmarshalStrict(content, &file) != nil || len(file.Resources) == 0 ||
		file.Kind != "EncryptionConfiguration" && file.Kind != "EncryptionConfig" {
		return nil, errInvalidConfig
	}
	config := &EncryptionConfig{sha256: fmt.Sprintf("%x", sha256.Sum256(content))}
	for _, entry := range file.Resources {
		if len(entry.Providers) == 0 || len(entry.Resources) == 0 {
			return nil, errInvalidConfig
		}
		for _, name := range entry.Resources {
			if err := config.addRule(name, entry.Providers); err != nil {
				return nil, fmt.Errorf("resource %q: %w", name, err)
			}
		}
	}
	return config, nil
}

// addRule follows k8s.io/apiserver/pkg/server/options/encryptionconfig: a repeated resource gains
// providers for reading, and the first provider still writes.
func (c *EncryptionConfig) addRule(name string, providers []apiserverv1.ProviderConfiguration) error {
	rule := encryptionRule{
		name: name, pattern: schema.ParseGroupResource(name),
		covered: slices.ContainsFunc(providers, func(p apiserverv1.ProviderConfiguration) bool { return p.Identity == nil }),
	}
	if kms := providers[0].KMS; kms != nil && kms.APIVersion == "v2" {
		rule.writer = kms.Name
	}
	switch i := slices.IndexFunc(c.rules, func(r encryptionRule) bool { return r.matches(rule.pattern) }); {
	case i < 0:
		c.rules = append(c.rules, rule)
	case c.rules[i].pattern.Resource == "*":
		return errMaskedRule
	default:
		c.rules[i].covered = c.rules[i].covered || rule.covered
	}
	return nil
}

func (r encryptionRule) matches(resource schema.GroupResource) bool {
	return r.pattern == resource || r.pattern.Resource == "*" && (r.pattern.Group == "*" || r.pattern.Group == resource.Group)
}

// internalPaths hold the API server's address leases and allocation bitmaps, and kine's health key.
// They are not API resources, and are never encrypted.
var internalPaths = []string{"masterleases", "peerserverleases", "ranges", "health"}

// findRule returns the rule for a resource as spelled in etcd keys, or the zero value.
func (c *EncryptionConfig) findRule(path string) encryptionRule {
	if slices.Contains(internalPaths, path) {
		return encryptionRule{}
	}
	resource, isKnown := resolveStoragePath(path)
	for _, rule := range c.rules {
		if isKnown && rule.matches(resource) || !isKnown && rule.canMatchName(path) {
			return rule
		}
	}
	return encryptionRule{}
}

// canMatchName handles a resource whose group is unknown, because it comes from another Kubernetes
// version or an aggregated API server. A wildcard that might cover it applies, but one that might
// exempt it does not.
func (r encryptionRule) canMatchName(name string) bool {
	group := r.pattern.Group
	isBuiltInGroup := !strings.Contains(group, ".") || strings.HasSuffix(group, ".k8s.io")
	if r.pattern.Resource == name {
		return isBuiltInGroup || r.covered
	}
	return r.pattern.Resource == "*" && r.covered
}

// omitsGroup reports whether a resource has no rule, but a rule lists its name without a group.
func (c *EncryptionConfig) omitsGroup(path string) bool {
	resource, isKnown := resolveStoragePath(path)
	unqualified := schema.GroupResource{Resource: resource.Resource}
	isCoreResource := builtInResources()[resource.Resource] == unqualified
	return isKnown && !isCoreResource && c.findRule(path) == encryptionRule{} &&
		slices.ContainsFunc(c.rules, func(r encryptionRule) bool { return r.covered && r.pattern == unqualified })
}
