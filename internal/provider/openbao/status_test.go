package openbao

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/baokms/baokms/internal/provider/fault"
)

// The cases cover responses that were observed on OpenBao 2.6.2, and errors from proxies.
func TestStatusFailures(t *testing.T) {
	for _, c := range []struct {
		name   string
		op     Operation
		status int
		text   string
		cause  fault.Cause
	}{
		{"encrypt without the key", Encrypt, 400, "encryption key not found", fault.KeyMissing},
		{"decrypt without the key", Decrypt, 400, "encryption key not found", fault.KeyMissing},
		{"no key", MetadataRead, 404, "", fault.KeyMissing},
		{"no mount", MetadataRead, 404, `no handler for route "canary/keys/canary". route entry not found.`, fault.KeyMissing},
		{"no mount for encrypt", Encrypt, 404, "no handler for route", fault.KeyMissing},
		{"no such setting", UpsertRead, 404, "", fault.KeyMissing},
		{"wrong associated data", Decrypt, 400, "cipher: message authentication failed", fault.CiphertextRejected},
		{"no prefix", Decrypt, 400, "invalid ciphertext: no prefix", fault.CiphertextRejected},
		{"above latest", Decrypt, 400, "invalid ciphertext: version is too new", fault.CiphertextRejected},
		{"altered, older server", Decrypt, 400, "invalid ciphertext: unable to decrypt", fault.CiphertextRejected},
		{"below the minimum", Decrypt, 400, "ciphertext or signature version is disallowed by policy (too old)", fault.CiphertextRejected},
		{
			"encrypt above latest", Encrypt, 400, "requested version for encryption is higher than the latest key version", fault.RequestRejected,
		},
		{
			"encrypt below minimum", Encrypt, 400, "requested version for encryption is less than the minimum encryption key version", fault.VersionBlocked,
		},
		{"encrypt below decryption minimum", Encrypt, 400, "no such key version", fault.VersionBlocked},
		{"ciphertext error on encrypt", Encrypt, 400, "invalid ciphertext: no prefix", fault.RequestRejected},
		{"other 400", Decrypt, 400, canaryText, fault.RequestRejected},
		{"405", Encrypt, 405, "unsupported operation", fault.RequestRejected},
		{"400 on a read", MetadataRead, 400, "encryption key not found", fault.RequestRejected},
		{"401", Encrypt, 401, "", fault.Unauthenticated},
		{"no token", Decrypt, 403, "permission denied", fault.Unauthenticated},
		{"policy", MetadataRead, 403, "1 error occurred:\n\t* permission denied\n\n", fault.Unauthenticated},
		{"bad JWT", JWTLogin, 400, "error validating token: " + canaryText, fault.LoginRejected},
		{"unknown role", JWTLogin, 400, `role "canary" could not be found`, fault.LoginRejected},
		{"login denied", JWTLogin, 403, "permission denied", fault.LoginRejected},
		{"no login mount", JWTLogin, 404, "no handler for route", fault.LoginRejected},
		{"no certificate mount", CertLogin, 404, "no handler for route", fault.LoginRejected},
		{"bad certificate", CertLogin, 400, "invalid certificate", fault.LoginRejected},
		{"certificate login denied", CertLogin, 403, "permission denied", fault.LoginRejected},
		{"bad secret ID", AppRoleLogin, 400, "invalid role or secret ID", fault.LoginRejected},
		{"AppRole login denied", AppRoleLogin, 403, "permission denied", fault.LoginRejected},
		{"unsupported login operation", JWTLogin, 405, "unsupported operation", fault.LoginRejected},
		{"no such login path", CertLogin, 404, "", fault.LoginRejected},
		{"renewal denied", TokenRenewSelf, 403, "permission denied", fault.Unauthenticated},
		{"not renewable", TokenRenewSelf, 400, "lease is not renewable", fault.RequestRejected},
		{"renewal in a missing namespace", TokenRenewSelf, 404, "no handler for route", fault.RequestRejected},
		{"capabilities path not found", CapabilitiesSelf, 404, "", fault.RequestRejected},
		{"capabilities denied", CapabilitiesSelf, 403, "permission denied", fault.Unauthenticated},
		{"408 from a load balancer", Encrypt, 408, "", fault.Unavailable},
		{"412", Decrypt, 412, "", fault.RequestRejected},
		{"413", Encrypt, 413, "", fault.RequestRejected},
		{"standby without a leader", Encrypt, 500, "local node not active but active cluster node not found", fault.Unavailable},
		{"504", MetadataRead, 504, canaryText, fault.Unavailable},
		{"quota", Encrypt, 429, "request path \"canary\": rate limit quota exceeded", fault.RateLimited},
		{"quota on login", JWTLogin, 429, "rate limit quota exceeded", fault.RateLimited},
		{"quota that cannot be applied", Decrypt, 422, "no such quota", fault.RateLimited},
		{"sealed", Encrypt, 503, "Vault is sealed", fault.Sealed},
		{"sealed on login", JWTLogin, 503, "Vault is sealed", fault.Sealed},
		{"500", Encrypt, 500, canaryText, fault.Unavailable},
		{"502", Decrypt, 502, canaryText, fault.Unavailable},
		{"472 from a standby", Encrypt, 472, "", fault.RequestRejected},
	} {
		t.Run(c.name, func(t *testing.T) {
			var requests atomic.Int32
			observer := &recordingObserver{}
			o := startServer(t, func(w http.ResponseWriter, _ *http.Request) {
				requests.Add(1)
				w.WriteHeader(c.status)
				text := ""
				if c.text != "" {
					text = `"` + strings.NewReplacer(`"`, `\"`, "\n", `\n`, "\t", `\t`).Replace(c.text) + `"`
				}
				_, _ = io.WriteString(w, `{"errors":[`+text+`]}`)
			})
			o.Observer = observer
			conn := newConn(t, o)
			_, err := conn.Call(t.Context(), testEndpoint(t, conn, c.op), NewSecret(canaryToken), newTestBody())
			assertFault(t, err, c.cause, c.op.Description(), fmt.Sprintf("HTTP %d", c.status))
			assertMessage(t, "", err)
			if got, want := strings.Join(observer.results, ","), string(c.op)+" "+string(c.cause.Class()); got != want {
				t.Errorf("observed %q, want %q", got, want)
			}
			want := int32(1)
			if c.status >= 500 && (c.cause == fault.Sealed || c.cause == fault.Unavailable) && !c.op.grantsToken() {
				want = maxAttempts // retried in case the address is a load balancer
			}
			if n := requests.Load(); n != want {
				t.Errorf("%d requests were sent, want %d", n, want)
			}
		})
	}
}

// Diagnostics need to distinguish a missing mount from a missing key.
func TestMissingTransitMountWrapsErrNoMount(t *testing.T) {
	for _, c := range []struct {
		op   Operation
		body string
		want bool
	}{
		{MetadataRead, `{"errors":["no handler for route \"canary\". route entry not found."]}`, true},
		{UpsertRead, `{"errors":["no handler for route"]}`, true},
		{MetadataRead, `{"errors":[]}`, false},
		{JWTLogin, `{"errors":["no handler for route"]}`, false},
		{TokenRenewSelf, `{"errors":["no handler for route"]}`, false},
	} {
		err := callInfo{op: c.op}.statusFailure(404, []byte(c.body))
		if got := errors.Is(err, ErrNoMount); got != c.want {
			t.Errorf("%s with body %s: errors.Is(err, ErrNoMount) = %v, want %v", c.op, c.body, got, c.want)
		}
	}
}

func TestMalformedErrorBodyIsIgnored(t *testing.T) {
	for _, body := range []string{
		"", "null", "[]", `{"errors":null}`, `{"errors":"encryption key not found"}`, `{"errors":[1]}`,
		"<html>encryption key not found</html>", `{"errors":["encryption key not found"`,
	} {
		if cause, _, _ := classifyStatus(Encrypt, 400, []byte(body)); cause != fault.RequestRejected {
			t.Errorf("%q: cause %q, want %q", body, cause.Text(), fault.RequestRejected.Text())
		}
	}
}

func FuzzClassify(f *testing.F) {
	f.Add("transit_decrypt", 400, []byte(`{"errors":["cipher: message authentication failed"]}`))
	f.Add("jwt_login", 404, []byte(`{"errors":["no handler for route"]}`))
	f.Add("transit_metadata_read", 302, []byte(`<html>`))
	f.Add("", 0, []byte(nil))
	f.Fuzz(func(t *testing.T, op string, status int, body []byte) {
		cause, detail, nextStep := classifyStatus(Operation(op), status, body)
		if cause == fault.Unknown || cause == fault.None || cause == fault.PolicyDenied {
			t.Errorf("unexpected cause %d for status %d", cause, status)
		}
		if text := detail + nextStep; text == "" || len(text) > 500 {
			t.Errorf("message for status %d = %q, want 1 to 500 bytes", status, text)
		}
	})
}
