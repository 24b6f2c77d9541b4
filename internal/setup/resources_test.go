package setup

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/goldentest"
	"github.com/baokms/baokms/internal/testutil/must"
)

const aescbcProvider = "{aescbc: {keys: [{name: a, secret: " + localKey + "}]}}"

func adding(dir string, resources ...string) Options {
	o := rerunOptions(dir)
	o.Resources, o.ExplicitFlags = resources, []string{"resources"}
	return o
}

func removing(dir string, entries ...string) Options {
	o := rerunOptions(dir)
	o.Remove = entries
	return o
}

// initResources completes a first run, and returns its directory.
func initResources(t *testing.T, resources ...string) string {
	t.Helper()
	o := minimalOptions(t)
	o.Resources = resources
	runInit(t, o)
	return o.Dir
}

func writeSource(t *testing.T, rules string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "in-use.yaml")
	writeFile(t, path, encryptionHeader+rules)
	return path
}

// describeStages returns the providers of a resource in the three files, separated by slashes.
func describeStages(b *bundle.Bundle, resource string) string {
	var stages []string
	for _, file := range []string{bundle.PrepareFile, bundle.EncryptFile, bundle.FinalFile} {
		var names []string
		for _, p := range must.Value(encryptionconfig.Parse(b.File(file).Content)).ProvidersFor(encryptionconfig.ParseResource(resource)) {
			names = append(names, cmp.Or(strings.Replace(p.Name, "workload-a", "kms", 1), string(p.Type)))
		}
		stages = append(stages, cmp.Or(strings.Join(names, ","), "identity"))
	}
	return strings.Join(stages, " / ")
}

func stagedFromPlaintext(name string) string {
	return "identity," + name + " / " + name + ",identity / " + name
}
func inAllStages(name string) string { return name + " / " + name + " / " + name }

// assertStages compares describeStages for each resource, and requires that a run without flags changes
// nothing.
func assertStages(t *testing.T, dir string, want map[string]string) {
	t.Helper()
	for resource, stages := range want {
		if got := describeStages(readBundle(t, dir, anyNode), resource); got != stages {
			t.Errorf("%s has the providers %s, want %s", resource, got, stages)
		}
	}
	before := readTree(t, dir)
	runInit(t, rerunOptions(dir))
	if !maps.Equal(readTree(t, dir), before) {
		t.Error("a run without flags changed the directory")
	}
}

// assertRejected requires one problem, which it compares with the golden file, and an unchanged directory.
func assertRejected(t *testing.T, name string, o Options) {
	t.Helper()
	before := readTree(t, o.Dir)
	_, err := initWithoutOpenBao(o)
	if e, ok := errors.AsType[*FlagError](err); !ok || len(e.Problems) != 1 || !maps.Equal(readTree(t, o.Dir), before) {
		t.Errorf("%s: got %v, want one problem and an unchanged directory", name, err)
		return
	}
	goldentest.CheckEntry(t, name, err.Error())
}

func editSettings(t *testing.T, dir, pattern, replacement string) {
	t.Helper()
	path := filepath.Join(dir, settingsFile)
	writeFile(t, path, regexp.MustCompile(pattern).ReplaceAllString(readFile(t, path), replacement))
}

func TestMisspelledResourceIsRejected(t *testing.T) {
	o := minimalOptions(t)
	o.Resources = []string{"secrets", "configmap"}
	if fix := requireFlagProblems(t, o)["resources"].Fix; !strings.Contains(fix, "configmaps") {
		t.Errorf("the remedy %q lacks the spelling", fix)
	}
	o = minimalOptions(t)
	o.MigrateFrom = writeSource(t, "- {resources: [secret], providers: ["+aescbcProvider+"]}")
	if fix := requireFlagProblems(t, o)["migrate-from"].Fix; !strings.Contains(fix, "secrets") {
		t.Errorf("the remedy %q lacks the spelling", fix)
	}
	o.MigrateFrom = writeSource(t, "- {resources: [secrets, podsecuritypolicies.policy], providers: ["+aescbcProvider+"]}")
	runInit(t, o)
}

func TestAddedResourceGetsItsOwnGroup(t *testing.T) {
	dir := initResources(t, "secrets")
	r := runInit(t, adding(dir, "configmaps"))
	assertStages(t, dir, map[string]string{"secrets": inAllStages("kms"), "configmaps": stagedFromPlaintext("kms-2")})
	b := readBundle(t, dir, anyNode)
	if !slices.Equal(b.Resources, []string{"secrets", "configmaps"}) || !strings.Contains(r.Next[0].Text, "configmaps") ||
		!strings.Contains(readFile(t, filepath.Join(dir, planFile)), "configmaps") {
		t.Errorf("the bundle's resources %q, the next step %q or the plan lack configmaps", b.Resources, r.Next[0].Text)
	}
	goldentest.Check(t, "testdata/resources/init.yaml", readFile(t, filepath.Join(dir, settingsFile)))
	goldentest.Check(t, "testdata/resources/"+bundle.PrepareFile, string(b.File(bundle.PrepareFile).Content))

	// Naming a resource again neither stages nor moves it.
	runInit(t, adding(dir, "secrets", "*.apps"))
	runInit(t, adding(dir, "deployments.apps"))
	assertStages(t, dir, map[string]string{
		"secrets": inAllStages("kms"), "configmaps": inAllStages("kms-2"), "deployments.apps": stagedFromPlaintext("kms-3"),
	})

	editSettings(t, dir, `staged-resources:\n.*\n`, "")
	runInit(t, rerunOptions(dir))
	assertStages(t, dir, map[string]string{"secrets": stagedFromPlaintext("kms"), "configmaps": stagedFromPlaintext("kms-2")})
}

func TestRemovedResourceKeepsItsName(t *testing.T) {
	dir := initResources(t, "secrets", "configmaps")
	runInit(t, adding(dir, "pods"))
	runInit(t, removing(dir, "configmaps"))
	assertStages(t, dir, map[string]string{
		"secrets": inAllStages("kms"), "configmaps": "identity,kms / kms,identity / identity", "pods": inAllStages("kms-2"),
	})
	if r := runInit(t, removing(dir, "configmaps")); len(r.Warnings) != 1 {
		t.Errorf("a repeated removal has the warnings %q, want one", r.Warnings)
	}
	runInit(t, removing(dir, "pods"))
	runInit(t, adding(dir, "configmaps", "services"))
	assertStages(t, dir, map[string]string{
		"secrets": inAllStages("kms"), "configmaps": stagedFromPlaintext("kms"), "pods": inAllStages("identity"),
		"services": stagedFromPlaintext("kms-3"),
	})
	runInit(t, adding(dir, "*.*"))
	assertStages(t, dir, map[string]string{"pods": stagedFromPlaintext("kms-2"), "nodes": stagedFromPlaintext("kms-4")})
}

func TestNodeTakesPrecedenceOverResourceInRemove(t *testing.T) {
	o := minimalOptions(t, anyNode, "pods")
	o.Resources = []string{"secrets", "pods"}
	runInit(t, o)
	runInit(t, removing(o.Dir, "pods"))
	if _, hasBundle := readTree(t, o.Dir)["pods.tar"]; hasBundle {
		t.Error("the node was not removed")
	}
	assertStages(t, o.Dir, map[string]string{"pods": stagedFromPlaintext("kms")})
}

func TestUnsafeResourceChangesAreRejected(t *testing.T) {
	dir := initResources(t, "secrets", "*.apps")
	runInit(t, adding(dir, "configmaps"))
	both := adding(dir, "pods")
	both.Remove = []string{"configmaps"}
	assertRejected(t, "addition and removal", both)
	both.Remove = []string{"pods"}
	assertRejected(t, "one resource in both flags", both)
	assertRejected(t, "last resource", removing(dir, "secrets", "*.apps", "configmaps"))
	assertRejected(t, "under a wildcard", removing(dir, "deployments.apps"))
	assertRejected(t, "wildcard in a shared group", removing(dir, "*.apps"))

	editSettings(t, dir, `staged-resources:\n`, "$0  - pods\n")
	assertRejected(t, "unknown staged resource", rerunOptions(dir))
	editSettings(t, dir, `  - (pods|secrets)\n`, "")
	assertRejected(t, "deleted from the settings", rerunOptions(dir))
	editSettings(t, dir, `workload-a-2`, "workload-a")
	assertRejected(t, "repeated provider name", rerunOptions(dir))
}

func TestDirectoryWithoutGroupsKeepsItsNames(t *testing.T) {
	dir := initResources(t, "secrets", "pods")
	editSettings(t, dir, `(?s)  groups:.*`, "    resources: secrets,configmap\n")
	editSettings(t, dir, `- pods`, "- configmap")
	assertRejected(t, "misspelled", rerunOptions(dir))
	o := adding(dir, "configmaps")
	o.Remove = []string{"configmap"}
	runInit(t, o)
	assertStages(t, dir, map[string]string{"secrets": inAllStages("kms"), "configmaps": stagedFromPlaintext("kms-2")})
}

// After any sequence of changes, the files are valid, a resource is encrypted only under its first name,
// and only a change of that resource makes it plaintext.
func TestResourcesNeverChangeTheirName(t *testing.T) {
	observed := []string{"secrets", "configmaps", "pods", "deployments.apps", "statefulsets.apps", "jobs.batch"}
	names := rapid.SliceOfN(rapid.SampledFrom([]string{"secrets", "configmaps", "deployments.apps", "*.", "*.apps", "*.*"}), 1, 2)
	rapid.Check(t, func(r *rapid.T) {
		o := exampleOptions()
		firstNames, current := map[string]string{}, map[string]string{}
		for range 8 {
			next, entries := o, names.Draw(r, "names")
			isRemoval := rapid.Bool().Draw(r, "remove")
			if next.Resources = slices.Concat(o.saved.groups.listEncrypted(), entries); isRemoval {
				next.Resources, next.removedResources = withoutResources(next.Resources, entries...), entries
			}
			c, err := newCluster(next)
			if err != nil {
				continue
			}
			o.saved.groups, o.StagedResources = c.encrypted.groups, c.StagedResources
			if !o.saved.groups.isValid() {
				r.Fatalf("the groups %v cannot be read again", o.saved.groups)
			}
			b, isChange := must.Value(c.buildBundle(anyNode, nil)), len(c.encrypted.added)+len(c.encrypted.removed) > 0
			for _, resource := range observed {
				stages := describeStages(b, resource)
				name := stages[strings.LastIndex(stages, " ")+1:]
				isNamed := slices.ContainsFunc(entries, func(entry string) bool { return matches(entry, resource) })
				if name != "identity" {
					firstNames[resource] = cmp.Or(firstNames[resource], name)
				}
				if name != "identity" && name != firstNames[resource] || isNamed && !isRemoval && name == "identity" ||
					!isNamed && name != cmp.Or(current[resource], "identity") || isChange && name == current[resource] && stages != inAllStages(name) {
					r.Fatalf("%s has the providers %s after %s, and first had %s", resource, stages, current[resource], firstNames[resource])
				}
				current[resource] = name
			}
		}
	})
}

func TestMigrationAddsResources(t *testing.T) {
	const exemptEvents = "- {resources: [events], providers: [identity: {}]}\n"
	for name, c := range map[string]struct {
		rules     string
		resources []string
		want      map[string]string
	}{
		"identity only": {
			"- {resources: [secrets], providers: [identity: {}]}", []string{"configmaps"},
			map[string]string{"secrets": stagedFromPlaintext("kms"), "configmaps": stagedFromPlaintext("kms-2")},
		},
		"identity first": {
			"- {resources: [secrets], providers: [identity: {}, " + aescbcProvider + "]}", []string{"secrets"},
			map[string]string{"secrets": "identity,aescbc,kms / kms,identity,aescbc / kms"},
		},
		"no Secrets": {
			"- {resources: [configmaps], providers: [" + aescbcProvider + "]}", []string{"secrets"},
			map[string]string{"configmaps": "aescbc,kms / kms,aescbc / kms", "secrets": stagedFromPlaintext("kms-2")},
		},
		"exemption stays": {
			exemptEvents + "- {resources: [secrets], providers: [" + aescbcProvider + "]}", []string{"*.*"},
			map[string]string{"events": inAllStages("identity"), "secrets": "aescbc,kms / kms,aescbc / kms", "pods": stagedFromPlaintext("kms-2")},
		},
		"exemption ends": {
			exemptEvents + "- {resources: ['*.*'], providers: [" + aescbcProvider + "]}", []string{"events", "pods"},
			map[string]string{"events": stagedFromPlaintext("kms-2"), "pods": "aescbc,kms / kms,aescbc / kms"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := minimalOptions(t)
			o.MigrateFrom, o.Resources = writeSource(t, c.rules), c.resources
			runInit(t, o)
			assertStages(t, o.Dir, c.want)
		})
	}
}

// The installer asks for --migrate-from if the first run lacked it.
func TestMigrationSourceCanFollowTheFirstRun(t *testing.T) {
	o := rerunOptions(initResources(t, "secrets"))
	o.MigrateFrom = writeSource(t, "- {resources: [pods], providers: ["+aescbcProvider+"]}\n"+
		"- {resources: [configmaps, secrets], providers: ["+aescbcProvider+"]}")
	runInit(t, o)
	const first = "aescbc,kms / kms,aescbc / kms"
	assertStages(t, o.Dir, map[string]string{"secrets": first, "configmaps": first, "pods": "aescbc,kms-2 / kms-2,aescbc / kms-2"})

	plain := rerunOptions(initResources(t, "configmaps"))
	plain.MigrateFrom = writeSource(t, "- {resources: [secrets], providers: [identity: {}]}")
	runInit(t, plain)
	assertStages(t, plain.Dir, map[string]string{"configmaps": stagedFromPlaintext("kms"), "secrets": stagedFromPlaintext("kms-2")})

	o.Dir = initResources(t, "secrets", "pods")
	runInit(t, o)
	assertStages(t, o.Dir, map[string]string{"secrets": first, "pods": first})

	o.Dir = initResources(t, "*.")
	assertRejected(t, "a wildcard covers two rules", o)
	editSettings(t, o.Dir, `(?s)  groups:.*`, "")
	runInit(t, o)
}

// The first stage would write the resource with the old key, which the final file lacks.
func TestRemovalRequiresDroppingOldKeys(t *testing.T) {
	o := minimalOptions(t)
	o.MigrateFrom = writeSource(t, "- {resources: [secrets, configmaps], providers: ["+aescbcProvider+"]}")
	runInit(t, o)
	assertRejected(t, "with old keys", removing(o.Dir, "configmaps"))
	runInit(t, removing(o.Dir, "configmaps", "migrate-from"))
	assertStages(t, o.Dir, map[string]string{"secrets": inAllStages("kms"), "configmaps": "identity,kms / kms,identity / identity"})
}

func TestDroppingOldKeysKeepsTheFinalFile(t *testing.T) {
	local := exampleOptions()
	local.MigrateFrom, local.Resources = "testdata/migrate/in-use.yaml", []string{"pods"}
	for name, o := range map[string]Options{
		"local keys": local, "Talos": onTalos(exampleOptions()), "key migration": forNextKey(t, exampleOptions(), config.Instance(2)),
	} {
		t.Run(name, func(t *testing.T) {
			o.Dir = t.TempDir()
			runInit(t, o)
			before := readBundle(t, o.Dir, anyNode)
			if f := before.File(bundle.MigrateFromFile); f == nil || bundle.Checksum(f.Content) != before.MigrateFromSHA256 {
				t.Fatalf("%s is missing or has another checksum", bundle.MigrateFromFile)
			}
			for _, again := range []Options{removing(o.Dir, "migrate-from"), removing(o.Dir, "migrate-from"), rerunOptions(o.Dir)} {
				runInit(t, again)
				after := readBundle(t, o.Dir, anyNode)
				if after.MigrateFromSHA256 != "" || after.File(bundle.MigrateFromFile) != nil || after.Instance != before.Instance {
					t.Errorf("the bundle still has the file, or has the instance %d instead of %d", after.Instance, before.Instance)
				}
				for _, f := range before.Files {
					isKept := f.Role != bundle.RoleRecovery && f.Name != bundle.PrepareFile && f.Name != bundle.EncryptFile
					if isKept && !bytes.Equal(after.File(f.Name).Content, f.Content) {
						t.Errorf("%s has changed", f.Name)
					}
				}
			}
			for name, content := range readTree(t, o.Dir) {
				if name == migrateFromFile || strings.Contains(content, "MDEyMzQ1") {
					t.Errorf("%s still has the old keys", name)
				}
			}

			// Restoring an old backup needs the keys again.
			again := rerunOptions(o.Dir)
			again.MigrateFrom = o.MigrateFrom
			runInit(t, again)
			if !bytes.Equal(must.Value(readBundle(t, o.Dir, anyNode).Marshal()), must.Value(before.Marshal())) {
				t.Error("passing the file again does not restore the bundle")
			}
		})
	}
}

func TestOldKeysAreDroppedOnlyOnRequest(t *testing.T) {
	o := minimalOptions(t)
	o.MigrateFrom = "testdata/migrate/in-use.yaml"
	runInit(t, o)
	o.Remove = []string{"migrate-from"}
	assertRejected(t, "both flags", o)
	cleared := rerunOptions(o.Dir)
	cleared.ExplicitFlags = []string{"migrate-from"}
	assertRejected(t, "empty flag", cleared)

	must.Succeed(t, os.Remove(filepath.Join(o.Dir, migrateFromFile)))
	runInit(t, removing(o.Dir, "migrate-from"))
}
