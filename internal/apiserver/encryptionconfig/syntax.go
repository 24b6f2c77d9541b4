package encryptionconfig

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// isJSON reports whether the API server reads content as JSON. It does not fall back to YAML.
func isJSON(content []byte) bool {
	return bytes.HasPrefix(bytes.TrimLeftFunc(content, unicode.IsSpace), []byte("{"))
}

// maxNodes limits the size of a YAML document with its aliases expanded.
const maxNodes = 100_000

// parseYAML returns the root of the first document. The API server ignores any others.
func parseYAML(content []byte) (*yaml.Node, error) {
	var document yaml.Node
	if err := yaml.Unmarshal(content, &document); err != nil {
		return nil, &Error{
			Line: findErrorLine(err), Text: "is not valid YAML",
			Fix: "check the indentation, quotes and aliases, and quote names that start with *",
		}
	}
	if err := checkTabs(content); err != nil {
		return nil, err
	}
	if len(document.Content) == 0 {
		return nil, &Error{Text: "is empty", Fix: wrongFileFix}
	}
	if subtractNodes(maxNodes, &document) < 0 {
		return nil, &Error{Text: "is too large with its aliases expanded", Fix: "remove recursive and deeply nested aliases"}
	}
	return document.Content[0], nil
}

// findErrorLine returns the line in an error of the YAML library, or 0. The library reports it only
// in the message, the rest of which can quote the file.
func findErrorLine(err error) (line int) {
	_, _ = fmt.Sscanf(err.Error(), "yaml: line %d:", &line)
	return line
}

// commentLookahead is the number of bytes after a comment in which the YAML library skips all white
// space to look for another comment.
const commentLookahead = 512

// checkTabs rejects a tab that indents a line between two comments, or the second comment. The API
// server treats it like any other tab. To make the library do so too, the document is parsed with
// enough empty lines before each such line to put it out of the previous comment's reach.
func checkTabs(content []byte) error {
	var padded []byte
	originalLines := map[int]int{}
	number := 0
	for line := range bytes.Lines(content) {
		number++
		if bytes.HasPrefix(bytes.TrimLeft(line, " "), []byte("\t")) {
			padded = append(padded, bytes.Repeat([]byte("\n"), commentLookahead)...)
			originalLines[number+commentLookahead*(len(originalLines)+1)] = number
		}
		padded = append(padded, line...)
	}
	if err := yaml.Unmarshal(padded, new(yaml.Node)); err != nil {
		return &Error{Line: originalLines[findErrorLine(err)], Text: "is indented with a tab", Fix: "indent with spaces"}
	}
	return nil
}

// subtractNodes subtracts the size of n, with its aliases expanded, from budget. It stops as soon
// as the result is negative.
func subtractNodes(budget int, n *yaml.Node) int {
	budget--
	for _, child := range resolveAlias(n).Content {
		if budget < 0 {
			break
		}
		budget = subtractNodes(budget, child)
	}
	return budget
}

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// parseJSON returns a JSON document as YAML nodes. The YAML library cannot be used for this,
// because it rejects some valid JSON, such as surrogate pairs.
func parseJSON(content []byte) (*yaml.Node, error) {
	r := jsonReader{Decoder: json.NewDecoder(bytes.NewReader(content)), content: content, line: 1}
	r.UseNumber()
	// Unlike the decoder, Unmarshal rejects trailing data and limits the depth.
	err := json.Unmarshal(content, new(json.RawMessage))
	var root *yaml.Node
	if err == nil {
		root, err = r.readNode()
	}
	if err != nil {
		invalid := &Error{Text: "starts with { but is not valid JSON", Fix: "correct the syntax, or use YAML without the outer braces"}
		if syntaxError, ok := errors.AsType[*json.SyntaxError](err); ok {
			invalid.Line = r.advanceTo(syntaxError.Offset)
		}
		return nil, invalid
	}
	return root, nil
}

// jsonReader is a JSON decoder that counts lines.
type jsonReader struct {
	*json.Decoder
	content []byte
	offset  int64
	line    int // at offset
}

// advanceTo returns the line at an offset, which must not precede that of the previous call.
func (r *jsonReader) advanceTo(offset int64) int {
	r.line += bytes.Count(r.content[r.offset:offset], []byte("\n"))
	r.offset = offset
	return r.line
}

// readNode reads one value. The node has the style that the YAML library gives to the same text.
func (r *jsonReader) readNode() (*yaml.Node, error) {
	token, err := r.Token()
	if err != nil {
		return nil, err
	}
	n := &yaml.Node{Kind: yaml.ScalarNode, Line: r.advanceTo(r.InputOffset())}
	switch token := token.(type) {
	case nil:
		n.Value = "null"
	case bool:
		n.Value = fmt.Sprint(token)
	case json.Number:
		// The tag makes decoding fail for numbers such as 1.0, which are not integers in JSON.
		n.Value, n.Tag = token.String(), "!!int"
	case string:
		n.Value, n.Tag, n.Style = token, "!!str", yaml.DoubleQuotedStyle
	case json.Delim:
		n.Kind, n.Style = yaml.SequenceNode, yaml.FlowStyle
		if token == '{' {
			n.Kind = yaml.MappingNode
		}
		for r.More() {
			child, err := r.readNode()
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, child)
		}
		_, err = r.Token() // the closing delimiter
	}
	return n, err
}
