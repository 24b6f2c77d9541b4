package transition

import (
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/testutil/must"
)

// parseConfig expands a shorthand such as "secrets,pods=prod,identity *.apps=aes". A provider whose
// name starts with aes has a local key. KMS providers share a socket if their names differ only in a
// suffix such as -2.
func parseConfig(shorthand string) *encryptionconfig.Config {
	if shorthand == "" {
		return nil
	}
	text := "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n"
	for rule := range strings.FieldsSeq(shorthand) {
		resources, providers, _ := strings.Cut(rule, "=")
		text += fmt.Sprintf("- resources: [\"%s\"]\n  providers:\n", strings.ReplaceAll(resources, ",", `", "`))
		for name := range strings.SplitSeq(providers, ",") {
			switch socket, _, _ := strings.Cut(name, "-"); {
			case name == "identity":
				text += "  - identity: {}\n"
			case strings.HasPrefix(name, "aes"):
				text += fmt.Sprintf("  - aescbc: {keys: [{name: %s, secret: %s}]}\n", name, base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%32s", name)))
			default:
				text += fmt.Sprintf("  - kms: {apiVersion: v2, name: %s, endpoint: \"unix:///%s.sock\"}\n", name, socket)
			}
		}
	}
	return must.Value(encryptionconfig.Parse([]byte(text)))
}

func parseLayout(shorthand string) Layout { return NewLayout(parseConfig(shorthand)) }

// storedPrefix returns the start of the values that a provider in the shorthand writes.
func storedPrefix(provider string) string {
	switch {
	case provider == "identity":
		return ""
	case strings.HasPrefix(provider, "aes"):
		return "k8s:enc:aescbc:v1:" + provider + ":"
	default:
		return "k8s:enc:kms:v2:" + provider + ":"
	}
}

// parseData expands a shorthand such as "secrets=prod,identity".
func parseData(shorthand string) (data []Objects) {
	for entry := range strings.FieldsSeq(shorthand) {
		resource, providers, _ := strings.Cut(entry, "=")
		for provider := range strings.SplitSeq(providers, ",") {
			data = append(data, Objects{Resource: resource, Prefix: storedPrefix(provider), Count: 1})
		}
	}
	return data
}
