package robustness

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/node"
)

// backups lists the administrator's backups, oldest first. The files are on the workstation.
type backups struct {
	etcd    []etcdBackup
	openBao []openBaoBackup
	// rescue is the snapshot from just before OpenBao lost a key version, or empty if it has lost none. It
	// keeps every history recoverable.
	rescue string
	// restores counts those of etcd.
	restores int
}

type etcdBackup struct {
	file string
	// ledger is what the client had written, and versions what that data needs.
	ledger   ledger
	versions map[keyVersion]bool
}

type openBaoBackup struct {
	file string
	keys map[instance]transitKey
}

func (b *backups) hasLostVersions() bool { return b.rescue != "" }

// expire discards the etcd backups that need an earlier version of the same key, and the backups of OpenBao
// that have only such versions. After a restore of those, a provider without state would write with a trimmed
// version, and no single backup could decrypt all objects.
func (b *backups) expire(oldest keyVersion) {
	b.openBao = slices.DeleteFunc(b.openBao, func(backup openBaoBackup) bool {
		latest := backup.keys[oldest.instance].Latest
		return latest > 0 && latest < oldest.number
	})
	b.etcd = slices.DeleteFunc(b.etcd, func(backup etcdBackup) bool {
		return slices.ContainsFunc(slices.Collect(maps.Keys(backup.versions)), func(v keyVersion) bool {
			return v.instance == oldest.instance && v.number < oldest.number
		})
	})
}

func newBackupName(extension string) string {
	return node.InstallDir + "/backups/" + time.Now().UTC().Format("150405.000") + extension
}

func (c *cluster) backUpEtcd(ctx context.Context, _ Step) error {
	backup := etcdBackup{file: newBackupName(".db"), versions: map[keyVersion]bool{}}
	c.writer.whilePaused(func() {
		// A migration can only move objects to newer versions before the snapshot starts.
		values, err := readValues(ctx, c.etcd)
		must.Succeed(c.t, err)
		for _, value := range values {
			if version, _, isEncrypted := c.parseValue(value); isEncrypted {
				backup.versions[version] = true
			}
		}
		stream, err := c.etcd.SnapshotWithVersion(ctx)
		must.Succeed(c.t, err)
		defer stream.Snapshot.Close()
		content, err := io.ReadAll(stream.Snapshot)
		must.Succeed(c.t, err)
		c.workstation.writeFile(backup.file, content)
		backup.ledger = c.writer.ledger.clone()
	})
	c.backups.etcd = append(c.backups.etcd, backup)
	c.transcript.Printf("saved %s", backup.file)
	return nil
}

// restoreEtcd stops every client of etcd first, as the Kubernetes documentation requires. The expected
// objects become those of the backup.
func (c *cluster) restoreEtcd(ctx context.Context, s Step) error {
	backup := pick(c.backups.etcd, s.Choice)
	c.writer.whilePaused(func() {
		for _, h := range c.listMembers() {
			h.mustRun("systemctl stop kube-apiserver")
		}
		// Each restore must raise the revision beyond that of the previous one.
		c.backups.restores++
		c.workstation.mustRun(fmt.Sprintf(`systemctl stop etcd
			rm -r %[1]s
			etcdutl snapshot restore %[2]s --data-dir %[1]s --bump-revision %[3]d000000000 --mark-compacted
			systemctl start etcd
			systemctl restart manager kube-controller-manager`, etcdDataDir, backup.file, c.backups.restores))
		c.transcript.Printf("restored %s", backup.file)
		c.waitForServers()
		c.writer.ledger = backup.ledger.clone()
	})
	for _, h := range c.listMembers() {
		h.run(ctx, nil, "systemctl start kube-apiserver; systemctl try-restart 'reporter*'")
	}
	for _, h := range c.listMembers() {
		h.waitForAPIServer(ctx)
	}
	return nil
}

func (c *cluster) saveOpenBao() (file string) {
	c.t.Helper()
	file = newBackupName(".snap")
	c.workstation.mustRun("bao operator raft snapshot save " + file)
	c.transcript.Printf("saved %s", file)
	return file
}

func (c *cluster) backUpOpenBao() {
	c.t.Helper()
	c.backups.openBao = append(c.backups.openBao, openBaoBackup{file: c.saveOpenBao(), keys: c.readKeys()})
}

func (c *cluster) loadOpenBao(ctx context.Context, file string) {
	c.t.Helper()
	// OpenBao answers before it has loaded the snapshot.
	c.workstation.mustRun(`loads() { grep -c 'post-unseal setup complete' /opt/log/openbao.log; }
		before=$(loads)
		bao operator raft snapshot restore ` + file + `
		while [ $(loads) = $before ]; do sleep 0.1; done`)
	c.transcript.Printf("restored %s", file)
	c.waitForServers()
	c.waitForDetection(ctx)
}

// restoreOpenBao restores the newest backup. It has every key version, but can have outdated roles and minimums.
func (c *cluster) restoreOpenBao(ctx context.Context, _ Step) error {
	if c.backups.hasLostVersions() {
		return errImpossible
	}
	c.loadOpenBao(ctx, pick(c.backups.openBao, 0).file)
	return nil
}

// restoreOldOpenBao restores an earlier backup, which lacks a key version or a whole key.
func (c *cluster) restoreOldOpenBao(ctx context.Context, s Step) error {
	earlier := c.backups.openBao[:len(c.backups.openBao)-1]
	if c.backups.hasLostVersions() || len(earlier) == 0 {
		return errImpossible
	}
	c.backups.rescue = c.saveOpenBao()
	c.loadOpenBao(ctx, pick(earlier, s.Choice).file)
	return nil
}

// rescueOpenBao restores the backup that has every key version.
func (c *cluster) rescueOpenBao(ctx context.Context) error {
	if !c.backups.hasLostVersions() {
		return errImpossible
	}
	c.loadOpenBao(ctx, c.backups.rescue)
	c.backups.rescue = ""
	return nil
}
