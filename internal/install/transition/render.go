package transition

import (
	"errors"
	"maps"
	"slices"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
)

// ErrInexpressible means that the API server accepts no file with a Layout. It requires unique KMS
// provider names, and allows each wildcard only once.
var ErrInexpressible = errors.New("the resources cannot change separately, because a wildcard shares a KMS provider name with other resources")

const header = `# kubectl baokms install wrote this file as a step toward the bundle's final configuration. Run that
# command again to continue. The file can contain keys, so keep it secret.
`

type rule = encryptionconfig.KeyRule

// Render returns an EncryptionConfiguration with the layout l, which must not be empty. It copies each
// provider from the first source that has it.
func (l Layout) Render(sources ...*encryptionconfig.Config) ([]byte, error) {
	rules, err := l.ArrangeRules()
	if err != nil {
		return nil, err
	}
	content, err := encryptionconfig.Marshal(rules, sources...)
	if err != nil {
		return nil, err
	}
	if parsed, err := encryptionconfig.Parse(content); err != nil || !parsed.SupportsReload() || !NewLayout(parsed).Equal(l) {
		return nil, ErrInexpressible
	}
	return append([]byte(header), content...), nil
}

// ArrangeRules returns rules with the layout l, or ErrInexpressible. They mention each KMS provider once.
// If resources share one but differ in other keys, it repeats them in several rules, whose providers the
// API server concatenates.
func (l Layout) ArrangeRules() (rules []encryptionconfig.KeyRule, err error) {
	remaining := maps.Clone(l)
	// A rule cannot list both a wildcard and a name that it matches.
	for _, resource := range listResources(l) {
		if delete(remaining, resource); len(remaining) == 0 || !remaining.Equal(l) {
			remaining[resource] = l[resource]
		}
	}
	for len(remaining) > 0 {
		r, found := remaining.findFirstRule()
		if !found || encryptionconfig.CheckResources(r.Resources) != nil {
			return nil, ErrInexpressible
		}
		for _, resource := range r.Resources {
			if remaining[resource] = remaining[resource][len(r.Keys):]; len(remaining[resource]) == 0 {
				delete(remaining, resource)
			} else if encryptionconfig.ParseResource(resource).Name == encryptionconfig.Wildcard {
				return nil, ErrInexpressible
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
		r := rule{Resources: slices.DeleteFunc(slices.Clone(names), func(other string) bool {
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
			r.Keys = append(r.Keys, k)
		}
		if len(r.Keys) > 0 && !l.masksOthers(r) {
			return r, true
		}
	}
	return rule{}, false
}

// canAppend reports whether k is the next key of all resources in r and, if it is a KMS provider, of
// no other resource.
func (l Layout) canAppend(r rule, k key) bool {
	for resource, keys := range l {
		isNext := len(keys) > len(r.Keys) && keys[len(r.Keys)] == k
		if isMember := slices.Contains(r.Resources, resource); isMember && !isNext || !isMember && k.IsKMS() && slices.Contains(keys, k) {
			return false
		}
	}
	return true
}

// masksOthers reports whether a wildcard in r matches a name that a later rule needs.
func (l Layout) masksOthers(r rule) bool {
	for _, name := range r.Resources {
		pattern := encryptionconfig.ParseResource(name)
		for other, keys := range l {
			isFinished := slices.Contains(r.Resources, other) && len(keys) == len(r.Keys)
			if pattern.Name == encryptionconfig.Wildcard && !isFinished && pattern.Matches(encryptionconfig.ParseResource(other)) {
				return true
			}
		}
	}
	return false
}
