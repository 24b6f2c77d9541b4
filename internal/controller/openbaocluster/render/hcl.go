package render

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"k8s.io/apimachinery/pkg/util/version"

	"github.com/baokms/baokms/api/v1alpha1"
)

// autoReloadVersion is the first OpenBao version that supports tls_auto_reload.
var autoReloadVersion = version.MustParseSemantic("2.7.0")

// ReloadsCertificates reports whether the cluster's OpenBao version reloads a changed certificate
// automatically. Older versions need SIGHUP.
func ReloadsCertificates(c *v1alpha1.OpenBaoCluster) bool {
	v, err := version.ParseSemantic(c.Spec.Version)
	return err == nil && v.AtLeast(autoReloadVersion)
}

//go:embed config.hcl.tmpl
var configText string

var configTemplate = template.Must(template.New("config").Funcs(template.FuncMap{"quote": QuoteHCL}).Parse(configText))

// renderConfig returns the server configuration that all nodes share. Per-node settings are
// environment variables. Empty nodes join through the client Service, so scaling does not change
// the configuration and a node joins only Raft members.
func renderConfig(c *v1alpha1.OpenBaoCluster) string {
	var b bytes.Buffer
	err := configTemplate.Execute(&b, map[string]any{
		"Name": c.Namespace + "/" + c.Name, "ServerName": ServerName(c), "Spec": c.Spec,
		"Reloads": ReloadsCertificates(c), "TLS": mountTLS, "Data": mountData, "Seal": sealStanza(c.Spec.Seal),
	})
	if err != nil {
		panic(err) // Only a bug in the embedded template can cause an error.
	}
	return b.String() + pluginConfig(c) + loggingConfig(c.Spec.Logging) + auditConfig(c.Spec.Audit)
}

func shortHash(text string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(text)))[:16]
}

// Request is an OpenBao write request that is sent during initialization.
type Request struct {
	Name, Path string
	// Data is the request body as decoded JSON.
	Data map[string]any
}

// renderScript formats requests as shell commands for an administrator.
func renderScript(requests []Request) string {
	var b strings.Builder
	for _, r := range requests {
		text, err := json.MarshalIndent(r.Data, "", "  ")
		if err != nil {
			panic(err) // Decoded JSON can always be encoded.
		}
		fmt.Fprintf(&b, "bao write %s - <<'REQUEST'\n%s\nREQUEST\n", r.Path, text)
	}
	return b.String()
}

// EmptyInitConfig is the initialization file of a node that must not initialize a cluster.
const EmptyInitConfig = "# Nothing to initialize.\n"

// OperatorInitConfig is the initialization file of a node that must accept the controller's sys/init
// request. With EmptyInitConfig, a node without data refuses all requests until it has joined a cluster.
const OperatorInitConfig = "# The controller initializes this node.\n"

// ErrNullValue reports a JSON null in request data. HCL 1 has no null, and OpenBao may treat a
// substitute such as an empty string differently.
var ErrNullValue = errors.New("null is not supported; omit the value")

// errEvalSource rejects the dynamic values that could copy the pod's files, such as the seal key, into
// a request.
var errEvalSource = errors.New("eval_source must be env, request or response; pass secrets in spec.pods.env")

// InitStanza returns the HCL 1 initialize stanza that makes OpenBao initialize itself and run the
// requests in order. If the data contains null, the error wraps ErrNullValue and identifies the
// request and the field.
func InitStanza(requests []Request) (string, error) {
	var b strings.Builder
	b.WriteString("initialize \"baokms\" {\n")
	for _, r := range requests {
		fmt.Fprintf(&b, "  request %s {\n    operation = \"update\"\n    path      = %s\n", QuoteHCL(r.Name), QuoteHCL(r.Path))
		if len(r.Data) > 0 {
			data, err := encodeHCL(r.Data, "data", "    ")
			if err != nil {
				return "", fmt.Errorf("request %s: %w", r.Name, err)
			}
			fmt.Fprintf(&b, "    data      = %s\n", data)
		}
		b.WriteString("  }\n")
	}
	b.WriteString("}\n")
	return b.String(), nil
}

// QuoteHCL returns an HCL 1 string literal that decodes to exactly s. HCL 1 uses Go's escape
// sequences, except that it copies the text from "${" to the matching brace verbatim and rejects an
// unmatched "${". Escaping the dollar sign avoids both.
func QuoteHCL(s string) string {
	return strings.ReplaceAll(strconv.Quote(s), "${", `\u0024{`)
}

// encodeHCL formats a decoded JSON value as HCL 1. path identifies the value in errors.
func encodeHCL(value any, path, indent string) (string, error) {
	switch value := value.(type) {
	case nil:
		return "", fmt.Errorf("%s: %w", path, ErrNullValue)
	case map[string]any:
		if source, ok := value["eval_source"]; ok && source != "env" && source != "request" && source != "response" {
			return "", fmt.Errorf("%s: %w", path, errEvalSource)
		}
		var b strings.Builder
		b.WriteString("{\n")
		for _, key := range slices.Sorted(maps.Keys(value)) {
			field, err := encodeHCL(value[key], path+"."+key, indent+"  ")
			if err != nil {
				return "", err
			}
			fmt.Fprintf(&b, "%s  %s = %s\n", indent, QuoteHCL(key), field)
		}
		return b.String() + indent + "}", nil
	case []any:
		items := make([]string, len(value))
		for i := range value {
			var err error
			if items[i], err = encodeHCL(value[i], fmt.Sprintf("%s[%d]", path, i), indent); err != nil {
				return "", err
			}
		}
		return "[" + strings.Join(items, ", ") + "]", nil
	case string:
		return QuoteHCL(value), nil
	case float64:
		// Without an exponent, HCL would parse the number as an integer and overflow.
		if math.Abs(value) >= math.MaxInt64 {
			return strconv.FormatFloat(value, 'e', -1, 64), nil
		}
	}
	text, err := json.Marshal(value) // Booleans and other numbers have the same syntax as in JSON.
	return string(text), err
}
