package setup

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/baokms/baokms/docs"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/setuptest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestGuideChangesResources follows the manual steps on an encrypted cluster. ConfigMaps have their own
// provider name, and Deployments share one with Secrets.
func TestGuideChangesResources(t *testing.T) {
	t.Parallel()
	n := setuptest.PrepareNode(t, testenv.OpenBao(t, emptyServer), config.MethodAppRole)
	n.Options.Resources = []string{"secrets", "deployments.apps"}
	startGuideNode(t, n)
	m := &setuptest.Migration{Node: n, T: t, Etcd: testenv.Etcd(t, framework.EtcdOptions{})}
	s := &setuptest.APIServer{EncryptionConfig: filepath.Join(testenv.Dir(t), "encryption-config.yaml")}
	install := func(file string) {
		must.Succeed(t, os.WriteFile(s.EncryptionConfig, []byte(n.RelocatePaths(kmstest.ReadFile(t, filepath.Join(n.Dir, file)))), 0o600))
	}
	install(bundle.FinalFile)
	s.APIServer = testenv.APIServer(t, framework.APIServerOptions{
		Etcd: m.Etcd, EncryptionConfig: s.EncryptionConfig,
		Flags: []string{"--shutdown-watch-termination-grace-period=1s"}, // the manager's watches would delay each restart
	})
	kubectl := testenv.Kubectl(t, s.APIServer, framework.User{})
	s.Kubeconfig, m.Servers = kubectl.Kubeconfig(), []*setuptest.APIServer{s}
	assertCrossReads(m)

	const plaintext = ""
	first, second := n.Options.ProviderName, n.Options.ProviderName+"-2"
	switchTo := func(file, configMaps, deployments string) {
		t.Helper()
		install(file)
		must.Succeed(t, s.Restart(t.Context()))
		assertCrossReads(m)
		for resource, want := range map[string]string{"secrets": first, "configmaps": configMaps, "deployments": deployments} {
			if got := readProviderName(m, resource); got != want {
				t.Errorf("with %s, %s are written with %q, want %q", file, resource, got, want)
			}
		}
	}

	runOnWorkstation(t, n, doctest.Code(t, docs.Init, "add-resources"))
	switchTo(bundle.PrepareFile, plaintext, first)
	switchTo(bundle.EncryptFile, second, first)
	m.RunScript(s, "bao-kms-manager rewrite configmaps")
	switchTo(bundle.FinalFile, second, first)
	assertHealthyWithTwoNames(m, kubectl)

	runOnWorkstation(t, n, strings.TrimSpace(doctest.Code(t, docs.Init, "remove-resources"))+",deployments.apps")
	switchTo(bundle.EncryptFile, second, first)
	switchTo(bundle.PrepareFile, plaintext, plaintext)
	m.RunScript(s, "bao-kms-manager rewrite --allow-plaintext configmaps deployments.apps")
	switchTo(bundle.FinalFile, plaintext, plaintext)
}

// readProviderName returns the name in etcd's value of the latest object, or "" for plaintext.
func readProviderName(m *setuptest.Migration, resource string) string {
	m.T.Helper()
	name := m.Names[len(m.Names)-1]
	raw, err := m.Etcd.Get(m.T.Context(), "/registry/"+resource+"/default/"+name)
	must.Succeed(m.T, err)
	if bytes.Contains(raw, []byte("hello "+name)) {
		return ""
	}
	return must.Value(framework.ParseEncryptedValue(raw)).Provider
}

// assertHealthyWithTwoNames runs every observer of the cluster.
func assertHealthyWithTwoNames(m *setuptest.Migration, kubectl *framework.Kubectl) {
	t, s := m.T, m.Servers[0]
	t.Helper()
	for command, pattern := range map[string]string{
		"bao-kms-provider doctor --encryption-config " + s.EncryptionConfig: `ok +encryptionconfig.provider`,
		"bao-kms-manager status": `healthy`,
		// The overall verdict fails until etcd has compacted the plaintext revisions.
		"bao-kms-manager evidence " + m.Etcd.Endpoint() + " --encryption-config " + s.EncryptionConfig + " || true": `pass +live`,
	} {
		if out := m.RunScript(s, command); !regexp.MustCompile(pattern).MatchString(out) {
			t.Errorf("the output of %s does not match %q:\n%s", command, pattern, out)
		}
	}

	run := func(input string, args ...string) {
		t.Helper()
		_, err := kubectl.RunWithInput(t.Context(), input, args...)
		must.Succeed(t, err)
	}
	run(controlPlaneNode, "create", "-f", "-")
	run("", "create", "-k", filepath.Join(testenv.Binaries(t).Root, "config", "crd"))
	poll.UntilSuccess(t, "the CRDs to be served", func() error {
		_, err := kubectl.Run(t.Context(), "get", "kmsrotationplans,kmsnodereports")
		return err
	})
	testenv.Reporter(t, framework.ReporterOptions{
		Kubeconfig: s.Kubeconfig, Node: "cp-1", Socket: m.RelocatePaths("/run/openbao-kms-report/report.sock"),
		APIServer: strings.TrimPrefix(s.URL(), "https://"),
	})
	testenv.Manager(t, framework.ManagerOptions{Kubeconfig: s.Kubeconfig, Args: []string{"--leader-elect=false"}})
	run(kmstest.ReadFile(t, filepath.Join(m.Dir, "plan.yaml"))+"  settleTime: 1s\n", "create", "-f", "-")
	run("", "wait", "kmsrotationplan/workload-a", "--for=condition=Ready", "--timeout="+poll.Timeout.String())
	m.RunScript(s, "bao-kms-manager status")
}

const controlPlaneNode = `
apiVersion: v1
kind: Node
metadata: {name: cp-1, labels: {node-role.kubernetes.io/control-plane: ""}}
`

// Only the recorded groups and instance can reproduce these bundles.
func TestRecoveryKeepsGroupsWithoutOldKeys(t *testing.T) {
	t.Parallel()
	c := newCluster(t, config.MethodCert)
	c.mustInit(addNodes("cp-1"), func(o *setup.Options) {
		o.MigrateFrom, o.ProviderName = setuptest.InitTestdata+"systemd-jwt/encryption-config-final.yaml", "next"
	})
	for _, resource := range []string{"*.apps", "configmaps"} {
		c.mustInit(withoutFlags, func(o *setup.Options) { o.Resources = []string{resource} })
	}
	c.mustInit(withoutFlags, remove("*.apps"))
	withKeys := c.saveFile("cp-1.tar")
	c.mustInit(withoutFlags, remove("migrate-from"))
	saved := c.saveFile("cp-1.tar")

	// A node's bundle can be older than the directory in Git.
	outdated := c.cloneFromGit()
	outdated.assertRecoveryRefused(recoverFrom(withKeys))
	outdated.mustInit(recoverFrom(withKeys), remove("migrate-from"))
	assertSameFiles(t, saved, outdated.path("cp-1.tar"))
	for _, recovered := range []*cluster{c.cloneFromGit(), c.inNewDirectory()} {
		recovered.mustInit(recoverFrom(saved))
		assertSameFiles(t, saved, recovered.path("cp-1.tar"))
	}
}
