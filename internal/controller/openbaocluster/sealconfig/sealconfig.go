// Package sealconfig parses spec.seal.hcl. The text becomes part of the server configuration, so it
// must not add listeners, storage, initialization or any other setting that the controller manages.
// The package uses the same HCL 1 parser as OpenBao.
package sealconfig

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/hcl/ast"
	"github.com/hashicorp/hcl/hcl/parser"
)

var pluginSettings = []string{"plugin_directory", "plugin_auto_download", "plugin_download_behavior", "plugin_download_max_size"}

// Config describes a valid seal configuration.
type Config struct {
	// Type is the label of the seal stanza, such as transit or awskms.
	Type string
	// HasPlugin reports whether a plugin "kms" stanza is present.
	HasPlugin bool
	// Settings lists the names of the top-level plugin settings that are present.
	Settings []string
}

// Parse accepts exactly one auto-unseal stanza, any number of plugin "kms" stanzas and the top-level
// settings that locate and download plugins. It returns an error for anything else, including JSON.
func Parse(text string) (Config, error) {
	// The parser silently drops an incomplete final assignment, which would consume the text that
	// follows it in the server configuration. A trailing item turns that into a syntax error.
	file, err := parser.Parse([]byte(text + "\nend = true\n"))
	if err != nil {
		return Config{}, err
	}
	items := file.Node.(*ast.ObjectList).Items
	if len(items) == 0 || items[len(items)-1].Pos().Line != strings.Count(text, "\n")+2 {
		return Config{}, errors.New("the last stanza or setting is incomplete")
	}
	var config Config
	for _, item := range items[:len(items)-1] {
		if err := config.addItem(item); err != nil {
			return Config{}, fmt.Errorf("line %d: %w", item.Pos().Line, err)
		}
	}
	if config.Type == "" || strings.EqualFold(config.Type, "shamir") {
		return Config{}, errors.New(`no auto-unseal mechanism is configured; add a stanza such as seal "transit"`)
	}
	return config, nil
}

func (c *Config) addItem(item *ast.ObjectItem) error {
	var keys []string
	for _, key := range item.Keys {
		keys = append(keys, strings.Trim(key.Token.Text, `"`))
	}
	switch {
	case len(keys) == 2 && keys[0] == "seal":
		if c.Type != "" {
			return errors.New("seal migration is not supported; remove the second seal stanza")
		}
		c.Type = keys[1]
	case len(keys) == 3 && keys[0] == "plugin" && keys[1] == "kms":
		c.HasPlugin = true
	case len(keys) == 1 && slices.Contains(pluginSettings, keys[0]):
		c.Settings = append(c.Settings, keys[0])
	default:
		return fmt.Errorf(`%s is not allowed; use only seal "TYPE", plugin "kms" "NAME", %s`,
			strings.Join(keys, " "), strings.Join(pluginSettings, ", "))
	}
	return nil
}
