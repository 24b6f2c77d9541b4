package encryptionconfig

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// field is a position in the document. The API server treats a null value like a missing one, so
// node is nil for both.
type field struct {
	node *yaml.Node
	path string
	line int
}

func newField(n *yaml.Node, path string, line int) field {
	n = resolveAlias(n)
	if value, err := decodeScalar(n); err == nil && value == nil {
		n = nil
	}
	return field{node: n, path: path, line: line}
}

func (f field) isSet() bool { return f.node != nil }

// yaml11Booleans are the words that are booleans in YAML 1.1, which the API server uses, but
// strings in YAML 1.2.
var yaml11Booleans = map[string]bool{
	"y": true, "Y": true, "yes": true, "Yes": true, "YES": true, "on": true, "On": true, "ON": true,
	"n": false, "N": false, "no": false, "No": false, "NO": false, "off": false, "Off": false, "OFF": false,
}

// signedOctal matches text such as 0o-7, which only version 3 of the YAML library takes for a
// number.
var signedOctal = regexp.MustCompile(`^0_*o_*[-+]`)

// decodeScalar returns the value that the API server sees after it has converted YAML to JSON. It
// returns a mapping or a list unchanged.
func decodeScalar(n *yaml.Node) (any, error) {
	if n.Kind != yaml.ScalarNode {
		return n, nil
	}
	if value, ok := yaml11Booleans[n.Value]; ok && n.Style == 0 {
		return value, nil
	}
	if n.Style == 0 && signedOctal.MatchString(n.Value) {
		return n.Value, nil
	}
	var value any
	err := n.Decode(&value)
	switch value := value.(type) {
	case time.Time:
		return n.Value, err
	case string: // A !!binary value can be invalid UTF-8, which JSON replaces.
		return string([]rune(value)), err
	}
	return value, err
}

// decoder reads typed values from fields. It records the first error, and returns zero values for
// fields that are missing or invalid, so that callers check for an error only once.
type decoder struct {
	err *Error
}

func (d *decoder) reject(f field, text, fix string) {
	if d.err == nil {
		d.err = &Error{Line: f.line, Field: f.path, Text: text, Fix: fix}
	}
}

// readMapping returns a field for each of names, which are case-sensitive. It rejects other keys
// and repeated keys.
func (d *decoder) readMapping(f field, names ...string) map[string]field {
	fields := map[string]field{}
	for _, name := range names {
		fields[name] = field{path: strings.TrimPrefix(f.path+"."+name, "."), line: f.line}
	}
	if !f.isSet() {
		return fields
	}
	seen := map[string]bool{}
	for entry := range slices.Chunk(d.flattenMapping(f, f.node), 2) {
		key, value := entry[0], entry[1]
		decoded, _ := decodeScalar(resolveAlias(key))
		name, _ := decoded.(string)
		switch known, isKnown := fields[name]; {
		case !isKnown && len(names) == 0:
			d.reject(field{path: f.path, line: key.Line}, "has an unknown field", "use {}")
		case !isKnown:
			d.reject(field{path: f.path, line: key.Line}, "has an unknown field", "use only these fields: "+strings.Join(names, ", "))
		case seen[name]:
			d.reject(field{path: known.path, line: key.Line}, "is set twice", "keep one value")
		default:
			seen[name], fields[name] = true, newField(value, known.path, key.Line)
		}
	}
	return fields
}

// flattenMapping returns the keys and values of n in turn, including those of merged mappings. The
// API server does not let a key override a merged one, so both are returned.
func (d *decoder) flattenMapping(f field, n *yaml.Node) (content []*yaml.Node) {
	if n.Kind != yaml.MappingNode {
		d.reject(f, "is not a mapping", "write its fields as NAME: VALUE, or use {} if it has none")
		return nil
	}
	for entry := range slices.Chunk(n.Content, 2) {
		key, value := entry[0], entry[1]
		if key.Tag != "!!merge" || key.Value != "<<" {
			content = append(content, key, value)
			continue
		}
		merged := []*yaml.Node{value}
		if value.Kind == yaml.SequenceNode {
			merged = value.Content
		}
		for _, source := range merged {
			content = append(content, d.flattenMapping(field{path: f.path + ".<<", line: key.Line}, resolveAlias(source))...)
		}
	}
	return content
}

// readList returns the elements of a list. Every list in the format must have at least one, and
// emptyFix is the remedy if it does not.
func (d *decoder) readList(f field, emptyFix string) (elements []field) {
	switch {
	case f.isSet() && f.node.Kind != yaml.SequenceNode:
		d.reject(f, "is not a list", "start each element with a dash, or enclose the elements in brackets")
	case !f.isSet() || len(f.node.Content) == 0:
		d.reject(f, "is empty", emptyFix)
	default:
		for i, n := range f.node.Content {
			elements = append(elements, newField(n, fmt.Sprintf("%s[%d]", f.path, i), n.Line))
		}
	}
	return elements
}

func (d *decoder) readString(f field) string {
	if !f.isSet() {
		return ""
	}
	value, err := decodeScalar(f.node)
	text, isString := value.(string)
	if err != nil || !isString {
		d.reject(f, "is not a string", "use a single value in quotes")
	}
	return text
}

// readRequiredString is readString for a value that must not be empty.
func (d *decoder) readRequiredString(f field, missingFix string) string {
	text := d.readString(f)
	if text == "" {
		d.reject(f, "is missing", missingFix)
	}
	return text
}

// readInt32 reads a field that is set.
func (d *decoder) readInt32(f field) int32 {
	value, err := decodeScalar(f.node)
	if integer, ok := value.(int); ok {
		value = float64(integer)
	}
	// The conversion to JSON turns a YAML number such as 1e3 into an integer.
	number, isNumber := value.(float64)
	if err != nil || !isNumber || number != math.Trunc(number) || number < math.MinInt32 || number > math.MaxInt32 {
		d.reject(f, "is not a 32-bit integer", "use a number without quotes, such as 1000")
		return 0
	}
	return int32(number)
}

// readDuration reads a field that is set.
func (d *decoder) readDuration(f field) time.Duration {
	value, _ := decodeScalar(f.node)
	text, _ := value.(string)
	duration, err := time.ParseDuration(text)
	if err != nil {
		d.reject(f, "is not a duration", "use a number with a unit, such as 3s")
	}
	return duration
}
