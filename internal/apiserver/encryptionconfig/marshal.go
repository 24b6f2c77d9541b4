package encryptionconfig

import (
	"bytes"
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"
)

// KeyRule is a Rule with one provider for each key.
type KeyRule struct {
	Resources []string
	Keys      []Key
}

// Marshal returns an EncryptionConfiguration with the given rules, which it does not validate. It copies
// each key from the first source that has it.
func Marshal(rules []KeyRule, sources ...*Config) ([]byte, error) {
	type element struct {
		Resources []string     `yaml:"resources"`
		Providers []*yaml.Node `yaml:"providers"`
	}
	var elements []element
	for _, rule := range rules {
		e := element{Resources: rule.Resources}
		for _, key := range rule.Keys {
			provider, err := newProviderNode(key, sources)
			if err != nil {
				return nil, err
			}
			e.Providers = append(e.Providers, provider)
		}
		elements = append(elements, e)
	}
	var content bytes.Buffer
	encoder := yaml.NewEncoder(&content)
	encoder.SetIndent(2)
	if errors.Join(encoder.Encode(map[string]any{"apiVersion": apiVersion, "kind": kind, "resources": elements}), encoder.Close()) != nil {
		return nil, errors.New("the providers cannot be copied; remove YAML tags from the file") // the error may quote a key
	}
	return content.Bytes(), nil
}

func newProviderNode(key Key, sources []*Config) (*yaml.Node, error) {
	if key == Plaintext {
		return newMapping(newName(string(Identity)), newMapping()), nil
	}
	for _, config := range sources {
		if node := config.findSource(key); node != nil {
			return node, nil
		}
	}
	return nil, fmt.Errorf("no file has the key %s", key)
}

// findSource returns an element for a providers list that has only the given key, or nil if c lacks
// that key. The element contains the secret of a local key.
func (c *Config) findSource(wanted Key) *yaml.Node {
	for _, provider := range c.Providers() {
		for i, key := range provider.Keys() {
			switch {
			case key != wanted:
			case len(provider.keys) == 0:
				return provider.Source()
			default:
				keys := &yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{
					newMapping(newName("name"), newString(key.Name), newName("secret"), newString(provider.keys[i].secret)),
				}}
				return newMapping(newName(string(key.Type)), newMapping(newName("keys"), keys))
			}
		}
	}
	return nil
}

func newMapping(content ...*yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: yaml.MappingNode, Content: content}
}

func newName(text string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: text} }

// newString returns a quoted scalar, which no YAML version reads as another type.
func newString(text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: text}
}
