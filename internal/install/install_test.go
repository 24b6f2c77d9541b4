package install

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/onsi/gomega"

	"github.com/baokms/baokms/internal/bundle"
)

func TestCopyOfManifestIsRefused(t *testing.T) {
	g, dir := gomega.NewWithT(t), t.TempDir()
	original := filepath.Join(dir, "kube-apiserver.yaml")
	writePod := func(file, name string) {
		g.Expect(os.WriteFile(file, []byte("metadata: {name: "+name+"}"), 0o600)).To(gomega.Succeed())
	}
	writePod(original, apiServerName)
	writePod(backupPath(original), apiServerName)
	writePod(filepath.Join(dir, "etcd.yaml"), "etcd")
	g.Expect(os.Mkdir(filepath.Join(dir, "backups"), 0o700)).To(gomega.Succeed())
	g.Expect(checkManifestCopies(original)).To(gomega.Succeed())

	writePod(original+".bak", apiServerName)
	g.Expect(checkManifestCopies(original)).To(gomega.MatchError(gomega.ContainSubstring(original + ".bak")))
}

func TestProviderOnAnotherSocketIsNotReplaced(t *testing.T) {
	g, s, target := gomega.NewWithT(t), newTestSpec(), filepath.Join(t.TempDir(), bundle.ConfigFile)
	s.Files = append(s.Files, bundle.File{Name: bundle.ConfigFile, Target: target})
	g.Expect(s.checkInstalledSocket()).To(gomega.Succeed())
	g.Expect(os.WriteFile(target, []byte("server: {socketPath: /kms.sock}"), 0o600)).To(gomega.Succeed())
	g.Expect(s.checkInstalledSocket()).To(gomega.Succeed())

	g.Expect(os.WriteFile(target, []byte("server: {socketPath: /custom.sock}"), 0o600)).To(gomega.Succeed())
	i := &installer{Options: Options{DryRun: true, Log: func(string) {}}, spec: s}
	g.Expect(i.installProvider(t.Context())).To(gomega.MatchError(gomega.ContainSubstring("/custom.sock")))
}

func TestOnlyTheMarkerOfAnEarlierKeyIsRestored(t *testing.T) {
	for required, want := range map[string]bool{
		"cluster-prod": true, "cluster-prod-key2": true, "cluster-prod-key4": false, "cluster-prod-b": false,
	} {
		g, dir := gomega.NewWithT(t), t.TempDir()
		s := newTestSpec(func(b *bundle.Bundle) {
			b.Cluster, b.Instance = "prod", 3
			b.Files = append(b.Files, bundle.File{Name: "cluster-prod-key3", Target: filepath.Join(dir, "cluster-prod-key3"), Mode: 0o644})
		})
		path := filepath.Join(dir, required)
		g.Expect(os.Mkdir(path, 0o700)).To(gomega.Succeed()) // a container runtime's placeholder
		i := &installer{Options: Options{Log: func(string) {}}, spec: s, apiServer: &apiServer{markerPath: path}}
		g.Expect(i.restoreEarlierMarker()).To(gomega.Succeed())
		g.Expect(os.Stat(path)).To(gomega.HaveField("IsDir()", !want), required)

		i.result.Changed = false
		g.Expect(i.restoreEarlierMarker()).To(gomega.Succeed())
		g.Expect(i.result.Changed).To(gomega.BeFalse(), required)
	}
}

func TestFailedUpdateOfLostFileIsNotKeptAsAnEdit(t *testing.T) {
	g := gomega.NewWithT(t)
	current := bundle.File{Name: "client.pem", Target: filepath.Join(t.TempDir(), "lost", "client.pem"), Mode: 0o600, Content: []byte("current")}
	revoked := current
	revoked.Content = []byte("revoked")
	i := &installer{saved: &bundle.Bundle{Files: []bundle.File{current}}}
	g.Expect(i.writeProviderFile(revoked)).To(gomega.Succeed())
	g.Expect(os.ReadFile(current.Target)).To(gomega.Equal(revoked.Content))

	g.Expect(restoreBackups(current.Target)).To(gomega.Succeed())
	g.Expect(os.ReadFile(current.Target)).To(gomega.Equal(current.Content))
}

func TestLostStateOrReportSocketRequiresRestart(t *testing.T) {
	dir, s := t.TempDir(), newTestSpec()
	target, lost := filepath.Join(dir, bundle.ConfigFile), filepath.Join(dir, "lost")
	s.Files = append(s.Files, bundle.File{Name: bundle.ConfigFile, Target: target})
	for content, want := range map[string]bool{
		"{state: {path: " + dir + "}, server: {reportSocketPath: " + dir + "}}":  false,
		"{state: {path: " + dir + "}, server: {reportSocketPath: " + lost + "}}": true,
		"state: {path: " + dir + "}":  false,
		"state: {path: " + lost + "}": true,
		"state: {mode: memory}":       false,
		"[invalid":                    false,
	} {
		g := gomega.NewWithT(t)
		g.Expect(os.WriteFile(target, []byte(content), 0o600)).To(gomega.Succeed())
		g.Expect(s.readInstalledConfig().hasLostFiles()).To(gomega.Equal(want), content)
	}
}
