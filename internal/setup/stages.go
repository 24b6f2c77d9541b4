package setup

import (
	"errors"
	"slices"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/bundle"
)

// encryptionRule is an element of an EncryptionConfiguration's resources list.
type encryptionRule struct {
	Resources []string
	// Name is the name of this provider in the rule, or empty if the rule has only other providers.
	Name string
	// Before and After hold the other providers as indented YAML.
	Before, After string
}

// encryptionFiles lists the EncryptionConfigurations of a bundle, in the order of their stages.
var encryptionFiles = []string{bundle.PrepareFile, bundle.EncryptFile, bundle.FinalFile}

const identityProvider = "\n      - identity: {}"

// The reasons why the API server would accept no EncryptionConfiguration for a stage.
var (
	errSharedWildcard = errors.New("a wildcard cannot change separately from the rest of its group")
	errNoOrder        = errors.New("each of two groups has a wildcard that matches a resource of the other")
)

// buildRules returns the rules of one of the encryptionFiles. The stages concern only the staged
// resources, which can include removed ones. source is empty without --migrate-from.
func (groups resourceGroups) buildRules(file string, staged []string, source *encryptionconfig.Config) ([]encryptionRule, error) {
	var rules []encryptionRule
	usedKMSRules := map[*encryptionconfig.Rule]bool{}
	for _, g := range groups {
		changing := selectResources(allEntries(g), func(name string) bool { return containsResource(staged, name) })
		switch {
		case !g.isEncrypted():
			rules = append(rules, encryptionRule{Resources: g.Resources, Before: identityProvider})
			continue
		case file == bundle.FinalFile || len(changing) == 0:
			rules = append(rules, encryptionRule{Resources: g.Resources, Name: g.Name})
			continue
		}
		previous := findSourceRule(source, changing[0])
		if usedKMSRules[previous] || slices.ContainsFunc(changing, func(name string) bool { return findSourceRule(source, name) != previous }) {
			return nil, errSourceConflict
		}
		providers := identityProvider
		if previous != nil {
			var err error
			if providers, err = formatProviders(previous.Providers); err != nil {
				return nil, err
			}
			usedKMSRules[previous] = slices.ContainsFunc(previous.Providers, encryptionconfig.Provider.IsKMS)
		}
		groupRules, err := g.stageResources(file, changing, providers)
		if err != nil {
			return nil, err
		}
		rules = append(rules, groupRules...)
	}
	return orderRules(slices.DeleteFunc(rules, func(r encryptionRule) bool { return len(r.Resources) == 0 }))
}

// findSourceRule returns the rule that encrypts a resource in source, or nil.
func findSourceRule(source *encryptionconfig.Config, name string) *encryptionconfig.Rule {
	for i, rule := range source.Rules {
		if slices.ContainsFunc(rule.Resources, func(pattern string) bool { return matches(pattern, name) }) {
			if !slices.ContainsFunc(rule.Providers, hasKey) {
				return nil
			}
			return &source.Rules[i]
		}
	}
	return nil
}

// stageResources returns the group's rules for bundle.PrepareFile or bundle.EncryptFile, in which
// only the changing resources have the previous providers.
func (g resourceGroup) stageResources(file string, changing []string, previous string) ([]encryptionRule, error) {
	own := encryptionRule{Resources: slices.Concat(g.Resources, withoutResources(changing, g.Resources...)), Name: g.Name}
	isWholeGroup := len(changing) == len(own.Resources)
	// A provider name must not repeat, but a resource may. The API server then joins its providers.
	other := encryptionRule{Resources: changing, Before: previous}
	switch {
	case encryptionconfig.CheckResources(own.Resources) != nil, !isWholeGroup && slices.ContainsFunc(changing, isWildcard):
		return nil, errSharedWildcard
	case !isWholeGroup && file == bundle.PrepareFile:
		return []encryptionRule{other, own}, nil
	case !isWholeGroup:
		return []encryptionRule{own, other}, nil
	case file == bundle.PrepareFile:
		own.Before = previous
	default:
		own.After = previous
	}
	return []encryptionRule{own}, nil
}

// orderRules moves each rule behind those that its wildcards match, as the API server requires. Rules
// that repeat a resource keep their order.
func orderRules(rules []encryptionRule) (ordered []encryptionRule, err error) {
	for len(rules) > 0 {
		next := findFirstRule(rules)
		if next < 0 {
			return nil, errNoOrder
		}
		ordered, rules = append(ordered, rules[next]), slices.Concat(rules[:next], rules[next+1:])
	}
	return ordered, nil
}

// findFirstRule returns the index of the first rule that can precede all others, or -1.
func findFirstRule(rules []encryptionRule) int {
	for i, rule := range rules {
		canPrecede := true
		for j, other := range rules {
			for _, name := range other.Resources {
				if slices.ContainsFunc(rule.Resources, func(own string) bool { return matches(own, name) && (j < i || j > i && isWildcard(own)) }) {
					canPrecede = false
				}
			}
		}
		if canPrecede {
			return i
		}
	}
	return -1
}
