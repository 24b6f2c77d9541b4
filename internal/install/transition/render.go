package transition

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
)

// ErrInexpressible means that the API server accepts no file with a Layout. It requires unique KMS
// provider names, and allows each wildcard only once.
var ErrInexpressible = errors.New("the resources cannot change separately, because a wildcard shares a KMS provider name with other resources")

const header = `# kubectl baokms install wrote this file as a step toward the bundle's final configuration. Run that
# command again to continue. The file can contain keys, so keep it secret.
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
`

// rule is an element of an EncryptionConfiguration's resources list.
type rule struct {
	resources []string
	keys      []key
}

// Render returns an EncryptionConfiguration with the layout l, which must not be empty. It copies each
// provider from the first source that has it.
func (l Layout) Render(sources ...*encryptionconfig.Config) ([]byte, error) {
	type element struct {
		Resources []string     `yaml:"resources"`
		Providers []*yaml.Node `yaml:"providers"`
	}
	rules, err := l.arrangeRules()
	if err != nil {
		return nil, err
	}
	var elements []element
	for _, r := range rules {
		e := element{Resources: r.resources}
		for _, k := range r.keys {
			source, err := findSource(k, sources)
			if err != nil {
				return nil, err
			}
			e.Providers = append(e.Providers, source)
		}
		elements = append(elements, e)
	}
	content := bytes.NewBufferString(header)
	encoder := yaml.NewEncoder(content)
	encoder.SetIndent(2)
	if errors.Join(encoder.Encode(map[string]any{"resources": elements}), encoder.Close()) != nil {
		return nil, errors.New("the providers cannot be copied; remove YAML tags from the file") // the error may quote a key
	}
	if parsed, err := encryptionconfig.Parse(content.Bytes()); err != nil || !parsed.SupportsReload() || !NewLayout(parsed).Equal(l) {
		return nil, ErrInexpressible
	}
	return content.Bytes(), nil
}

func findSource(k key, sources []*encryptionconfig.Config) (*yaml.Node, error) {
	if k == plaintext {
		node := &yaml.Node{}
		return node, node.Encode(map[string]struct{}{"identity": {}})
	}
	for _, config := range sources {
		if node := config.FindSource(k); node != nil {
			return node, nil
		}
	}
	return nil, fmt.Errorf("neither the bundle nor the current file has the key %s", k)
}

// arrangeRules mentions each KMS provider once. If resources share one but differ in other keys, it
// repeats them in several rules, whose providers the API server concatenates.
func (l Layout) arrangeRules() (rules []rule, err error) {
	remaining := maps.Clone(l)
	// A rule cannot list both a wildcard and a name that it matches.
	for _, resource := range listResources(l) {
		if delete(remaining, resource); len(remaining) == 0 || !remaining.Equal(l) {
			remaining[resource] = l[resource]
		}
	}
	for len(remaining) > 0 {
		r, found := remaining.findFirstRule()
		if !found {
			return nil, ErrInexpressible
		}
		for _, resource := range r.resources {
			if remaining[resource] = remaining[resource][len(r.keys):]; len(remaining[resource]) == 0 {
				delete(remaining, resource)
			}
		}
		rules = append(rules, r)
	}
	return rules, nil
}

// findFirstRule returns a rule that can precede all others.
func (l Layout) findFirstRule() (rule, bool) {
	names := listResources(l)
	for _, name := range names {
		first := l[name][0]
		r := rule{resources: slices.DeleteFunc(slices.Clone(names), func(other string) bool {
			if first.IsKMS() {
				return !slices.Contains(l[other], first)
			}
			// Rules without a KMS provider list one resource, so that their names cannot overlap.
			return other != name && !(slices.ContainsFunc(l[name], key.IsKMS) && slices.Equal(l[other], l[name]))
		})}
		for _, k := range l[name] {
			if !l.canAppend(r, k) {
				break
			}
			r.keys = append(r.keys, k)
		}
		if len(r.keys) > 0 && !l.masksOthers(r) {
			return r, true
		}
	}
	return rule{}, false
}

// canAppend reports whether k is the next key of all resources in r and, if it is a KMS provider, of
// no other resource.
func (l Layout) canAppend(r rule, k key) bool {
	for resource, keys := range l {
		isNext := len(keys) > len(r.keys) && keys[len(r.keys)] == k
		if isMember := slices.Contains(r.resources, resource); isMember && !isNext || !isMember && k.IsKMS() && slices.Contains(keys, k) {
			return false
		}
	}
	return true
}

// masksOthers reports whether a wildcard in r matches a name that a later rule needs.
func (l Layout) masksOthers(r rule) bool {
	for _, name := range r.resources {
		pattern := encryptionconfig.ParseResource(name)
		for other, keys := range l {
			isFinished := slices.Contains(r.resources, other) && len(keys) == len(r.keys)
			if pattern.Name == encryptionconfig.Wildcard && !isFinished && pattern.Matches(encryptionconfig.ParseResource(other)) {
				return true
			}
		}
	}
	return false
}
