package setup

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/config"
)

const pinComment = "# The pin. A provider without state encrypts only with the key that has these values."

// setPin returns the text of a configuration with pin in place of its own. It edits lines instead of
// encoding the document again, which would lose blank lines and formatting.
func setPin(text []byte, pin identity.Pin) ([]byte, error) {
	fields := []string{
		fmt.Sprintf("mountAccessor: %q", pin.MountAccessor),
		fmt.Sprintf("pinnedVersion: {number: %d, createdAt: %q}", pin.Version, pin.CreatedAt.UTC().Format(time.RFC3339)),
	}
	if hasPin(text, pin) {
		return text, nil
	}
	var document yaml.Node
	if err := yaml.Unmarshal(text, &document); err != nil {
		return nil, err
	}
	lines := slices.Collect(strings.Lines(string(text)))
	for entry := range slices.Chunk(document.Content[0].Content, 2) {
		if entry[0].Value == "transit" && entry[1].Kind == yaml.MappingNode {
			replacePinLines(lines, entry[0], entry[1], fields)
		}
	}
	if edited := []byte(strings.Join(lines, "")); hasPin(edited, pin) {
		return edited, nil
	}
	return nil, newFileError(configFile, "has a transit section in a YAML style that init cannot edit",
		"set "+strings.Join(fields, " and ")+" in that section, and run init again")
}

// replacePinLines writes the fields where the old pin is, or else at the start of the section.
func replacePinLines(lines []string, key, section *yaml.Node, fields []string) {
	position := -1
	for entry := range slices.Chunk(section.Content, 2) {
		if name := entry[0].Value; name == "mountAccessor" || name == "pinnedVersion" {
			last := entry[1]
			if len(last.Content) > 0 {
				last = last.Content[len(last.Content)-1]
			}
			position = entry[0].Line - 1
			clear(lines[position:last.Line])
		}
	}
	if position < 0 {
		position, fields = key.Line-1, append([]string{pinComment}, fields...)
	}
	for _, field := range fields {
		lines[position] += strings.Repeat(" ", section.Column-1) + field + "\n"
	}
}

func hasPin(text []byte, pin identity.Pin) bool {
	c, err := config.Parse(text)
	return err == nil && c.Pin() == pin
}
