package setup

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/baokms/baokms/internal/provider/config"
)

const (
	settingsReference = docsURL + "reference/init.md"
	settingsHeader    = "# Settings of 'kubectl baokms init'. The provider's own settings are in " + configFile + ".\n# See " + settingsReference
	recordedKey       = "recorded"
)

// settingsDocument is the content of settingsFile. The user writes all keys except recordedKey.
type settingsDocument struct {
	// text is nil if the file does not exist.
	text     []byte
	keys     map[string]yaml.Node
	recorded recordedSettings
}

// recordedSettings detects edits that would separate the directory from its nodes. It is empty
// before the first run.
type recordedSettings struct {
	Name string `yaml:"name"`
	// Fingerprint detects a config.yaml that was replaced or regenerated with another identity.
	Fingerprint string `yaml:"fingerprint"`
	// Permanent holds the Option.text of the immutable options that the fingerprint does not cover.
	Permanent map[string]string `yaml:"permanent"`
	// Instance and Groups outlive the --migrate-from file, from which the first run derives them.
	// Instance is omitted for config.FirstInstance.
	Instance config.Instance `yaml:"instance,omitempty"`
	Groups   resourceGroups  `yaml:"groups"`
}

func (d settingsDocument) has(key string) bool {
	_, ok := d.keys[key]
	return ok
}

func settingLabel(key string) string { return key + " in " + settingsFile }

// loadSettings sets the options that the directory's settingsFile contains. It returns a *FlagError
// for invalid YAML, unknown keys and values of the wrong type.
func (o *Options) loadSettings(dir *directory) (settingsDocument, error) {
	document := settingsDocument{text: dir.files[settingsFile]}
	decoder := yaml.NewDecoder(bytes.NewReader(document.text))
	err := decoder.Decode(&document.keys)
	if err == nil && !errors.Is(decoder.Decode(new(yaml.Node)), io.EOF) {
		err = errors.New("it has more than one document")
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return document, newFileError(dir.join(settingsFile), "is not a YAML map of settings: "+err.Error(),
			"correct, decrypt or restore the file")
	}
	var problems []config.Problem
	options := o.options()
	for _, key := range slices.Sorted(maps.Keys(document.keys)) {
		value := document.keys[key]
		problem := config.Problem{Field: settingLabel(key), Line: value.Line, Fix: "see " + settingsReference}
		i := slices.IndexFunc(options, func(f Option) bool { return f.Name == key && !f.perRun })
		switch {
		case key == recordedKey:
			r := &document.recorded
			if value.Decode(r) != nil || r.Name == "" || r.Fingerprint == "" || len(r.Permanent) == 0 || !r.Groups.isValid() {
				problem.Text, problem.Fix = "is damaged", "restore the file from version control or a backup"
			}
		case i < 0:
			problem.Text = "is not a known setting"
		default:
			problem.Text = options[i].decode(&value, dir)
		}
		if problem.Text != "" {
			problems = append(problems, problem)
		}
	}
	if problems != nil {
		return document, &FlagError{problems}
	}
	return document, nil
}

// decode sets the option, or returns the problem with a value. Paths of input files are relative to
// the directory.
func (f Option) decode(value *yaml.Node, dir *directory) (problem string) {
	var want string
	isValid := value.ShortTag() != "!!null" && value.Decode(f.Value) == nil
	switch v := f.Value.(type) {
	case *string:
		want = "a string"
		if list := []string{}; f.commaSeparated && value.Kind == yaml.SequenceNode && value.Decode(&list) == nil {
			*v, isValid = strings.Join(list, ","), true
		}
		if f.savedAs != "" && *v != "" && !filepath.IsAbs(*v) {
			*v = dir.join(*v)
		}
	case *int:
		want, isValid = "an integer", isValid && value.ShortTag() == "!!int"
	case *bool:
		want = "true or false"
	case *[]string:
		want = "a list of strings"
	}
	if !isValid {
		return "must be " + want
	}
	return ""
}

// setting is a key of settingsFile and its value.
type setting struct {
	key   string
	value any
}

// savedSettings returns the content of settingsFile after this run.
func (c *cluster) savedSettings() (settings []setting) {
	recorded := recordedSettings{Name: c.Name, Fingerprint: c.config.Fingerprint(), Permanent: map[string]string{}, Groups: c.encrypted.groups}
	if c.isKeyMigration() {
		recorded.Instance = c.instance
	}
	for _, f := range c.options() {
		if f.perRun || f.field != "" || !f.appliesTo(&c.Options) {
			continue
		}
		if f.immutable {
			recorded.Permanent[f.Name] = f.text()
		}
		switch {
		case f.text() == "":
		case f.savedAs != "":
			settings = append(settings, setting{f.Name, f.savedAs})
		default:
			settings = append(settings, setting{f.Name, f.Value})
		}
	}
	return append(settings, setting{recordedKey, recorded})
}

// marshalSettings returns a settingsFile with exactly the given settings. It keeps the order and the
// comments of the existing file, and its formatting if no setting changes.
func marshalSettings(existing []byte, settings []setting) ([]byte, error) {
	var document yaml.Node
	if err := yaml.Unmarshal(existing, &document); err != nil {
		return nil, err
	}
	if len(document.Content) == 0 || document.Content[0].Kind != yaml.MappingNode {
		document = yaml.Node{Kind: yaml.DocumentNode, HeadComment: settingsHeader, Content: []*yaml.Node{{Kind: yaml.MappingNode}}}
	}
	before, beforeErr := marshalYAML(&document)
	root := document.Content[0]
	var entries [][]*yaml.Node
	for entry := range slices.Chunk(root.Content, 2) {
		if slices.ContainsFunc(settings, func(s setting) bool { return s.key == entry[0].Value }) {
			entries = append(entries, entry)
		}
	}
	for _, s := range settings {
		var value yaml.Node
		if err := value.Encode(s.value); err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(entries, func(entry []*yaml.Node) bool { return entry[0].Value == s.key }); i >= 0 {
			copyComments(&value, entries[i][1])
			entries[i][1] = &value
			continue
		}
		key := &yaml.Node{Kind: yaml.ScalarNode, Value: s.key}
		if s.key == recordedKey {
			key.HeadComment = "# init records the values that must never change. Do not edit them."
		}
		entries = append(entries, []*yaml.Node{key, &value})
	}
	root.Content, root.Style = slices.Concat(entries...), 0
	after, afterErr := marshalYAML(&document)
	if bytes.Equal(before, after) {
		return existing, nil
	}
	return after, cmp.Or(beforeErr, afterErr)
}

// copyComments gives a value, and each list entry that remains, the comments of its predecessor.
func copyComments(value, previous *yaml.Node) {
	value.HeadComment, value.LineComment, value.FootComment = previous.HeadComment, previous.LineComment, previous.FootComment
	if value.Kind != yaml.SequenceNode {
		return
	}
	value.Style = previous.Style
	for _, entry := range value.Content {
		if i := slices.IndexFunc(previous.Content, func(n *yaml.Node) bool { return n.Value == entry.Value }); i >= 0 {
			copyComments(entry, previous.Content[i])
		}
	}
}
