package setup

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup"
	"github.com/baokms/baokms/internal/setup/provision"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/testenv"
)

func withoutDir(o *setup.Options) { o.Dir = "" }

func migrateFrom(c *cluster) change {
	return func(o *setup.Options) {
		o.MigrateFrom = filepath.Join(c.unpack("cp-1").Dir, "encryption-config-final.yaml")
	}
}

// startKeyMigration returns a cluster's first two directories, which have their default names in a new
// working directory. The calling test cannot be parallel.
func startKeyMigration(t *testing.T) (old, next *cluster) {
	t.Helper()
	old, next = newCluster(t, config.MethodCert), newCluster(t, config.MethodCert)
	t.Chdir(testenv.Dir(t))
	old.options.Dir, next.options.Dir = "workload-a", "workload-a-key2"
	nodes := addNodes("cp-1", "cp-2", "cp-3")
	old.mustInit(withoutDir, nodes)
	next.options.ProviderName = "next"
	next.mustInit(withoutDir, nodes, migrateFrom(old))
	return old, next
}

func hasWarning(r *output.Report, text string) bool {
	return r != nil && slices.ContainsFunc(r.Warnings, func(w string) bool { return strings.Contains(w, text) })
}

func advisesInstaller(r *output.Report) bool {
	return slices.ContainsFunc(r.Next, func(s output.Step) bool { return strings.Contains(strings.Join(s.Commands, "\n"), "baokms install") })
}

func TestSupersededDirectoryIsNotTheDefault(t *testing.T) {
	old, next := startKeyMigration(t)
	assertRefused := func(stage string) {
		t.Helper()
		for name, command := range map[string]change{"renewal": addNodes(), "removal": remove("cp-3"), "dry run": dryRun} {
			files, objects := old.readFiles(), old.readObjects()
			_, err := old.init(withoutDir, command)
			if _, ok := errors.AsType[*setup.FlagError](err); !ok || !strings.Contains(err.Error(), "--dir workload-a-key2") {
				t.Errorf("%s, %s: Init() = %v, want a refusal that names the new directory", stage, name, err)
			}
			if !maps.Equal(old.readFiles(), files) || old.readObjects() != objects {
				t.Errorf("%s, %s: the run changed the old directory or OpenBao", stage, name)
			}
		}
	}
	assertRefused("during the migration")
	old.delete(old.rolePath())
	assertRefused("without the old role")

	// The restore of an older backup needs the old role again.
	if r := old.mustInit(); !hasWarning(r, "workload-a-key2") || advisesInstaller(r) {
		t.Errorf("the report for the old directory has the warnings %q and the steps %q", r.Warnings, r.Next)
	}
	old.assertWorks("cp-1")

	old.write(old.keyPath()+"/config", map[string]any{"deletion_allowed": true})
	old.delete(old.keyPath())
	assertRefused("without the old key")
	if r, err := old.init(); !provision.HasCode(err, provision.CodeKeyMissing) || !hasWarning(r, "workload-a-key2") {
		t.Errorf("Init() = %+v, %v, want the missing key and a warning that names the new directory", r, err)
	}
	must.Succeed(t, os.RemoveAll(old.options.Dir))
	assertRefused("without the old directory")

	if r := next.mustInit(remove("cp-3")); len(r.Warnings) > 0 {
		t.Errorf("the only directory has the warnings %q", r.Warnings)
	}
	must.Succeed(t, os.Rename(next.options.Dir, old.options.Dir))
	next.mustInit(withoutDir)
}

func TestRemovalNamesTheOtherKeysDirectory(t *testing.T) {
	old, next := startKeyMigration(t)
	for node, order := range map[string][2]*cluster{"cp-2": {old, next}, "cp-3": {next, old}} {
		first, second := order[0], order[1]
		inFirst, inSecond := first.unpack(node), second.unpack(node)
		if r := first.mustInit(remove(node)); !hasWarning(r, "--dir "+second.options.Dir+" to remove "+node) {
			t.Errorf("the removal from %s has the warnings %q, want one about the other role", first.options.Dir, r.Warnings)
		}
		second.mustInit(remove(node))
		if first.canLogIn(inFirst, loopback) || second.canLogIn(inSecond, loopback) {
			t.Errorf("%s can still log in", node)
		}
	}
	for _, command := range []change{addNodes("cp-4"), remove(provision.OtherCAs)} {
		if r := next.mustInit(command); hasWarning(r, "--dir") {
			t.Errorf("a change that concerns only the new directory has the warnings %q", r.Warnings)
		}
	}
}

func TestDirectoryIsTheDefaultAfterAbandonedMigration(t *testing.T) {
	old, next := startKeyMigration(t)
	assertDefault := func() {
		t.Helper()
		if r := old.mustInit(withoutDir); len(r.Warnings) > 0 || !advisesInstaller(r) {
			t.Errorf("the report has the warnings %q and the steps %q", r.Warnings, r.Next)
		}
	}
	must.Succeed(t, os.Rename(next.options.Dir, filepath.Join(testenv.Dir(t), "abandoned")))
	assertDefault()

	// Neither the settings for another attempt nor another cluster's migration supersede the directory.
	next.writeFile("init.yaml", "cert-days: 365\n")
	assertDefault()
	next.options.Name, next.options.Dir, next.options.TransitKey, next.options.ProviderName = "workload-b", "workload-b-key2", "other", "other"
	next.mustInit(migrateFrom(old))
	assertDefault()
}
