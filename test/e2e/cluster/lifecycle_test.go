package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// lifecycle is the state of TestLifecycleAsRoot.
type lifecycle struct {
	*operator
	// rotateCommand is the command that the status advises when no other step remains.
	rotateCommand string
	// version is the latest Transit key version.
	version int32
}

// TestLifecycleAsRoot operates one plan on three nodes through five rotations and three retirements.
// Apart from causing disruptions, it runs only the commands that the status advises.
func TestLifecycleAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "set the API servers' host names and restart providers with retire-versions")
	l := &lifecycle{operator: newOperator(newLifecycleCluster(t)), version: 1}
	l.createPlan()
	for _, cycle := range []struct {
		name string
		run  func()
	}{
		{"rotation with a manager restart", l.rotateWithManagerRestart},
		{"node replacement after a retirement", l.replaceNodeAfterRetirement},
		{"rotation during a retirement", l.rotateDuringRetirement},
		{"etcd restore during a retirement", l.restoreEtcdDuringRetirement},
	} {
		t.Log("Starting cycle:", cycle.name)
		cycle.run()
		l.restartAndReadSecrets()
	}
	l.assertHistory(6, 5, 4, 3, 2, 1)
	l.load.stopAndVerify()
}

func (l *lifecycle) createPlan() {
	l.writeManifest(fmt.Sprintf(`apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata:
  name: %s
  annotations: {kms.baokms.io/transit-key: %s/keys/%s}
spec:
  providerName: %s
  settleTime: 1s
  rewrite: {resources: [secrets]}
`, planName, l.OpenBao.Mount(), l.OpenBao.Key(), framework.ProviderName))
	l.syncRepository()
	l.rotateCommand = l.followAdviceUntil(v1alpha1.ActionNone).Next.Command
}

func (l *lifecycle) rotateWithManagerRestart() {
	l.rotateKey()
	l.manager.Kill()
	must.Succeed(l.t, l.manager.Start(l.t.Context()))
	l.waitForRewrite()
}

// replaceNodeAfterRetirement replaces a node before min_decryption_version is raised. The new node
// adopts the retired versions, so raising the minimum would take its API server down.
func (l *lifecycle) replaceNodeAfterRetirement() {
	l.rotateKey()
	l.waitForRewrite()
	l.takePerformed()
	l.applyManifestVariants()
	l.followAdviceUntil(v1alpha1.ActionRaiseMinDecryptionVersion)
	// With the status check and the last step, a retirement takes seven commands and one commit.
	want := []v1alpha1.Action{
		v1alpha1.ActionRaiseMinEncryptionVersion, v1alpha1.ActionPlanRetirement,
		v1alpha1.ActionApplyRetirement, v1alpha1.ActionApplyRetirement, v1alpha1.ActionApplyRetirement,
	}
	if got := l.takePerformed(); !slices.Equal(got, want) {
		l.t.Errorf("retirement steps = %v, want %v", got, want)
	}
	l.mustRunShell("kubectl baokms status --require MinimumSafe --timeout 2m")

	added := l.replaceNode(2)
	s := l.followAdviceUntil(v1alpha1.ActionPlanRetirement)
	if !strings.Contains(s.Next.Message, added) || meta.IsStatusConditionTrue(s.Conditions, v1alpha1.ConditionReady) {
		l.t.Errorf("next step = %+v, want a required step that names %s", *s.Next, added)
	}
	if _, err := l.runShell("kubectl baokms status --require MinimumSafe"); err == nil {
		l.t.Errorf("MinimumSafe is True although %s retains the retired versions", added)
	}
	l.finishRetirement()
}

// applyManifestVariants starts a retirement and applies it on two nodes. Providers must reject
// changes to the manifest's content and accept changes to its format.
func (l *lifecycle) applyManifestVariants() {
	s := l.followAdviceUntil(v1alpha1.ActionApplyRetirement)
	manifest := l.readManifest()
	defer l.writeManifest(manifest)

	foreign := testenv.Provider(l.t, l.OpenBao, framework.ProviderConfig{Fields: map[string]any{"transit.keyIdScope.clusterId": "other"}})
	l.assertRejected(foreign, s.Next.Command, "another cluster")
	must.Succeed(l.t, foreign.Stop())

	l.writeManifest(strings.ReplaceAll(manifest, "CHG-1043", "CHG-9999"))
	l.assertRejected(l.providers()[s.Next.Node], s.Next.Command, "edited")

	flowStyle, err := yaml.YAMLToJSON([]byte(manifest))
	must.Succeed(l.t, err)
	for _, variant := range []string{strings.ReplaceAll(manifest, "\n", "\r\n"), string(flowStyle)} {
		l.writeManifest(variant)
		l.syncRepository()
		l.performStep(l.followAdviceUntil(v1alpha1.ActionApplyRetirement))
	}
}

// rotateDuringRetirement rotates the key after the first node has applied a retirement.
func (l *lifecycle) rotateDuringRetirement() {
	l.rotateKey()
	l.waitForRewrite()
	l.performStep(l.followAdviceUntil(v1alpha1.ActionApplyRetirement))
	outdated := l.followAdviceUntil(v1alpha1.ActionApplyRetirement).Next

	if got := l.rotateKey().Retirement; got.State != v1alpha1.ApprovalLapsed || got.Reason != "KeyRotated" {
		l.t.Errorf("retirement after a rotation = %+v, want Lapsed with reason KeyRotated", *got)
	}
	l.assertRejected(l.providers()[outdated.Node], outdated.Command, fmt.Sprint("version ", l.version))
	l.finishRetirement()
	l.waitForRewrite()
}

// restoreEtcdDuringRetirement restores Secrets that need a version whose retirement is approved in
// Git. The approval must not be accepted again.
func (l *lifecycle) restoreEtcdDuringRetirement() {
	restore := l.backUpEtcd()
	l.rotateKey()
	l.waitForRewrite()
	l.followAdviceUntil(v1alpha1.ActionApplyRetirement)

	restore()
	l.syncRepository()
	l.takePerformed()
	l.followAdviceUntil(v1alpha1.ActionApplyRetirement)
	if !slices.Contains(l.takePerformed(), v1alpha1.ActionPlanRetirement) {
		l.t.Fatal("the status advises applying a retirement whose scan predates the etcd restore")
	}
	l.finishRetirement()
	l.assertNoNodeRetainsBelow(l.version)
}

// rotateKey rotates the Transit key and waits until all providers use the new version.
func (l *lifecycle) rotateKey() planStatus {
	l.t.Helper()
	l.mustRunShell(l.rotateCommand)
	l.version++
	return l.waitForStatus("the promotion", func(s planStatus) bool { return s.ActiveTransitVersion == l.version })
}

// waitForRewrite verifies that all Secrets move to the latest version without another command.
func (l *lifecycle) waitForRewrite() {
	l.t.Helper()
	l.t.Log("\n" + l.mustRunShell(fmt.Sprintf("kubectl baokms status --wait-for-version %d --timeout 3m", l.version)))
	l.assertNoSecretBelow(l.version)
}

// finishRetirement follows the advice until OpenBao rejects the retired versions.
func (l *lifecycle) finishRetirement() {
	l.t.Helper()
	s := l.followAdviceUntil(v1alpha1.ActionRaiseMinDecryptionVersion)
	l.performStep(s)
	got := l.mustRunShell(fmt.Sprintf("bao read -field=min_decryption_version %s/keys/%s", l.OpenBao.Mount(), l.OpenBao.Key()))
	if want := fmt.Sprint(s.Retirement.BeforeVersion); strings.TrimSpace(got) != want {
		l.t.Errorf("min_decryption_version = %s, want %s", got, want)
	}
}

// assertRejected verifies that command fails on the node of p with the given cause, without
// stopping the provider or changing its state.
func (l *lifecycle) assertRejected(p *framework.Provider, command, cause string) {
	l.t.Helper()
	dir, before := l.t.TempDir(), kmstest.ReadRegistry(l.t, p).Hash
	must.Succeed(l.t, os.WriteFile(filepath.Join(dir, "systemctl"), []byte("#!/bin/sh\ntouch \"$0.called\"\nexit 1\n"), 0o700))
	if err := l.runOnNode(p, dir, command); err == nil || !strings.Contains(err.Error(), cause) {
		l.t.Errorf("want an error that contains %q, got: %v", cause, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "systemctl.called")); err == nil {
		l.t.Errorf("%s called systemctl with an unacceptable manifest", command)
	}
	if kmstest.ReadRegistry(l.t, p).Hash != before {
		l.t.Fatalf("%s changed the state file with an unacceptable manifest", command)
	}
}

// assertHistory verifies that the history lists the given versions, and all but the latest as
// retired.
func (l *lifecycle) assertHistory(want ...int32) {
	l.t.Helper()
	var got []int32
	for _, key := range l.followAdviceUntil(v1alpha1.ActionNone).History {
		got = append(got, key.TransitVersion)
		if key.TransitVersion > 1 && key.RewrittenAt == nil || (key.RetiredAt == nil) != (key.TransitVersion == l.version) {
			l.t.Errorf("unexpected history entry: %+v", key)
		}
	}
	if !slices.Equal(got, want) {
		l.t.Errorf("versions in the history = %v, want %v", got, want)
	}
}
