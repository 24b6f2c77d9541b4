package provision

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/provider/problem"
)

// tpmSeparator cannot occur in a node name.
const tpmSeparator = ":tpm:"

// TPMName returns the common name of a node whose TPM holds the key with the given DER public key.
// Each key has its own name, so that replacing the name in the role revokes the previous key.
func TPMName(node string, publicKey []byte) string {
	hash := sha256.Sum256(publicKey)
	return fmt.Sprintf("%s%s%x", node, tpmSeparator, hash[:8])
}

// NodeOf returns the node of a TPMName, and any other name unchanged.
func NodeOf(name string) string {
	node, _, _ := strings.Cut(name, tpmSeparator)
	return node
}

// findSuperseded returns the live names that must leave the role, so that it admits one name for each
// node in names and none for a removed node. A TPM key supersedes a file key, but only an enrollment
// or a removal may supersede a TPM key, because the directory could be older than the role.
func findSuperseded(role string, live, names, removed []string, enrolled string) (superseded []string, err error) {
	for _, name := range names {
		if node := NodeOf(name); node != name {
			superseded = append(superseded, node)
		}
	}
	for _, name := range without(live, names) {
		switch node := NodeOf(name); {
		case node == name:
		case node == enrolled, slices.Contains(removed, node):
			superseded = append(superseded, name)
		case slices.ContainsFunc(names, func(wanted string) bool { return NodeOf(wanted) == node }):
			return nil, newUnknownTPMKeyError(role, node)
		}
	}
	return superseded, nil
}

func newUnknownTPMKeyError(role, node string) *problem.Error {
	return problem.New(CodeLockout, fmt.Sprintf("the role %s admits a TPM key of %s that this directory does not have", role, node),
		"use the newest copy of the directory, or pass that node's output of 'bao-kms-provider tpm-request' to --enroll")
}
