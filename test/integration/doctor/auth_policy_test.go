package doctor

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
)

// TestPolicy grants excess capabilities and revokes required ones, one at a time.
func TestPolicy(t *testing.T) {
	t.Parallel()
	node := newIsolatedNode(t, nodeOptions{})
	node.testExcessCapabilities(t)
	node.testMissingCapabilities(t)
}

// testMissingCapabilities verifies that checks are skipped if they need a denied operation.
func (node *testNode) testMissingCapabilities(t *testing.T) {
	t.Helper()
	permissions := []struct {
		path, capability string
		operation        policy.Operation
		skips            []string
	}{
		{mount + "/keys/" + key, "read", policy.ReadMetadata, []string{"transit.key", "transit.profile", "transit.roundtrip"}},
		{mount + "/config/keys", "read", policy.ReadUpsert, []string{"transit.upsert", "transit.roundtrip"}},
		{mount + "/encrypt/" + key, "update", policy.Encrypt, []string{"transit.roundtrip"}},
		{mount + "/decrypt/" + key, "update", policy.Decrypt, []string{"transit.roundtrip"}},
		{"auth/token/renew-self", "update", policy.RenewToken, nil},
	}
	for i, revoked := range permissions {
		t.Run("cannot "+revoked.operation.String(), func(t *testing.T) {
			text := policyRule("sys/capabilities-self", "update")
			for j, r := range permissions {
				if j != i {
					text += policyRule(r.path, r.capability)
				}
			}
			node.writePolicy(t, text)
			r := runDoctor(t, node)
			assertCheck(t, r, "auth.policy", report.Fail, "policy_missing", revoked.operation.String(), "bao-kms-provider policy openbao")
			assertFindings(t, r, "auth.policy")
			for _, id := range revoked.skips {
				assertBlockedBy(t, r, id, "auth.policy")
			}
		})
	}
	t.Run("cannot query capabilities", func(t *testing.T) {
		text := ""
		for _, r := range permissions {
			text += policyRule(r.path, r.capability)
		}
		node.writePolicy(t, text)
		r := runDoctor(t, node)
		assertCheck(t, r, "auth.policy", report.Fail, "policy_missing",
			policy.ReadCapabilities.String(), "(HTTP 403)", "bao-kms-provider policy openbao")
		assertFindings(t, r, "auth.policy")
		assertPassed(t, r, "transit.key", "transit.upsert", "transit.roundtrip")

		node.writePolicy(t, policy.Render(mount, key))
		r = runDoctor(t, node)
		assertFindings(t, r)
		assertPassed(t, r, "auth.policy")
	})
	t.Run("default policy attached", func(t *testing.T) {
		must.Succeed(t, node.bao.UpdateRole(t.Context(), map[string]any{"token_no_default_policy": false}))
		r := runDoctor(t, node)
		assertCheck(t, r, "auth.policy", report.Warn, "policy_default", "token_no_default_policy=true")
		assertFindings(t, r, "auth.policy")
	})
}

// writePolicy replaces the policy of the provider's role.
func (node *testNode) writePolicy(t *testing.T, text string) {
	t.Helper()
	must.Succeed(t, node.bao.WritePolicy(t.Context(), framework.PolicyName, text))
}

func policyRule(path, capability string) string {
	return "path \"" + path + "\" {\n  capabilities = [\"" + capability + "\"]\n}\n"
}

// testExcessCapabilities verifies that unnecessary capabilities cause only a warning.
func (node *testNode) testExcessCapabilities(t *testing.T) {
	t.Helper()
	for _, c := range []struct{ path, capability, action string }{
		{mount + "/keys/" + key + "/rotate", "update", "rotate the key"},
		{mount + "/export/+/" + key + "/*", "read", "export the key"},
		{mount + "/decrypt/" + key + "*", "update", "use other keys of the mount"},
		{"sys/auth/*", "sudo", "change auth methods"},
	} {
		t.Run(c.action, func(t *testing.T) {
			node.writePolicy(t, policy.Render(mount, key)+policyRule(c.path, c.capability))
			r := runDoctor(t, node)
			assertCheck(t, r, "auth.policy", report.Warn, "policy_excessive", c.action, "bao-kms-provider policy openbao")
			assertFindings(t, r, "auth.policy")
			assertPassed(t, r, "transit.key", "transit.upsert", "transit.roundtrip")
		})
	}
	for _, c := range []struct{ name, path, capabilities, action string }{
		{"update on the key path", mount + "/keys/" + key, `read", "update`, "create the key"},
		{"create on the encrypt path", mount + "/encrypt/" + key, `create", "update`, "create the key by encrypting"},
	} {
		t.Run(c.name, func(t *testing.T) {
			// Use a separate policy, because a second rule for the same path would replace the
			// first.
			node.writePolicy(t, policy.Render(mount, key))
			must.Succeed(t, node.bao.WritePolicy(t.Context(), "surplus", policyRule(c.path, c.capabilities)))
			must.Succeed(t, node.bao.UpdateRole(t.Context(), map[string]any{"token_policies": []string{framework.PolicyName, "surplus"}}))
			defer func() {
				must.Succeed(t, node.bao.UpdateRole(t.Context(), map[string]any{"token_policies": []string{framework.PolicyName}}))
			}()
			r := runDoctor(t, node)
			assertCheck(t, r, "auth.policy", report.Warn, "policy_excessive", c.action)
			assertFindings(t, r, "auth.policy")
		})
	}
}

// OpenBao never issues a root token on login, so the proxy responds with the capabilities of the
// real root token instead.
func TestPolicyWarnsAboutRootToken(t *testing.T) {
	t.Parallel()
	node := newNode(t, sharedOpenBao(t), nodeOptions{})
	root := node.bao.Root()
	node.proxy.Handle("/sys/capabilities-self", 1, func(rw http.ResponseWriter, r *http.Request) {
		var request, response map[string]any
		err := json.NewDecoder(r.Body).Decode(&request)
		if err == nil {
			err = root.Do(r.Context(), http.MethodPost, "sys/capabilities-self", request, &response)
		}
		if err == nil {
			err = json.NewEncoder(rw).Encode(response)
		}
		if err != nil {
			t.Error(err)
		}
	})
	r := runDoctor(t, node)
	assertCheck(t, r, "auth.policy", report.Warn, "policy_excessive", "root token", "root policy")
	assertFindings(t, r, "auth.policy")
	assertPassed(t, r, "transit.roundtrip")
}
