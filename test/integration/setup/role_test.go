package setup

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup/provision"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/setuptest"
)

func TestInitAddsAddressWithoutLockingOutOthers(t *testing.T) {
	forEachMethod(t, func(t *testing.T, c *cluster) {
		c.mustInit(addNodes("cp-1"), bind(loopback))
		first := c.unpack("cp-1")
		// The directory does not know this address.
		known := []string{"127.0.0.1/32", "127.0.0.3/32"}
		c.write(c.rolePath(), map[string]any{"role_type": "jwt", "token_bound_cidrs": known, "secret_id_bound_cidrs": known})
		c.mustInit(addNodes("cp-2"), bind("127.0.0.2"))
		second := c.unpack("cp-2")
		if !c.canLogIn(first, loopback) || !c.canLogIn(second, "127.0.0.2") || !c.canLogIn(first, "127.0.0.3") {
			t.Fatal("adding an address locked out another")
		}
		status, _ := postFrom(t, first, "127.0.0.4", c.options.TransitMount+"/encrypt/"+c.options.TransitKey, loginFrom(t, first, loopback),
			map[string]string{"plaintext": "c2VlZA=="})
		if c.canLogIn(first, "127.0.0.4") || status != http.StatusForbidden {
			t.Errorf("the credential or its token (status %d) works from an unlisted address", status)
		}

		c.mustInit(remove("127.0.0.2/32", "127.0.0.3"))
		c.mustInit()
		if !c.canLogIn(first, loopback) || c.canLogIn(second, "127.0.0.2") || c.canLogIn(first, "127.0.0.3") {
			t.Error("only the first address may log in after the others were removed")
		}
		c.assertRefused(provision.CodeNotRemoved, remove(loopback))
		c.assertRefused(provision.CodeNotRemoved, remove(loopback), bind("127.0.0.0/24"))
	})
}

func TestInitBindsUnboundRoleOnlyOnRequest(t *testing.T) {
	forEachMethod(t, func(t *testing.T, c *cluster) {
		c.mustInit()
		n := c.unpack("control-plane")
		c.assertRefused(provision.CodeLockout, bind("127.0.0.2"))
		c.mustInit(bind("127.0.0.2"), remove(provision.AnyAddress))
		if c.canLogIn(n, loopback) || !c.canLogIn(n, "127.0.0.2") {
			t.Error("only the bound address may log in")
		}
		// This follows the advice for removing the last address.
		c.assertRefused(provision.CodeNotRemoved, remove("127.0.0.2"))
		c.mustInit(remove("127.0.0.2"), bind(provision.AnyAddress))
		c.mustInit()
		assertUnbound := func() {
			t.Helper()
			// Any entry would exclude one address family.
			if bound, _ := c.read(c.rolePath())["token_bound_cidrs"].([]any); len(bound) > 0 || !c.canLogIn(n, loopback) {
				t.Errorf("the role is still bound to %v", bound)
			}
		}
		assertUnbound()

		c.mustInit(bind("127.0.0.2"), remove(provision.AnyAddress))
		must.Succeed(t, c.runCommands(c.printCommands(bind(provision.AnyAddress))))
		assertUnbound()
		if message := c.assertRefused(provision.CodeLockout); !strings.Contains(message, "127.0.0.2") {
			t.Errorf("the error does not name the saved address: %s", message)
		}
		c.mustInit(bind(provision.AnyAddress))
		c.mustInit()
	})
}

func TestInitRemovesNodeOnlyOnRequest(t *testing.T) {
	t.Parallel()
	for _, method := range []string{config.MethodCert, config.MethodAppRole} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, method)
			c.mustInit(addNodes("cp-1", "cp-2", "cp-3"))
			first, second, third := c.unpack("cp-1"), c.unpack("cp-2"), c.unpack("cp-3")
			c.editFile("init.yaml", "- cp-3", "")
			must.Succeed(t, os.RemoveAll(c.path("private/nodes/cp-3")))
			c.mustInit(addNodes("cp-4"))
			if !c.canLogIn(third, loopback) {
				t.Fatal("a node that the directory does not list was revoked")
			}
			c.mustInit(remove("cp-2", "cp-3"))
			c.mustInit()
			if !c.canLogIn(first, loopback) || c.canLogIn(second, loopback) || c.canLogIn(third, loopback) {
				t.Error("the removed nodes, and only those, must be revoked")
			}
			for name := range c.readFiles() {
				if strings.Contains(name, "cp-2") {
					t.Errorf("%s remains", name)
				}
			}
			if r := c.mustInit(remove("typo")); len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], "typo") {
				t.Errorf("warnings = %q, want one about the unknown node", r.Warnings)
			}
			if _, err := c.init(remove("cp-1", "cp-4")); err == nil || !c.canLogIn(first, loopback) {
				t.Errorf("removing all nodes returned %v", err)
			}
		})
	}
}

func TestInitKeepsTunedRole(t *testing.T) {
	forEachMethod(t, func(t *testing.T, c *cluster) {
		c.mustInit(bind(loopback))
		c.write(c.rolePath(), map[string]any{
			"role_type": "jwt", "token_ttl": 600, "token_policies": []string{"extra", c.options.TransitMount + "/" + c.options.TransitKey},
			"bound_claims_type": "glob", "bound_claims": map[string]any{"sub": "*"}, "display_name": "tuned", "secret_id_ttl": 86400,
		})
		describe := func() string {
			role := c.read(c.rolePath())
			delete(role, "token_bound_cidrs")
			delete(role, "secret_id_bound_cidrs")
			return fmt.Sprint(role)
		}
		before := describe()
		c.mustInit(bind("127.0.0.2"))
		c.node.RunBaoScript(t, c.mustInit(dryRun, withoutToken, bind("127.0.0.3")).OpenBao.Script)
		if after := describe(); after != before {
			t.Errorf("the role changed from\n%s\nto\n%s", before, after)
		}
	})
}

func TestInitReplacesClientCA(t *testing.T) {
	t.Parallel()
	c := newCluster(t, config.MethodCert)
	c.mustInit(addNodes("cp-1"))
	exposed, exposedCA := c.unpack("cp-1"), kmstest.ReadFile(t, c.path("client-ca.pem"))
	must.Succeed(t, os.RemoveAll(c.path("private")))
	must.Succeed(t, os.Remove(c.path("client-ca.pem")))
	c.assertRefused(provision.CodeForeignRole)
	c.assertRefused(provision.CodeForeignRole, remove(provision.OtherCAs))

	c.editFile("config.yaml", ` name: "`, ` name: "new-`)
	r := c.mustInit()
	if !c.canLogIn(exposed, loopback) {
		t.Error("replacing the CA locked out a node that has the previous bundle")
	}
	renewed := c.unpack("cp-1")
	renewed.InstallFiles(t)
	renewed.Report = r
	renewed.AssertDoctorPasses(t, setuptest.SkippedBeforeStart)

	// Return to the first role, with both CAs, as a rebuilt directory has it.
	c.editFile("config.yaml", ` name: "new-`, ` name: "`)
	c.write(c.rolePath(), map[string]any{"certificate": exposedCA + kmstest.ReadFile(t, c.path("client-ca.pem"))})
	c.mustInit()
	if !c.canLogIn(exposed, loopback) || !c.canLogIn(c.unpack("cp-1"), loopback) {
		t.Fatal("the role must trust both CAs")
	}
	c.mustInit(remove(provision.OtherCAs))
	if c.canLogIn(exposed, loopback) || !c.canLogIn(c.unpack("cp-1"), loopback) {
		t.Error("the role must trust only the directory's CA")
	}
}

func TestInitReplacesUnknownSecretID(t *testing.T) {
	t.Parallel()
	c := newCluster(t, config.MethodAppRole)
	c.mustInit()
	c.write(c.rolePath()+"/secret-id/destroy", map[string]any{"secret_id": c.readFiles()["private/nodes/control-plane/secret-id"]})
	c.mustInit()
	c.assertWorks("control-plane")
}

func TestInitRejectsMountOfAnotherType(t *testing.T) {
	t.Parallel()
	c := newCluster(t, config.MethodCert)
	c.write("sys/"+c.options.AuthMount, map[string]any{"type": "userpass"})
	c.assertRefused(provision.CodeMountType)
	c = newCluster(t, config.MethodCert)
	c.write("sys/mounts/"+c.options.TransitMount, map[string]any{"type": "kv"})
	c.assertRefused(provision.CodeMountType)
}

func TestInitRepairsRoleAfterRestore(t *testing.T) {
	t.Parallel()
	c := newCluster(t, config.MethodCert)
	c.mustInit(addNodes("cp-1"))
	exposed, role := c.unpack("cp-1"), c.read(c.rolePath())
	replaceCA := func() {
		saved := c.saveFile("cp-1.tar")
		must.Succeed(t, os.RemoveAll(c.path("private")))
		c.mustInit(recoverFrom(saved))
		c.mustInit(remove(provision.OtherCAs))
	}
	replaceCA()
	next := c.mustInit(addNodes("cp-2")).Next
	if last := next[len(next)-1]; !strings.Contains(last.Text, "snapshot") {
		t.Errorf("the last step after a change to the role is %q, want a snapshot", last.Text)
	}

	c.write(c.rolePath(), map[string]any{"certificate": role["certificate"], "allowed_common_names": role["allowed_common_names"]})
	if c.canLogIn(c.unpack("cp-1"), loopback) {
		t.Fatal("the earlier role admits the new CA")
	}
	if message := c.assertRefused(provision.CodeForeignRole, addNodes("cp-1")); !strings.Contains(message, "replace the client CA again") {
		t.Fatalf("the error has no remedy for a restore: %s", message)
	}
	replaceCA()
	c.mustInit(addNodes("cp-2"))
	if !c.canLogIn(c.unpack("cp-1"), loopback) || !c.canLogIn(c.unpack("cp-2"), loopback) || c.canLogIn(exposed, loopback) {
		t.Error("the role must admit both nodes, and only with the newest CA")
	}
}
