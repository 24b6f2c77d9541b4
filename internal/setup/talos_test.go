package setup

import (
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/testutil/must"
)

func parseDocuments(t *testing.T, text string) (documents []map[string]any) {
	t.Helper()
	for part := range strings.SplitSeq(text, "\n---\n") {
		var document map[string]any
		must.Succeed(t, yaml.UnmarshalStrict([]byte(part), &document))
		documents = append(documents, document)
	}
	return documents
}

func TestTalosNewCluster(t *testing.T) {
	o := onTalos(minimalOptions(t))
	o.MigrateFrom, o.NewCluster = "", true
	dir, _ := mustInit(t, o)

	want := parseDocuments(t, `{apiVersion: v1alpha1, kind: KubeAPIServerConfig, $patch: delete}
---
cluster:
  controlPlane: {localAPIServerPort: 7443}
  apiServer:
    image: registry.example.net/kube-apiserver:v1.36.1
    extraArgs: {event-ttl: 2h}
    env: {GOGC: "80"}
    resources: {requests: {cpu: 1}}
    certSANs: [api.example.net]
    extraVolumes:
    - {hostPath: /etc/ssl/certs, mountPath: /etc/ssl/certs, readonly: true}
    - {hostPath: /run/openbao-kms, mountPath: /run/openbao-kms, readonly: true}`)
	if got := parseDocuments(t, readFile(t, filepath.Join(dir, talosAPIServerFile))); !reflect.DeepEqual(got, want) {
		t.Errorf("API server patch = %v, want %v", got, want)
	}

	want = nil
	for _, name := range []string{configFile, caFile, certFile, keyFile} {
		want = append(want, map[string]any{
			"apiVersion": "v1alpha1", "kind": "EtcFileConfig", "name": "openbao-kms/" + name, "mode": float64(0o640),
			"contents": readFile(t, filepath.Join(dir, name)),
		})
	}
	if got := parseDocuments(t, readFile(t, filepath.Join(dir, talosFilesFile))); !reflect.DeepEqual(got, want) {
		t.Errorf("file patch = %v, want %v", got, want)
	}
	if final := readFile(t, filepath.Join(dir, bundle.FinalFile)); !strings.Contains(final, "- kms:") || strings.Contains(final, "identity:") {
		t.Errorf("the first-boot configuration must have only the KMS provider:\n%s", final)
	}
	for name, content := range readTree(t, dir) {
		if strings.Contains(content, "CanaryToken") {
			t.Errorf("%s contains a secret from the machine configuration", name)
		}
	}
}

func TestTalosUpgradedClusterOnlyGainsVolume(t *testing.T) {
	o := onTalos(minimalOptions(t))
	o.TalosConfig = filepath.Join(t.TempDir(), "controlplane.yaml")
	writeFile(t, o.TalosConfig, "machine: {type: controlplane}\ncluster: {apiServer: {image: a}}\n---\n")
	dir, _ := mustInit(t, o)
	want := parseDocuments(t, "cluster: {apiServer: {extraVolumes: [{hostPath: /run/openbao-kms, mountPath: /run/openbao-kms, readonly: true}]}}")
	if got := parseDocuments(t, readFile(t, filepath.Join(dir, talosAPIServerFile))); !reflect.DeepEqual(got, want) {
		t.Errorf("API server patch = %v, want %v", got, want)
	}
}

func TestTalosRejectsConfigurationsThatItCannotPreserve(t *testing.T) {
	for from, to := range map[string]string{
		"jwt: []":            "jwt: [{issuer: {url: Canary}}]",
		"apiPort: 7443":      "futureField: Canary",
		"7443":               "Canary",
		"type: controlplane": "type: worker",
		"image:":             "# image:",
		"machine:":           "\tCanary",
	} {
		o := onTalos(minimalOptions(t))
		modified := strings.Replace(readFile(t, o.TalosConfig), from, to, 1)
		o.TalosConfig = filepath.Join(t.TempDir(), "controlplane.yaml")
		writeFile(t, o.TalosConfig, modified)
		if p, ok := requireFlagProblems(t, o)["talos-config"]; !ok || strings.Contains(p.String(), "Canary") {
			t.Errorf("%q: got %v, want a problem that does not quote the file", to, p)
		}
	}
}
