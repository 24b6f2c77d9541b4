package chart

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

func TestInstallNotes(t *testing.T) {
	image := "image: {repository: registry.example.net/bao-kms-manager, tag: v1.2.3}"
	for name, in := range map[string]input{
		"default": {},
		"custom": {release: "keys-of-a", namespace: "keys", values: image +
			"\nreporter: {reportSocket: /srv/keys/report/r.sock, socketGroupID: 990}\ncrds: {keep: false}"},
		"management":   {values: image + "\nreporter: {enabled: false}\nremoteReporters: {enabled: true}"},
		"openbao":      {values: image + "\nmanager: {enabled: false}\nreporter: {enabled: false}\nopenbao: {enabled: true}"},
		"no-reporters": {values: image + "\nreporter: {enabled: false}"},
		"reporters":    {values: image + "\nmanager: {enabled: false}\ncrds: {install: false}"},
		"remote-reporter": {values: image +
			"\nmanager: {enabled: false}\ncrds: {install: false}\nreporter: {kubeconfig: {secretName: management}}"},
		"remote-manager": {values: image +
			"\nmanager: {kubeconfig: {secretName: workload}}\ncrds: {install: false}\nreporter: {enabled: false}"},
	} {
		t.Run(name, func(t *testing.T) {
			result, err := renderRelease(t, in)
			if err != nil {
				t.Fatal(err)
			}
			goldentest.Check(t, filepath.Join("testdata", "notes-"+name+".txt"), result.Info.Notes)
			for line := range strings.Lines(result.Info.Notes) {
				if line = strings.TrimSuffix(line, "\n"); len(line) > 100 || strings.TrimRight(line, " ") != line {
					t.Errorf("line exceeds 100 columns or has trailing spaces: %q", line)
				}
			}
		})
	}
}

func TestPlanInInstallNotesCanBePasted(t *testing.T) {
	for _, values := range []string{"", "reporter: {enabled: false}"} {
		result, err := renderRelease(t, input{values: values})
		if err != nil {
			t.Fatal(err)
		}
		_, hereDocument, _ := strings.Cut(result.Info.Notes, "kubectl apply -f -")
		hereDocument, _, _ = strings.Cut(hereDocument, "  3. ")
		manifest, err := exec.CommandContext(t.Context(), "sh", "-c", "cat"+hereDocument).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, manifest)
		}
		var plan v1alpha1.KMSRotationPlan
		if err := yaml.UnmarshalStrict(manifest, &plan); err != nil || plan.Spec.ProviderName == "" || plan.Spec.Rewrite == nil {
			t.Errorf("kubectl would receive an invalid or incomplete plan (%v):\n%s", err, manifest)
		}
	}
}
