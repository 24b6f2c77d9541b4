package config

import (
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/goldentest"
)

func TestCrossFieldValidation(t *testing.T) {
	cases := []struct {
		name  string
		edits []string
		field string // "" when the document is accepted
	}{
		{"listeners on one address", []string{"server.metricsAddress=127.0.0.1:8082"}, "server.healthAddress"},
		{"wildcard listener", []string{`server.metricsAddress=":8082"`}, "server.healthAddress"},
		{"IPv6 wildcard listener", []string{`server.metricsAddress="[::]:8082"`}, "server.healthAddress"},
		{"localhost and loopback IP", []string{"server.metricsAddress=localhost:8082"}, "server.healthAddress"},
		{"IPv4-mapped address", []string{`server.metricsAddress="[::ffff:127.0.0.1]:8082"`}, "server.healthAddress"},
		{"same port on different hosts", []string{"server.metricsAddress=127.0.0.2:8082"}, ""},
		{"both listeners disabled", []string{`server.metricsAddress=""`, `server.healthAddress=""`}, ""},
		{"one listener disabled", []string{`server.metricsAddress=""`}, ""},
		{"ephemeral port on two addresses", []string{"server.metricsAddress=127.0.0.1:0", "server.healthAddress=localhost:0"}, ""},
		{"ephemeral port on one address", []string{"server.metricsAddress=127.0.0.1:0", "server.healthAddress=127.0.0.1:0"},
			"server.healthAddress"},

		{"client key without a certificate", []string{"openbao.clientKeyFile=/k"}, "openbao.clientKeyFile"},

		{"report socket in KMS socket directory", []string{"server.reportSocketPath=/run/openbao-kms/report.sock"},
			"server.reportSocketPath"},
		{"report socket is the KMS socket", []string{"server.reportSocketPath=/run/openbao-kms/kms.sock"}, "server.reportSocketPath"},
		{"report socket in state directory", []string{"server.reportSocketPath=/var/lib/openbao-kms/state/r.sock"},
			"server.reportSocketPath"},
		{"report socket in its own directory", []string{"server.reportSocketPath=/run/openbao-kms-report/r.sock"}, ""},
		{"state path equals socket path", []string{"state.path=/run/openbao-kms/kms.sock"}, "state.path"},

		{"retiredBefore in file mode", []string{"state.retiredBefore=3"}, "state.retiredBefore"},
		{"state path in memory mode", []string{"state.mode=memory", "state.path=/s/state.json"}, "state.path"},
		{"requireState in memory mode", []string{"state.mode=memory", "bootstrap.requireState=true"}, "bootstrap.requireState"},
		{"delay of one minute in memory mode", []string{"state.mode=memory", "rotation.activationDelay=1m"}, "rotation.activationDelay"},
		{"delay that rounds to one minute in memory mode",
			[]string{"state.mode=memory", "rotation.activationDelay=60999ms"}, "rotation.activationDelay"},
		{"shortest delay in memory mode", []string{"state.mode=memory", "rotation.activationDelay=61s"}, ""},
		{"report socket in unused state directory",
			[]string{"state.mode=memory", "server.reportSocketPath=/var/lib/openbao-kms/state/r.sock"}, ""},

		{"probe interval equals staleness", []string{"status.probeInterval=2m"}, "status.probeInterval"},
		{"probe interval above staleness", []string{"status.statusMaxStaleness=29s"}, "status.probeInterval"},
		{"probe interval just below staleness", []string{"status.probeInterval=119999ms"}, ""},
		{"timeout equals staleness", []string{"openbao.timeout=2m"}, "openbao.timeout"},
		{"timeout just below staleness", []string{"openbao.timeout=119999ms"}, ""},
		{"increment equals window", []string{"auth.loginBeforeTokenExpiry=1h"}, "auth.loginBeforeTokenExpiry"},
		{"increment below window", []string{"auth.tokenRenewalIncrement=1m"}, "auth.loginBeforeTokenExpiry"},
		{"increment just above window", []string{"auth.tokenRenewalIncrement=300001ms"}, ""},

		{"correlation needs an incident", []string{"logging.level=debug", "logging.debugCorrelation.enabled=true"},
			"logging.debugCorrelation.enabled"},
		{"correlation needs level debug",
			[]string{"logging.debugCorrelation.enabled=true", "logging.debugCorrelation.incidentId=INC-1"},
			"logging.debugCorrelation.enabled"},
		{"correlation with debug level and incident",
			[]string{
				"logging.level=debug", "logging.debugCorrelation.enabled=true", "logging.debugCorrelation.incidentId=INC-1",
				"logging.debugCorrelation.ttl=1h",
			}, ""},
		{"incident without correlation", []string{"logging.debugCorrelation.incidentId=INC-1"}, ""},

		{"in-cluster service account token", []string{"auth.jwt.jwtFile=/var/run/secrets/kubernetes.io/serviceaccount/token"},
			"auth.jwt.jwtFile"},
		{"cert method", certEdits, ""},
		{"JWT from a token endpoint", oauth2Edits, ""},
		{"oauth2 section with file source", oauth2Edits[2:], "auth.jwt.oauth2"},
		{"jwtFile with oauth2 source", oauth2Edits[1:], "auth.jwt.jwtFile"},
		{"approle method", appRoleEdits, ""},
		{"cert section for the jwt method",
			[]string{"auth.cert.mountPath=auth/cert", "auth.cert.certificateFile=/c", "auth.cert.keyFile=/k"}, "auth.cert"},
		{"approle section for the jwt method", appRoleEdits[4:], "auth.approle"},
		{"jwt section for the cert method",
			append(append([]string{}, certEdits...), "auth.jwt.mountPath=auth/jwt", "auth.jwt.role=r", "auth.jwt.jwtFile=/j"), "auth.jwt"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			doc := buildYAML(c.edits...)
			if c.field == "" {
				mustParse(t, doc)
				return
			}
			p := requireOneProblem(t, doc)
			if p.Field != c.field {
				t.Errorf("got %v, want a problem with %s", p, c.field)
			}
			goldentest.CheckEntry(t, "", p.String())
		})
	}
}

func TestAuthMethodRequiresItsSection(t *testing.T) {
	for method, want := range map[string][]string{
		"jwt":  {"auth.jwt.mountPath", "auth.jwt.role", "auth.jwt.jwtFile"},
		"cert": {"auth.cert.mountPath", "auth.cert.certificateFile"},

		"approle": {"auth.approle.mountPath", "auth.approle.roleId", "auth.approle.secretIdFile"},
	} {
		problems := requireProblems(t, buildYAML("auth.jwt.mountPath", "auth.jwt.role", "auth.jwt.jwtFile", "auth.method="+method))
		var got []string
		for _, p := range problems {
			got = append(got, p.Field)
			if !isMissingField(p) || p.Line != 1 {
				t.Errorf("%s: got %v, want a missing field on line 1", method, p)
			}
		}
		if strings.Join(got, " ") != strings.Join(want, " ") {
			t.Errorf("%s: got %v, want %v", method, got, want)
		}
	}
}

// Plain HTTP requires both a loopback IP address and serve --dev.
func TestPlainHTTP(t *testing.T) {
	cases := []struct {
		address string
		dev     bool
		valid   bool
	}{
		{"http://127.0.0.1:8200", true, true},
		{"http://127.9.9.9:8200", true, true},
		{"http://[::1]:8200", true, true},
		{"https://bao.example.org", true, true},
		{"http://127.0.0.1:8200", false, false},
		{"http://[::1]:8200", false, false},
		{"http://localhost:8200", true, false},
		{"http://localhost:8200", false, false},
		{"http://10.0.0.1:8200", true, false},
		{"http://bao.example.org", false, false},
		{"http://127.0.0.1.example.org", true, false},
	}
	for _, c := range cases {
		name := c.address
		var opts []Option
		if c.dev {
			opts = append(opts, AllowPlainHTTP)
			name += " with --dev"
		}
		doc := buildYAML(`openbao.address="` + c.address + `"`)
		if c.valid {
			if got := mustParse(t, doc, opts...).OpenBao.Address.String(); got != c.address {
				t.Errorf("address = %s, want %s", got, c.address)
			}
			continue
		}
		goldentest.CheckEntry(t, name, requireOneProblem(t, doc, opts...).String())
	}
}
