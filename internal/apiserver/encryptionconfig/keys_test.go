package encryptionconfig

import (
	"fmt"
	"strings"
	"testing"
)

func TestKeysMatchTheirStoredValues(t *testing.T) {
	const secret = "MDEyMzQ1Njc4OWFiY2RlZg=="
	config, err := Parse([]byte(`apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers:
  - aesgcm: {keys: [{name: "2026-01-01", secret: ` + secret + `}, {name: "key-T10:00:00Z", secret: ` + secret + `}]}
  - kms: {name: one, endpoint: "unix:///one.sock"}
  - kms: {apiVersion: v2, name: two, endpoint: "unix:///two.sock"}
  - identity: {}`))
	if err != nil {
		t.Fatal(err)
	}
	var keys []Key
	for _, provider := range config.Providers() {
		keys = append(keys, provider.Keys()...)
	}
	values := []string{
		"k8s:enc:aesgcm:v1:2026-01-01:a:b", "k8s:enc:aesgcm:v1:key-T10:00:00Z:", "k8s:enc:kms:v1:one:", "k8s:enc:kms:v2:two::", "k8s\x00a:b:c:d:e:",
	}
	for i, value := range values {
		for j, key := range keys {
			if matches := key.Prefix() == string(FindPrefix([]byte(value))); matches != (i == j) {
				t.Errorf("%s matches %q = %t", key, value, matches)
			}
		}
	}
	if len(keys) != len(values) || strings.Contains(fmt.Sprintf("%#v", keys), secret) {
		t.Errorf("keys = %#v, want %d without a secret", keys, len(values))
	}
}
