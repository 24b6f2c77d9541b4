// Package policy defines the least-privilege OpenBao ACL policy of bao-kms-provider. The provider's
// CLI prints and checks the policy, and the OpenBaoCluster controller writes it.
package policy

import (
	"fmt"
	"strings"
)

// DefaultMount is the Transit mount that init uses unless it is given another one.
const DefaultMount = "transit-kms"

// Operation identifies an OpenBao request that the provider must be allowed to make.
type Operation int

// The operations that the policy allows.
const (
	ReadMetadata Operation = iota + 1
	ReadUpsert
	Encrypt
	Decrypt
	ReadCapabilities
	RenewToken
)

var descriptions = map[Operation]string{
	ReadMetadata:     "read the key's metadata",
	ReadUpsert:       "read the mount's disable_upsert setting",
	Encrypt:          "encrypt with the key",
	Decrypt:          "decrypt with the key",
	ReadCapabilities: "query its own capabilities",
	RenewToken:       "renew its own token",
}

// String returns a verb phrase for use in messages, such as "encrypt with the key".
func (o Operation) String() string { return descriptions[o] }

// Rule grants the capability that one operation requires on one OpenBao API path.
type Rule struct {
	Path       string
	Capability string
	Operation  Operation
}

// Rules returns the rules that the provider requires for the key keyName in the Transit engine
// mounted at mountPath. See docs/design/openbao.md.
func Rules(mountPath, keyName string) []Rule {
	return []Rule{
		{mountPath + "/keys/" + keyName, "read", ReadMetadata},
		{mountPath + "/config/keys", "read", ReadUpsert},
		{mountPath + "/encrypt/" + keyName, "update", Encrypt},
		{mountPath + "/decrypt/" + keyName, "update", Decrypt},
		{"sys/capabilities-self", "update", ReadCapabilities},
		{"auth/token/renew-self", "update", RenewToken},
	}
}

// Render returns [Rules] as an HCL policy document. The caller must have validated both names: they
// must not start or end with a slash, or contain HCL or policy path metacharacters.
//
// The output is a compatibility contract and therefore contains no comments. OpenBao allows the
// OpenBaoCluster controller to write only the exact text that an administrator approved, so any
// change, including whitespace, invalidates the approval on every existing cluster.
func Render(mountPath, keyName string) string {
	var blocks []string
	for _, rule := range Rules(mountPath, keyName) {
		blocks = append(blocks, fmt.Sprintf("path %q {\n  capabilities = [%q]\n}\n", rule.Path, rule.Capability))
	}
	return strings.Join(blocks, "\n")
}
