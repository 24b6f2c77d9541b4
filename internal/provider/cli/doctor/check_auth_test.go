package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/provider/auth"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// Errors from package auth include the file path for the provider log, but reports must omit it.
func TestCredentialPathIsRedacted(t *testing.T) {
	e := newJWTEnv()
	e.config.Auth.JWT.JWTFile = "/secret/place/jwt"
	_, err := auth.New(nil, e.config.Auth, nil).Check()
	if err == nil || !strings.Contains(err.Error(), "/secret/place/jwt") {
		t.Fatalf("Check() = %v, want an error with the path", err)
	}
	for _, f := range []report.Check{e.diagnoseCredentialError(err), failFromFault(err)} {
		if strings.Contains(f.Message+f.NextStep, "/secret") ||
			!strings.Contains(f.Message, "the file in auth.jwt.jwtFile does not exist") {
			t.Errorf("got %+v, want the error detail without the path", f)
		}
	}
}

func TestTokenLimits(t *testing.T) {
	for _, c := range []struct {
		ttl  time.Duration
		uses int
		want expectation
	}{
		{10 * time.Minute, 0, wantPass("10m;")},
		{10*time.Minute - time.Second, 0, wantWarn("token_ttl_short", "9m59s", "auth.loginBeforeTokenExpiry (5m)", "token_ttl")},
		{time.Hour, 5, wantFail("token_uses_limited", "1h0m", "5 requests", "token_num_uses")},
		{time.Hour, 1, wantFail("token_uses_limited", "1 request:")},
		{time.Minute, 3, wantFail("token_uses_limited", "auth.loginBeforeTokenExpiry (5m)", "3 requests", "token_num_uses", "token_ttl")},
	} {
		e := newJWTEnv()
		e.config.Auth.LoginBeforeExpiry = config.Duration(5 * time.Minute)
		c.want.assert(t, authLogin, e.checkTokenLimits(c.ttl, c.uses))
	}
}

func newPolicyConfig() *config.Config {
	e := newJWTEnv()
	e.config.Transit.MountPath, e.config.Transit.KeyName = "team/transit", "the-key"
	e.config.Auth.JWT.MountPath, e.config.Auth.JWT.Role = "auth/jwt", "kms"
	return e.config
}

// The generated policy must have no missing or excess capabilities. Each excess capability is
// reported once, without its path.
func TestFindExcessActions(t *testing.T) {
	c := newPolicyConfig()
	required, unnecessary := policy.Rules(c.Transit.MountPath, c.Transit.KeyName), listExcessPermissions(c)
	capabilities := map[string][]string{}
	for _, s := range unnecessary {
		capabilities[s.path] = []string{"deny"}
	}
	for _, r := range required {
		capabilities[r.Path] = []string{r.Capability}
	}
	if got := findExcessActions(capabilities, required, unnecessary); len(got) != 0 {
		t.Errorf("the least-privilege policy allows excess actions: %v", got)
	}
	if missing := findDeniedOperations(capabilities, required); len(missing) != 0 {
		t.Errorf("the least-privilege policy denies required operations: %v", missing)
	}
	for _, s := range unnecessary {
		before := capabilities[s.path]
		for _, capability := range s.capabilities {
			capabilities[s.path] = append(slices.Clone(before), capability)
			if got := findExcessActions(capabilities, required, unnecessary); !slices.Equal(got, []string{s.action}) &&
				!slices.Contains(before, capability) {
				t.Errorf("%s on %s: got actions %v, want %s", capability, s.path, got, s.action)
			}
		}
		capabilities[s.path] = before
		if strings.ContainsAny(s.action, "/\"") || strings.Contains(s.action, "the-key") {
			t.Errorf("action %q contains a path", s.action)
		}
	}
	capabilities[required[3].Path] = []string{"list", "update"}
	if got := findExcessActions(capabilities, required, unnecessary); len(got) != 1 || !strings.Contains(got[0], policy.Decrypt.String()) {
		t.Errorf("list on the decrypt path: got actions %v, want one that names the decrypt operation", got)
	}
}

func TestExcessAuthPermissionsUseCertRolePath(t *testing.T) {
	for name, want := range map[string]string{"node": "auth/cert/certs/node", "": "auth/cert/certs/kms" + probeSuffix} {
		a := config.Auth{Method: config.MethodCert, Cert: &config.CertAuth{MountPath: "auth/cert", Name: name}}
		if got := listExcessAuthPermissions(a)[0].path; got != want {
			t.Errorf("role %q: got path %s, want %s", name, got, want)
		}
	}
}

func TestEvaluatePolicy(t *testing.T) {
	var golden strings.Builder
	for _, c := range []struct {
		name    string
		missing []policy.Operation
		excess  []string
		want    expectation
	}{
		{"least privilege", nil, nil, passing},
		{"one excess action", nil, []string{"rotate the key"}, wantWarn("policy_excessive")},
		{"many excess actions", nil, []string{"a", "b", "c", "d", "e", "f", "g", "h"}, wantWarn("policy_excessive")},
		{"one denied operation", []policy.Operation{policy.Encrypt}, nil, wantFail("policy_missing")},
		{"denied operations and excess actions", []policy.Operation{policy.Encrypt, policy.Decrypt},
			[]string{"rotate the key", "delete the key"}, wantFail("policy_missing")},
		{"no access to the key", []policy.Operation{policy.ReadMetadata, policy.Encrypt, policy.Decrypt},
			nil, wantFail("policy_missing", "transit.keyName")},
		{"no access to the mount", []policy.Operation{policy.ReadMetadata, policy.ReadUpsert, policy.Encrypt, policy.Decrypt},
			nil, wantFail("policy_missing", "token_policies")},
	} {
		got := evaluatePolicy(c.missing, c.excess)
		c.want.assert(t, c.name, got)
		fmt.Fprintf(&golden, "# %s\nmessage: %q\nnext: %q\n", c.name, got.Message, got.NextStep)
	}
	goldentest.Check(t, "testdata/auth-policy.txt", golden.String())
}
