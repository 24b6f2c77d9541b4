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
