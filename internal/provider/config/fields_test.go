package config

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/goldentest"
)

const noDefault = "<required>"

// fieldCase lists the default, valid and invalid values of one field.
type fieldCase struct {
	field        string
	defaultValue string            // noDefault if the field is required
	valid        map[string]string // maps raw YAML to the decoded value
	invalid      []string          // raw YAML; the expected messages are in a golden file
}

// Raw values shared by several fields.
var (
	invalidIdentities = []string{
		`""`, `" a"`, `"a "`, `"a\u00a0"`, `"a\tb"`, `"a\0b"`, `"a\u007fb"`, `"a\u0085b"`, `12`, `1.5`, `true`, `2026-11-30`, `[a]`,
		`{a: b}`, ``, `~`,
	}
	validIdentities = map[string]string{`a`: "a", `"12"`: "12", `"yes"`: "yes", `a b`: "a b", `"ä/ü"`: "ä/ü"}
	validPaths      = map[string]string{`/a`: "/a", `/a b/c.d`: "/a b/c.d"}
	invalidPaths    = []string{`""`, `a`, `./a`, `/a/`, `/a//b`, `/a/../b`, `/`, `"/a\nb"`, `7`, `"/a\0"`}
	invalidMounts   = []string{
		`""`, `/auth/a`, `auth/a/`, `auth//a`, `auth/./a`, `auth/../a`, `"auth/a b"`, `auth/+`, `"auth/a*"`, `auth/a?b`, `auth/%2e%2e`,
	}
	invalidDurations = []string{
		`30`, `0`, `1.5`, `"30"`, `"0"`, `1e3`, `-5s`, `+5s`, `5 s`, `5d`, `s`, `""`, `true`, ``, `[5s]`, `9999999999h`,
	}
)

// withEntries returns a copy of m with additional alternating keys and values.
func withEntries(m map[string]string, pairs ...string) map[string]string {
	m = maps.Clone(m)
	for pair := range slices.Chunk(pairs, 2) {
		m[pair[0]] = pair[1]
	}
	return m
}

func extend(values []string, more ...string) []string { return slices.Concat(values, more) }

func countField(field, defaultValue string) fieldCase {
	return fieldCase{field, defaultValue,
		map[string]string{`1`: "1", `2`: "2", `1023`: "1023", `1024`: "1024"},
		[]string{`0`, `-1`, `1025`, `99999999999999999999`, `1.0`, `"16"`, `016`, `0x10`, `1_0`, `many`, `true`, ``}}
}

func boolField(field, defaultValue string) fieldCase {
	return fieldCase{field, defaultValue, map[string]string{`true`: "true", `false`: "false"},
		[]string{`"true"`, `yes`, `1`, `on`, ``}}
}

func durationField(field, defaultValue string, valid map[string]string, more ...string) fieldCase {
	return fieldCase{field, defaultValue, valid, slices.Concat(invalidDurations, more)}
}

func requiredField(field string, valid map[string]string, invalid []string) fieldCase {
	return fieldCase{field, noDefault, valid, invalid}
}

var fieldCases = []fieldCase{
	requiredField("configVersion", map[string]string{`v1alpha1`: "v1alpha1", `"v1alpha1"`: "v1alpha1"},
		[]string{`v1`, `""`, `1`}),

	{"server.socketPath", "/run/openbao-kms/kms.sock", withEntries(validPaths, "/"+strings.Repeat("s", 106), "/"+strings.Repeat("s", 106)),
		extend(invalidPaths, "/"+strings.Repeat("s", 107), "/"+strings.Repeat("ä", 54), `"@kms"`)},
	{"server.socketMode", "0660",
		map[string]string{`"0660"`: "0660", `"660"`: "0660", `"0600"`: "0600", `"0640"`: "0640", `"0620"`: "0620"},
		[]string{
			`"0661"`, `"0670"`, `"0760"`, `"0666"`, `"0777"`, `"0060"`, `"0000"`, `"0460"`, `0660`, `432`, `"0680"`, `"2660"`,
			`"00660"`, `"0o660"`, `rw`, `""`, ``,
		}},
	requiredField("server.socketGroup",
		map[string]string{
			`kube-apiserver`: "kube-apiserver", `"1000"`: "1000", `1000`: "1000", `0`: "0", `4294967294`: "4294967294",
			`_a.b-c_9`: "_a.b-c_9", `A$`: "A$",
		},
		[]string{`""`, `-1`, `4294967295`, `9999999999`, `"007"`, `007`, `a b`, `"a:b"`, `a,b`, `1.5`, `[a]`, ``}),
	{"server.bindSocket", "afterProbes", map[string]string{`atStart`: "atStart", `"afterProbes"`: "afterProbes"},
		[]string{`always`, `""`, `true`}},
	listenerField("server.metricsAddress", "127.0.0.1:8081"),
	listenerField("server.healthAddress", "127.0.0.1:8082"),
	{"server.reportSocketPath", "", withEntries(validPaths, `""`, "", `/run/report/r.sock`, "/run/report/r.sock"),
		[]string{`a`, "/" + strings.Repeat("s", 107), `"@r"`, `/a/`}},
	{"server.reportSocketGroup", "", map[string]string{`""`: "", `reporters`: "reporters", `10002`: "10002"}, []string{`-1`, `a b`}},
	countField("server.maxConcurrentStatus", "16"),
	countField("server.maxConcurrentEncrypt", "32"),
	countField("server.maxConcurrentDecrypt", "64"),

	requiredField("openbao.address", map[string]string{
		`https://bao:8200`: "https://bao:8200", `https://bao`: "https://bao", `https://10.0.0.1:1`: "https://10.0.0.1:1",
		`"https://[::1]:65535"`: "https://[::1]:65535", `"https://[::1]"`: "https://[::1]", `HTTPS://bao`: "HTTPS://bao",
		`[https://bao]`: "https://bao", `[https://a:8200, "https://[::1]"]`: "https://a:8200,https://[::1]"},
		[]string{
			`""`, `bao:8200`, `bao`, `ftp://bao`, `https://u@bao`, `https://u:p@bao`, `https://bao/`, `https://bao/v1`,
			`https://bao?a=b`, `https://bao?`, `"https://bao#a"`, `"https://bao#"`, `https://`, `https://:8200`, `"https://bao:"`,
			`https://bao:0`, `https://bao:65536`, `https://bao:x`, `"https://a b"`, `"https://a..b"`, `"https:bao"`, `8200`, `[]`,
			`[https://bao, 8200]`, `[https://bao, [https://a]]`, `[https://bao, ""]`, `[https://bao, https://a/v1]`, `{a: b}`,
			`https://a,https://b`,
		}),
	requiredField("openbao.caCertFile", validPaths, invalidPaths),
	{"openbao.tlsServerName", "",
		map[string]string{`""`: "", `bao`: "bao", `bao.example.org`: "bao.example.org", `10.0.0.1`: "10.0.0.1", `"::1"`: "::1"},
		[]string{`"bao:8200"`, `https://bao`, `"*.example.org"`, `a..b`, `"fe80::1%e"`, `1`}},
	{"openbao.clientCertFile", "", withEntries(validPaths, `""`, ""), []string{`a`, `/a/`, ``}},
	{"openbao.clientKeyFile", "", withEntries(validPaths, `""`, ""), []string{`a`, `/a/`, ``}},
	requiredField("openbao.instanceId", validIdentities, invalidIdentities),
	{"openbao.namespace", "", map[string]string{`""`: "", `team`: "team", `team/project`: "team/project"},
		[]string{`/team`, `team/`, `a//b`, `a/../b`, `.`, `" a"`, `"a\tb"`, ``}},
	durationField("openbao.timeout", "2s", map[string]string{`1ms`: "1ms", `1.5s`: "1.5s", `"1m"`: "1m"}, `999us`, `0s`, `24h1s`),

	{"auth.method", "jwt", map[string]string{`jwt`: "jwt"}, []string{`token`, `JWT`, `""`, `1`}},
	{"auth.namespace", "", map[string]string{`""`: "", `root`: "root", `team/a`: "team/a"}, []string{`/team`, ``, `1`}},
	durationField("auth.loginBeforeTokenExpiry", "5m", map[string]string{`1ms`: "1ms", `59m59s`: "59m59s"}, `0s`, `8760h1s`),
	durationField("auth.tokenRenewalIncrement", "1h", map[string]string{`5m1ms`: "5m0.001s", `8760h`: "8760h"}, `0s`, `8760h1s`),
	durationField("auth.loginTimeout", "0s", map[string]string{`0s`: "0s", `1ms`: "1ms", `24h`: "24h"}, `24h1ms`),
	requiredField("auth.jwt.mountPath", map[string]string{`auth/jwt`: "auth/jwt", `auth/a-b/c_d.e~1`: "auth/a-b/c_d.e~1"},
		extend(invalidMounts, `jwt`, `auth`, `authx/a`)),
	requiredField("auth.jwt.role", validIdentities, invalidIdentities),
	{"auth.jwt.source", "file", map[string]string{`file`: "file"}, []string{`vault`, `""`, `1`}},
	requiredField("auth.jwt.jwtFile", validPaths, invalidPaths),
	requiredField("auth.jwt.oauth2.tokenUrl",
		map[string]string{`https://id`: "https://id", `"https://id:8443/a/token?tenant=b"`: "https://id:8443/a/token?tenant=b"},
		[]string{`""`, `http://id/token`, `id/token`, `https://u:p@id/`, `"https://id/#a"`, `https:///a`, `1`}),
	requiredField("auth.jwt.oauth2.clientId", validIdentities, invalidIdentities),
	requiredField("auth.jwt.oauth2.clientSecretFile", validPaths, invalidPaths),
	{"auth.jwt.oauth2.authMethod", "client_secret_basic", map[string]string{`client_secret_post`: "client_secret_post"},
		[]string{`private_key_jwt`, `""`}},
	{"auth.jwt.oauth2.scopes", "", map[string]string{`""`: "", `a`: "a", `["https://a/.default", b]`: "https://a/.default,b"},
		[]string{`a b`, `[a, ""]`, `["a\"b"]`, `1`}},
	optionalStringField("auth.jwt.oauth2.audience"),
	{"auth.jwt.oauth2.resources", "", map[string]string{`""`: "", `["urn:a", "https://b"]`: "urn:a,https://b"},
		[]string{`" a"`, `[""]`, `1`}},
	{"auth.jwt.oauth2.caCertFile", "", withEntries(validPaths, `""`, ""), []string{`a`, ``}},
	durationField("auth.jwt.minRemainingTtl", "2m", map[string]string{`0s`: "0s", `8760h`: "8760h"}, `8760h1s`),
	durationField("auth.jwt.clockSkewLeeway", "30s", map[string]string{`0s`: "0s", `24h`: "24h"}, `24h1s`),
	optionalStringField("auth.jwt.expectedIssuer"),
	{"auth.jwt.expectedAudience", "", map[string]string{`""`: "", `[]`: "", `a`: "a", `[a]`: "a", `[a, "7"]`: "a,7"},
		[]string{`" a"`, `7`, `[a, ""]`, `[a, 7]`, `["a\tb"]`, ``}},
	optionalStringField("auth.jwt.expectedSubject"),
	requiredField("auth.cert.mountPath", map[string]string{`auth/cert`: "auth/cert"}, extend(invalidMounts, `cert`)),
	optionalStringField("auth.cert.name"),
	requiredField("auth.cert.certificateFile", validPaths, invalidPaths),
	{"auth.cert.keyFile", "", withEntries(validPaths, `""`, ""), []string{`a`, `/a/`, ``}},
	requiredField("auth.approle.mountPath", map[string]string{`auth/approle`: "auth/approle"}, extend(invalidMounts, `approle`)),
	requiredField("auth.approle.roleId", validIdentities, invalidIdentities),
	requiredField("auth.approle.secretIdFile", validPaths, invalidPaths),

	{"tpm.device", "/dev/tpmrm0", validPaths, invalidPaths},

	requiredField("transit.mountPath", map[string]string{`transit`: "transit", `team/transit`: "team/transit", `authority`: "authority"},
		[]string{`""`, `/t`, `t/`, `a//b`, `a/../b`, `..`, `a/+`, `"a*"`, `auth/t`, `sys`, `identity/a`, `cubbyhole`}),
	{"transit.mountAccessor", "", map[string]string{`""`: "", `transit_1a2b3c4d`: "transit_1a2b3c4d"}, []string{`transit`, `kv_1a2b3c4d`}},
	requiredField("transit.pinnedVersion.number", map[string]string{`1`: "1", `2147483647`: "2147483647"},
		[]string{`0`, `-1`, `2147483648`, `"1"`, `v1`, ``}),
	requiredField("transit.pinnedVersion.createdAt",
		map[string]string{`"2026-01-02T03:04:05Z"`: "2026-01-02T03:04:05Z", `"2026-01-02T04:04:05+01:00"`: "2026-01-02T04:04:05+01:00"},
		[]string{`""`, `"2026-01-02"`, `"2026-01-02T3:04:05Z"`, `"2026-01-02T03:04:05.5Z"`, `"2026-13-02T03:04:05Z"`, `1767323045`, ``}),
	requiredField("transit.keyName",
		map[string]string{`k`: "k", `_a-b.c_9`: "_a-b.c_9", strings.Repeat("k", 255): strings.Repeat("k", 255)},
		[]string{`""`, `a/b`, `-a`, `a-`, `.a`, `..`, `"a b"`, `ä`, `"a*"`, strings.Repeat("k", 256), `1`}),
	requiredField("transit.keyIdScope.providerName", validIdentities, invalidIdentities),
	requiredField("transit.keyIdScope.clusterId", validIdentities, invalidIdentities),
	requiredField("transit.keyIdScope.transitMountId", validIdentities, invalidIdentities),
	requiredField("transit.keyIdScope.keyLineageId", validIdentities, invalidIdentities),
	{"transit.fingerprint", "", map[string]string{`""`: ""}, []string{`abc`, `12`}},

	{"state.mode", "file", map[string]string{`file`: "file", `memory`: "memory"}, []string{`disk`, `""`, `true`}},
	{"state.path", "/var/lib/openbao-kms/state/key-registry.json", validPaths, invalidPaths},
	{"state.retiredBefore", "0", map[string]string{`0`: "0", `2`: "2", `2147483647`: "2147483647"},
		[]string{`-1`, `2147483648`, `"3"`, `v3`, ``}},
	durationField("bootstrap.graceTimeout", "1m", map[string]string{`1ms`: "1ms", `24h`: "24h"}, `0s`, `24h1ms`),
	durationField("bootstrap.retryInterval", "1s", map[string]string{`1ms`: "1ms", `24h`: "24h"}, `0s`, `24h1ms`),
	boolField("bootstrap.requireState", "false"),
	durationField("status.probeInterval", "30s", map[string]string{`1ms`: "1ms", `1m59s999ms`: "1m59.999s"}, `0s`, `24h1ms`),
	durationField("status.deepProbeInterval", "5m", map[string]string{`1ms`: "1ms", `24h`: "24h"}, `0s`, `24h1ms`),
	durationField("status.statusMaxStaleness", "2m", map[string]string{`31s`: "31s", `24h`: "24h"}, `0s`, `24h1ms`),
	{"rotation.mode", "observed", map[string]string{`observed`: "observed"}, []string{`automatic`, `""`, `true`}},
	durationField("rotation.activationDelay", "2m", map[string]string{`1ms`: "1ms", `8760h`: "8760h"}, `0s`, `8760h1ms`),
	countField("rotation.requireStableObservationCount", "3"),
	boolField("rotation.rejectVersionRollback", "true"),
	{"logging.level", "info", map[string]string{`debug`: "debug", `info`: "info", `warn`: "warn", `error`: "error"},
		[]string{`trace`, `INFO`, `""`, `1`}},
	{"logging.format", "json", map[string]string{`json`: "json", `text`: "text"}, []string{`xml`, `1`}},
	boolField("logging.logOpenBaoRequestIDs", "true"),
	{"logging.debugCorrelation.enabled", "false", map[string]string{`false`: "false"}, []string{`yes`, `"true"`}},
	durationField("logging.debugCorrelation.ttl", "15m", map[string]string{`1ms`: "1ms", `1h`: "1h", `60m`: "1h"}, `0s`, `1h1ms`),
	{"logging.debugCorrelation.incidentId", "",
		map[string]string{`""`: "", `INC-1.2_3:4`: "INC-1.2_3:4", strings.Repeat("i", 64): strings.Repeat("i", 64)},
		[]string{strings.Repeat("i", 65), `"a b"`, `-a`, `12`}},
	boolField("migration.allowExportableKey", "false"),
	optionalStringField("migration.otherIdentity.instanceId"),
	optionalStringField("migration.otherIdentity.providerName"),
	optionalStringField("migration.otherIdentity.clusterId"),
}

func listenerField(field, defaultValue string) fieldCase {
	return fieldCase{field, defaultValue,
		map[string]string{
			`""`: "", `":1"`: ":1", `localhost:65535`: "localhost:65535", `"[::1]:9"`: "[::1]:9", `0.0.0.0:9090`: "0.0.0.0:9090",
			`127.0.0.1:0`: "127.0.0.1:0",
		},
		[]string{
			`9090`, `"9090"`, `127.0.0.1`, `127.0.0.1:65536`, `"a:-1"`, `"a:http"`, `"a:"`, `"a:09"`, `"::1:80"`, `"a b:80"`,
			`/run/x.sock`, `http://a:80`, ``,
		}}
}

func optionalStringField(field string) fieldCase {
	invalid := slices.DeleteFunc(slices.Clone(invalidIdentities), func(raw string) bool { return raw == `""` })
	return fieldCase{field, "", withEntries(validIdentities, `""`, ""), invalid}
}

// editsFor returns the edits that select the auth method or state mode that field belongs to.
func editsFor(field string) []string {
	switch {
	case strings.HasPrefix(field, "auth.jwt.oauth2."):
		return oauth2Edits
	case strings.HasPrefix(field, "auth.cert."):
		return certEdits
	case field == "openbao.clientKeyFile":
		return []string{"openbao.clientCertFile=/c"}
	case strings.HasPrefix(field, "auth.approle."):
		return appRoleEdits
	case strings.HasPrefix(field, "transit.pinnedVersion."):
		return []string{"transit.pinnedVersion.number=1", `transit.pinnedVersion.createdAt="2026-01-02T03:04:05Z"`}
	}
	if field == "state.retiredBefore" {
		return []string{"state.mode=memory"}
	}
	return nil
}

func TestDefaultAndValidFieldValues(t *testing.T) {
	for _, c := range fieldCases {
		t.Run(c.field, func(t *testing.T) {
			base := editsFor(c.field)
			without := buildYAML(append(slices.Clone(base), c.field)...)
			if c.defaultValue == noDefault {
				if p := requireOneProblem(t, without); p.Field != c.field || !isMissingField(p) {
					t.Errorf("got %v, want the field reported as missing", p)
				}
			} else if got := valueAt(t, mustParse(t, without), c.field); got != c.defaultValue {
				t.Errorf("default is %q, want %q", got, c.defaultValue)
			}
			for raw, want := range c.valid {
				doc := buildYAML(append(slices.Clone(base), c.field+"="+raw)...)
				if got := valueAt(t, mustParse(t, doc), c.field); got != want {
					t.Errorf("%s decodes to %q, want %q", raw, got, want)
				}
			}
		})
	}
}

func TestInvalidFieldValues(t *testing.T) {
	for _, c := range fieldCases {
		inputs := map[string][]string{} // by message
		for _, raw := range c.invalid {
			p := requireOneProblem(t, buildYAML(extend(editsFor(c.field), c.field+"="+raw)...))
			if p.Field != c.field || p.Line == 0 {
				t.Errorf("%s: got %v, want a problem with %s and a line number", raw, p, c.field)
			}
			inputs[p.Text] = append(inputs[p.Text], raw)
		}
		for _, text := range slices.Sorted(maps.Keys(inputs)) {
			goldentest.CheckEntry(t, fmt.Sprintf("%s %#q", c.field, inputs[text]), text)
		}
	}
}

func TestFieldCasesCoverAllFields(t *testing.T) {
	var have []string
	for _, c := range fieldCases {
		have = append(have, c.field)
		if len(c.valid) == 0 || len(c.invalid) == 0 {
			t.Errorf("%s needs at least one valid and one invalid test value", c.field)
		}
	}
	want := leafPaths(reflect.TypeFor[Config](), "")
	slices.Sort(have)
	slices.Sort(want)
	if !slices.Equal(have, want) {
		t.Errorf("tested fields = %v\nwant %v", have, want)
	}
}
