package registry_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// searchBoundEnv names an environment variable. Set it to "large" to run longer searches.
const searchBoundEnv = "BAOKMS_TEST_BOUND"

// startTime is the wall-clock time at which every test begins, in Unix seconds.
const startTime = int64(1_760_000_000)

var scope = identity.Scope{
	ProviderName:      "openbao-kms-workload-a",
	ClusterID:         "workload-a",
	OpenBaoInstanceID: "bao-prod-a",
	TransitMountID:    "transit-prod-primary",
	KeyLineageID:      "01HXEXAMPLEKEYLINEAGEID",
}

var fingerprint = scope.Fingerprint("transit/prod", "kms-workload-a")

// rules matches the defaults in docs/configuration.md.
var rules = registry.Rules{StableObservations: 3, RejectRollback: true}

// createdAt returns the creation time of a test key version in Unix seconds.
func createdAt(version int) int64 { return 1_715_803_200 + int64(version)*86_400 }

// newMetadata returns valid metadata for versions 1 through latest.
func newMetadata(latest int) registry.Metadata {
	md := registry.Metadata{Latest: latest, CreatedAtUnix: map[int]int64{}, MinDecryption: 1, MinEncryption: 0, MinAvailable: 0}
	for v := 1; v <= latest; v++ {
		md.CreatedAtUnix[v] = createdAt(v)
	}
	return md
}

// editMetadata returns a modified copy of md.
func editMetadata(md registry.Metadata, change func(*registry.Metadata)) registry.Metadata {
	md.CreatedAtUnix = maps.Clone(md.CreatedAtUnix)
	change(&md)
	return md
}

// withoutVersions returns a copy of md that omits the given versions.
func withoutVersions(md registry.Metadata, versions ...int) registry.Metadata {
	return editMetadata(md, func(md *registry.Metadata) {
		for _, v := range versions {
			delete(md.CreatedAtUnix, v)
		}
	})
}

// snapshot returns a valid snapshot.
func snapshot(version int, state registry.State) registry.Snapshot {
	s := registry.Snapshot{
		TransitVersion:       version,
		VersionCreatedAtUnix: createdAt(version),
		KeyID:                scope.KeyID(version, createdAt(version)),
		State:                state,
		AADMode:              "aad.required",
		CreatedAtUnix:        startTime,
	}
	if state == registry.Active {
		s.ObservedAtUnix, s.PromotedAtUnix = startTime, startTime
	}
	return s
}

// pendingSnapshot returns a pending snapshot, which is stable if it has at least three
// observations.
func pendingSnapshot(version, observations int) registry.Snapshot {
	s := snapshot(version, registry.Pending)
	s.StableObservations = observations
	if observations > 0 {
		s.ObservedAtUnix = startTime + 100
	}
	if observations >= 3 {
		s.StableAtUnix = startTime + 200
	}
	return s
}

// editSnapshot returns a modified copy of s.
func editSnapshot(s registry.Snapshot, change func(*registry.Snapshot)) registry.Snapshot {
	change(&s)
	return s
}

// documentBody renders a document without its hash. It is independent of the production encoder, so
// that tests detect format changes.
func documentBody(generation uint64, previous string, snapshots ...registry.Snapshot) string {
	quote := func(s string) string {
		b, err := json.Marshal(s)
		if err != nil {
			panic(err)
		}
		return string(b)
	}
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line(`{`)
	line(`  "schema": "keyregistry.baokms/v1",`)
	line(`  "fingerprint": %s,`, quote(fingerprint))
	line(`  "generation": %d,`, generation)
	line(`  "previousHash": %s,`, quote(previous))
	line(`  "scope": {`)
	line(`    "providerName": %s,`, quote(scope.ProviderName))
	line(`    "clusterId": %s,`, quote(scope.ClusterID))
	line(`    "openbaoInstanceId": %s,`, quote(scope.OpenBaoInstanceID))
	line(`    "openbaoNamespace": %s,`, quote(scope.OpenBaoNamespace))
	line(`    "transitMountId": %s,`, quote(scope.TransitMountID))
	line(`    "keyLineageId": %s`, quote(scope.KeyLineageID))
	line(`  },`)
	line(`  "snapshots": [`)
	for i, s := range snapshots {
		line(`    {`)
		line(`      "transitVersion": %d,`, s.TransitVersion)
		line(`      "transitVersionCreatedAtUnix": %d,`, s.VersionCreatedAtUnix)
		line(`      "kubernetesKeyId": %s,`, quote(s.KeyID))
		line(`      "state": %s,`, quote(string(s.State)))
		line(`      "aadMode": %s,`, quote(string(s.AADMode)))
		line(`      "createdAtUnix": %d,`, s.CreatedAtUnix)
		line(`      "stableObservations": %d,`, s.StableObservations)
		line(`      "observedAtUnix": %d,`, s.ObservedAtUnix)
		line(`      "stableAtUnix": %d,`, s.StableAtUnix)
		line(`      "promotedAtUnix": %d`, s.PromotedAtUnix)
		if i < len(snapshots)-1 {
			line(`    },`)
		} else {
			line(`    }`)
		}
	}
	line(`  ]`)
	line(`}`)
	return b.String()
}

// addHash appends the correct hash field to any JSON document.
func addHash(t testing.TB, doc string) []byte {
	t.Helper()
	var compact bytes.Buffer
	if err := json.Compact(&compact, []byte(doc)); err != nil {
		t.Fatalf("document is not valid JSON: %v\n%s", err, doc)
	}
	sum := sha256.Sum256(compact.Bytes())
	body, ok := strings.CutSuffix(doc, "\n}\n")
	if !ok {
		t.Fatalf("document does not end with a closing brace:\n%s", doc)
	}
	return []byte(body + ",\n  \"hash\": \"sha256:" + hex.EncodeToString(sum[:]) + "\"\n}\n")
}

// previousHash is an arbitrary well-formed hash.
var previousHash = "sha256:" + strings.Repeat("0a", 32)

// newRegistry returns a generation 7 registry that contains the given snapshots.
func newRegistry(t testing.TB, snapshots ...registry.Snapshot) *registry.Registry {
	t.Helper()
	r, err := registry.Decode(addHash(t, documentBody(7, previousHash, snapshots...)))
	if err != nil {
		t.Fatalf("failed to decode the test document: %v", err)
	}
	return r
}

// transitionFunc is the signature of Registry.Observe.
type transitionFunc = func(registry.Metadata, registry.Rules, int64) (*registry.Registry, registry.Change, error)

// discoverUnknown returns a transition that calls Discover with a key_id that matches no version.
func discoverUnknown(r *registry.Registry) transitionFunc {
	return func(md registry.Metadata, rules registry.Rules, now int64) (*registry.Registry, registry.Change, error) {
		return r.Discover(md, rules, now, "foreign")
	}
}

func snapshotsOf(r *registry.Registry) []registry.Snapshot {
	var out []registry.Snapshot
	for _, e := range r.Entries() {
		out = append(out, e.Snapshot)
	}
	return out
}

// wantSnapshots compares all fields of the registry's snapshots.
func wantSnapshots(t testing.TB, r *registry.Registry, want ...registry.Snapshot) {
	t.Helper()
	if got := snapshotsOf(r); !slices.Equal(got, want) {
		t.Errorf("snapshots are\n%s\nwant\n%s", formatSnapshots(got), formatSnapshots(want))
	}
}

func formatSnapshots(snapshots []registry.Snapshot) string {
	lines := make([]string, len(snapshots))
	for i, s := range snapshots {
		lines[i] = fmt.Sprintf("  %+v", s)
	}
	return strings.Join(lines, "\n")
}

// wantSuccessor asserts that after directly follows before in the hash chain.
func wantSuccessor(t testing.TB, before, after *registry.Registry) {
	t.Helper()
	if after.Generation() != before.Generation()+1 || after.PreviousHash() != before.Hash() ||
		!after.IsSuccessorOf(before.Generation(), before.Hash()) {
		t.Errorf("generation %d after %s does not follow generation %d with hash %s",
			after.Generation(), after.PreviousHash(), before.Generation(), before.Hash())
	}
	if after.Scope() != scope || after.Fingerprint() != fingerprint {
		t.Errorf("the successor belongs to scope %+v and fingerprint %s", after.Scope(), after.Fingerprint())
	}
}

// goldenErrors collects the error message of each case in a table test.
type goldenErrors struct{ strings.Builder }

// newGoldenErrors returns a collector that is compared with testdata/errors/<test name>.golden
// when the test ends. The comparison is omitted if -run selects individual subtests.
func newGoldenErrors(t *testing.T) *goldenErrors {
	g := new(goldenErrors)
	t.Cleanup(func() {
		if !t.Failed() && !strings.Contains(flag.Lookup("test.run").Value.String(), "/") {
			goldentest.Check(t, filepath.Join("testdata", "errors", t.Name()+".golden"), g.String())
		}
	})
	return g
}

func (g *goldenErrors) record(t *testing.T, err error) {
	fmt.Fprintf(g, "%s: %v\n", filepath.Base(t.Name()), err)
}
