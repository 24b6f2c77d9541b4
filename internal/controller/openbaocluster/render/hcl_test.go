package render

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/hcl"
	"github.com/hashicorp/hcl/hcl/ast"
	"pgregory.net/rapid"
)

func mustInitStanza(t rapid.TB, requests []Request) string {
	t.Helper()
	stanza, err := InitStanza(requests)
	if err != nil {
		t.Fatal(err)
	}
	return stanza
}

// stringGenerator mixes arbitrary text with sequences that are special in HCL.
var stringGenerator = rapid.Map(
	rapid.SliceOf(rapid.OneOf(
		rapid.String(),
		rapid.SampledFrom([]string{"${", "$", "{", "}", `"`, `\`, `\u0024`, "\r\n", "\x00", "\ue123", "\ufffd", "#", "/*", "<<EOF\n"}),
	)),
	func(parts []string) string { return strings.Join(parts, "") },
)

// valueGenerator generates non-null JSON values that are nested up to depth levels.
func valueGenerator(depth int) *rapid.Generator[any] {
	scalar := rapid.OneOf(stringGenerator.AsAny(), rapid.Bool().AsAny(), rapid.Int64().AsAny(), rapid.Float64().AsAny())
	if depth == 0 {
		return scalar
	}
	child := valueGenerator(depth - 1)
	return rapid.OneOf(scalar, rapid.SliceOfN(child, 0, 3).AsAny(), rapid.MapOfN(stringGenerator, child, 0, 3).AsAny())
}

// equalsValue reports whether an HCL syntax tree represents the JSON value want.
func equalsValue(node ast.Node, want any) bool {
	switch node := node.(type) {
	case *ast.ObjectType:
		fields, equal := want.(map[string]any)
		for _, item := range node.List.Items {
			equal = equal && equalsValue(item.Val, fields[item.Keys[0].Token.Value().(string)])
		}
		return equal && len(fields) == len(node.List.Items)
	case *ast.ListType:
		items, ok := want.([]any)
		return ok && slices.EqualFunc(node.List, items, equalsValue)
	}
	got := node.(*ast.LiteralType).Token.Value()
	integer, gotInteger := got.(int64)
	if float, wantFloat := want.(float64); wantFloat && gotInteger {
		return float64(integer) == float // JSON does not distinguish 1.0 from 1.
	}
	return got == want
}

func TestInitStanzaRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		path := stringGenerator.Draw(t, "path")
		data := rapid.MapOfN(stringGenerator, valueGenerator(3), 1, 5).Draw(t, "data")
		stanza := mustInitStanza(t, []Request{{Name: "test", Path: path, Data: data}})
		file, err := hcl.Parse(stanza)
		if err != nil {
			t.Fatalf("parsing the stanza: %v\n%s", err, stanza)
		}
		want := map[string]any{"request": map[string]any{"operation": "update", "path": path, "data": data}}
		if !equalsValue(file.Node.(*ast.ObjectList).Items[0].Val, want) {
			t.Fatalf("the stanza does not decode to %#v:\n%s", want, stanza)
		}
	})
}

func TestInitStanzaRejectsNull(t *testing.T) {
	for path, value := range map[string]any{"data.a": nil, "data.a[1]": []any{true, nil}, "data.a.b": map[string]any{"b": nil}} {
		_, err := InitStanza([]Request{{Name: "test", Data: map[string]any{"a": value}}})
		if !errors.Is(err, ErrNullValue) || !strings.Contains(err.Error(), path) {
			t.Errorf("InitStanza() = %v, want ErrNullValue for %s", err, path)
		}
	}
}

func TestInitStanzaRestrictsDynamicValues(t *testing.T) {
	for source, want := range map[string]error{"env": nil, "response": nil, "file": errEvalSource, "template": errEvalSource} {
		data := map[string]any{"keys": []any{map[string]any{"eval_source": source}}}
		if _, err := InitStanza([]Request{{Name: "a", Path: "kv/a", Data: data}}); !errors.Is(err, want) {
			t.Errorf("eval_source %s: got error %v, want %v", source, err, want)
		}
	}
}
