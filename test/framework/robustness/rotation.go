package robustness

import (
	"context"
	"fmt"
	"strings"

	"github.com/baokms/baokms/test/framework/node"
)

// This file has the actions of docs/manager.md and docs/retire.md.

// waitFlag covers the 20 seconds for which an API server caches its provider's status, and the settle time.
const waitFlag = " --timeout 45s"

const planTemplate = `apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata:
  name: %[1]s
  annotations: {kms.baokms.io/transit-key: %[2]s}
spec:
  providerName: %[1]s
  settleTime: 5s
`

// renderPlan returns the first manifest of the monitored provider.
func (c *cluster) renderPlan() string {
	monitored := c.monitored.Load()
	manifest := fmt.Sprintf(planTemplate, monitored.name(), monitored.keyPath())
	if c.automaticRewrite {
		manifest += "  rewrite: {resources: [secrets]}\n"
	}
	return manifest
}

// syncPlan applies the newest manifest and deletes other plans, like a GitOps controller.
func (c *cluster) syncPlan(ctx context.Context) error {
	c.workstation.writeFile(node.InstallDir+"/plan.yaml", []byte(pick(c.manifests, 0)))
	return c.administer(ctx, "kubectl apply --server-side --force-conflicts -f plan.yaml; "+
		"kubectl delete kmsrotationplans --field-selector metadata.name!="+c.monitored.Load().name())
}

// readKey returns the metadata of the key that the plan describes.
func (c *cluster) readKey() transitKey {
	c.t.Helper()
	return c.readKeys()[*c.monitored.Load()]
}

func (c *cluster) configureKey(ctx context.Context, format string, args ...any) error {
	return c.administer(ctx, "bao write "+c.monitored.Load().keyPath()+"/config "+fmt.Sprintf(format, args...)+" > /dev/null")
}

// rotate is impossible while OpenBao lacks a version, because no backup could then hold both keys that
// have its number. The guides and the product's messages forbid it.
func (c *cluster) rotate(ctx context.Context, _ Step) error {
	if c.backups.hasLostVersions() {
		return errImpossible
	}
	err := c.administer(ctx, "bao write -f "+c.monitored.Load().keyPath()+"/rotate > /dev/null")
	c.backUpOpenBao()
	return err
}

func (c *cluster) awaitRotation(ctx context.Context, _ Step) error {
	return c.administer(ctx, fmt.Sprint("kubectl baokms status --wait-for-version ", c.readKey().Latest, waitFlag))
}

// rewrite overrides a refusal by the plan, as its message offers. That refusal would hide the command's own
// checks, which are the only ones without the manager.
func (c *cluster) rewrite(ctx context.Context, _ Step) error {
	const override = " --ignore-plans"
	command := "kubectl baokms rewrite " + strings.Join(c.listEncryptedResources(), " ")
	if r := c.workstation.run(ctx, nil, command); r.exitCode == 0 || !strings.Contains(r.output, override) {
		return r.check()
	}
	return c.administer(ctx, command+override)
}

func (c *cluster) raiseEncryptionMinimum(ctx context.Context, _ Step) error {
	key := c.readKey()
	if key.Latest <= max(key.MinEncryption, 1) {
		return errImpossible
	}
	return c.configureKey(ctx, "min_encryption_version=%d", key.Latest)
}

func (c *cluster) planRetirement(ctx context.Context, _ Step) error {
	key := c.readKey()
	if key.Latest < 2 {
		return errImpossible
	}
	return c.commitRetirement(ctx, fmt.Sprintf(`kubectl baokms retire --before-version %d --backups "$BACKUPS"`, key.Latest))
}

// commitRetirement approves the manifest that a retire command prints.
func (c *cluster) commitRetirement(ctx context.Context, command string) error {
	r := c.workstation.run(ctx, nil, command+" --etcd "+etcdURL+waitFlag)
	if err := r.check(); err != nil {
		return err
	}
	c.manifests = append(c.manifests, r.stdout)
	return c.syncPlan(ctx)
}

// applyRetirement applies the manifest only while the plan shows its approval, as the guide requires. A node
// cannot know that an approval has lapsed. An outdated manifest replaces the approved one in that command.
func (c *cluster) applyRetirement(ctx context.Context, s Step) error {
	manifests := c.manifests[len(c.manifests)-1:]
	if s.Slip == Outdated {
		manifests = c.manifests[:len(c.manifests)-1]
	}
	if len(manifests) == 0 || !strings.Contains(pick(c.manifests, 0), "retirement:") {
		return errImpossible
	}
	if next := c.waitForNextStep(ctx); next.Action != "ApplyRetirement" {
		return errImpossible
	}
	return c.applyManifest(ctx, pick(c.listMembers(), s.Node), pick(manifests, s.Choice))
}

func (c *cluster) applyManifest(ctx context.Context, h *host, manifest string) error {
	return h.run(ctx, []byte(manifest), c.monitored.Load().selectProvider()+"bao-kms-provider retire-versions --apply --plan -").check()
}

func (c *cluster) requireMinimum(ctx context.Context, version int) error {
	return c.administer(ctx, fmt.Sprint("kubectl baokms status --timeout 15s --require-minimum ", version))
}

func (c *cluster) raiseDecryptionMinimum(ctx context.Context, _ Step) error {
	key := c.readKey()
	if key.MinEncryption <= key.MinDecryption {
		return errImpossible
	}
	if err := c.requireMinimum(ctx, key.MinEncryption); err != nil {
		return err
	}
	return c.configureKey(ctx, "min_decryption_version=%d", key.MinEncryption)
}

// trim destroys the retired versions once the backups that need them have expired.
func (c *cluster) trim(ctx context.Context, _ Step) error {
	key, monitored := c.readKey(), *c.monitored.Load()
	if key.MinDecryption <= max(key.MinAvailable, 1) || c.backups.hasLostVersions() {
		return errImpossible
	}
	if err := c.requireMinimum(ctx, key.MinDecryption); err != nil {
		return err
	}
	c.backups.expire(keyVersion{monitored, key.MinDecryption})
	return c.administer(ctx, fmt.Sprintf("bao write %s/trim min_available_version=%d > /dev/null", monitored.keyPath(), key.MinDecryption))
}
