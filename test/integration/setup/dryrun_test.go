package setup

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup/provision"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// printCommands returns the script of a dry run without a token.
func (c *cluster) printCommands(changes ...change) string {
	c.t.Helper()
	return c.mustInit(append(changes, dryRun, withoutToken)...).OpenBao.Script
}

// runCommands runs a script with the real CLI as the other team, and hands over the credentials of the
// given nodes.
func (c *cluster) runCommands(script string, nodes ...string) error {
	c.t.Helper()
	team := *c.node
	team.Dir = testenv.Dir(c.t)
	if err := team.TryBaoScript(c.t, "unset BAO_CACERT VAULT_CACERT\n"+script); err != nil {
		return err
	}
	for _, node := range nodes {
		switch c.options.AuthMethod {
		case config.MethodAppRole:
			c.writeFile("private/nodes/"+node+"/secret-id", kmstest.ReadFile(c.t, filepath.Join(team.Dir, "secret-id-"+node)))
		case config.MethodJWT:
			jwt, err := team.OpenBao.MintJWT(nil)
			must.Succeed(c.t, err)
			c.writeFile("private/nodes/"+node+"/jwt", jwt)
		}
	}
	return nil
}

func (c *cluster) assertCommandsFail(script, want string) {
	c.t.Helper()
	before := c.readObjects()
	if err := c.runCommands(script); err == nil || !strings.Contains(err.Error(), want) || c.readObjects() != before {
		c.t.Errorf("the commands returned %v, want %q and no change", err, want)
	}
}

func TestInitForgetsTypoInDryRun(t *testing.T) {
	t.Parallel()
	c := newCluster(t, config.MethodCert)
	c.printCommands(addNodes("cp-1", "typo"), bind("192.0.2.1"))
	c.mustInit(addNodes("cp-1", "cp-2"), bind(loopback))
	if role := fmt.Sprint(c.read(c.rolePath())); strings.Contains(role, "typo") || strings.Contains(role, "192.0.2.1") {
		t.Errorf("the role admits an entry of the dry run: %s", role)
	}
	c.assertWorks("cp-2")
}

func TestOldCommandsDoNotReplaceDeletedKey(t *testing.T) {
	t.Parallel()
	c := newCluster(t, config.MethodCert)
	script := c.printCommands()
	must.Succeed(t, c.runCommands(script))
	c.write(c.keyPath()+"/config", map[string]any{"deletion_allowed": true})
	c.delete(c.keyPath())
	c.assertCommandsFail(script, "restore OpenBao")
}

func TestInitFinishesWithNodeCredential(t *testing.T) {
	forEachMethod(t, func(t *testing.T, c *cluster) {
		c.options.Nodes, c.options.BoundCIDRs = []string{"cp-1", "cp-2"}, []string{loopback}
		c.assertRefused(provision.CodeLoginFailed, withoutToken)
		empty, script := c.readObjects(), c.printCommands()
		if c.readObjects() != empty || c.has("cp-1.tar") || c.has("private/nodes") || c.printCommands() != script {
			t.Fatal("a dry run must change nothing in OpenBao, write no credential and print the same commands again")
		}
		c.assertRefused(provision.CodeLoginFailed, withoutToken)
		must.Succeed(t, c.runCommands(script))
		must.Succeed(t, c.runCommands(script, "cp-1", "cp-2"))
		if r := c.mustInit(withoutToken); !hasSnapshotStep(r) {
			t.Errorf("next steps = %+v, want the snapshot first", r.Next)
		}
		c.assertWorks("cp-1")
		if r := c.mustInit(dryRun); len(r.OpenBao.Changes) > 0 {
			t.Errorf("the commands differ from what init does: %+v", r.OpenBao.Changes)
		}

		// Commands that were printed before another change must keep that change.
		c.options.Nodes, c.options.BoundCIDRs = nil, nil
		removed, files := c.unpack("cp-2"), c.readFiles()
		flags := []change{addNodes("cp-3"), bind("127.0.0.3"), remove("cp-2")}
		script = c.printCommands(flags...)
		if !maps.Equal(c.readFiles(), files) {
			t.Error("a dry run changed an established directory")
		}
		if c.options.AuthMethod != config.MethodJWT {
			c.assertRefused(provision.CodeNotRemoved, withoutToken, remove("cp-2"))
		}
		c.mustInit(addNodes("cp-4"), bind("127.0.0.4"))
		must.Succeed(t, c.runCommands(script, "cp-3"))
		c.mustInit(append(flags, withoutToken)...)
		if !c.canLogIn(c.unpack("cp-3"), "127.0.0.3") || !c.canLogIn(c.unpack("cp-4"), "127.0.0.4") || c.canLogIn(c.unpack("cp-1"), "127.0.0.5") {
			t.Error("the commands must add to the role and keep its binding")
		}
		if c.options.AuthMethod != config.MethodJWT && c.canLogIn(removed, loopback) {
			t.Error("the removed node can log in")
		}
	})
}

func TestInitCommandsRepeatRefusals(t *testing.T) {
	t.Parallel()
	c := newCluster(t, config.MethodJWT)
	second := c.inNewDirectory()
	stale := second.printCommands()
	c.mustInit()
	second.assertCommandsFail(stale, "did not create it")
	must.Succeed(t, second.runCommands("", "control-plane"))
	second.assertRefused(provision.CodeKeyExists, withoutToken) // the JWT is valid for the first cluster's role
	second.assertRefused(provision.CodeKeyExists)

	c.assertCommandsFail(c.printCommands(bind(loopback)), "admits every address")
	pinned := c.printCommands()
	c.deleteKey()
	c.assertCommandsFail(pinned, "has no key")
	c.write(c.keyPath(), nil)
	c.assertCommandsFail(pinned, "is not the pinned key")

	c = newCluster(t, config.MethodCert)
	c.mustInit()
	c.assertCommandsFail(c.inNewDirectory().printCommands(useExistingKey), "another directory's client CA")
}

func TestInitAcceptsPastedPinIfWorkstationCannotLogIn(t *testing.T) {
	t.Parallel()
	c := newCluster(t, config.MethodCert)
	must.Succeed(t, c.runCommands(c.printCommands(bind("127.0.0.2"))))
	if message := c.assertRefused(provision.CodeLoginFailed, withoutToken); !strings.Contains(message, "doctor") {
		t.Errorf("the error has no remedy: %s", message)
	}
	created := time.Unix(int64(c.read(c.keyPath())["keys"].(map[string]any)["1"].(float64)), 0).UTC().Format(time.RFC3339)
	c.editFile("config.yaml", "\ntransit:\n", fmt.Sprintf("\ntransit:\n  mountAccessor: %s\n  pinnedVersion:\n    number: 1\n    createdAt: %q\n",
		c.read("sys/mounts/" + c.options.TransitMount)["accessor"], created))
	if r := c.mustInit(withoutToken); len(r.Warnings) == 0 || !c.canLogIn(c.unpack("control-plane"), "127.0.0.2") {
		t.Errorf("want a working bundle and a warning, got %q", r.Warnings)
	}
}
