package robustness

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// This file has the actions that no guide recommends.

const (
	// detectionTime is how long the provider's probe and the API server's cached health check take to notice
	// a change in OpenBao. It is 50 seconds with the default timers; see docs/design/health.md.
	detectionTime = 25 * time.Second
	// restartTime is how long the administrator waits for an API server that might never start.
	restartTime = 30 * time.Second
)

// waitForDetection keeps the next step out of the window in which the product cannot know of a fault.
func (*cluster) waitForDetection(ctx context.Context) { sleep(ctx, detectionTime) }

// waitForAPIServer returns when the API server responds, even if it is not ready.
func (h *host) waitForAPIServer(ctx context.Context) {
	sleep(ctx, 2*kubeletInterval) // The previous process may still run.
	waitFor(ctx, restartTime, func() bool {
		return h.execute(ctx, nil, "curl -ks https://127.0.0.1:6443/livez || "+
			"[ $(systemctl show --value --property SubState kube-apiserver) = auto-restart ]").exitCode == 0
	})
}

func (c *cluster) recreateKey(ctx context.Context, _ Step) error {
	if c.backups.hasLostVersions() {
		return errImpossible
	}
	c.backups.rescue = c.saveOpenBao()
	err := c.administer(ctx, strings.ReplaceAll("bao write KEY/config deletion_allowed=true; bao delete KEY; bao write -f KEY",
		"KEY", c.current.keyPath())+" > /dev/null")
	c.waitForDetection(ctx)
	return err
}

// removeDirectory removes a directory of a host. It then restarts the provider, which repairs some losses.
func (c *cluster) removeDirectory(ctx context.Context, s Step, dir string) error {
	h := pick(c.hosts, s.Node)
	if h.execute(ctx, nil, "test -d "+dir).exitCode != 0 {
		return errImpossible
	}
	script := "rm -r " + dir
	if s.Slip != NoRestart {
		script += "; systemctl try-restart 'bao-kms-provider" + c.current.suffix() + ".servic[e]'" // A pattern need not match a unit.
	}
	h.run(ctx, nil, script)
	return nil
}

// reportDirectory is the Choice with which loseDirectory removes the socket of the provider's report.
const reportDirectory = 6

func (c *cluster) loseDirectory(ctx context.Context, s Step) error {
	return c.removeDirectory(ctx, s, pick([]string{
		"/var/lib/openbao-kms", "/etc/openbao-kms" + c.current.suffix(), "/etc/kubernetes/openbao-kms", "/var/lib/baokms-install", "/run/openbao-kms",
		"/run/openbao-kms-report",
	}, s.Choice))
}

// removeOldTmpfiles deletes a file that only the next boot reads, once its provider has been replaced. It
// then runs the installer, because no other command notices the loss.
func (c *cluster) removeOldTmpfiles(ctx context.Context, s Step) error {
	const path = "/etc/tmpfiles.d/openbao-kms.conf"
	h := pick(c.listMembers(), s.Node)
	if *c.monitored.Load() == 1 || len(h.bundles) == 0 || h.readFile(path) == nil ||
		h.execute(ctx, nil, "systemctl is-enabled bao-kms-provider").exitCode == 0 {
		return errImpossible
	}
	return h.run(ctx, pick(h.bundles, 0), "rm "+path+"; "+installCommand).check()
}

// diskFiles adds the files that only the installer needs.
const diskFiles = productFiles + " etc/sysusers.d/openbao-kms* var/lib/baokms-install"

// restoreOldDisk reboots a node with its files from before a key migration that has finished since.
func (c *cluster) restoreOldDisk(ctx context.Context, s Step) error {
	h := pick(c.listMembers(), s.Node)
	if h.oldDisk == nil || c.current != *c.monitored.Load() {
		return errImpossible
	}
	r := h.run(ctx, h.oldDisk, `systemctl stop kube-apiserver 'bao-kms-provider*'
		cd /; rm -rf `+diskFiles+`; tar -x --numeric-owner
		systemctl daemon-reload
		systemctl start --no-block kube-apiserver $(basename -a etc/systemd/system/*.wants/bao-kms-provider*)`)
	h.waitForAPIServer(ctx)
	return r.check()
}

// resetProvider deletes the state of a provider, in the hope that it then works again.
func (c *cluster) resetProvider(ctx context.Context, s Step) error {
	return c.removeDirectory(ctx, s, "/var/lib/openbao-kms/state"+c.current.suffix())
}

func (c *cluster) restartAPIServer(ctx context.Context, s Step) error {
	h := pick(c.listMembers(), s.Node)
	h.run(ctx, nil, "systemctl restart kube-apiserver")
	h.waitForAPIServer(ctx)
	return nil
}

// dropFlags removes the encryption flags, as an upgrade with an outdated kubeadm configuration does.
func (c *cluster) dropFlags(ctx context.Context, s Step) error {
	const flag = "--encryption-provider-config"
	h := pick(c.listMembers(), s.Node)
	if !strings.Contains(string(h.readFile(manifestPath)), flag) {
		return errImpossible
	}
	h.editManifest(func(pod *corev1.Pod) {
		container := &pod.Spec.Containers[0]
		container.Command = slices.DeleteFunc(container.Command, func(arg string) bool { return strings.HasPrefix(arg, flag) })
	})
	c.transcript.Printf("removed the flags on %s", h.name)
	h.waitForAPIServer(ctx)
	return nil
}

// lowerMinimums resets both minimums as far as OpenBao allows, as Terraform does.
func (c *cluster) lowerMinimums(ctx context.Context, _ Step) error {
	key := c.readKey()
	lowest := max(key.MinAvailable, 1)
	if key.MinEncryption <= lowest {
		return errImpossible
	}
	return c.configureKey(ctx, "min_decryption_version=%d min_encryption_version=%d", lowest, key.MinAvailable)
}

func (c *cluster) raiseMinimumEarly(ctx context.Context, _ Step) error {
	key := c.readKey()
	if key.MinDecryption >= key.Latest {
		return errImpossible
	}
	err := c.configureKey(ctx, "min_decryption_version=%[1]d min_encryption_version=%[1]d", key.Latest)
	c.waitForDetection(ctx)
	return err
}

// retireWithoutScan retires on one node without the manager, and skips the guide's rewrite and scan.
func (c *cluster) retireWithoutScan(ctx context.Context, s Step) error {
	command := fmt.Sprint(asProviderUser+"bao-kms-provider retire-versions --before-version ", c.readKey().Latest)
	return c.changeRegistry(ctx, pick(c.listMembers(), s.Node), *c.monitored.Load(), command)
}

var applyCommandPattern = regexp.MustCompile(`bao-kms-provider \S+ --\S+ \S+ --apply --expected-state-hash \S+`)

// changeRegistry prints the plan of a provider's command, and runs the command that applies it.
func (c *cluster) changeRegistry(ctx context.Context, h *host, i instance, planCommand string) error {
	plan := h.run(ctx, nil, i.selectProvider()+planCommand)
	command := applyCommandPattern.FindString(plan.stdout)
	if command == "" {
		return errImpossible
	}
	return h.run(ctx, nil, i.selectProvider()+command).check()
}
