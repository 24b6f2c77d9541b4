package provider

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

const day = 24 * time.Hour

func issueCertificate(t *testing.T, ca *framework.CA, name string, r framework.CertRequest) framework.CertFiles {
	t.Helper()
	r.CommonName = name
	pair, err := ca.Issue(name, r)
	must.Succeed(t, err)
	return pair
}

// certLoginFields returns the configuration fields that replace JWT authentication with a certificate.
func certLoginFields(pair framework.CertFiles) map[string]any {
	return map[string]any{
		"auth.method": "cert", "auth.jwt.mountPath": nil, "auth.jwt.role": nil, "auth.jwt.jwtFile": nil,
		"auth.cert": map[string]any{"mountPath": framework.CertMount, "certificateFile": pair.CertFile, "keyFile": pair.KeyFile},
	}
}

// withListenerCertificate returns a copy of fields that presents pair on every connection.
func withListenerCertificate(fields map[string]any, pair framework.CertFiles) map[string]any {
	all := map[string]any{"openbao.clientCertFile": pair.CertFile, "openbao.clientKeyFile": pair.KeyFile}
	maps.Copy(all, fields)
	return all
}

// startRetrying starts a provider that keeps running while it cannot reach OpenBao.
func startRetrying(t *testing.T, bao *framework.OpenBao, fields map[string]any) *framework.Provider {
	t.Helper()
	all := map[string]any{"server.bindSocket": "atStart"}
	maps.Copy(all, fields)
	files := testenv.ProviderFiles(t, bao, framework.ProviderConfig{Fields: all})
	return testenv.StartProvider(t, framework.ProviderOptions{Files: files, NoWait: true})
}

func runDoctorCheck(t *testing.T, p *framework.Provider, id string) report.Check {
	t.Helper()
	result, err := kmstest.RunCommand(t.Context(), p, "doctor")
	must.Succeed(t, err)
	return result.Check(id)
}

func containsAll(text string, substrings ...string) bool {
	return !slices.ContainsFunc(substrings, func(s string) bool { return !strings.Contains(text, s) })
}

func waitForLogLine(t *testing.T, p *framework.Provider, substrings ...string) {
	t.Helper()
	poll.Until(t, fmt.Sprintf("a log line with %q", substrings), func() bool {
		return slices.ContainsFunc(strings.Split(p.Logs(), "\n"), func(line string) bool { return containsAll(line, substrings...) })
	})
}

// assertTLSFailure requires that the provider's log and doctor both explain the failure.
func assertTLSFailure(t *testing.T, p *framework.Provider, substrings ...string) {
	t.Helper()
	waitForLogLine(t, p, substrings...)
	if c := runDoctorCheck(t, p, "openbao.tls"); c.Result != report.Fail || !containsAll(c.Message+c.NextStep, substrings...) {
		t.Errorf("doctor reported %+v, want a failure with %q", c, substrings)
	}
}

func waitForDecrypt(t *testing.T, p *framework.Provider, r *kmsapi.DecryptRequest) {
	t.Helper()
	client := kmstest.NewClient(t, p)
	poll.UntilSuccess(t, "a decryption", func() error {
		_, err := client.Decrypt(t.Context(), r)
		return err
	})
}

func TestEachServerIsVerifiedUnderItsOwnName(t *testing.T) {
	t.Parallel()
	hosts := map[string][]string{"node-1": {"127.0.0.1"}, "node-2": {"localhost"}, "node-3": {"127.0.0.1"}}
	nodes := testenv.OpenBaoCluster(t, framework.OpenBaoOptions{Hosts: hosts}).Nodes()
	byName := func(b *framework.OpenBao) string { return strings.Replace(b.Address(), "127.0.0.1", "localhost", 1) }
	withAddresses := func(addresses ...string) map[string]any {
		return map[string]any{"openbao.address": addresses, "openbao.tlsServerName": nil}
	}
	p := testenv.Provider(t, nodes[0], framework.ProviderConfig{Fields: withAddresses(nodes[0].Address(), byName(nodes[1]))})
	ciphertext := kmstest.EncryptSeed(t, p)

	// The third server's certificate is valid only for the host of the first address.
	impersonated := startRetrying(t, nodes[0], withAddresses("https://"+testenv.Address(t), byName(nodes[2])))
	waitForLogLine(t, impersonated, "not valid for its host in openbao.address")
	if impersonated.Ready(t.Context()) == nil {
		t.Error("the provider accepted a certificate for the host of another address")
	}

	nodes[0].Kill()
	waitForDecrypt(t, p, ciphertext)
}

func TestListenerRequiresClientCertificate(t *testing.T) {
	t.Parallel()
	// A listener refuses a certificate during the handshake in TLS 1.2, and after it in TLS 1.3.
	for _, version := range []string{"tls12", "tls13"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			bao, loginCA, listenerCA := kmstest.StartOpenBao(t), testenv.CA(t), testenv.CA(t)
			must.Succeed(t, bao.EnableCertLogin(t.Context(), loginCA))
			must.Succeed(t, bao.EnableAppRole(t.Context(), nil))
			secretID := filepath.Join(testenv.Dir(t), "secret-id")
			must.Succeed(t, bao.WriteSecretID(t.Context(), secretID, nil))
			ciphertext := kmstest.EncryptSeed(t, testenv.Provider(t, bao, framework.ProviderConfig{}))
			must.Succeed(t, bao.RequireClientCerts(t.Context(), map[string]any{"tls_max_version": version},
				loginCA.CertFile(), listenerCA.CertFile()))
			login := issueCertificate(t, loginCA, "login", framework.CertRequest{})
			listener := issueCertificate(t, listenerCA, "listener", framework.CertRequest{})

			for name, fields := range map[string]map[string]any{
				"JWT":             withListenerCertificate(nil, listener),
				"AppRole":         withListenerCertificate(appRoleFields(secretID), listener),
				"one certificate": withListenerCertificate(certLoginFields(login), login),
				// The role does not trust the listener's certificate.
				"two certificates": withListenerCertificate(certLoginFields(login), listener),
			} {
				t.Run(name, func(t *testing.T) {
					p := testenv.Provider(t, bao, framework.ProviderConfig{Fields: fields})
					kmstest.AssertDecrypt(t, p, ciphertext, codes.OK)
					kmstest.AssertDecrypt(t, p, kmstest.EncryptSeed(t, p), codes.OK)
					kmstest.MustRunCommand(t, p, 0, "doctor")
				})
			}
			// The listener trusts the login certificate, so its refusal proves that other connections lack it.
			for name, fields := range map[string]map[string]any{"JWT": nil, "certificate": certLoginFields(login)} {
				t.Run("only a login "+name, func(t *testing.T) {
					assertTLSFailure(t, startRetrying(t, bao, fields), "tls_require_and_verify_client_cert", "openbao.clientCertFile")
				})
			}
			t.Run("untrusted", func(t *testing.T) {
				pair := issueCertificate(t, testenv.CA(t), "untrusted", framework.CertRequest{})
				p := startRetrying(t, bao, withListenerCertificate(nil, pair))
				assertTLSFailure(t, p, "rejected", "tls_client_ca_file", "openbao.clientCertFile")
			})
		})
	}
}

func TestListenerCertificateIsReloaded(t *testing.T) {
	t.Parallel()
	bao, oldCA, newCA := kmstest.StartOpenBao(t), testenv.CA(t), testenv.CA(t)
	must.Succeed(t, bao.RequireClientCerts(t.Context(), nil, oldCA.CertFile()))
	dir := testenv.Dir(t)
	installed := framework.CertFiles{CertFile: filepath.Join(dir, "client.pem"), KeyFile: filepath.Join(dir, "client-key.pem")}
	first, second := issueCertificate(t, oldCA, "node", framework.CertRequest{}), issueCertificate(t, newCA, "node", framework.CertRequest{})

	p := startRetrying(t, bao, withListenerCertificate(nil, installed))
	waitForLogLine(t, p, "listener is unusable", "openbao.clientCertFile does not exist")
	if c := runDoctorCheck(t, p, "auth.material"); c.Result != report.Fail || !strings.Contains(c.Message, "openbao.clientCertFile") {
		t.Errorf("doctor reported %+v, want the missing file", c)
	}
	must.Succeed(t, os.Rename(first.CertFile, installed.CertFile))
	must.Succeed(t, os.Rename(first.KeyFile, installed.KeyFile))
	kmstest.WaitForReady(t, p)
	ciphertext := kmstest.EncryptSeed(t, p)

	// A restart of OpenBao forces new handshakes while only one of the files has been replaced.
	must.Succeed(t, os.Rename(second.CertFile, installed.CertFile))
	must.Succeed(t, bao.Restart(t.Context()))
	waitForDecrypt(t, p, ciphertext)
	waitForLogLine(t, p, "openbao.client_certificate", "openbao.clientKeyFile does not match")
	if c := runDoctorCheck(t, p, "auth.material"); c.Result != report.Fail || !strings.Contains(c.Message, "does not match") {
		t.Errorf("doctor reported %+v, want the mismatch", c)
	}

	must.Succeed(t, os.Rename(second.KeyFile, installed.KeyFile))
	must.Succeed(t, bao.RequireClientCerts(t.Context(), nil, newCA.CertFile()))
	waitForDecrypt(t, p, ciphertext)
}

// expirySignals returns whether the node report and the alert's expression warn about field. It
// fails if they disagree.
func expirySignals(t *testing.T, p *framework.Provider, field string) (warned bool, err error) {
	t.Helper()
	nodeReport := getReportDocument[report.NodeReport](t, p, "/v1/report")
	check := nodeReport.Preflight.Checks[slices.Index(report.CheckIDs, report.CheckAuthExpiry)]
	warned = check.Result == report.Warn && strings.Contains(check.Message, field)
	metrics, err := p.Metrics(t.Context())
	must.Succeed(t, err)
	gauge := func(name string) float64 {
		match := regexp.MustCompile(`(?m)^openbao_kms_credential_` + name + `_seconds\{field="` + field + `"\} (.*)$`).FindStringSubmatch(metrics)
		if match == nil {
			t.Fatalf("the provider exports no %s for %s", name, field)
		}
		return must.Value(strconv.ParseFloat(match[1], 64))
	}
	if ttl, period := gauge("ttl"), gauge("warning_period"); (ttl <= period) != warned {
		return false, fmt.Errorf("the report has %+v, but the TTL is %v and the warning period %v", check, ttl, period)
	}
	return warned, nil
}

func TestExpiringCredentialCausesWarnings(t *testing.T) {
	t.Parallel()
	const fiveYears, remaining = 5 * 365 * day, 14 * day
	bao, ca := kmstest.StartOpenBao(t), testenv.CA(t)
	must.Succeed(t, bao.EnableCertLogin(t.Context(), ca))
	jwtFile := filepath.Join(testenv.Dir(t), "jwt")
	// Each function writes a five-year credential of the given age, and returns the fields that use it.
	issue := func(t *testing.T, name string, age time.Duration) framework.CertFiles {
		t.Helper()
		return issueCertificate(t, ca, name, framework.CertRequest{Age: age, Lifetime: fiveYears - age})
	}
	for field, write := range map[string]func(*testing.T, time.Duration) map[string]any{
		"auth.cert.certificateFile": func(t *testing.T, age time.Duration) map[string]any { return certLoginFields(issue(t, "login", age)) },
		"openbao.clientCertFile": func(t *testing.T, age time.Duration) map[string]any {
			return withListenerCertificate(nil, issue(t, "listener", age))
		},
		"auth.jwt.jwtFile": func(t *testing.T, age time.Duration) map[string]any {
			issued := time.Now().Add(-age)
			must.Succeed(t, bao.WriteJWT(jwtFile, map[string]any{"iat": issued.Unix(), "exp": issued.Add(fiveYears).Unix()}))
			return map[string]any{"auth.jwt.jwtFile": jwtFile}
		},
	} {
		t.Run(field, func(t *testing.T) {
			// A third of the lifetime has begun, but the warning starts only 90 days ahead.
			p := testenv.Provider(t, bao, framework.ProviderConfig{Fields: write(t, fiveYears-91*day)})
			waitForSignals := func(want report.Result) {
				t.Helper()
				poll.UntilSuccess(t, "the report and the metrics to show the result "+string(want), func() error {
					warned, err := expirySignals(t, p, field)
					if warned != (want == report.Warn) {
						return cmp.Or(err, fmt.Errorf("warned: %v", warned))
					}
					return err
				})
				if c := kmstest.MustRunCommand(t, p, 0, "doctor").Check("auth.expiry"); c.Result != want || !strings.Contains(c.Message, field) {
					t.Errorf("doctor reported %+v, want %s for %s", c, want, field)
				}
			}
			waitForSignals(report.Pass)
			if strings.Contains(p.Logs(), "auth.expiry") {
				t.Error("the provider logged a warning for a healthy credential")
			}

			// The provider keeps its token, so no login reads the new file.
			write(t, fiveYears-remaining)
			waitForSignals(report.Warn)
			waitForLogLine(t, p, "auth.expiry", field)
			must.Succeed(t, p.Restart(t.Context()))
			kmstest.AssertDecrypt(t, p, kmstest.EncryptSeed(t, p), codes.OK)

			write(t, time.Hour)
			waitForSignals(report.Pass)
		})
	}
}
