package install

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/onsi/gomega"

	"github.com/baokms/baokms/internal/bundle"
)

func TestRestoreBackupsAfterInterruptedWrites(t *testing.T) {
	g, dir := gomega.NewWithT(t), t.TempDir()
	path := filepath.Join(dir, "file")
	assertRestored := func() {
		t.Helper()
		g.Expect(restoreBackups(path)).To(gomega.Succeed())
		g.Expect(os.ReadFile(path)).To(gomega.BeEquivalentTo("original"))
		g.Expect(os.ReadDir(dir)).To(gomega.HaveLen(1))
	}
	g.Expect(os.WriteFile(hiddenPath(path, "new"), []byte("partial"), 0o400)).To(gomega.Succeed())
	for _, content := range []string{"original", "first attempt", "second attempt"} {
		g.Expect(writeWithBackup(bundle.File{Target: path, Mode: 0o600, Content: []byte(content)})).To(gomega.Succeed())
	}
	assertRestored()

	// This run stopped between the backup and the write.
	g.Expect(os.Link(path, backupPath(path))).To(gomega.Succeed())
	assertRestored()
}
