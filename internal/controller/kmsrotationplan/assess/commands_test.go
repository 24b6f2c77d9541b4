package assess_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/baokms/baokms/api/v1alpha1"
)

func TestBaoCommandUsesOnlyValidAnnotations(t *testing.T) {
	const unknownKey = `"${TRANSIT_KEY:?set it to MOUNT/keys/NAME}"`
	for _, c := range []struct{ key, namespace, want string }{
		{"transit/keys/a", "", "transit/keys/a"},
		{"team/transit/keys/a.b", "org/team/", "-namespace=org/team/ team/transit/keys/a.b"},
		{"transit/keys/a", "$(reboot)", `-namespace="${BAO_NAMESPACE:?}" transit/keys/a`},
		{"", "", unknownKey},
		{"transit/keys/a; reboot", "", unknownKey},
		{"transit/keys/a\n", "", unknownKey},
		{"-output-curl-string/keys/a", "", unknownKey},
		{"transit/../keys/a", "", unknownKey},
		{"auth/jwt", "", unknownKey},
	} {
		f := newFixture(t)
		f.plan.Annotations = map[string]string{v1alpha1.AnnotationTransitKey: c.key, v1alpha1.AnnotationOpenBaoNamespace: c.namespace}
		f.plan.RecordRewrite(keyHash("", 3), "secrets")
		if got, want := f.advance(6*time.Minute).Next.Command, "bao write "+c.want+"/config min_encryption_version=3"; got != want {
			t.Errorf("key %q in namespace %q: command = %s, want %s", c.key, c.namespace, got, want)
		}
	}
}

func TestRetireCommandReplacesManifestOnlyOnSuccess(t *testing.T) {
	advised := newSettledFixture(t).plan.Status.Next.Command
	for kubectl, want := range map[string]string{"printf new": "new", "return 4": "old"} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "printf old > plan.yaml; BACKUPS=none; kubectl() { "+kubectl+"; }; "+advised)
		cmd.Dir = t.TempDir()
		if err := cmd.Run(); (err == nil) != (want == "new") {
			t.Errorf("%s: unexpected result %v", kubectl, err)
		}
		if got, err := os.ReadFile(filepath.Join(cmd.Dir, "plan.yaml")); string(got) != want {
			t.Errorf("%s: plan.yaml contains %q (%v), want %q", kubectl, got, err, want)
		}
	}
}
