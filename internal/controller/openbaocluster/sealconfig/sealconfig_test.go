package sealconfig

import (
	"reflect"
	"testing"
)

const transit = "seal \"transit\" {}\n"

func TestParseAcceptsSealAndPlugin(t *testing.T) {
	for text, want := range map[string]Config{
		transit: {Type: "transit"},
		"/*\nplugin \"kms\" \"awskms\" {}\n*/ seal awskms {} # comment": {Type: "awskms"},
		"plugin_directory = \"/opt\"\r\nplugin \"kms\" \"pkcs11\" {}\r\nseal \"pkcs11\" {}": {
			Type: "pkcs11", HasPlugin: true, Settings: []string{"plugin_directory"},
		},
	} {
		if got, err := Parse(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("Parse(%q) = %+v, %v; want %+v", text, got, err, want)
		}
	}
}

func TestParseRejectsOtherConfiguration(t *testing.T) {
	for name, text := range map[string]string{
		"plaintext listener":    transit + `listener "tcp" { tls_disable = true }`,
		"escaped key":           transit + `"\u006cistener" "tcp" {}`,
		"initialization":        transit + `initialize "x" {}`,
		"raw storage":           transit + `raw_storage_endpoint = true`,
		"secrets plugin":        transit + `plugin "secret" "aws" {}`,
		"nested plugin":         transit + `plugin { secret { aws {} } }`,
		"second seal":           transit + transit,
		"incomplete assignment": transit + `ui =`,
		"unterminated comment":  transit + `/*`,
		"unterminated heredoc":  transit + "plugin_directory = <<END\n",
		"NUL byte":              transit + "ui = true\x00",
		"JSON":                  `{"seal": {"transit": {}}}`,
		"manual unseal":         `seal "shamir" {}`,
		"no seal":               `# comment`,
	} {
		if config, err := Parse(text); err == nil {
			t.Errorf("%s: Parse() = %+v, want an error", name, config)
		}
	}
}
