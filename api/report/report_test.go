package report

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/testutil/goldentest"
)

const (
	hash1     = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
	hash2     = "BBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBA"
	hash3     = "-_CCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCCs"
	stateHash = "sha256:00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"
	nextHash  = "sha256:ff112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"
)

// passingChecks returns a passing result for every check.
func passingChecks() []Check {
	bases := []Basis{BasisMetadata, BasisMetadata, BasisMetadata, BasisDeep, BasisState,
		BasisState, BasisMetadata, BasisMemory, BasisMemory, BasisMemory}
	var checks []Check
	for i, id := range CheckIDs {
		checks = append(checks, Check{ID: id, Result: Pass, Basis: bases[i]})
	}
	return checks
}

// healthyReport describes a ready node after one rotation and retirement.
func healthyReport() *NodeReport {
	return &NodeReport{
		OpenBaoClusterIDHash: hash3,

		APIVersion:  APIVersion,
		Kind:        KindNodeReport,
		GeneratedAt: "2026-11-30T06:15:00Z",
		Provider:    Provider{Name: "openbao-kms-workload-a", Version: "v1.2.3", Fingerprint: "cfg1." + hash1},
		Readiness:   Readiness{Ready: true, Reasons: []string{}},
		ActiveKey:   &Key{hash2, 2},
		Rotation:    Rotation{State: RotationActive},
		Registry:    &Registry{Generation: 7, StateHash: stateHash, Checkpoint: CheckpointConfirmed},
		Snapshots:   []Snapshot{{Key{hash1, 1}, SnapshotRemoved}, {Key{hash2, 2}, SnapshotActive}},
		Preflight:   Preflight{Confidence: ConfidenceLimited, Result: Pass, Checks: passingChecks(), CannotKnow: Limitations},
		Observations: Observations{
			Metadata: MetadataObservation{ProbedAt: "2026-11-30T06:14:48Z", ValidatedAt: "2026-11-30T06:14:48Z",
				Seen: &KeyMetadata{At: "2026-11-30T06:14:48Z", LatestVersion: 2, MinDecryptionVersion: 2}},
			DeepProbe: DeepObservation{ProbedAt: "2026-11-30T06:11:00Z", KeyIDHash: hash2},
			State:     StateObservation{ConfirmedAt: "2026-11-30T06:14:48Z"},
		},
	}
}

// rotatingReport describes a node with a stable pending version and a failing registry save.
func rotatingReport() *NodeReport {
	r := healthyReport()
	r.Readiness.PersistenceDegraded = true
	r.Registry.Checkpoint = CheckpointOutstanding
	r.Registry.Origin, r.Registry.AdoptedVersions = OriginAdopted, []int{1, 2}
	r.Rotation = Rotation{RotationPending, &Pending{Key: Key{hash3, 3}, Observations: 3, Required: 3,
		Stable: true, EstimatedPromotion: "2026-11-30T06:16:30Z"}}
	r.Snapshots = append(r.Snapshots, Snapshot{Key{hash3, 3}, SnapshotPending})
	r.Observations.Metadata.Seen.LatestVersion = 3
	r.Preflight.Result = Warn
	for _, i := range []int{4, 5} {
		r.Preflight.Checks[i].Result = Warn
		r.Preflight.Checks[i].Reason = "state_save_failed"
		r.Preflight.Checks[i].Message = "a save is outstanding"
		r.Preflight.Checks[i].NextStep = "repair the storage"
	}
	return r
}

// startingReport describes a node that has no registry because OpenBao is sealed.
func startingReport() *NodeReport {
	r := healthyReport()
	r.Readiness = Readiness{Reasons: []string{"metadata_read_failed", "starting"}, MetadataErrorClass: "openbao_sealed"}
	r.ActiveKey, r.Registry, r.Snapshots = nil, nil, []Snapshot{}
	r.Rotation = Rotation{State: RotationUnknown}
	r.Observations = Observations{Metadata: MetadataObservation{ProbedAt: "2026-11-30T06:14:59Z"}}
	for i := range r.Preflight.Checks {
		r.Preflight.Checks[i].Result = Unknown
		r.Preflight.Checks[i].Reason = "metadata_read_failed"
		r.Preflight.Checks[i].Message = "not checked"
		r.Preflight.Checks[i].NextStep = "see transit.key"
	}
	r.Preflight.Checks[0].Result = Fail
	r.Preflight.Result = Fail
	return r
}

func samplePlan() *RetirementPlan {
	return &RetirementPlan{APIVersion, KindRetirementPlan, 3, []int{1, 2}, hash3, stateHash, 12, nextHash}
}

func emptyPlan() *RetirementPlan {
	return &RetirementPlan{APIVersion, KindRetirementPlan, 2, []int{}, hash3, stateHash, 1, stateHash}
}

func sampleProblem() *Problem {
	return &Problem{APIVersion, KindProblem, "rotation_pending", "Transit version 3 is pending <not \"active\">", "wait"}
}

// checkGolden compares d with its golden file and verifies that both the compact and the indented
// encodings decode to d.
func checkGolden[D Document](t *testing.T, name string, d *D) {
	t.Helper()
	doc, err := Encode(d)
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Count(doc, []byte("\n")) != 1 || !bytes.HasSuffix(doc, []byte("}\n")) {
		t.Errorf("%s: encoded as %q, want one line", name, doc)
	}
	var indented bytes.Buffer
	if err := json.Indent(&indented, doc, "", "  "); err != nil {
		t.Fatal(err)
	}
	goldentest.Check(t, "testdata/"+name+".json", indented.String())
	for _, encoding := range [][]byte{doc, indented.Bytes()} {
		got, err := Decode[D](encoding)
		if err != nil {
			t.Errorf("decoding %s: %v", name, err)
		} else if !reflect.DeepEqual(got, d) {
			t.Errorf("%s decoded as\n%+v\nwant\n%+v", name, got, d)
		}
	}
}

func TestEncodeMatchesGoldenFiles(t *testing.T) {
	checkGolden(t, "node-healthy", healthyReport())
	checkGolden(t, "node-rotating", rotatingReport())
	checkGolden(t, "node-starting", startingReport())
	checkGolden(t, "plan", samplePlan())
	checkGolden(t, "plan-nothing-to-do", emptyPlan())
	checkGolden(t, "problem", sampleProblem())
}

func TestWorstResult(t *testing.T) {
	for _, c := range []struct {
		results []Result
		want    Result
	}{
		{nil, Unknown},
		{[]Result{Pass, Pass}, Pass},
		{[]Result{Skip, Pass}, Pass},
		{[]Result{Pass, Warn, Pass}, Warn},
		{[]Result{Warn, Skip}, Warn},
		{[]Result{Skip, Unknown, Skip}, Unknown},
		{[]Result{Warn, Unknown, Pass}, Unknown},
		{[]Result{Fail, Unknown, Warn}, Fail},
		{[]Result{Unknown, Fail}, Fail},
	} {
		var checks []Check
		for _, r := range c.results {
			checks = append(checks, Check{Result: r})
		}
		if got := WorstResult(checks); got != c.want {
			t.Errorf("%v: %s, want %s", c.results, got, c.want)
		}
	}
}

func TestTimeUsesCanonicalFormat(t *testing.T) {
	timestamp := time.Date(2026, 11, 30, 7, 15, 0, 999_999_999, time.FixedZone("UTC+1", 3600))
	if got := NewTime(timestamp); got != "2026-11-30T06:15:00Z" {
		t.Errorf("NewTime() = %s, want 2026-11-30T06:15:00Z", got)
	}
	if got := NewTime(time.Time{}); got != "" {
		t.Errorf("NewTime(zero) = %q, want empty", got)
	}
	if got, ok := Time("2026-11-30T06:15:00Z").Time(); !ok || !got.Equal(timestamp.Truncate(time.Second)) {
		t.Errorf("Time() = %v, %v, want the truncated timestamp and true", got, ok)
	}
	for _, bad := range []Time{"", "2026-11-30", "2026-11-30T06:15:00+00:00", "2026-11-30T07:15:00+01:00",
		"2026-11-30T06:15:00.5Z", "2026-11-30t06:15:00z",
		"2026-13-30T06:15:00Z", "2026-02-30T06:15:00Z", "2026-11-30T24:15:00Z", " 2026-11-30T06:15:00Z",
		"2026-11-30T06:15:00Z ", "0001-01-01T00:00:00Z", "12026-11-30T06:15:00Z"} {
		if got, ok := bad.Time(); ok {
			t.Errorf("invalid timestamp %q parsed as %v", bad, got)
		}
	}
}

// Consumers generate schemas from these types, so only strings, numbers, booleans, slices and
// structs are allowed.
func TestTypesSupportSchemaGeneration(t *testing.T) {
	var walk func(at string, typ reflect.Type)
	walk = func(at string, typ reflect.Type) {
		switch typ.Kind() {
		case reflect.Pointer, reflect.Slice:
			walk(at, typ.Elem())
		case reflect.Struct:
			for i := range typ.NumField() {
				f := typ.Field(i)
				tag := f.Tag.Get("json")
				if f.Anonymous {
					if tag != ",inline" { // required by controller-gen, but not by encoding/json
						t.Errorf("%s embeds %s without an inline tag", at, f.Name)
					}
				} else if name, _, _ := strings.Cut(tag, ","); name == "" || name[0] < 'a' ||
					name[0] > 'z' || strings.ContainsAny(name, "_-") {
					t.Errorf("%s.%s has JSON name %q, want camelCase", at, f.Name, name)
				}
				walk(at+"."+f.Name, f.Type)
			}
		case reflect.String, reflect.Bool, reflect.Int, reflect.Uint64:
		default:
			t.Errorf("%s has unsupported type %s", at, typ)
		}
	}
	for _, d := range []any{NodeReport{}, RetirementPlan{}, Problem{}} {
		walk(reflect.TypeOf(d).Name(), reflect.TypeOf(d))
	}
}
