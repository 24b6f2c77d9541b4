package watch

import (
	"testing"
	"testing/synctest"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/status"
)

func TestEvidenceWithOtherIdentity(t *testing.T) {
	declared, undeclared, namespaced := testScope, testScope, testScope
	declared.ClusterID, undeclared.ClusterID, namespaced.OpenBaoNamespace = "typo", "unknown", "typo"
	created := newFakeTransit().key.CreatedAtUnix[1]
	for _, c := range []struct {
		name    string
		scope   identity.Scope
		version int
		created int64
		want    []status.Reason
	}{
		{"declared identity", declared, 1, created, nil},
		{"another namespace", namespaced, 1, created, nil},
		{"undeclared identity", undeclared, 1, created, []status.Reason{status.IdentityDrift}},
		{"own version replaced", testScope, 1, created - 1, []status.Reason{status.IdentityDrift}},
		{"own version lost", testScope, 2, created, []status.Reason{status.VersionRollback}},
		{"declared identity's version replaced", declared, 1, created - 1, []status.Reason{status.IdentityDrift}},
		{"declared identity's version lost", declared, 2, created, []status.Reason{status.VersionRollback}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNode(t, newFakeTransit(), statePath(t))
				n.watcher.opts.OtherScope = declared
				n.start()
				defer n.stop()
				binding, err := c.scope.Bind(c.version, c.created)
				if err != nil {
					t.Fatal(err)
				}
				if err := n.watcher.Discover(t.Context(), binding.KeyID(), binding.Annotations("v1")); err != nil {
					t.Fatal(err)
				}
				if c.want == nil {
					n.wantHealthy(1)
				} else {
					n.wantReasons(c.want...)
				}
			})
		})
	}
}

func TestAllowExportableKeyKeepsOtherChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		b.key.Exportable, b.key.AllowPlaintextBackup = true, true
		n := newNode(t, b, statePath(t))
		n.watcher.opts.AllowExportableKey = true
		n.start()
		defer n.stop()
		n.waitProbes(1)
		n.wantHealthy(1)
		b.update(func(b *fakeTransit) { b.key.SoftDeleted = true })
		n.waitProbes(1)
		n.wantReasons(status.ProfileInvalid)
	})
}
