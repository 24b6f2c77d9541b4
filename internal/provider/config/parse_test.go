package config

import (
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/goldentest"
)

func TestParseAppliesDefaults(t *testing.T) {
	want := Default()
	want.ConfigVersion = "v1alpha1"
	want.Server.SocketGroup = "kube-apiserver"
	want.OpenBao.Address = StringList{"https://bao.example.org:8200"}
	want.OpenBao.CACertFile = "/etc/openbao-kms/ca.pem"
	want.OpenBao.InstanceID = "bao-prod-a"
	want.Auth.JWT = defaultJWT()
	want.Auth.JWT.MountPath, want.Auth.JWT.Role, want.Auth.JWT.JWTFile = "auth/jwt", "kms", "/etc/openbao-kms/jwt"
	want.Transit = Transit{"transit/prod", "kms-workload-a",
		KeyIDScope{"openbao-kms-workload-a", "workload-a", "transit-prod-primary", "01HXEXAMPLEKEYLINEAGEID"}, "", "", PinnedVersion{}}
	if got := mustParse(t, buildYAML()); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

// Problems are listed in file order, each with its line, field path, cause and remedy.
func TestParseReportsAllProblems(t *testing.T) {
	data, err := os.ReadFile("testdata/invalid.yaml")
	if err != nil {
		t.Fatal(err)
	}
	_, err = Parse(data)
	if err == nil {
		t.Fatal("Parse accepted an invalid file")
	}
	goldentest.Check(t, "testdata/invalid.txt", err.Error()+"\n")
	last := 0
	for _, p := range err.(*Error).Problems {
		if p.Line != 0 && p.Line < last {
			t.Errorf("%v comes after line %d", p, last)
		}
		last = p.Line
	}
}

func TestParseRejectsMalformedDocuments(t *testing.T) {
	validDoc := string(buildYAML())
	withRole := func(role string) string { return strings.Replace(validDoc, "role: kms", "role: "+role, 1) }
	for name, doc := range map[string]string{
		"empty":                   "",
		"only comments":           "# nothing\n",
		"top-level list":          "- a\n",
		"top-level scalar":        "hello\n",
		"null":                    "~\n",
		"two documents":           validDoc + "---\n" + validDoc,
		"invalid second document": validDoc + "---\n\t- {\n",
		"tab indentation":         "server:\n\tsocketGroup: a\n",
		"unterminated quote":      "configVersion: \"v1\n",
		"invalid UTF-8":           "configVersion: \"\xff\"\n",
		"alias":                   validDoc + "logging: {level: *transit-secret}\n",
		"anchor":                  withRole("&a kms"),
		"standard tag":            withRole("!!str kms"),
		"custom tag":              withRole("!secret kms"),
		"anchored section":        strings.Replace(validDoc, "transit:\n", "transit: &a\n", 1),
		"merge key":               validDoc + "<<: {state: {}}\n",
		"number as key":           validDoc + "1: a\n",
		"mapping as key":          validDoc + "{a: b}: a\n",
		"token as key":            validDoc + "\"hvs.CAES/token\": a\n",
		"unknown section":         validDoc + "telemetry: {}\n",
		"misspelled field":        validDoc + "status: {probeIntervall: 5s}\n",
		"wrong case":              validDoc + "status: {ProbeInterval: 5s}\n",
		"field in wrong section":  validDoc + "status: {socketPath: /a}\n",
		"duplicate field":         withRole("kms\n    role: other"),
		"duplicate section":       validDoc + "transit: {}\n",
		"empty section":           validDoc + "status:\n",
		"scalar as section":       validDoc + "status: 30s\n",
		"mapping as scalar":       validDoc + "state: {path: {a: b}}\n",
		"list as section":         validDoc + "status: [a]\n",
		"PKCS#11 key":             string(buildYAML(append(certEdits, "auth.cert.pkcs11={tokenLabel: a}")...)),
		"scalar as auth section":  string(buildYAML("auth.jwt.role", "auth.jwt.mountPath", "auth.jwt.jwtFile", "auth.jwt=a")),
	} {
		t.Run(name, func(t *testing.T) {
			message := requireOneProblem(t, []byte(doc)).String()
			goldentest.CheckEntry(t, "", message)
			for _, secret := range []string{"hvs.CAES", "transit-secret"} {
				if strings.Contains(message, secret) {
					t.Errorf("message leaks a value: %s", message)
				}
			}
		})
	}
}

// An alias could copy a value into another field, so it is rejected in the same way as its anchor.
func TestParseRejectsAliases(t *testing.T) {
	anchored := strings.Replace(string(buildYAML()), "role: kms", "role: &a kms", 1)
	for name, doc := range map[string]string{
		"state":      anchored + "state: *a\n",
		"state.path": anchored + "state: {path: *a}\n",
	} {
		problems := requireProblems(t, []byte(doc))
		if len(problems) != 2 || problems[0].Field != "auth.jwt.role" || problems[1].Field != name || problems[1].Text != problems[0].Text {
			t.Errorf("%s: got %v, want the same problem for the anchor and the alias", name, problems)
		}
	}
}

// A missing section is reported as one problem per required field.
func TestMissingSections(t *testing.T) {
	var want []string
	for _, path := range leafPaths(reflect.TypeFor[Config](), "") {
		if _, needed := minimalFields[path]; needed {
			want = append(want, path)
		}
	}
	var got []string
	for _, p := range requireProblems(t, []byte("{}\n")) {
		got = append(got, p.Field)
		if !isMissingField(p) || p.Line != 0 {
			t.Errorf("got %v, want a missing field without a line number", p)
		}
	}
	// Problems without a line number are not in file order, so ignore the order.
	if len(got) != len(want) {
		t.Fatalf("got %v\nwant %v", got, want)
	}
	for _, path := range want {
		if !strings.Contains(strings.Join(got, "\n")+"\n", path+"\n") {
			t.Errorf("%s is not reported", path)
		}
	}
}

// isMissingField reports whether p has the remedy for a missing field, which quotes the schema.
func isMissingField(p Problem) bool { return strings.HasSuffix(p.Fix, fieldDescription(p.Field)) }

func TestEnvironmentOverrides(t *testing.T) {
	env := func(kv map[string]string) Option { return Getenv(func(k string) string { return kv[k] }) }
	c, err := Parse(buildYAML("logging.level=warn", "server.healthAddress=127.0.0.1:1"), env(map[string]string{
		EnvLogLevel:                        "debug",
		EnvMetricsAddress:                  "127.0.0.1:9999",
		EnvHealthAddress:                   "[::1]:9998",
		"BAO_KMS_PROVIDER_OPENBAO_ADDRESS": "https://elsewhere",
		"BAO_KMS_PROVIDER_CLUSTER_ID":      "another",
	}))
	if err != nil {
		t.Fatal(err)
	}
	want := mustParse(t, buildYAML("logging.level=debug", "server.metricsAddress=127.0.0.1:9999", `server.healthAddress="[::1]:9998"`))
	if !reflect.DeepEqual(c, want) {
		t.Errorf("got  %+v\nwant %+v", c, want)
	}

	for variable, bad := range map[string]string{EnvLogLevel: "loud", EnvMetricsAddress: "8081", EnvHealthAddress: "127.0.0.1:8081"} {
		_, err := Parse(buildYAML(), env(map[string]string{variable: bad}))
		if err == nil {
			t.Errorf("%s=%s is accepted", variable, bad)
			continue
		}
		problems := err.(*Error).Problems
		if len(problems) != 1 || !strings.Contains(problems[0].Text, variable) {
			t.Errorf("%s=%s: got %v, want one problem that names the variable", variable, bad, problems)
		}
	}
}

func TestOverridesAreCheckedForListenerConflicts(t *testing.T) {
	p := requireOneProblem(t, buildYAML(), Getenv(func(k string) string {
		return map[string]string{EnvMetricsAddress: "127.0.0.1:8082"}[k]
	}))
	if p.Field != "server.healthAddress" || !strings.Contains(p.Text, "server.metricsAddress") {
		t.Errorf("got %v, want a conflict between the listeners", p)
	}
}

func TestPath(t *testing.T) {
	none := func(string) string { return "" }
	set := func(k string) string { return map[string]string{EnvConfig: "/env.yaml"}[k] }
	for _, c := range []struct {
		flag   string
		getenv func(string) string
		want   string
	}{{"", none, "/etc/openbao-kms/config.yaml"}, {"", set, "/env.yaml"}, {"/flag.yaml", set, "/flag.yaml"},
		{"", func(k string) string { return map[string]string{"BAO_KMS_PROVIDER_CONFIG_PATH": "/other.yaml"}[k] }, "/other.yaml"}} {
		if got := Path(c.flag, c.getenv); got != c.want {
			t.Errorf("Path(%q) = %q, want %q", c.flag, got, c.want)
		}
	}
}
