package evidence

import (
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
)

// encryptionRules applies an EncryptionConfiguration to resources as spelled in etcd keys.
type encryptionRules struct {
	config *encryptionconfig.Config
	// list holds one rule for each distinct resource name, in the order of the file.
	list []encryptionRule
}

// encryptionRule describes how the API server stores the resources that match a pattern.
type encryptionRule struct {
	name    string // the pattern as written in the file
	pattern encryptionconfig.Resource
	// covered is false if identity is the only provider, which exempts the resources.
	covered bool
	// writer is the name of the first provider, or empty if that is not a KMS v2 provider.
	writer string
	// readsPlaintext is true if identity is one of the providers.
	readsPlaintext bool
}

func newEncryptionRules(config *encryptionconfig.Config) *encryptionRules {
	var rules []encryptionRule
	for _, entry := range config.Rules {
		for _, name := range entry.Resources {
			pattern := encryptionconfig.ParseResource(name)
			if slices.ContainsFunc(rules, func(r encryptionRule) bool { return r.pattern == pattern }) {
				continue
			}
			rule := encryptionRule{name: name, pattern: pattern, covered: config.Covers(pattern)}
			providers := config.ProvidersFor(pattern)
			rule.readsPlaintext = slices.ContainsFunc(providers, func(p encryptionconfig.Provider) bool { return p.Type == encryptionconfig.Identity })
			if first := providers[0]; first.Type == encryptionconfig.KMSv2 {
				rule.writer = first.Name
			}
			rules = append(rules, rule)
		}
	}
	return &encryptionRules{config: config, list: rules}
}

// internalPaths hold the API server's address leases and allocation bitmaps, and kine's health key.
// They are not API resources, and are never encrypted.
var internalPaths = []string{"masterleases", "peerserverleases", "ranges", "health"}

// findRule returns the rule for a resource as spelled in etcd keys, or the zero value.
func (rules *encryptionRules) findRule(path string) encryptionRule {
	if slices.Contains(internalPaths, path) {
		return encryptionRule{}
	}
	matches := func(r encryptionRule) bool { return r.canMatchName(path) }
	if resource, isKnown := resolveStoragePath(path); isKnown {
		pattern, found := rules.config.PatternFor(encryptionconfig.Resource{Group: resource.Group, Name: resource.Resource})
		matches = func(r encryptionRule) bool { return found && r.pattern == pattern }
	}
	if i := slices.IndexFunc(rules.list, matches); i >= 0 {
		return rules.list[i]
	}
	return encryptionRule{}
}

// FindResource returns the API resource for a resource as spelled in etcd keys, or false if the path
// holds no API objects. If the path does not reveal the group, config's rule for that name supplies it.
func FindResource(path string, config *encryptionconfig.Config) (encryptionconfig.Resource, bool) {
	if resource, isKnown := resolveStoragePath(path); isKnown {
		return encryptionconfig.Resource{Group: resource.Group, Name: resource.Resource}, true
	}
	rule := newEncryptionRules(config).findRule(path)
	return encryptionconfig.Resource{Group: rule.pattern.Group, Name: path}, !slices.Contains(internalPaths, path)
}

// canMatchName handles a resource whose group is unknown, because it comes from another Kubernetes
// version or an aggregated API server. A wildcard that might cover it applies, but one that might
// exempt it does not.
func (r encryptionRule) canMatchName(name string) bool {
	group := r.pattern.Group
	isBuiltInGroup := !strings.Contains(group, ".") || strings.HasSuffix(group, ".k8s.io")
	if r.pattern.Name == name {
		return isBuiltInGroup || r.covered
	}
	return r.pattern.Name == encryptionconfig.Wildcard && r.covered
}

// omitsGroup reports whether a resource has no rule, but a rule lists its name without a group.
func (rules *encryptionRules) omitsGroup(path string) bool {
	resource, isKnown := resolveStoragePath(path)
	unqualified := encryptionconfig.Resource{Name: resource.Resource}
	isCoreResource := builtInResources()[resource.Resource] == schema.GroupResource{Resource: resource.Resource}
	return isKnown && !isCoreResource && rules.findRule(path) == encryptionRule{} &&
		slices.ContainsFunc(rules.list, func(r encryptionRule) bool { return r.covered && r.pattern == unqualified })
}
