package setup

import (
	"slices"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/install/transition"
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

// buildRules returns the rules of one of the encryptionFiles, or transition.ErrInexpressible. The stages
// concern only the staged resources, which can include removed ones. source is empty without --migrate-from.
func (groups resourceGroups) buildRules(file string, staged []string, source *encryptionconfig.Config) ([]encryptionRule, error) {
	layout, err := groups.buildLayout(file, staged, source)
	if err != nil {
		return nil, err
	}
	arranged, err := layout.ArrangeRules()
	if err != nil {
		return nil, err
	}
	var rules []encryptionRule
	for _, r := range arranged {
		rules = append(rules, newEncryptionRule(r))
	}
	return rules, nil
}

// buildLayout returns the layout of one of the encryptionFiles. This provider's keys have only a name, and
// the others are those of listPreviousKeys.
func (groups resourceGroups) buildLayout(file string, staged []string, source *encryptionconfig.Config) (transition.Layout, error) {
	layout := transition.Layout{}
	for _, g := range groups {
		own := []encryptionconfig.Key{encryptionconfig.Plaintext}
		if g.isEncrypted() {
			own = []encryptionconfig.Key{{Type: encryptionconfig.KMSv2, Name: g.Name}}
		}
		for _, name := range g.Resources {
			layout[encryptionconfig.ParseResource(name).String()] = own
		}
		if !g.isEncrypted() || file == bundle.FinalFile {
			continue
		}
		for _, name := range selectResources(allEntries(g), func(name string) bool { return containsResource(staged, name) }) {
			previous, err := listPreviousKeys(source, name)
			if err != nil {
				return nil, err
			}
			keys := slices.Concat(own, previous)
			if file == bundle.PrepareFile {
				keys = slices.Concat(previous, own)
			}
			layout[encryptionconfig.ParseResource(name).String()] = keys
		}
	}
	return layout, nil
}

// listPreviousKeys returns one key for each provider of a resource in source. Its Material is the provider's
// YAML, so that the files keep the provider as the user wrote it.
func listPreviousKeys(source *encryptionconfig.Config, name string) (keys []encryptionconfig.Key, err error) {
	rule := findSourceRule(source, name)
	if rule == nil {
		return []encryptionconfig.Key{encryptionconfig.Plaintext}, nil
	}
	for _, provider := range rule.Providers {
		key := encryptionconfig.Plaintext
		if hasKey(provider) {
			key.Type = provider.Type
			if key.Material, err = formatProvider(provider); err != nil {
				return nil, err
			}
		}
		keys = append(keys, key)
	}
	return keys, nil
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

// newEncryptionRule converts a rule with the keys of buildLayout.
func newEncryptionRule(r encryptionconfig.KeyRule) encryptionRule {
	rule := encryptionRule{Resources: r.Resources}
	others := &rule.Before
	for _, key := range r.Keys {
		switch {
		case key.Name != "":
			rule.Name, others = key.Name, &rule.After
		case key == encryptionconfig.Plaintext:
			*others += identityProvider
		default:
			*others += key.Material
		}
	}
	return rule
}
