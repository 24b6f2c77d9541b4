package doctor

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/testutil/must"
)

// useKey configures the node and its policy for a different key. The configuration is restored when
// the test ends.
func (node *testNode) useKey(t *testing.T, mountPath, name string) {
	t.Helper()
	node.writePolicy(t, policy.Render(mountPath, name))
	node.configure(t, map[string]any{"transit.mountPath": mountPath, "transit.keyName": name})
	t.Cleanup(func() {
		node.configure(t, map[string]any{"transit.mountPath": mount, "transit.keyName": key})
	})
}

// TestTransitKey covers a mount that allows upsert, keys with invalid settings, and missing keys.
func TestTransitKey(t *testing.T) {
	t.Parallel()
	node := newIsolatedNode(t, nodeOptions{})
	node.testUpsertAllowed(t)
	node.testInvalidProfiles(t)
	t.Run("wrong key name", func(t *testing.T) {
		node.useKey(t, mount, key+"-none")
		r := runDoctor(t, node)
		assertCheck(t, r, "transit.key", report.Fail, "transit_key_missing", fault.KeyMissing.Text(), "(HTTP 404)", "create")
		assertFindings(t, r, "transit.key")
		assertPassed(t, r, "auth.policy", "transit.upsert")
		for _, id := range []string{"transit.profile", "transit.roundtrip"} {
			assertBlockedBy(t, r, id, "transit.key")
		}
	})
	t.Run("wrong mount path", func(t *testing.T) {
		node.useKey(t, mount+"-none", key)
		r := runDoctor(t, node)
		assertCheck(t, r, "transit.key", report.Fail, "transit_key_missing", "transit.mountPath", "enable the Transit engine")
		assertCheck(t, r, "transit.upsert", report.Fail, "upsert_check_failed", "transit.mountPath", "enable the Transit engine")
		assertFindings(t, r, "transit.key", "transit.upsert")
	})
	t.Run("empty Transit mount", func(t *testing.T) {
		const emptyMount = "doctor-empty-55e01c2a"
		must.Succeed(t, node.bao.Root().Do(t.Context(), http.MethodPost, "sys/mounts/"+emptyMount, map[string]any{"type": "transit"}, nil))
		node.useKey(t, emptyMount, key)
		r := runDoctor(t, node)
		assertCheck(t, r, "transit.key", report.Fail, "transit_key_missing", fault.KeyMissing.Text())
		assertFindings(t, r, "transit.key", "transit.upsert")
	})
	t.Run("deleted", func(t *testing.T) {
		node.writePolicy(t, policy.Render(mount, key))
		assertFindings(t, runDoctor(t, node))
		must.Succeed(t, node.bao.DeleteKey(t.Context(), key))
		r := runDoctor(t, node)
		assertCheck(t, r, "transit.key", report.Fail, "transit_key_missing")
		assertFindings(t, r, "transit.key")
	})
}

// testInvalidProfiles tests keys that each violate one setting of the required profile.
func (node *testNode) testInvalidProfiles(t *testing.T) {
	t.Helper()
	const lineageField = "transit.keyIdScope.keyLineageId"
	for i, c := range []struct {
		name        string
		create      map[string]any
		substrings  []string
		noRoundTrip bool // the violation prevents a round trip
	}{
		{"exportable", map[string]any{"exportable": true}, []string{"exportable is true", lineageField}, false},
		{"derived", map[string]any{"derived": true}, []string{"derived is true", lineageField}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			name := fmt.Sprintf("%s-profile-%d", key, i)
			must.Succeed(t, node.bao.CreateKey(t.Context(), name, c.create))
			node.useKey(t, mount, name)
			r := runDoctor(t, node)
			assertCheck(t, r, "transit.profile", report.Fail, "profile_invalid", c.substrings...)
			assertFindings(t, r, "transit.profile")
			assertPassed(t, r, "transit.key", "transit.upsert")
			if c.noRoundTrip {
				assertBlockedBy(t, r, "transit.roundtrip", "transit.profile")
			} else {
				assertPassed(t, r, "transit.roundtrip")
			}
		})
	}
}

func (node *testNode) testUpsertAllowed(t *testing.T) {
	t.Helper()
	must.Succeed(t, node.bao.AllowUpsert(t.Context(), true))
	r := runDoctor(t, node)
	assertCheck(t, r, "transit.upsert", report.Fail, "upsert_allowed", "disable_upsert")
	assertFindings(t, r, "transit.upsert")
	assertPassed(t, r, "transit.key", "transit.profile")
	assertBlockedBy(t, r, "transit.roundtrip", "transit.upsert")
	if n, err := node.bao.CountRequests("/encrypt/" + key); err != nil || n != 0 {
		t.Errorf("sent %d encrypt requests while upsert was allowed, want 0 (error: %v)", n, err)
	}
	must.Succeed(t, node.bao.AllowUpsert(t.Context(), false))
	assertFindings(t, runDoctor(t, node))
}

// The metadata is readable, but encryption or decryption fails.
func TestRoundTripFailures(t *testing.T) {
	t.Parallel()
	node := newNode(t, sharedOpenBao(t), nodeOptions{})
	seen := messageSet{}
	for _, c := range []struct {
		name, path string
		status     int
		body       string
		reason     string
		substrings []string
	}{
		{"wrong plaintext", "/decrypt/", 200,
			`{"data":{"plaintext":"` + base64.StdEncoding.EncodeToString([]byte(strings.Repeat("x", 32))) + `"}}`,
			"deep_probe_invalid", []string{"openbao.address"}},
		{"wrong version", "/encrypt/", 200, `{"data":{"ciphertext":"vault:v7:QUJDRA=="}}`, "deep_probe_invalid", []string{"version"}},
		{"invalid JSON", "/encrypt/", 200, `<html>`, "deep_probe_invalid", nil},
		{"ciphertext rejected", "/decrypt/", 400, `{"errors":["cipher: message authentication failed"]}`,
			"deep_probe_invalid", []string{fault.CiphertextRejected.Text(), "(HTTP 400)"}},
		{"request rejected", "/encrypt/", 400, `{"errors":["something"]}`,
			"deep_probe_failed", []string{fault.RequestRejected.Text(), "audit log"}},
		{"server error", "/encrypt/", 500, `{"errors":["internal error"]}`, "openbao_unavailable", []string{"(HTTP 500)", "log"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			removeOverride := node.proxy.Override(c.path, func(rw http.ResponseWriter, _ *http.Request) {
				rw.WriteHeader(c.status)
				fmt.Fprint(rw, c.body)
			})
			defer removeOverride()
			r := runDoctor(t, node)
			assertCheck(t, r, "transit.roundtrip", report.Fail, c.reason, c.substrings...)
			seen.assertDistinct(t, r, "transit.roundtrip")
			assertFindings(t, r, "transit.roundtrip")
		})
	}
	assertFindings(t, runDoctor(t, node))
}
