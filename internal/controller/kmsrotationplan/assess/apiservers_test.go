package assess_test

import (
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

// apiServerUsing returns the report of an API server that encrypts with the given key version.
func apiServerUsing(id string, version int) *v1alpha1.APIServerReport {
	return &v1alpha1.APIServerReport{IDHash: "sha256:" + id, ConfigurationHash: "sha256:one",
		KeyIDHashes: []string{keyHash("", version)}, WriteKeyIDHashes: []string{keyHash("", version)},
		EncryptedResources: []string{"secrets", "things.example.org"}}
}

func failing(check string) *v1alpha1.APIServerReadiness {
	return &v1alpha1.APIServerReadiness{FailedChecks: []string{check}}
}

// withAPIServers gives each node an API server that uses the node's active key.
func (f *fixture) withAPIServers() *fixture {
	for name, m := range f.nodes {
		m.apiServer = apiServerUsing(name, m.active)
	}
	return f
}

func TestAPIServersAgree(t *testing.T) {
	checkGoldenMessages(t)
	older, foreign := keyHash("", 2), keyHash("other-vendor", 3)
	cases := []struct {
		name          string
		setup         func(f *fixture, a *v1alpha1.APIServerReport) // a is the API server of cp-2
		status        metav1.ConditionStatus
		reason        string
		wantInMessage string
	}{
		{"all use the active key", func(*fixture, *v1alpha1.APIServerReport) {},
			isTrue, assess.ReasonActiveKeyInUse, "cp-1, cp-2 and cp-3"},
		{"one uses an older key", func(_ *fixture, a *v1alpha1.APIServerReport) { a.KeyIDHashes[0] = older },
			isFalse, assess.ReasonOtherKeyInUse, "version 2 on cp-2"},
		{"one also uses an older key", func(_ *fixture, a *v1alpha1.APIServerReport) { a.KeyIDHashes = append(a.KeyIDHashes, older) },
			isFalse, assess.ReasonOtherKeyInUse, "version 2 on cp-2"},
		{"one also uses another KMS plugin",
			func(_ *fixture, a *v1alpha1.APIServerReport) { a.KeyIDHashes = append(a.KeyIDHashes, foreign) },
			isTrue, assess.ReasonActiveKeyInUse, ""},
		{"one uses only another KMS plugin", func(_ *fixture, a *v1alpha1.APIServerReport) { a.KeyIDHashes[0] = foreign },
			isFalse, assess.ReasonProviderUnused, "cp-2"},
		{"one encrypts nothing", func(_ *fixture, a *v1alpha1.APIServerReport) { *a = v1alpha1.APIServerReport{} },
			isFalse, assess.ReasonProviderUnused, "cp-2"},
		{"one writes plaintext", func(_ *fixture, a *v1alpha1.APIServerReport) { a.PlaintextResources = []string{"secrets"} },
			isFalse, assess.ReasonPlaintextWrites, "cp-2: secrets"},
		{"one omits Secrets", func(_ *fixture, a *v1alpha1.APIServerReport) { a.SecretsOmitted = true },
			isFalse, assess.ReasonPlaintextWrites, "does not list Secrets on cp-2"},
		{"one wrote plaintext of unknown resources", func(_ *fixture, a *v1alpha1.APIServerReport) { a.UnattributedPlaintext = true },
			isUnknown, assess.ReasonUnattributedPlaintext, "cp-2"},
		{"one is idle", func(_ *fixture, a *v1alpha1.APIServerReport) { a.WriteKeyIDHashes = nil }, isTrue, assess.ReasonActiveKeyInUse, ""},
		{"one with an unknown configuration writes with another KMS plugin",
			func(_ *fixture, a *v1alpha1.APIServerReport) {
				a.WriteKeyIDHashes[0], a.ConfigurationHash = foreign, ""
			},
			isUnknown, assess.ReasonNoEncryptedWrites, "cp-2"},
		{"one stopped polling and has no metrics", func(f *fixture, _ *v1alpha1.APIServerReport) {
			f.nodes["cp-2"].apiServer, f.nodes["cp-2"].usage = nil, &report.Usage{State: report.UsageUnused}
		}, isFalse, assess.ReasonProviderUnused, "cp-2"},
		{"one has another configuration", func(_ *fixture, a *v1alpha1.APIServerReport) { a.ConfigurationHash = "sha256:two" },
			isFalse, assess.ReasonConfigurationsDiffer, "cp-2: sha256:two"},
		{"configuration hash unavailable", func(_ *fixture, a *v1alpha1.APIServerReport) { a.ConfigurationHash = "" },
			isTrue, assess.ReasonActiveKeyInUse, ""},
		{"metrics unavailable", func(f *fixture, _ *v1alpha1.APIServerReport) { f.nodes["cp-2"].apiServer = nil },
			isUnknown, assess.ReasonMetricsUnavailable, "cp-2"},
		{"metrics unavailable on one and an older key on another", func(f *fixture, a *v1alpha1.APIServerReport) {
			f.nodes["cp-1"].apiServer, a.KeyIDHashes[0] = nil, older
		}, isFalse, assess.ReasonOtherKeyInUse, "cp-2"},
		{"duplicate API server", func(_ *fixture, a *v1alpha1.APIServerReport) { a.IDHash = "sha256:cp-1" },
			isUnknown, assess.ReasonDuplicateAPIServer, "cp-1 and cp-2"},
		{"API server IDs unavailable", func(f *fixture, _ *v1alpha1.APIServerReport) {
			for _, m := range f.nodes {
				m.apiServer.IDHash = ""
			}
		}, isTrue, assess.ReasonActiveKeyInUse, ""},
		{"one fails its KMS health check", func(_ *fixture, a *v1alpha1.APIServerReport) { a.Readiness = failing("kms-providers") },
			isFalse, assess.ReasonKMSCheckFailed, "cp-2"},
		{"one is starting", func(_ *fixture, a *v1alpha1.APIServerReport) { a.Readiness = failing("informer-sync") },
			isTrue, assess.ReasonActiveKeyInUse, ""},
		{"rotation in progress", func(f *fixture, _ *v1alpha1.APIServerReport) { f.nodes["cp-1"].active = 4 },
			isUnknown, assess.ReasonNotConverged, ""},
		{"no nodes", func(f *fixture, _ *v1alpha1.APIServerReport) { f.nodes = nil }, isUnknown, assess.ReasonNoNodes, ""},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t).withAPIServers()
			c.setup(f, f.nodes["cp-2"].apiServer)
			f.evaluate()
			f.expectCondition(v1alpha1.ConditionAPIServersAgree, c.status, c.reason, c.wantInMessage)
			if c.status == isFalse {
				f.expectCondition(v1alpha1.ConditionRewriteSafe, isFalse, c.reason)
			}
		})
	}
}

// The settle timer starts when the last API server adopts the new key. Unavailable metrics do not
// stop it.
func TestSettleTimerWaitsForAPIServers(t *testing.T) {
	checkGoldenMessages(t)
	f := newFixture(t).withAPIServers()
	f.evaluate()
	for _, m := range f.nodes {
		m.observe(4)
		m.promote()
		if m.name != "cp-3" {
			m.apiServer = apiServerUsing(m.name, 4)
		}
	}
	f.advance(10 * time.Minute)
	f.expectCondition(v1alpha1.ConditionConverged, isTrue, assess.ReasonAllAgree)
	f.expectCondition(v1alpha1.ConditionRewriteSafe, isFalse, assess.ReasonOtherKeyInUse, "version 3 on cp-3")
	f.expectPhase(v1alpha1.Degraded)
	f.nodes["cp-3"].apiServer = apiServerUsing("cp-3", 4)
	f.advance(30 * time.Second)
	f.expectConvergedSince(start.Add(10*time.Minute + 30*time.Second))
	f.advance(5 * time.Minute)
	f.expectPhase(v1alpha1.Steady)
	f.nodes["cp-3"].apiServer = nil
	f.advance(30 * time.Second)
	f.expectPhase(v1alpha1.Steady)
	f.expectCondition(v1alpha1.ConditionAPIServersAgree, isUnknown, assess.ReasonMetricsUnavailable)
}

// An idle API server might list identity first, in which case a migration decrypts every object.
func TestMigrationsRequireEncryptedWrite(t *testing.T) {
	checkGoldenMessages(t)
	f := newFixture(t).withRewrite()
	rotateWhileIdle := func(configurationHash string) {
		f.rotate()
		for _, m := range f.nodes {
			m.apiServer.WriteKeyIDHashes, m.apiServer.EncryptedResources, m.apiServer.ConfigurationHash = nil, nil, configurationHash
		}
		f.advance(6 * time.Minute)
	}
	expectMigrations := func(want int) {
		t.Helper()
		if created := f.createMigrations(); len(created) != want {
			t.Fatalf("created migrations %q, want %d", created, want)
		}
	}
	rotateWhileIdle("sha256:one")
	expectMigrations(0)
	f.expectNext(v1alpha1.ActionConfirmEncryption, v1alpha1.WaitingForOperator)

	// One write proves the configuration for all API servers, and for later rotations.
	f.nodes["cp-2"].apiServer = apiServerUsing("cp-2", 4)
	f.evaluate()
	expectMigrations(2)
	rotateWhileIdle("sha256:one")
	expectMigrations(2)

	for _, unproven := range []string{"", "sha256:identity-first"} {
		rotateWhileIdle(unproven)
		expectMigrations(0)
	}
	f.nodes["cp-2"].apiServer.PlaintextResources = []string{"secrets"}
	f.evaluate()
	expectMigrations(0)
	f.expectCondition(v1alpha1.ConditionStalled, isTrue, assess.ReasonPlaintextWrites, "cp-2")
}

// Each resource can have its own rule, and that of an idle resource might list identity first.
func TestMigrationRequiresEncryptedWriteOfItsResource(t *testing.T) {
	checkGoldenMessages(t)
	f := newFixture(t).withRewrite()
	rotateAfterWriting := func(configurationHash string, resources ...string) {
		f.rotate()
		for _, m := range f.nodes {
			m.apiServer.EncryptedResources, m.apiServer.ConfigurationHash = nil, configurationHash
		}
		f.nodes["cp-2"].apiServer.EncryptedResources = resources
		f.advance(6 * time.Minute)
	}
	expectMigrated := func(want ...string) {
		t.Helper()
		var got []string
		for _, m := range f.out.Migrations {
			got = append(got, m.Resource.Resource)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("migrated %q, want %q", got, want)
		}
		f.finishMigrations()
		f.evaluate()
	}
	rotateAfterWriting("sha256:one", "secrets")
	expectMigrated("secrets")
	f.expectNext(v1alpha1.ActionRewrite, v1alpha1.WaitingForOperator)
	f.performStep(f.plan.Status.Next)
	f.evaluate()
	f.expectPhase(v1alpha1.Steady)

	// The evidence outlasts a restart of the API servers, but not a change of their configuration.
	rotateAfterWriting("sha256:one", "things.example.org")
	expectMigrated("secrets", "things")
	rotateAfterWriting("sha256:two", "things.example.org")
	expectMigrated("things")
	f.expectNext(v1alpha1.ActionConfirmEncryption, v1alpha1.WaitingForOperator)
}
