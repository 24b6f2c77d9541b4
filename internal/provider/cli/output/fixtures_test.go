package output

import (
	"slices"
	"time"

	"github.com/baokms/baokms/api/report"
)

// Sample hashes with realistic formats and lengths.
const (
	hash1  = "mFzZ0N1qk0Yb6-6nM7q7hQ4v9ZcVb1mJt3xqkq2Y0aA"
	hash2  = "Qe3y8f6l2Rr0sM4uPqT5kHn7w1Xb_9ZcVdJgLaYtEoI"
	hash3  = "tU7pW2cK9dLxR5vB1nGhS8mJqYeZf3oA6iTlDkCw0sQ"
	state1 = "sha256:3b5d5c3712955042212316173ccf37be800a02a4b2a6a4f0b1d4c3e6f7a8b9c0"
	state2 = "sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"
)

var testTime = report.NewTime(time.Date(2026, 11, 12, 4, 5, 6, 0, time.UTC))

func newProvider() *report.Provider {
	return &report.Provider{Name: "openbao-kms-a", Version: "v1.0.0", Fingerprint: "cfg1.IVKK8YYolrtlAVA0aLIM1mFSwI8uRSELEqTnlowbMjU"}
}

func newSnapshot(version int, hash string, state report.SnapshotState, inTransit string) Snapshot {
	return Snapshot{Snapshot: report.Snapshot{Key: report.Key{KeyIDHash: hash, TransitVersion: version}, State: state},
		InTransit: inTransit}
}

// passingDoctorChecks returns a passing result for every doctor check, in report order.
func passingDoctorChecks() []report.Check {
	var checks []report.Check
	for _, c := range []struct {
		id, message string
		impact      report.Impact
	}{
		{"config.valid", "", report.ImpactAvailability},
		{"config.permissions", "", report.ImpactSafety},
		{"pod.volumes", "no static pod manifest found", report.ImpactAvailability},
		{"openbao.reachable", "OpenBao 2.4.1, unsealed, active", report.ImpactAvailability},
		{"openbao.tls", "the certificate expires at 2027-02-01T00:00:00Z", report.ImpactSafety},
		{"auth.material", "valid until 2026-11-12T05:00:00Z", report.ImpactAvailability},
		{"auth.login", "", report.ImpactAvailability},
		{"auth.policy", "", report.ImpactSafety},
		{"transit.key", "", report.ImpactAvailability},
		{"transit.profile", "", report.ImpactSafety},
		{"transit.upsert", "", report.ImpactSafety},
		{"transit.roundtrip", "version 2", report.ImpactAvailability},
		{"registry.state", "generation 7", report.ImpactSafety},
		{"registry.checkpoint", "", report.ImpactSafety},
		{"registry.metadata", "", report.ImpactSafety},
		{"keyid.deterministic", "", report.ImpactSafety},
		{"status.consistency", "", report.ImpactSafety},
		{"socket.path", "", report.ImpactSafety},
		{"socket.kms", "", report.ImpactAvailability},
		{"encryptionconfig.provider", "", report.ImpactAvailability},
		{"encryptionconfig.identity", "", report.ImpactSafety},
		{"clock.skew", "below 1s", report.ImpactAvailability},
	} {
		checks = append(checks, report.Check{ID: c.id, Result: report.Pass, Impact: c.impact, Message: c.message})
	}
	return checks
}

// updateCheck clears the message of the check with the given ID and applies change to it.
func updateCheck(checks []report.Check, id string, change func(c *report.Check)) []report.Check {
	i := slices.IndexFunc(checks, func(c report.Check) bool { return c.ID == id })
	checks[i].Message = ""
	change(&checks[i])
	return checks
}

func markFailed(reason, message, next string) func(*report.Check) {
	return func(c *report.Check) { c.Result, c.Reason, c.Message, c.NextStep = report.Fail, reason, message, next }
}

func markWarning(reason, message, next string) func(*report.Check) {
	return func(c *report.Check) { c.Result, c.Reason, c.Message, c.NextStep = report.Warn, reason, message, next }
}

func markSkipped(message string, because ...string) func(*report.Check) {
	return func(c *report.Check) { c.Result, c.Message, c.SkippedBecause = report.Skip, message, because }
}

func doctorReport(checks []report.Check) *Report {
	r := &Report{GeneratedAt: testTime, Provider: newProvider(), Checks: checks}
	return r.Finalize(KindDoctor)
}

func failingDoctorReport() *Report {
	checks := passingDoctorChecks()
	updateCheck(checks, "openbao.tls",
		markFailed("openbao_tls_failed", "the OpenBao certificate is not valid for the host in openbao.address",
			"set openbao.tlsServerName to a name in the certificate, or issue a certificate for the host in openbao.address"))
	for _, id := range []string{"auth.login", "auth.policy", "transit.key", "transit.upsert"} {
		updateCheck(checks, id, markSkipped("", "openbao.tls"))
	}
	updateCheck(checks, "auth.login", markSkipped("", "openbao.tls"))
	updateCheck(checks, "auth.policy", markSkipped("", "auth.login"))
	updateCheck(checks, "transit.profile", markSkipped("", "transit.key"))
	updateCheck(checks, "transit.roundtrip", markSkipped("", "transit.key", "transit.upsert", "registry.state"))
	updateCheck(checks, "registry.state",
		markFailed("state_invalid", "the state file was changed after it was written: its hash does not match",
			"restore the state file and the checkpoint of this node's newest generation from one backup, "+
				"then run 'runuser -u openbao-kms -- bao-kms-provider doctor' again"))
	updateCheck(checks, "registry.metadata", markSkipped("", "registry.state", "transit.key"))
	updateCheck(checks, "keyid.deterministic", markSkipped("", "registry.state"))
	updateCheck(checks, "socket.kms", markSkipped("no provider is running on this node"))
	updateCheck(checks, "status.consistency", markSkipped("", "registry.state", "socket.kms"))
	updateCheck(checks, "encryptionconfig.identity",
		markWarning("identity_last", "identity is still enabled for reading unencrypted objects",
			"rewrite the stored objects, then remove identity from the providers"))
	return doctorReport(checks)
}

func beforeFirstStartReport() *Report {
	checks := passingDoctorChecks()
	updateCheck(checks, "registry.state", func(c *report.Check) { c.Message = "no state file yet: the provider creates it on first start" })
	updateCheck(checks, "transit.roundtrip", func(c *report.Check) { c.Message = "version 1" })
	updateCheck(checks, "socket.kms", markSkipped("no provider is running on this node"))
	updateCheck(checks, "status.consistency", markSkipped("", "socket.kms"))
	updateCheck(checks, "encryptionconfig.provider", markSkipped("not requested: pass --encryption-config"))
	updateCheck(checks, "encryptionconfig.identity", markSkipped("not requested: pass --encryption-config"))
	return doctorReport(checks)
}

func invalidConfigReport() *Report {
	checks := []report.Check{
		{ID: "config.valid", Impact: report.ImpactAvailability},
		{ID: "transit.key", Impact: report.ImpactAvailability},
	}
	updateCheck(checks, "config.valid",
		markFailed("config_invalid",
			"2 problems: line 12: auth.jwt.mountPath does not begin with auth/; line 20: transit.keyIdScope.clusterId is empty",
			"run 'bao-kms-provider config' to list all problems, then correct the file"))
	updateCheck(checks, "transit.key", markSkipped("", "config.valid"))
	return (&Report{GeneratedAt: testTime, Checks: checks}).Finalize(KindRotation)
}

// pendingRotationReport returns the rotation report of a node with a pending version.
func pendingRotationReport() *Report {
	r := &Report{
		GeneratedAt: testTime, Provider: newProvider(),
		Checks: []report.Check{
			{ID: "config.valid", Result: report.Pass, Impact: report.ImpactAvailability},
			{ID: "transit.key", Result: report.Pass, Impact: report.ImpactAvailability},
			{ID: "registry.state", Result: report.Pass, Impact: report.ImpactSafety, Message: "generation 9"},
			{ID: "registry.metadata", Result: report.Pass, Impact: report.ImpactSafety},
		},
		Registry: &Registry{Generation: 9, StateHash: state1, ComparedWithTransit: true, Snapshots: []Snapshot{
			newSnapshot(1, hash1, report.SnapshotRetired, Blocked), newSnapshot(2, hash2, report.SnapshotActive, Agrees),
			newSnapshot(3, hash3, report.SnapshotPending, Agrees),
		}},
		Transit: &Transit{Type: "aes256-gcm96", LatestVersion: 4, MinDecryptionVersion: 2, MinEncryptionVersion: 0, MinAvailableVersion: 0,
			UpsertDisabled: new(true), Versions: []TransitVersion{
				{2, "2026-05-01T10:00:00Z", true}, {3, "2026-11-12T04:03:00Z", true}, {4, "2026-11-12T04:05:00Z", false},
			}},
		Rotation: &Rotation{State: "pending", ActiveVersion: 2, ActiveKeyIDHash: hash2,
			Pending: &report.Pending{Key: report.Key{KeyIDHash: hash3, TransitVersion: 3}, Observations: 2, Required: 3},
		},
	}
	return r.Finalize(KindRotation)
}

func stableRotationReport() *Report {
	r := pendingRotationReport()
	r.Registry.Snapshots[0].InTransit = Agrees
	r.Transit.LatestVersion, r.Transit.MinDecryptionVersion, r.Transit.AutoRotateSeconds = 3, 1, 2592000
	r.Transit.Versions = []TransitVersion{{1, "2025-11-01T10:00:00Z", true},
		{2, "2026-05-01T10:00:00Z", true}, {3, "2026-11-12T04:03:00Z", true}}
	r.Rotation.Pending = &report.Pending{Key: report.Key{KeyIDHash: hash3, TransitVersion: 3},
		Observations: 3, Required: 3, Stable: true, EstimatedPromotion: "2026-11-12T04:06:30Z"}
	r.Confidence = "limited"
	r.Limitations = []string{
		"whether the other nodes use the same key: compare the active keyIdHash of every node",
		"whether an object in etcd is still encrypted with an older version: that needs evidence of a complete rewrite",
	}
	return r.Finalize(KindRotation)
}

func localOnlyRotationReport() *Report {
	r := pendingRotationReport()
	updateCheck(r.Checks, "transit.key", markFailed("openbao_sealed", "OpenBao is sealed", "unseal OpenBao, then run this again"))
	updateCheck(r.Checks, "registry.metadata", markSkipped("", "transit.key"))
	r.Transit = nil
	r.Registry.ComparedWithTransit = false
	for i := range r.Registry.Snapshots {
		r.Registry.Snapshots[i].InTransit = ""
	}
	r.Rotation = &Rotation{State: "unknown", ActiveVersion: 2, ActiveKeyIDHash: hash2}
	return r.Finalize(KindRotation)
}

func keyDriftReport() *Report {
	r := pendingRotationReport()
	r.Rotation = nil
	updateCheck(r.Checks, "registry.metadata",
		markFailed("identity_drift", "OpenBao reports a different creation time for version 2 and does not list version 1",
			"restore the original Transit key with all its versions before changing this node"))
	r.Registry.Snapshots = []Snapshot{newSnapshot(1, hash1, report.SnapshotRetired, Missing),
		newSnapshot(2, hash2, report.SnapshotActive, Differs)}
	r.Transit.UpsertDisabled, r.Transit.MinDecryptionVersion, r.Transit.LatestVersion = nil, 0, 2
	r.Transit.Versions = []TransitVersion{{2, "2026-05-02T10:00:00Z", true}}
	return r.Finalize(KindRotation)
}

func retirementPlanReport() *Report {
	r := &Report{
		Provider: newProvider(),
		Checks: []report.Check{
			{ID: "transit.key", Result: report.Pass, Impact: report.ImpactAvailability},
			{ID: "retirement.allowed", Result: report.Pass, Impact: report.ImpactSafety},
		},
		Change: &Change{BeforeVersion: 3, RemovedVersions: []int{1, 2}, ActiveKeyIDHash: hash3,
			StateHash: state1, NextGeneration: 12, NextStateHash: state2},
		Next: []Step{
			{"On every control-plane node, review this plan against evidence that no object uses the removed versions", nil},
			{"Stop the provider on this node", []string{"systemctl stop bao-kms-provider"}},
			{"Apply the plan",
				[]string{"runuser -u openbao-kms -- bao-kms-provider retire-versions --before-version 3 --apply " +
					"--expected-state-hash " + state1}},
			{"Start the provider and wait until it is ready before continuing with the next node",
				[]string{"systemctl start bao-kms-provider", "curl -fsS http://127.0.0.1:8082/ready"}},
		},
	}
	return r.Finalize(KindRetirementPlan)
}

func appliedRetirementReport() *Report {
	r := retirementPlanReport()
	r.Checks = append(r.Checks, report.Check{ID: "plan.reviewed", Result: report.Pass, Impact: report.ImpactSafety})
	r.Change.Applied, r.Change.Recovery = true, true
	r.Next = r.Next[3:]
	return r.Finalize(KindRetirement)
}

func noOpRetirementReport() *Report {
	r := retirementPlanReport()
	r.Checks[1].Message = "no version below 3 is left"
	r.Change.RemovedVersions, r.Change.NextStateHash, r.Change.NextGeneration = []int{}, state1, 11
	r.Next = nil
	return r.Finalize(KindRetirementPlan)
}

func rejectedRestorationReport() *Report {
	r := &Report{
		Provider: newProvider(),
		Checks: []report.Check{
			{ID: "state.lock", Result: report.Pass, Impact: report.ImpactSafety},
			{ID: "plan.reviewed", Result: report.Fail, Impact: report.ImpactSafety, Reason: "plan_stale",
				Message:  "the registry has changed since the plan: its hash is " + state2,
				NextStep: "run the plan again and have it reviewed: 'bao-kms-provider restore-versions --versions 1,2'"},
		},
		Change: &Change{RestoredVersions: []int{1, 2}, ActiveKeyIDHash: hash3, StateHash: state2},
	}
	return r.Finalize(KindRestoration)
}

func restorationPlanReport() *Report {
	r := retirementPlanReport()
	r.Checks[1].ID = "restoration.allowed"
	r.Change = &Change{RestoredVersions: []int{1}, ActiveKeyIDHash: hash3, StateHash: state1, NextGeneration: 12, NextStateHash: state2}
	r.Next = nil
	return r.Finalize(KindRestorationPlan)
}

func initReport() *Report {
	r := &Report{
		Files: []File{
			{"config.yaml", false, "the provider's configuration, the same on every control-plane node"},
			{"encryption-config.yaml", true, "the EncryptionConfiguration for kube-apiserver"},
			{"policy.hcl", true, "the ACL policy, for the OpenBao administrator"},
		},
		Next: []Step{
			{"As an OpenBao administrator, write the policy and prevent encrypt requests from creating keys", []string{
				"bao policy write kms-provider policy.hcl", "bao write transit/config/keys disable_upsert=true"}},
			{"As root on the node, create the provider's user and directories, and install the configuration", []string{
				"systemd-sysusers /etc/sysusers.d/openbao-kms.conf",
				"install -o openbao-kms -g openbao-kms -m 0640 config.yaml /etc/openbao-kms/config.yaml"}},
			{"Verify the installation", []string{"runuser -u openbao-kms -- bao-kms-provider doctor"}},
		},
	}
	return r.Finalize(KindInit)
}

func benchmarkReport() *Report {
	r := &Report{
		GeneratedAt: testTime, Provider: newProvider(),
		Benchmark: &Benchmark{PayloadBytes: 32, CPUs: 2, Rows: []BenchmarkRow{
			{Operation: "status", Callers: 1, Socket: Stats{5120, 8531.2, 98, 240, 812, 1930}},
			{"encrypt", 32, 1, Stats{900, 899.6, 1012, 1850, 4210, 9120}, &Stats{1000, 1012.9, 905, 1620, 3999, 8001}, 0.8881},
			{"encrypt", 32, 8, Stats{2900, 2890, 2512, 5850, 14210, 19120}, &Stats{3500, 3512.9, 2105, 4620, 9999, 18001}, 0.8227},
			{"decrypt", 32, 8, Stats{31, 3.1, 1_250_000, 2_340_000, 2_510_000, 2_510_000},
				&Stats{40, 4, 812_000, 999_999, 1_000_000, 1_000_000}, 0.775},
		}},
		Next: []Step{{"Compare p99 of encrypt with the timeout of the API server's EncryptionConfiguration", nil}},
	}
	return r.Finalize(KindBenchmark)
}

// goldenReports returns the test reports, keyed by golden file name.
func goldenReports() map[string]*Report {
	return map[string]*Report{
		"doctor-healthy":            doctorReport(passingDoctorChecks()),
		"doctor-failing":            failingDoctorReport(),
		"doctor-before-first-start": beforeFirstStartReport(),
		"key-drift":                 keyDriftReport(),
		"key-no-configuration":      invalidConfigReport(),
		"rotation-plan-pending":     pendingRotationReport(),
		"rotation-plan-local":       localOnlyRotationReport(),
		"rotation-stable":           stableRotationReport(),
		"retirement-plan":           retirementPlanReport(),
		"retirement-plan-noop":      noOpRetirementReport(),
		"retirement-applied":        appliedRetirementReport(),
		"restoration-plan":          restorationPlanReport(),
		"restoration-rejected":      rejectedRestorationReport(),
		"init":                      initReport(),
		"benchmark":                 benchmarkReport(),
		"probe": (&Report{GeneratedAt: testTime, Checks: []report.Check{
			{ID: "socket.kms", Result: report.Pass, Impact: report.ImpactAvailability, Message: "the running provider is healthy"},
			{ID: "socket.roundtrip", Result: report.Pass, Impact: report.ImpactAvailability},
		}}).Finalize(KindProbe),
	}
}
