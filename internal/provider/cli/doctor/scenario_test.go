package doctor

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/transit"
	"github.com/baokms/baokms/internal/version"
)

// rotationNow is the fixed current time in rotation scenarios.
var rotationNow = time.Date(2026, 11, 30, 6, 15, 0, 0, time.UTC)

// newRotationConfig uses the defaults: 3 observations, 30s apart, followed by a delay of 2m.
func newRotationConfig(t *testing.T) *config.Config {
	t.Helper()
	c, err := config.Parse([]byte(`
configVersion: v1alpha1
server: {socketPath: /canary-socket/kms.sock, socketGroup: "0"}
openbao: {address: "https://canary-address.test:8200", caCertFile: /canary-ca.pem, tlsServerName: canary-name.test, instanceId: bao-a}
auth: {method: jwt, jwt: {mountPath: auth/canary-login, role: canary-role, jwtFile: /canary-jwt}}
transit:
  mountPath: canary-mount
  keyName: canary-key
  keyIdScope: {providerName: openbao-kms-a, clusterId: cluster-a, transitMountId: mount-a, keyLineageId: lineage-a}
state: {path: /canary-state/key-registry.json}
`))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// newMetadata returns the metadata of a key with versions 1 to latest.
func newMetadata(latest int) registry.Metadata {
	md := registry.Metadata{Latest: latest, MinDecryption: 1, CreatedAtUnix: map[int]int64{}}
	for v := 1; v <= latest; v++ {
		md.CreatedAtUnix[v] = rotationNow.Unix() - 86400*int64(30-v)
	}
	return md
}

// scenario builds a checkEnv step by step.
type scenario struct {
	t *testing.T
	*checkEnv
}

// newScenario returns a node with a running provider and a single, active key version.
func newScenario(t *testing.T) *scenario {
	t.Helper()
	e := newCheckEnv(Options{Build: version.Info{Version: "v1.0.0"}})
	e.now = func() time.Time { return rotationNow }
	e.config = newRotationConfig(t)
	disabled := true
	e.upsertDisabled, e.running = &disabled, &providerStatus{healthz: "ok"}
	e.key = &transit.Key{Type: transit.KeyType, SupportsEncryption: true, SupportsDecryption: true}
	s := &scenario{t, e}
	s.setMetadata(newMetadata(1))
	var err error
	if e.registry, err = registry.Bootstrap(e.config.Scope(), e.config.Fingerprint(),
		e.metadata, e.config.Rules(), rotationNow.Unix()-86400); err != nil {
		t.Fatal(err)
	}
	return s
}

// setMetadata replaces the key metadata. Like OpenBao, it omits versions below
// min_decryption_version.
func (s *scenario) setMetadata(md registry.Metadata) {
	s.metadata = md
	k := s.key
	k.Latest, k.CreatedAtUnix = md.Latest, maps.Clone(md.CreatedAtUnix)
	k.MinDecryption, k.MinEncryption, k.MinAvailable = md.MinDecryption, md.MinEncryption, md.MinAvailable
	maps.DeleteFunc(k.CreatedAtUnix, func(v int, _ int64) bool { return v < md.MinDecryption })
	s.metadata.CreatedAtUnix = k.CreatedAtUnix
}

// rotate sets the latest version in OpenBao.
func (s *scenario) rotate(latest int) *scenario { s.setMetadata(newMetadata(latest)); return s }

// probe records the given number of observations.
func (s *scenario) probe(times int) *scenario {
	s.t.Helper()
	for range times {
		next, _, err := s.registry.Observe(s.metadata, s.config.Rules(), rotationNow.Unix()-60)
		if err != nil {
			s.t.Fatal(err)
		}
		s.registry = next
	}
	return s
}

// promote makes the pending version active.
func (s *scenario) promote() *scenario {
	s.t.Helper()
	next, _, err := s.registry.Promote(s.metadata, s.config.Rules(), true, rotationNow.Unix()-30)
	if err != nil {
		s.t.Fatal(err)
	}
	s.registry = next
	return s
}

// clearMetadata simulates a failed metadata read.
func (s *scenario) clearMetadata() *scenario {
	s.key, s.metadata, s.upsertDisabled = nil, registry.Metadata{}, nil
	return s
}

// setMinVersions sets min_decryption_version and min_encryption_version.
func (s *scenario) setMinVersions(decryption, encryption int) *scenario {
	md := newMetadata(s.metadata.Latest)
	md.MinDecryption, md.MinEncryption = decryption, encryption
	s.setMetadata(md)
	return s
}

// stubResults returns a result for each ID. All checks pass except those listed in failing.
func stubResults(ids []string, failing ...string) []report.Check {
	var all []report.Check
	for _, id := range ids {
		c := report.Check{ID: id, Result: report.Pass}
		for _, row := range checkTable {
			if row.id == id {
				c.Impact = row.impact
			}
		}
		for _, f := range failing {
			if f == id {
				c.Result, c.Reason, c.Message, c.NextStep = report.Fail, "test_failure", "message", "remedy"
			}
		}
		all = append(all, c)
	}
	return all
}

// formatRotation formats the rotation section and next steps for a golden file. It also verifies
// that the report contains no canary value or key_id.
func formatRotation(t *testing.T, e *checkEnv, r *output.Report) string {
	t.Helper()
	encoded, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	for _, secret := range append([]string{"canary"}, keyIDsOf(e)...) {
		if strings.Contains(string(encoded), secret) {
			t.Errorf("the report contains %q:\n%s", secret, encoded)
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %s, version %d is active", r.Result, r.Rotation.State, r.Rotation.ActiveVersion)
	if p := r.Rotation.Pending; p != nil {
		fmt.Fprintf(&b, ", version %d has %d of %d observations", p.TransitVersion, p.Observations, p.Required)
	}
	b.WriteString("\n")
	for _, step := range r.Next {
		b.WriteString("- " + step.Text + "\n")
		for _, command := range step.Commands {
			b.WriteString("  " + strings.TrimPrefix(command, RunAsPrefix()) + "\n")
		}
	}
	return b.String()
}

func keyIDsOf(e *checkEnv) (ids []string) {
	if e.registry != nil {
		for _, s := range e.registry.Entries() {
			ids = append(ids, s.KeyID)
		}
	}
	return ids
}
