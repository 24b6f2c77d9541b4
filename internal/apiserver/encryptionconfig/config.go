package encryptionconfig

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Config is an EncryptionConfiguration that kube-apiserver accepts.
type Config struct {
	// Rules holds the elements of the file's resources list, in order. There is at least one.
	Rules []Rule
	// SHA256 is the checksum of the file, in hexadecimal.
	SHA256 string
}

// Rule assigns providers to resources. Neither list is empty.
type Rule struct {
	// Resources holds the names as written, such as "secrets" or "*.apps". See ParseResource.
	Resources []string
	Providers []Provider
}

// ProviderType is the kind of encryption that a provider applies.
type ProviderType string

// Values of ProviderType. Identity stores plaintext.
const (
	Identity  ProviderType = "identity"
	AESCBC    ProviderType = "aescbc"
	AESGCM    ProviderType = "aesgcm"
	Secretbox ProviderType = "secretbox"
	KMSv1     ProviderType = "kms-v1"
	KMSv2     ProviderType = "kms-v2"
)

// Provider is an element of a rule's providers list.
type Provider struct {
	Type ProviderType
	// Name and Endpoint are set only for KMS providers. Endpoint is a URL with the scheme unix, and
	// SocketPath is its path.
	Name, Endpoint, SocketPath string

	source *yaml.Node
	keys   []*localKey // pointers, so that printing a Provider does not reveal them
}

// localKey is a key of an aescbc, aesgcm or secretbox provider.
type localKey struct{ name, secret string }

// IsKMS reports whether p is a KMS provider of either version.
func (p Provider) IsKMS() bool { return p.Type == KMSv1 || p.Type == KMSv2 }

// Source returns a copy of the element as written, for another file. It includes the provider's keys.
// Aliases are resolved, because that file may omit their anchors.
func (p Provider) Source() *yaml.Node { return ExpandAliases(p.source) }

// ExpandAliases returns a copy of n without aliases, anchors or comments. n must not be recursive.
func ExpandAliases(n *yaml.Node) *yaml.Node {
	n = resolveAlias(n)
	expanded := &yaml.Node{Kind: n.Kind, Style: n.Style, Tag: n.Tag, Value: n.Value}
	for _, child := range n.Content {
		expanded.Content = append(expanded.Content, ExpandAliases(child))
	}
	return expanded
}

// Resource is an API resource, or a pattern in which Name, or both fields, are Wildcard. The core
// group is "".
type Resource struct {
	Group, Name string
}

// Wildcard stands for every resource name or every group.
const Wildcard = "*"

// ParseResource parses NAME or NAME.GROUP. Both "secrets" and "secrets." are in the core group.
func ParseResource(text string) Resource {
	name, group, _ := strings.Cut(text, ".")
	return Resource{Group: group, Name: name}
}

// String returns the name that ParseResource parses.
func (r Resource) String() string {
	if r.Group == "" && r.Name != Wildcard {
		return r.Name
	}
	return r.Name + "." + r.Group
}

// Matches reports whether r is other, or a pattern that includes it.
func (r Resource) Matches(other Resource) bool {
	return r == other || r.Name == Wildcard && (r.Group == Wildcard || r.Group == other.Group)
}

// PatternFor returns the name in the file that selects the providers of a resource or pattern, and
// whether there is one.
func (c *Config) PatternFor(resource Resource) (Resource, bool) {
	// The first match is the most specific one, because no name may follow a wildcard that matches it.
	for _, rule := range c.Rules {
		for _, name := range rule.Resources {
			if pattern := ParseResource(name); pattern.Matches(resource) {
				return pattern, true
			}
		}
	}
	return Resource{}, false
}

// ProvidersFor returns the providers of a resource or pattern. The API server writes with the first
// one and reads with all of them. The result is empty if no rule matches, which means plaintext.
func (c *Config) ProvidersFor(resource Resource) []Provider {
	pattern, found := c.PatternFor(resource)
	if !found {
		return nil
	}
	// Rules that repeat a name add their providers.
	var providers []Provider
	for _, rule := range c.Rules {
		for _, name := range rule.Resources {
			if ParseResource(name) == pattern {
				providers = append(providers, rule.Providers...)
			}
		}
	}
	return providers
}

// Covers reports whether a resource or pattern has a provider other than Identity. That provider
// is not necessarily the one that writes.
func (c *Config) Covers(resource Resource) bool {
	return slices.ContainsFunc(c.ProvidersFor(resource), func(p Provider) bool { return p.Type != Identity })
}

// Providers returns the providers of all rules, in the order of the file.
func (c *Config) Providers() []Provider {
	var providers []Provider
	for _, rule := range c.Rules {
		providers = append(providers, rule.Providers...)
	}
	return providers
}

// Hash returns the checksum of the file as the API server's metrics report it: "sha256:<hex>".
func (c *Config) Hash() string { return "sha256:" + c.SHA256 }

// SupportsReload reports whether kube-apiserver also accepts the file with
// --encryption-provider-config-automatic-reload, which requires unique names for KMS v1 providers.
func (c *Config) SupportsReload() bool {
	names := map[string]bool{}
	for _, p := range c.Providers() {
		if p.IsKMS() {
			if names[p.Name] {
				return false
			}
			names[p.Name] = true
		}
	}
	return true
}
