package health

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/apiserver/metrics"
)

func testKey(version int) report.Key {
	return report.Key{KeyIDHash: fmt.Sprintf("hash-%d", version), TransitVersion: version}
}

// healthyFacts describes two nodes that have retired version 1, retain version 2 and write with
// version 3. No fact is missing.
func healthyFacts() Facts {
	facts := Facts{ConfigurationHash: "sha256:a", Data: &StoredData{Keys: []report.Key{testKey(2), testKey(3)}}}
	for _, name := range []string{"cp-1", "cp-2"} {
		facts.Nodes = append(facts.Nodes, Node{
			Name:    name,
			Startup: &Startup{Checks: []report.Check{{ID: "auth.login", Result: report.Pass}, {ID: "transit.pin", Result: report.Warn}}},
			Provider: &Provider{
				IsReady: true,
				Versions: []report.Snapshot{
					{Key: testKey(1), State: report.SnapshotRemoved},
					{Key: testKey(2), State: report.SnapshotRetired},
					{Key: testKey(3), State: report.SnapshotActive},
				},
				Key: &report.KeyMetadata{LatestVersion: 3, MinDecryptionVersion: 2},
			},
			Readiness: &Readiness{},
			Metrics:   &metrics.APIServerFacts{ConfigurationHash: "sha256:a", KeyIDHashes: []string{"hash-3"}, WriteKeyIDHashes: []string{"hash-3"}},
		})
	}
	return facts
}

func refuse(n *Node, key report.Key) {
	n.Provider.FailedDecryptions = []report.FailedDecryption{{Key: key, ErrorClass: "key_id_unknown"}}
}

func setMinimum(f *Facts, minimum int) {
	for _, n := range f.Nodes {
		n.Provider.Key.MinDecryptionVersion = minimum
	}
}

// assessmentCase changes the healthy facts, in which n is the first node. The other fields describe
// the first finding.
type assessmentCase struct {
	name    string
	change  func(f *Facts, n *Node)
	result  report.Result
	reason  Reason
	version int
}

var assessmentCases = []assessmentCase{
	{"healthy", func(*Facts, *Node) {}, report.Pass, "", 0},
	{"login fails", func(_ *Facts, n *Node) { n.Startup.Checks[0].Result = report.Fail }, report.Fail, ReasonStartupFails, 0},
	{"login has no answer", func(_ *Facts, n *Node) { n.Startup.Checks[0].Result = report.Unknown }, report.Unknown, ReasonStartupFails, 0},
	{"provider is not ready", func(_ *Facts, n *Node) {
		n.Provider.IsReady, n.Readiness.FailedChecks, n.Metrics.KeyIDHashes = false, []string{"kms-providers"}, nil
	}, report.Fail, ReasonProviderNotReady, 0},
	{"KMS check fails", func(_ *Facts, n *Node) { n.Readiness.FailedChecks = []string{"kms-provider-0"} }, report.Fail, ReasonKMSCheckFailed, 0},
	{"another check fails", func(_ *Facts, n *Node) { n.Readiness.FailedChecks = []string{"etcd"} }, report.Fail, ReasonAPIServerNotReady, 0},

	{"refusal below the minimum", func(_ *Facts, n *Node) {
		refuse(n, testKey(1))
		n.Readiness.FailedChecks, n.Metrics.UnreadableResources = []string{"informer-sync"}, []string{"secrets"}
	}, report.Fail, ReasonVersionBlocked, 1},
	{"refusal of a retired version", func(f *Facts, n *Node) { setMinimum(f, 1); refuse(n, testKey(1)) }, report.Fail, ReasonVersionRetired, 1},
	{"refusal of a trimmed version", func(_ *Facts, n *Node) {
		n.Provider.Key.MinAvailableVersion = 2
		refuse(n, testKey(1))
	}, report.Fail, ReasonVersionTrimmed, 1},
	{"refusal of a newer version", func(_ *Facts, n *Node) { refuse(n, testKey(4)) }, report.Fail, ReasonVersionMissing, 4},
	{"failed lookup of a newer version", func(_ *Facts, n *Node) {
		n.Provider.FailedDecryptions = []report.FailedDecryption{{Key: testKey(4), ErrorClass: "key_metadata_refresh_failed"}}
	}, report.Fail, ReasonDecryptionFailed, 0},
	{"refusal of a retired version that the registry omits", func(f *Facts, n *Node) {
		setMinimum(f, 1)
		n.Provider.Versions = n.Provider.Versions[1:]
		n.Provider.FailedDecryptions = []report.FailedDecryption{{Key: testKey(1), ErrorClass: "key_id_unknown", Retired: true}}
	}, report.Fail, ReasonVersionRetired, 1},
	{"refusal of another key", func(_ *Facts, n *Node) {
		refuse(n, report.Key{KeyIDHash: "other", TransitVersion: 2})
	}, report.Fail, ReasonVersionReplaced, 2},
	{"failure with a usable version", func(_ *Facts, n *Node) { refuse(n, testKey(3)) }, report.Fail, ReasonDecryptionFailed, 0},
	{"failure without a version", func(_ *Facts, n *Node) { refuse(n, testKey(0)) }, report.Fail, ReasonDecryptionFailed, 0},
	{"reload fails", func(f *Facts, n *Node) { f.ConfigurationHash, n.Metrics.IsReloadFailing = "", true }, report.Fail, ReasonReloadFails, 0},
	{"reload failed, but the expected file is loaded", func(_ *Facts, n *Node) { n.Metrics.IsReloadFailing = true }, report.Pass, "", 0},
	{"another API server encrypts with the file of one that wrote plaintext", func(f *Facts, n *Node) {
		f.Data, n.Metrics.WriteKeyIDHashes, n.Metrics.UndatedPlaintextResources = nil, nil, []string{"secrets"}
	}, report.Warn, ReasonUndatedPlaintext, 0},
	{"only another resource group was encrypted after plaintext writes", func(f *Facts, _ *Node) {
		f.Data = nil
		for _, n := range f.Nodes {
			n.Metrics.UndatedPlaintextResources, n.Metrics.UnprovenResources = []string{"secrets"}, []string{"secrets"}
		}
	}, report.Unknown, ReasonUndatedPlaintext, 0},
	{"only another resource group was encrypted", func(f *Facts, n *Node) {
		f.ConfigurationHash, n.Metrics.UnprovenResources = "", []string{"secrets"}
	}, report.Warn, ReasonNoEncryptedWrites, 0},
	{"API servers without a configuration hash list different providers", func(f *Facts, n *Node) {
		f.ConfigurationHash, n.Metrics.ConfigurationHash = "", ""
		n.Metrics.ProviderKeys, f.Nodes[1].Metrics.ProviderKeys = map[string]string{"a": "hash-3"}, map[string]string{"a": "hash-3", "b": "other"}
	}, report.Fail, ReasonConfigurationsDiffer, 0},
	{"API servers without a configuration hash have different versions of one provider", func(f *Facts, n *Node) {
		f.ConfigurationHash, n.Metrics.ConfigurationHash = "", ""
		n.Metrics.ProviderKeys, f.Nodes[1].Metrics.ProviderKeys = map[string]string{"a": "hash-3"}, map[string]string{"a": "hash-2"}
	}, report.Pass, "", 0},
	{"reads fail", func(_ *Facts, n *Node) { n.Metrics.UnreadableResources = []string{"secrets"} }, report.Fail, ReasonReadsFail, 0},
	{"a request for Secrets fails", func(_ *Facts, n *Node) { n.HasUnreadableSecrets, n.Metrics = true, nil }, report.Fail, ReasonReadsFail, 0},
	{"reads failed at some time", func(_ *Facts, n *Node) {
		n.Metrics.UndatedUnreadableResources = []string{"secrets"}
	}, report.Warn, ReasonUndatedReadFailures, 0},

	{"minimum blocks a retained version", func(f *Facts, n *Node) {
		setMinimum(f, 3)
		n.Provider.IsReady = false
	}, report.Fail, ReasonVersionBlocked, 2},
	{"minimum is too low", func(f *Facts, _ *Node) { setMinimum(f, 0) }, report.Warn, ReasonMinimumTooLow, 2},
	{"one node has not retired yet", func(f *Facts, n *Node) {
		setMinimum(f, 1)
		n.Provider.Versions[0].State = report.SnapshotRetired
	}, report.Pass, "", 0},
	{"one node's versions are unknown", func(f *Facts, n *Node) { setMinimum(f, 1); n.Provider = nil }, report.Pass, "", 0},

	{"data needs a retired version", func(f *Facts, _ *Node) {
		setMinimum(f, 1)
		f.Data.Keys = []report.Key{testKey(1)}
	}, report.Fail, ReasonVersionRetired, 1},
	{"data is plaintext", func(f *Facts, _ *Node) { f.Data.PlaintextResources = []string{"secrets"} }, report.Fail, ReasonPlaintextStored, 0},

	{"unexpected configuration", func(_ *Facts, n *Node) { n.Metrics.ConfigurationHash = "sha256:b" }, report.Fail, ReasonConfigurationNotLoaded, 0},
	{"configurations differ", func(f *Facts, n *Node) {
		f.ConfigurationHash, n.Metrics.ConfigurationHash = "", "sha256:b"
	}, report.Fail, ReasonConfigurationsDiffer, 0},
	{"plaintext writes", func(_ *Facts, n *Node) { n.Metrics.PlaintextResources = []string{"secrets"} }, report.Fail, ReasonPlaintextWrites, 0},
	{"provider is not polled", func(_ *Facts, n *Node) { n.Provider.IsUnused, n.Metrics = true, nil }, report.Fail, ReasonProviderNotPolled, 0},
	{"only another provider's key", func(_ *Facts, n *Node) { n.Metrics.KeyIDHashes = []string{"other"} }, report.Fail, ReasonKeyNotLoaded, 0},
	{"no key and no report", func(_ *Facts, n *Node) { n.Provider, n.Metrics.KeyIDHashes = nil, nil }, report.Fail, ReasonKeyNotLoaded, 0},
	{"configuration omits Secrets", func(f *Facts, n *Node) {
		f.ConfigurationHash, n.Metrics.OmitsSecrets = "", true
	}, report.Fail, ReasonSecretsOmitted, 0},
	{"expected configuration omits Secrets", func(f *Facts, n *Node) {
		f.ConfigurationHash, n.Metrics.OmitsSecrets = n.Metrics.ConfigurationHash, true
	}, report.Pass, "", 0},
	{"idle API server", func(_ *Facts, n *Node) { n.Metrics.WriteKeyIDHashes = nil }, report.Warn, ReasonNoEncryptedWrites, 0},
	{"API server lags behind a promotion", func(_ *Facts, n *Node) {
		n.Metrics.KeyIDHashes, n.Metrics.WriteKeyIDHashes = []string{"hash-2"}, []string{"hash-2"}
	}, report.Warn, ReasonOtherKeyInUse, 2},
	{"undated plaintext and an encrypted write", func(f *Facts, n *Node) {
		f.Data, n.Metrics.UndatedPlaintextResources = nil, []string{"secrets"}
	}, report.Warn, ReasonUndatedPlaintext, 0},
	{"undated plaintext alone", func(f *Facts, n *Node) {
		f.Data, n.Metrics.UndatedPlaintextResources, n.Metrics.WriteKeyIDHashes = nil, []string{"secrets"}, nil
		f.Nodes[1].Metrics.WriteKeyIDHashes = nil
	}, report.Unknown, ReasonUndatedPlaintext, 0},
	{"undated plaintext, the expected file and a clean scan", func(_ *Facts, n *Node) {
		n.Metrics.UndatedPlaintextResources = []string{"secrets"}
	}, report.Pass, "", 0},
	{"plaintext was just read", func(_ *Facts, n *Node) {
		n.Metrics.PlaintextReadResources = []string{"secrets"}
	}, report.Fail, ReasonPlaintextRead, 0},
	{"unattributed plaintext", func(_ *Facts, n *Node) { n.Metrics.HasUnattributedPlaintext = true }, report.Unknown, ReasonUnattributedPlaintext, 0},
	{"node is prepared for a join", func(_ *Facts, n *Node) { n.Readiness, n.Metrics = nil, nil }, report.Pass, "", 0},
}

func (tc assessmentCase) facts() Facts {
	facts := healthyFacts()
	tc.change(&facts, &facts.Nodes[0])
	return facts
}

func TestFirstFindingNamesCause(t *testing.T) {
	for _, tc := range assessmentCases {
		t.Run(tc.name, func(t *testing.T) {
			a := Assess(tc.facts())
			var first Finding
			if len(a.Findings) > 0 {
				first = a.Findings[0]
			}
			if a.Result() != tc.result || first.Reason != tc.reason || first.Version != tc.version {
				t.Errorf("the result is %s with %+v, want %s with %q and version %d", a.Result(), a.Findings, tc.result, tc.reason, tc.version)
			}
		})
	}
}

func TestEveryReasonHasCaseAndText(t *testing.T) {
	for _, d := range descriptions {
		if !slices.ContainsFunc(assessmentCases, func(tc assessmentCase) bool { return tc.reason == d.reason }) {
			t.Errorf("no case produces %s", d.reason)
		}
		check := Finding{Reason: d.reason, Nodes: []string{"cp-1"}, Version: 2}.AsCheck(TransitKey{Path: "transit/keys/a"})
		if check.Message == "" || check.NextStep == "" || strings.ContainsAny(check.Message+check.NextStep, "{}") {
			t.Errorf("the text of %s is incomplete: %+v", d.reason, check)
		}
	}
}

// A caller with fewer facts must not raise a false alarm.
func TestMissingFactsAreSkipped(t *testing.T) {
	removals := []func(*Facts){
		func(f *Facts) { f.Data = nil },
		func(f *Facts) { f.ConfigurationHash = "" },
	}
	for i := range healthyFacts().Nodes {
		removals = append(removals,
			func(f *Facts) { f.Nodes[i].Startup = nil }, func(f *Facts) { f.Nodes[i].Provider = nil },
			func(f *Facts) { f.Nodes[i].Readiness = nil }, func(f *Facts) { f.Nodes[i].Metrics = nil })
	}
	for subset := range 1 << len(removals) {
		facts := healthyFacts()
		for i, remove := range removals {
			if subset>>i&1 == 1 {
				remove(&facts)
			}
		}
		a := Assess(facts)
		if len(a.Findings) > 0 {
			t.Fatalf("removals %b cause the findings %+v", subset, a.Findings)
		}
		admitsGap := slices.ContainsFunc(a.Checks(TransitKey{}), func(c report.Check) bool { return strings.Contains(c.Message, "not checked") })
		// Without the expected hash, the two API servers are compared with each other.
		if hasGap := subset&^0b10 != 0; admitsGap != hasGap {
			t.Fatalf("removals %b give the checks %+v", subset, a.Checks(TransitKey{}))
		}
	}
	if result := Assess(Facts{Nodes: []Node{{Name: "cp-1"}}}).Result(); result != report.Unknown {
		t.Errorf("the result without facts is %s, want unknown", result)
	}
}

func TestRewriteIsBlockedOnlyIfWriteKeyIsInDoubt(t *testing.T) {
	for _, tc := range assessmentCases {
		facts := tc.facts()
		n := facts.Nodes[0]
		want := n.failsKMSCheck() || n.Provider != nil && !n.Provider.IsReady
		if got := Assess(facts).Only(RewriteChecks...).Result(); (got == report.Fail) != want {
			t.Errorf("%s: the result for a rewrite is %s", tc.name, got)
		}
	}
}

// Raising the minimum would undo the first step of the repair.
func TestNoAdviceToRaiseMinimumWhileVersionIsNeeded(t *testing.T) {
	for name, need := range map[string]func(*Facts){
		"refused decryption": func(f *Facts) { refuse(&f.Nodes[1], testKey(1)) },
		"stored data":        func(f *Facts) { f.Data.Keys = append(f.Data.Keys, testKey(1)) },
	} {
		facts := healthyFacts()
		setMinimum(&facts, 1)
		need(&facts)
		if finding, found := Assess(facts).Find(ReasonMinimumTooLow); found {
			t.Errorf("%s: %s", name, finding.NextStep())
		}
	}
}

func TestAdvisedMinimumsAreAcceptedAndNeverLowered(t *testing.T) {
	const both = "min_encryption_version=2 min_decryption_version=2"
	for minEncryption, want := range []string{both, both, "min_decryption_version=2", "min_decryption_version=2"} {
		facts := healthyFacts()
		setMinimum(&facts, 1)
		for _, n := range facts.Nodes {
			n.Provider.Key.MinEncryptionVersion = minEncryption
		}
		finding, _ := Assess(facts).Find(ReasonMinimumTooLow)
		if got := finding.Command(TransitKey{Path: "transit/keys/a"}); got != "bao write transit/keys/a/config "+want {
			t.Errorf("with min_encryption_version=%d, the command is %q, want it to set %s", minEncryption, got, want)
		}
	}
}

func TestRestoreIsAdvisedOnlyIfTrimmedVersionWasRequested(t *testing.T) {
	for _, wasRequested := range []bool{false, true} {
		facts := healthyFacts()
		setMinimum(&facts, 3)
		n := &facts.Nodes[0]
		n.Provider.Key.MinAvailableVersion = 3
		if wasRequested {
			refuse(n, testKey(2))
		}
		finding, found := Assess(facts).Find(ReasonVersionTrimmed)
		if !found || strings.Contains(finding.NextStep(), "restore") != wasRequested {
			t.Errorf("with a request for the version: %t, the finding is %+v", wasRequested, finding)
		}
	}
}

func TestFindingsOfSeveralNodesAreMerged(t *testing.T) {
	facts := healthyFacts()
	facts.Nodes[0].Metrics.PlaintextResources = []string{"secrets"}
	facts.Nodes[1].Metrics.PlaintextResources = []string{"configmaps", "secrets"}
	findings := Assess(facts).Findings
	if want := "the API server writes plaintext on cp-1, cp-2: configmaps, secrets"; len(findings) != 1 || findings[0].Message() != want {
		t.Errorf("the findings are %+v, want one with the message %q", findings, want)
	}
}

func TestCommandsContainOnlyValidatedText(t *testing.T) {
	finding := Finding{Reason: ReasonVersionBlocked, Version: 2, Details: []string{"; id"}, Nodes: []string{"; id"}}
	for key, want := range map[TransitKey]string{
		{Path: "transit/keys/a", Namespace: "team/a"}: "bao write -namespace=team/a transit/keys/a/config min_decryption_version=2",
		{Path: "transit/keys/a; id", Namespace: "$(id)"}: `bao write -namespace="${BAO_NAMESPACE:?}" ` +
			`"${TRANSIT_KEY:?set it to MOUNT/keys/NAME}"/config min_decryption_version=2`,
	} {
		if got := finding.Command(key); got != want {
			t.Errorf("the command for %+v is %q, want %q", key, got, want)
		}
	}
}

func TestParseReadiness(t *testing.T) {
	const failed = "[+]ping ok\n[-]kms-providers failed: reason withheld\n[-]poststarthook/rbac/bootstrap-roles failed: reason withheld\n"
	r, err := ParseReadiness(http.StatusInternalServerError, []byte(failed))
	if err != nil || !slices.Equal(r.FailedChecks, []string{"kms-providers", "poststarthook/rbac/bootstrap-roles"}) {
		t.Errorf("failed checks: got %+v, %v", r, err)
	}
	if r, err := ParseReadiness(http.StatusOK, []byte("ok")); err != nil || len(r.FailedChecks) > 0 {
		t.Errorf("ready: got %+v, %v", r, err)
	}
	for _, status := range []int{http.StatusForbidden, http.StatusBadGateway} {
		if r, err := ParseReadiness(status, []byte("denied")); err == nil {
			t.Errorf("status %d: got %+v, want an error", status, r)
		}
	}
}
