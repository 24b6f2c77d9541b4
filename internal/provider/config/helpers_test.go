package config

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// minimalFields is the smallest valid configuration.
var minimalFields = map[string]string{
	"configVersion":                     "v1alpha1",
	"server.socketGroup":                "kube-apiserver",
	"openbao.address":                   "https://bao.example.org:8200",
	"openbao.caCertFile":                "/etc/openbao-kms/ca.pem",
	"openbao.instanceId":                "bao-prod-a",
	"auth.jwt.mountPath":                "auth/jwt",
	"auth.jwt.role":                     "kms",
	"auth.jwt.jwtFile":                  "/etc/openbao-kms/jwt",
	"transit.mountPath":                 "transit/prod",
	"transit.keyName":                   "kms-workload-a",
	"transit.keyIdScope.providerName":   "openbao-kms-workload-a",
	"transit.keyIdScope.clusterId":      "workload-a",
	"transit.keyIdScope.transitMountId": "transit-prod-primary",
	"transit.keyIdScope.keyLineageId":   "01HXEXAMPLEKEYLINEAGEID",
}

// certEdits switches minimalFields to the cert auth method.
var certEdits = []string{
	"auth.jwt.mountPath", "auth.jwt.role", "auth.jwt.jwtFile",
	"auth.method=cert", "auth.cert.mountPath=auth/cert",
	"auth.cert.certificateFile=/etc/openbao-kms/tls.crt", "auth.cert.keyFile=/etc/openbao-kms/tls.key",
}

// oauth2Edits switches minimalFields to a JWT from a token endpoint.
var oauth2Edits = []string{
	"auth.jwt.jwtFile", "auth.jwt.source=oauth2", "auth.jwt.oauth2.tokenUrl=https://id.example.org/realms/a/token",
	"auth.jwt.oauth2.clientId=kms", "auth.jwt.oauth2.clientSecretFile=/etc/openbao-kms/client-secret",
}

// appRoleEdits switches minimalFields to the AppRole auth method.
var appRoleEdits = []string{
	"auth.jwt.mountPath", "auth.jwt.role", "auth.jwt.jwtFile",
	"auth.method=approle", "auth.approle.mountPath=auth/approle", "auth.approle.roleId=kms",
	"auth.approle.secretIdFile=/etc/openbao-kms/secret-id",
}

// buildYAML returns minimalFields with edits applied. "path=value" sets a field to a raw YAML
// value, and "path" removes the field.
func buildYAML(edits ...string) []byte {
	leaves := maps.Clone(minimalFields)
	for _, e := range edits {
		path, value, set := strings.Cut(e, "=")
		delete(leaves, path)
		if set {
			leaves[path] = value
		}
	}
	tree := map[string]any{}
	for path, value := range leaves {
		current := tree
		names := strings.Split(path, ".")
		for _, name := range names[:len(names)-1] {
			next, ok := current[name].(map[string]any)
			if !ok {
				next = map[string]any{}
				current[name] = next
			}
			current = next
		}
		current[names[len(names)-1]] = value
	}
	var b strings.Builder
	writeTree(&b, tree, "")
	return []byte(b.String())
}

func writeTree(b *strings.Builder, tree map[string]any, indent string) {
	for _, name := range slices.Sorted(maps.Keys(tree)) {
		switch x := tree[name].(type) {
		case map[string]any:
			fmt.Fprintf(b, "%s%s:\n", indent, name)
			writeTree(b, x, indent+"  ")
		default:
			fmt.Fprintf(b, "%s%s: %s\n", indent, name, x)
		}
	}
}

func mustParse(t *testing.T, doc []byte, opts ...Option) *Config {
	t.Helper()
	c, err := Parse(doc, opts...)
	if err != nil {
		t.Fatalf("Parse failed: %v\n%s", err, doc)
	}
	return c
}

// requireProblems requires doc to be invalid and returns its problems.
func requireProblems(t *testing.T, doc []byte, opts ...Option) []Problem {
	t.Helper()
	c, err := Parse(doc, opts...)
	if err == nil || c != nil {
		t.Fatalf("Parse returned (%v, %v), want an error for\n%s", c, err, doc)
	}
	var e *Error
	if !errors.As(err, &e) || len(e.Problems) == 0 {
		t.Fatalf("error %T (%v) is not an *Error with problems", err, err)
	}
	for _, p := range e.Problems {
		if p.Field == "" || p.Text == "" || p.Fix == "" {
			t.Errorf("problem %+v has an empty Field, Text or Fix", p)
		}
	}
	return e.Problems
}

// requireOneProblem requires doc to have exactly one problem and returns it.
func requireOneProblem(t *testing.T, doc []byte, opts ...Option) Problem {
	t.Helper()
	problems := requireProblems(t, doc, opts...)
	if len(problems) != 1 {
		t.Fatalf("got %d problems %v, want 1 for\n%s", len(problems), problems, doc)
	}
	return problems[0]
}

// leafPaths returns the paths of all leaf fields, including those of every auth method.
func leafPaths(t reflect.Type, path string) []string {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return []string{path}
	}
	var paths []string
	for i := range t.NumField() {
		name, _, _ := strings.Cut(t.Field(i).Tag.Get("json"), ",")
		paths = append(paths, leafPaths(t.Field(i).Type, joinPath(path, name))...)
	}
	return paths
}

func joinPath(path, name string) string { return strings.TrimPrefix(path+"."+name, ".") }

// valueAt returns the formatted value of the field at path.
func valueAt(t *testing.T, c *Config, path string) string {
	t.Helper()
	v := reflect.ValueOf(c).Elem()
	for name := range strings.SplitSeq(path, ".") {
		var ok bool
		if v, ok = findField(reflect.Indirect(v), name); !ok {
			t.Fatalf("no field %s", path)
		}
	}
	return fmt.Sprint(v.Interface())
}
