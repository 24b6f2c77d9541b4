package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/transit"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

func validKey() transit.Key {
	return transit.Key{Type: transit.KeyType, Latest: 1, SupportsEncryption: true, SupportsDecryption: true}
}

// These cases include settings and combinations that a real server cannot produce.
func TestCheckProfile(t *testing.T) {
	var golden strings.Builder
	for _, c := range []struct {
		name   string
		change func(*transit.Key)
		want   expectation
	}{
		{"valid", func(*transit.Key) {}, passing},
		{"soft-deleted", func(k *transit.Key) { k.SoftDeleted = true }, wantFail("profile_invalid", "soft_deleted")},
		{"unknown type", func(k *transit.Key) { k.Type = testSecret }, wantFail("profile_invalid", "aes256-gcm96")},
		{"automatic rotation", func(k *transit.Key) { k.AutoRotatePeriod = 24 * time.Hour }, passing},
		{"deletable", func(k *transit.Key) { k.DeletionAllowed = true }, wantWarn("key_safeguard_disabled", "deletion_allowed")},
		{"same remedy", func(k *transit.Key) { k.ConvergentEncryption, k.Derived = true, true }, wantFail("profile_invalid")},
		{"different remedies", func(k *transit.Key) {
			k.Exportable, k.AllowPlaintextBackup, k.SoftDeleted, k.AutoRotatePeriod = true, true, true, 90*time.Minute
		}, wantFail("profile_invalid")},
	} {
		k := validKey()
		c.change(&k)
		e := newStateEnv(t)
		e.key = &k
		got := checkProfile(t.Context(), e)
		c.want.assert(t, c.name, got)
		// Keep the wording of package transit out of the golden file.
		for _, v := range k.CheckProfile() {
			got.NextStep = strings.ReplaceAll(got.NextStep, v.Fix, "<remedy for "+v.Field+">")
			if v.Field == "type" {
				got.Message = strings.ReplaceAll(got.Message, v.Got, "<placeholder>")
			}
		}
		fmt.Fprintf(&golden, "# %s\nmessage: %q\nnext: %q\n", c.name, got.Message, got.NextStep)
	}
	goldentest.Check(t, "testdata/transit-profile.txt", golden.String())
}

func TestCheckProfileWithAllowExportableKey(t *testing.T) {
	e, k := newStateEnv(t), validKey()
	e.key, e.config.Migration.AllowExportableKey = &k, true
	wantWarn("exportable_key_allowed").assert(t, "valid key", checkProfile(t.Context(), e))
	k.Exportable, k.AllowPlaintextBackup = true, true
	wantWarn("exportable_key_allowed").assert(t, "exportable key", checkProfile(t.Context(), e))
	k.DeletionAllowed = true
	wantWarn("key_safeguard_disabled", "deletion_allowed").assert(t, "deletable key", checkProfile(t.Context(), e))
	k.SoftDeleted = true
	wantFail("profile_invalid", "soft_deleted").assert(t, "soft-deleted key", checkProfile(t.Context(), e))
}

// newStateEnv returns a checkEnv with a temporary state directory. For each suffix, it creates an
// empty file at state.path plus that suffix.
func newStateEnv(t *testing.T, suffixes ...string) *checkEnv {
	t.Helper()
	e := newJWTEnv()
	e.config.State.Path = filepath.Join(t.TempDir(), "registry.json")
	for _, suffix := range suffixes {
		if err := os.WriteFile(e.config.State.Path+suffix, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return e
}

// If the key may have encrypted data, no remedy may suggest a new key, lineage or state path.
func TestRemediesProtectEncryptedData(t *testing.T) {
	const createKey = "create the key before the first start"
	errNoKey := fault.New(fault.KeyMissing, "read", "key not found", createKey)
	errNoMount := fault.New(fault.KeyMissing, "read", "mount not found", "correct transit.mountPath")
	errNoMount.Err = openbao.ErrNoMount
	exportable, wrongType, softDeleted := validKey(), validKey(), validKey()
	exportable.Exportable, wrongType.Type, softDeleted.SoftDeleted = true, "ed25519", true
	profileCheck := func(k transit.Key) func(*checkEnv) report.Check {
		return func(e *checkEnv) report.Check {
			e.key = &k
			return checkProfile(t.Context(), e)
		}
	}
	var golden strings.Builder
	for _, c := range []struct {
		name          string
		run           func(*checkEnv) report.Check
		reason        string
		initialRemedy string // expected on a node without state
		safeWithData  bool   // whether initialRemedy also applies to a node with state
	}{
		{"exportable", profileCheck(exportable), "profile_invalid", exportable.CheckProfile()[0].Fix, false},
		{"wrong type", profileCheck(wrongType), "profile_invalid", wrongType.CheckProfile()[0].Fix, false},
		{"soft-deleted", profileCheck(softDeleted), "profile_invalid", softDeleted.CheckProfile()[0].Fix, true},
		{"missing key", func(e *checkEnv) report.Check { return e.diagnoseKeyReadError(errNoKey) },
			"transit_key_missing", createKey, false},
		{"missing mount", func(e *checkEnv) report.Check { return e.diagnoseKeyReadError(errNoMount) },
			"transit_key_missing", "enable", false},
	} {
		wantFail(c.reason, c.initialRemedy).assert(t, c.name+" without state", c.run(newStateEnv(t)))
		for _, suffix := range []string{"", ".checkpoint"} {
			name := c.name + " with registry.json" + suffix
			got := c.run(newStateEnv(t, suffix))
			wantFail(c.reason).assert(t, name, got)
			if found := strings.Contains(got.NextStep, c.initialRemedy); found != c.safeWithData {
				t.Errorf("%s: next step %q contains %q = %v, want %v", name, got.NextStep, c.initialRemedy, found, c.safeWithData)
			}
			if !c.safeWithData {
				fmt.Fprintf(&golden, "# %s\n%s\n", name, got.NextStep)
			}
		}
	}
	goldentest.Check(t, "testdata/remedies-with-state.txt", golden.String())
}

// The checkEnv has no backend, so any request would panic.
func TestDeniedOperationsAreNotAttempted(t *testing.T) {
	for op, check := range map[policy.Operation]check{policy.ReadMetadata: {run: checkKey}, policy.ReadUpsert: {run: checkUpsert}} {
		f := check.run(t.Context(), &checkEnv{deniedOps: []policy.Operation{op}})
		if f.Result != report.Skip || len(f.SkippedBecause) != 1 || f.SkippedBecause[0] != authPolicy {
			t.Errorf("without permission to %s: got %+v, want it blocked by auth.policy", op, f)
		}
	}
}
