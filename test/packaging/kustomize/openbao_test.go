package kustomize

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
	"github.com/baokms/baokms/test/packaging/internal/clustertest"
)

const (
	openbaoNamespace = "baokms-openbao"
	openbaoCRD       = "openbaoclusters.kms.baokms.io"
	openbaoBase      = root + "/config/openbao-base"
	openbaoSample    = root + "/config/samples/openbaocluster.yaml"
	asController     = "--as=system:serviceaccount:baokms-openbao:bao-kms-openbao"
)

// openbaoFixture is a cluster with the OpenBaoCluster manifests and the sample cluster.
type openbaoFixture struct {
	*clustertest.Cluster
	kubectl *framework.Kubectl
}

func TestOpenBaoInstallation(t *testing.T) {
	c := clustertest.Start(t)
	f := openbaoFixture{c, testenv.Kubectl(t, c.APIServer, framework.User{Namespace: openbaoNamespace})}
	applyConfig(t, c, "openbao-base")
	applyConfig(t, c, "openbao")
	f.expectAllowed(t, "apply", "-f", openbaoSample)
	t.Run("authors need the permissions that a spec uses", f.testAuthorPermissions)
	t.Run("the controller changes only its volumes' reclaim policy", f.testVolumePolicy)
	t.Run("the controller cannot edit a cluster", f.testControllerPolicy)
	t.Run("a key outside the spec protects a cluster", f.testListedKeyProtection)
	t.Run("uninstalling keeps the clusters", f.testUninstall)
	t.Run("the guide removes the remaining objects", f.testBaseRemoval)
}

// expectAllowed retries a kubectl command, because new RBAC rules take effect asynchronously.
func (f openbaoFixture) expectAllowed(t *testing.T, args ...string) {
	t.Helper()
	poll.UntilSuccess(t, "kubectl "+strings.Join(args, " "), func() error {
		_, err := f.kubectl.Run(t.Context(), args...)
		return err
	})
}

// expectDenied waits until an admission policy denies a dry run with a message that contains detail.
func (f openbaoFixture) expectDenied(t *testing.T, detail string, args ...string) {
	t.Helper()
	poll.UntilSuccess(t, "the denial of kubectl "+strings.Join(args, " "), func() error {
		_, err := f.kubectl.Run(t.Context(), append(args, "--dry-run=server")...)
		if _, message, _ := strings.Cut(fmt.Sprint(err), "denied request: "); !strings.Contains(message, detail) {
			return fmt.Errorf("got %v, want a denial that contains %q", err, detail)
		}
		return nil
	})
}

// createAuthor returns the --as flag of a user who can write OpenBaoClusters and has the given
// "VERB RESOURCE" permissions.
func (f openbaoFixture) createAuthor(t *testing.T, user string, permissions []string) string {
	t.Helper()
	rules := `{apiGroups: [kms.baokms.io], resources: [openbaoclusters], verbs: ["*"]}`
	for _, permission := range permissions {
		verb, resource, _ := strings.Cut(permission, " ")
		rules += fmt.Sprintf(`, {apiGroups: ["", networking.k8s.io], resources: [%s], verbs: [%s]}`, resource, verb)
	}
	f.create(t, fmt.Sprintf("apiVersion: rbac.authorization.k8s.io/v1\nkind: Role\nmetadata: {name: %s}\nrules: [%s]", user, rules))
	f.expectAllowed(t, "create", "rolebinding", user, "--role="+user, "--user="+user)
	return "--as=" + user
}

func (f openbaoFixture) create(t *testing.T, manifest string) {
	t.Helper()
	if _, err := f.kubectl.RunWithInput(t.Context(), manifest, "create", "--validate=false", "-f", "-"); err != nil {
		t.Fatal(err)
	}
}

func patchArgs(user, object, patch string) []string {
	return []string{user, "patch", object, "--type=merge", "--dry-run=server", "--patch=" + patch}
}

func (f openbaoFixture) testAuthorPermissions(t *testing.T) {
	required := []string{
		"get secrets", "create pods", "patch serviceaccounts", "create services", "create networkpolicies", "delete persistentvolumeclaims",
	}
	for i, missing := range required {
		author := f.createAuthor(t, fmt.Sprint("author-", i), slices.Delete(slices.Clone(required), i, i+1))
		f.expectDenied(t, missing, author, "create", "--validate=false", "-f", openbaoSample)
	}
	tenant, admin := f.createAuthor(t, "tenant", nil), f.createAuthor(t, "administrator", required)
	for _, spec := range []string{
		`seal: {secretName: other-ca}`,
		`init: {requests: [{name: a, path: kv/a, data: {key: {eval_source: file, path: /openbao/seal/2026}}}]}`,
		`image: attacker/openbao`,
		`pods: {volumes: [{name: a, persistentVolumeClaim: {claimName: data-other-0}}]}`,
		`serviceAccount: {annotations: {eks.amazonaws.com/role-arn: other}}`,
		`paused: true`, // The policy has no list of fields that a new field could be missing from.
	} {
		f.expectDenied(t, "its author needs", patchArgs(tenant, "bao/bao", "spec: {"+spec+"}")...)
		f.expectAllowed(t, patchArgs(admin, "bao/bao", "spec: {"+spec+"}")...)
	}
	f.expectAllowed(t, tenant, "annotate", "bao/bao", "kms.baokms.io/snapshot=now")
}

func (f openbaoFixture) testVolumePolicy(t *testing.T) {
	for _, volume := range []struct{ name, claim, phase string }{
		{"data", "{namespace: baokms-openbao, name: data-bao-0}", "Bound"},
		{"backups", "{namespace: baokms-openbao, name: bao-snapshots}", "Bound"},
		{"released", "{namespace: baokms-openbao, name: data-bao-1}", "Released"},
		{"foreign", "{namespace: payroll, name: data-bao-0}", "Bound"},
		{"unclaimed", "null", "Available"},
	} {
		f.create(t, fmt.Sprintf(`apiVersion: v1
kind: PersistentVolume
metadata: {name: %s}
spec: {claimRef: %s, accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /data}}`, volume.name, volume.claim))
		f.expectAllowed(t, "patch", "pv", volume.name, "--subresource=status", "--patch=status: {phase: "+volume.phase+"}")
	}
	const (
		rebind    = "spec: {claimRef: {namespace: baokms-openbao, name: stolen}}"
		setDelete = "spec: {persistentVolumeReclaimPolicy: Delete}"
	)
	for _, test := range []struct{ volume, patch, detail string }{
		{"foreign", rebind, "that it manages"},
		{"foreign", setDelete, "that it manages"},
		{"unclaimed", rebind, "that it manages"},
		{"data", rebind, "only the reclaim policy"},
		{"data", "spec: {claimRef: null}", "only the reclaim policy"},
		{"data", "spec: {mountOptions: [suid]}", "only the reclaim policy"},
		{"data", "metadata: {annotations: {a: b}}", "only the reclaim policy"},
		{"released", setDelete, "bound data volume"},
		{"backups", setDelete, "bound data volume"},
	} {
		f.expectDenied(t, test.detail, patchArgs(asController, "pv/"+test.volume, test.patch)...)
	}
	f.expectAllowed(t, patchArgs(asController, "pv/data", setDelete)...)
	f.expectAllowed(t, "patch", "pv/backups", "--patch="+setDelete)
	f.expectAllowed(t, patchArgs(asController, "pv/backups", "spec: {persistentVolumeReclaimPolicy: Retain}")...)
}

func (f openbaoFixture) testControllerPolicy(t *testing.T) {
	f.expectDenied(t, "OpenBaoCluster", patchArgs(asController, "bao/bao", "spec: {kmsKeys: null}")...)
	for _, metadata := range []string{
		"annotations: {kms.baokms.io/confirm-deletion: bao}",
		"ownerReferences: [{apiVersion: v1, kind: Pod, name: a, uid: a}]",
	} {
		f.expectDenied(t, "the controller cannot", patchArgs(asController, "bao/bao", "metadata: {"+metadata+"}")...)
	}
	f.expectAllowed(t, patchArgs(asController, "bao/bao", "metadata: {finalizers: [kms.baokms.io/delete-volumes], annotations: null}")...)
}

func (f openbaoFixture) testListedKeyProtection(t *testing.T) {
	f.expectAllowed(t, "patch", "bao/bao", "--type=merge", "--patch=spec: {kmsKeys: null}")
	f.expectAllowed(t, "delete", "bao/bao", "--dry-run=server")
	setStatus := []string{"patch", "bao/bao", "--subresource=status", "--type=merge", "--patch"}
	const key = "{mountPath: transit-kms, keyName: listed, exists: true, latestVersion: 1, backedUpVersion: 1}"
	f.expectAllowed(t, append(setStatus, "status: {kmsKeys: ["+key+"]}")...)
	f.expectDenied(t, "confirm-deletion", "delete", "bao/bao")
	f.expectAllowed(t, append(setStatus, "status: {kmsKeys: null}")...)
	f.expectAllowed(t, "apply", "-f", openbaoSample)
}

func (f openbaoFixture) testUninstall(t *testing.T) {
	applyConfig(t, f.Cluster, "manager-only")
	for _, dir := range []string{"manager-only", "default", "crd", "openbao"} {
		f.Kubectl(t, "delete", "--ignore-not-found", "--wait=false", "-k", filepath.Join(root, "config", dir))
	}
	f.expectDenied(t, "confirm-deletion", "delete", "crd", openbaoCRD)
	for range 2 {
		if _, err := f.kubectl.Run(t.Context(), "delete", "--ignore-not-found", "--wait=false", "-k", openbaoBase); err == nil {
			t.Fatal("the base was deleted without confirmation")
		}
		f.Kubectl(t, "get", "-k", openbaoBase) // Fails if any object is missing.
	}
	for kind, name := range map[string]string{"bao": "bao", "crd": openbaoCRD, "namespace": openbaoNamespace} {
		if since := f.Kubectl(t, "get", kind, name, "-n", openbaoNamespace, "-o=jsonpath={.metadata.deletionTimestamp}"); since != "" {
			t.Fatalf("%s %s is being deleted", kind, name)
		}
		confirmation := "kms.baokms.io/confirm-deletion=" + name
		f.expectDenied(t, confirmation, "delete", kind, name)
		f.expectAllowed(t, "annotate", kind, name, confirmation)
		f.expectAllowed(t, "delete", kind, name, "--dry-run=server")
	}
}

func (f openbaoFixture) testBaseRemoval(t *testing.T) {
	guide, err := os.ReadFile(root + "/docs/openbao/install.md")
	if err != nil {
		t.Fatal(err)
	}
	script := strings.NewReplacer(
		"github.com/baokms/baokms//config/openbao-base?ref=VERSION", openbaoBase,
		"kubectl delete", "kubectl delete --wait=false", // No controller finalizes the namespace.
		"\\\n", "",
		"'", "",
	).Replace(doctest.Code(t, string(guide), "delete-base"))
	for command := range strings.Lines(strings.TrimSpace(script)) {
		f.Kubectl(t, strings.Fields(command)[1:]...)
	}
	remaining := f.Kubectl(t, "get", "-o=name", "clusterrole,clusterrolebinding,validatingadmissionpolicy,validatingadmissionpolicybinding")
	if strings.Contains(remaining, "openbao") {
		t.Errorf("objects remain:\n%s", remaining)
	}
}
