package evidence

import (
	"testing"

	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

func TestText(t *testing.T) {
	old, current, otherProvider := keyUsage("kms-a", 2, "secrets", 1, 60), keyUsage("kms-a", 3, "secrets", 60, 0),
		keyUsage("kms-b", 1, "example.org/things", 2, 0)
	old.Objects, current.Objects = []string{"default/stale"}, []string{"default/a"}
	retained := keyUsage("kms-a", 2, "secrets", 0, 60)
	for name, e := range map[string]Evidence{
		"old-object":    {KeyUsage: []KeyUsage{old, current}},
		"old-revisions": {KeyUsage: []KeyUsage{retained, current}},
		"up-to-date":    {KeyUsage: []KeyUsage{current}},
		"two-providers-and-plaintext": {
			KeyUsage:   []KeyUsage{current, otherProvider},
			OtherUsage: []OtherUsage{otherUsage(Identity, "example.org/things", 3, 0), otherUsage(Identity, "pods", 9, 9)},
		},
		"previous-provider": {KeyUsage: []KeyUsage{current}, OtherUsage: []OtherUsage{otherUsage("aescbc", "configmaps", 2, 0)}},
		"unknown-keys": {KeyUsage: []KeyUsage{current},
			OtherUsage: []OtherUsage{otherUsage(Unknown, "secrets", 1, 1), otherUsage(Transit, "secrets", 3, 0)}},
		"no-transit-key": {OtherUsage: []OtherUsage{otherUsage("aescbc", "secrets", 1, 0)}},
		"incomplete":     {KeyUsage: []KeyUsage{current}, Source: Source{Incomplete: "the log is missing"}},
		"outside-prefix": {KeyUsage: []KeyUsage{current}, OutsidePrefix: OutsidePrefix{Plaintext: 5,
			Keys: []retirement.ScanKey{{ProviderName: "kms-a", KeyIDHash: old.KeyIDHash, TransitVersion: 2, Live: 1}}}},
	} {
		goldentest.Check(t, "testdata/summary-"+name+".txt", e.Text())
	}
}
