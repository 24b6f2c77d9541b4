package config

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

// allFieldEdits sets the optional fields that apply with the JWT auth method.
var allFieldEdits = []string{
	"server.socketPath=/run/a/kms.sock", `server.socketMode="0600"`, "server.socketGroup=1000", "server.bindSocket=atStart",
	`server.metricsAddress=""`,
	`server.healthAddress="[::1]:9"`, "server.reportSocketPath=/run/b/report.sock", "server.reportSocketGroup=1001",
	"server.maxConcurrentStatus=1", "server.maxConcurrentEncrypt=1024", "server.maxConcurrentDecrypt=2",
	"openbao.namespace=team/project", "openbao.timeout=1500ms", "openbao.clientCertFile=/c/tls.crt", "openbao.clientKeyFile=/c/tls.key",
	"auth.loginBeforeTokenExpiry=90s", "auth.tokenRenewalIncrement=90m", "auth.loginTimeout=10s",
	"auth.jwt.minRemainingTtl=0s", "auth.jwt.clockSkewLeeway=1s", `auth.jwt.expectedIssuer="https://issuer"`,
	`auth.jwt.expectedAudience="yes"`, `auth.jwt.expectedSubject="12"`,
	"state.path=/s/state.json", "bootstrap.graceTimeout=61s", "bootstrap.retryInterval=1s",
	"status.probeInterval=1s", "status.deepProbeInterval=2s", "status.statusMaxStaleness=3s",
	"rotation.mode=observed", "rotation.activationDelay=1h30m", "rotation.requireStableObservationCount=7",
	"rotation.rejectVersionRollback=false",
	"logging.level=debug", "logging.format=text", "logging.logOpenBaoRequestIDs=false",
	"logging.debugCorrelation.enabled=true", "logging.debugCorrelation.ttl=59m", "logging.debugCorrelation.incidentId=INC-7",
}

func TestEffectiveConfigRoundTrips(t *testing.T) {
	for name, edits := range map[string][]string{
		"minimal": nil, "cert": certEdits, "in memory": {"state.mode=memory", "state.retiredBefore=3"}, "all fields": allFieldEdits,
	} {
		t.Run(name, func(t *testing.T) {
			c := mustParse(t, buildYAML(edits...))
			checkRoundTrip(t, c)
		})
	}
}

func checkRoundTrip(t *testing.T, c *Config, opts ...Option) {
	t.Helper()
	asYAML, err := c.YAML()
	if err != nil {
		t.Fatal(err)
	}
	again, err := Parse(asYAML, opts...)
	if err != nil || !reflect.DeepEqual(c, again) {
		t.Fatalf("YAML round trip = %+v (%v), want %+v\n%s", again, err, c, asYAML)
	}
	asJSON, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	again, err = Parse(asJSON, opts...)
	if err != nil || !reflect.DeepEqual(c, again) {
		t.Fatalf("JSON round trip = %+v (%v), want %+v\n%s", again, err, c, asJSON)
	}
}

func TestScopeAndFingerprint(t *testing.T) {
	c := mustParse(t, buildYAML("openbao.namespace=team"))
	scope := c.Scope()
	for name, v := range map[string][2]string{
		"provider":  {scope.ProviderName, "openbao-kms-workload-a"},
		"cluster":   {scope.ClusterID, "workload-a"},
		"instance":  {scope.OpenBaoInstanceID, "bao-prod-a"},
		"namespace": {scope.OpenBaoNamespace, "team"},
		"mount":     {scope.TransitMountID, "transit-prod-primary"},
		"lineage":   {scope.KeyLineageID, "01HXEXAMPLEKEYLINEAGEID"},
	} {
		if v[0] != v[1] {
			t.Errorf("%s is %q, want %q", name, v[0], v[1])
		}
	}
	if err := scope.Validate(); err != nil {
		t.Error(err)
	}

	// The fingerprint depends only on the identity fields, the mount path and the key name.
	plain := mustParse(t, buildYAML())
	base := plain.Fingerprint()
	for _, c := range fieldCases {
		inFingerprint := c.field == "openbao.instanceId" || c.field == "openbao.namespace" ||
			c.field == "transit.mountPath" || c.field == "transit.keyName" || strings.HasPrefix(c.field, "transit.keyIdScope.")
		if editsFor(c.field) != nil {
			continue
		}
		for raw := range c.valid {
			cfg := mustParse(t, buildYAML(c.field+"="+raw))
			same := valueAt(t, cfg, c.field) == valueAt(t, plain, c.field)
			if changed := cfg.Fingerprint() != base; changed != (inFingerprint && !same) {
				t.Errorf("%s=%s: fingerprint changed = %v, want %v", c.field, raw, changed, !changed)
			}
		}
	}
}
