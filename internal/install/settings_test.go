package install

import (
	"testing"

	"github.com/onsi/gomega"

	"github.com/baokms/baokms/internal/testutil/must"
)

func TestSettingsMergeAndRevert(t *testing.T) {
	revert := settings{Args: []argument{{"config", "/old"}, {"config-reload", ""}}, removedVolumes: []string{"kms"}}
	for name, test := range map[string]struct {
		apply         func(settings, []byte) ([]byte, error)
		before, after string
	}{
		"kubeadm configuration": {settings.applyToKubeadmConfig, `
kind: ClusterConfiguration
futureField: 9007199254740993
apiServer:
  certSANs: [a]
  extraArgs: [{name: config, value: /old}, {name: issuer, value: a}, {name: issuer, value: b}]`, `
kind: ClusterConfiguration
futureField: 9007199254740993
apiServer:
  certSANs: [a]
  extraArgs: [{name: config, value: /kms/file}, {name: issuer, value: a}, {name: issuer, value: b}, {name: config-reload, value: "true"}]
  extraVolumes: [{name: kms, hostPath: /kms, mountPath: /kms, readOnly: true, pathType: Directory}]`},
		"manifest": {settings.applyToManifest, `
spec:
  containers:
  - {name: sidecar, command: [sidecar, --config=a]}
  - {name: kube-apiserver, command: [kube-apiserver, --config=/old, --v=2]}
  volumes: [{name: audit}]`, `
spec:
  containers:
  - {name: sidecar, command: [sidecar, --config=a]}
  - name: kube-apiserver
    command: [kube-apiserver, --config=/kms/file, --v=2, --config-reload=true]
    volumeMounts: [{name: kms, mountPath: /kms, readOnly: true}]
  volumes: [{name: audit}, {name: kms, hostPath: {path: /kms, type: Directory}}]`},
	} {
		t.Run(name, func(t *testing.T) {
			g, s := gomega.NewWithT(t), must.Value(newKubeadm(&installer{spec: newTestSpec()})).settings
			g.Expect(test.apply(s, []byte(test.before))).To(gomega.MatchYAML(test.after))
			g.Expect(test.apply(s, []byte(test.after))).To(gomega.BeEquivalentTo(test.after))
			g.Expect(test.apply(revert, []byte(test.after))).To(gomega.MatchYAML(test.before))
			g.Expect(test.apply(s, nil)).Error().To(gomega.HaveOccurred())
		})
	}
}

func TestSettingsAcceptAnotherToolsVolume(t *testing.T) {
	config := []byte(`
kind: ClusterConfiguration
apiServer:
  extraArgs: [{name: config-reload, value: "true"}, {name: config, value: /kms/file}]
  extraVolumes: [{name: other, hostPath: /kms, mountPath: /kms}]`)
	gomega.NewWithT(t).Expect(must.Value(newKubeadm(&installer{spec: newTestSpec()})).settings.applyToKubeadmConfig(config)).To(gomega.Equal(config))
}

func TestSettingsNameTheClusterInKubeadmConfig(t *testing.T) {
	const (
		header   = "kind: ClusterConfiguration\n"
		flag     = header + "apiServer:\n  extraArgs: [{name: config, value: /kms/file}]\n"
		oldName  = flag + "  extraVolumes: [{name: " + markerVolume + ", hostPath: /old, mountPath: /old, readOnly: true, pathType: File}]"
		thisName = flag + "  extraVolumes: [{name: " + markerVolume + ", hostPath: /new, mountPath: /new, readOnly: true, pathType: File}]"
	)
	s := settings{Args: []argument{{"config", "/kms/file"}}, Volumes: []volume{{markerVolume, "/new", "/new", true, "File"}}}
	for name, test := range map[string]struct{ before, after string }{
		"first installation":          {header, thisName},
		"repeated installation":       {thisName, thisName},
		"migration to another name":   {oldName, thisName},
		"settings from another owner": {flag, flag},
	} {
		t.Run(name, func(t *testing.T) {
			gomega.NewWithT(t).Expect(s.applyToKubeadmConfig([]byte(test.before))).To(gomega.MatchYAML(test.after))
		})
	}
}

func TestManifestResolvesHostPaths(t *testing.T) {
	m, err := parseManifest([]byte(`
spec:
  containers:
  - name: kube-apiserver
    command: [kube-apiserver, --nested=/a/b/c, --file=/overridden, --sibling=/a/bc]
    args: [--file=/a/b]
    volumeMounts: [{name: inner, mountPath: /a/b, subPath: sub}, {name: outer, mountPath: /a}]
  volumes: [{name: inner, hostPath: {path: /inner}}, {name: outer, hostPath: {path: /outer}}]`))
	if err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{"nested": "/inner/sub/c", "file": "/inner/sub", "sibling": "/outer/bc", "unset": ""} {
		if got := m.hostPath(flag); got != want {
			t.Errorf("--%s: got %q, want %q", flag, got, want)
		}
	}
}

func TestManifestWithSeparateFlagValueIsRefused(t *testing.T) {
	_, err := parseManifest([]byte("spec: {containers: [{name: kube-apiserver, command: [kube-apiserver, --config, /file]}]}"))
	if !IsRefusal(err) {
		t.Errorf("got %v", err)
	}
}
