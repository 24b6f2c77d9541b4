package retire

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/store"
	"github.com/baokms/baokms/internal/testutil/must"
)

var rules = registry.Rules{StableObservations: 1, RejectRollback: true}

// fixture is a node with a stopped provider: a configuration, state files and simulated key
// metadata.
type fixture struct {
	t      testing.TB
	opts   doctor.Options
	config *config.Config
	md     registry.Metadata
	open   func(path string) (stateStore, error)
	// inspections counts the calls to inspectNode.
	inspections int
}

const configTemplate = `configVersion: v1alpha1
server:
  socketPath: %[1]s/kms.sock
  socketGroup: "%[2]d"
openbao:
  address: https://bao.example:8200
  caCertFile: %[1]s/ca.pem
  tlsServerName: bao.example
  instanceId: bao-a
auth:
  method: jwt
  jwt:
    mountPath: auth/jwt
    role: kms
    jwtFile: %[1]s/jwt
transit:
  mountPath: transit-kms
  keyName: workload-a
  keyIdScope:
    providerName: openbao-kms
    clusterId: cluster-a
    transitMountId: mount-a
    keyLineageId: lineage-a
state:
  path: %[1]s/state/registry.json
rotation:
  requireStableObservationCount: 1
`

func newFixture(t testing.TB) *fixture {
	t.Helper()
	dir := t.TempDir()
	path := filepath.Join(dir, "config.yaml")
	if err := os.WriteFile(path, fmt.Appendf(nil, configTemplate, dir, os.Getgid()), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(dir, "state"), 0o700); err != nil {
		t.Fatal(err)
	}
	f := &fixture{t: t, opts: doctor.Options{ConfigPath: path, Getenv: func(string) string { return "" }}, open: openStore}
	var err error
	if f.config, err = config.Load(path); err != nil {
		t.Fatal(err)
	}
	return f
}

// newMetadata returns key metadata with the given latest version and min_decryption_version.
func newMetadata(latest, minDecryption int) registry.Metadata {
	md := registry.Metadata{Latest: latest, CreatedAtUnix: map[int]int64{}, MinDecryption: minDecryption}
	for v := max(1, minDecryption); v <= latest; v++ {
		md.CreatedAtUnix[v] = 1_700_000_000 + int64(v)
	}
	return md
}

// rotateTo promotes each version up to latest in turn, then writes and returns the resulting
// registry.
func (f *fixture) rotateTo(latest int) *registry.Registry {
	f.t.Helper()
	r, err := registry.Bootstrap(f.config.Scope(), f.config.Fingerprint(), newMetadata(1, 0), rules, 1_750_000_000)
	must.Succeed(f.t, err)
	for v := 2; v <= latest; v++ {
		r, _, err = r.Observe(newMetadata(v, 0), rules, 1_750_000_000)
		must.Succeed(f.t, err)
		r, _, err = r.Promote(newMetadata(v, 0), rules, true, 1_750_000_000)
		must.Succeed(f.t, err)
	}
	f.md = newMetadata(latest, 0)
	f.writeState(r)
	return r
}

// writeState writes the state file and checkpoint as a completed save of r would.
func (f *fixture) writeState(r *registry.Registry) {
	f.t.Helper()
	checkpoint := fmt.Sprintf("{\n  \"schema\": \"keyregistry.baokms/checkpoint/v1\",\n  \"generation\": %d,\n  \"hash\": %q\n}\n",
		r.Generation(), r.Hash())
	for path, content := range map[string][]byte{f.config.State.Path: r.Encode(), f.config.State.Path + ".checkpoint": []byte(checkpoint)} {
		must.Succeed(f.t, os.WriteFile(path, content, 0o600))
	}
}

// savedRegistry returns the registry on disk. It fails the test if a save is incomplete.
func (f *fixture) savedRegistry() *registry.Registry {
	f.t.Helper()
	inspection, err := store.Inspect(f.config.State.Path)
	must.Succeed(f.t, err)
	if inspection.Interrupted {
		f.t.Fatal("the state files contain an incomplete save")
	}
	return inspection.Registry
}

// readStateDir returns the content of each file in the state directory, except the lock file.
func (f *fixture) readStateDir() map[string]string {
	f.t.Helper()
	dir := filepath.Dir(f.config.State.Path)
	names, err := os.ReadDir(dir)
	must.Succeed(f.t, err)
	all := map[string]string{}
	for _, n := range names {
		if strings.HasSuffix(n.Name(), ".lock") {
			continue
		}
		b, err := os.ReadFile(filepath.Join(dir, n.Name()))
		must.Succeed(f.t, err)
		all[n.Name()] = string(b)
	}
	return all
}

func (f *fixture) assertStateUnchanged(before map[string]string) {
	f.t.Helper()
	if after := f.readStateDir(); !maps.Equal(before, after) {
		f.t.Errorf("the files were changed:\n%v\nbefore\n%v", after, before)
	}
}

// inspectNode replaces doctor.InspectNode. It returns the registry on disk and the fixture's
// metadata, with no failed checks.
func (f *fixture) inspectNode(context.Context, doctor.Options) *doctor.Node {
	f.inspections++
	inspection, err := store.Inspect(f.config.State.Path)
	if err != nil {
		f.t.Fatal(err)
	}
	return &doctor.Node{Registry: inspection.Registry, Metadata: f.md, Rules: rules}
}

// reviewState approves any plan that is based on r.
func reviewState(r *registry.Registry) ReviewedPlan { return ReviewedPlan{StateHash: r.Hash()} }

// reviewTransition approves only the plan that changes r into next.
func reviewTransition(r, next *registry.Registry) ReviewedPlan {
	return ReviewedPlan{StateHash: r.Hash(), NextStateHash: next.Hash()}
}

func (f *fixture) newRetireJob(before int, reviewed ReviewedPlan) job {
	return job{Request: Request{BeforeVersion: before}, reviewed: reviewed, open: f.open, inspectNode: f.inspectNode}
}

func (f *fixture) newRestoreJob(versions []int, reviewed ReviewedPlan) job {
	return job{Request: Request{Versions: versions}, reviewed: reviewed, open: f.open, inspectNode: f.inspectNode}
}

func (f *fixture) run(j job) (*output.Report, error) { return j.run(f.t.Context(), f.opts) }

// mustRun runs j and verifies the checks in its report. Each expected check is an ID followed by
// "pass" or a reason code, such as "plan.reviewed plan_stale".
func (f *fixture) mustRun(j job, checks ...string) *output.Report {
	f.t.Helper()
	r, err := f.run(j)
	must.Succeed(f.t, err)
	var got []string
	for _, c := range r.Checks {
		outcome := string(c.Result)
		if c.Result != report.Pass {
			outcome = c.Reason
			if c.Reason == "" || c.Message == "" || c.NextStep == "" {
				f.t.Errorf("check %+v lacks a reason, message or next step", c)
			}
		}
		got = append(got, c.ID+" "+outcome)
		if strings.Contains(c.Message+c.NextStep, "/") {
			f.t.Errorf("check %s contains a path: %s; %s", c.ID, c.Message, c.NextStep)
		}
	}
	if strings.Join(got, ", ") != strings.Join(checks, ", ") {
		f.t.Fatalf("got checks %q, want %q\n%+v", got, checks, r.Checks)
	}
	return r
}
