package robustness

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/internal/testutil/must"
)

const (
	// recoveryTimeout exceeds the five minutes for which the product remembers a failed decryption.
	recoveryTimeout = 10 * time.Minute
	// stallTimeout is how long the oracle may fail without any change or new advice. It is shorter, because a
	// remembered failure must not block a repair; see "Commands that repair" in docs/design/health.md.
	stallTimeout = 3 * time.Minute
	// repeatDelay is how long the administrator waits for a step to take effect before repeating it.
	repeatDelay = time.Minute
)

// skill is a step that the administrator can take if a command advises it. The administrator does not know
// which state the cluster is in.
type skill struct {
	name string
	// advice matches the output of a failed command, with single spaces between its words.
	advice *regexp.Regexp
	// perform receives the host of that command, which is nil for the workstation, and the match with its
	// groups. It returns errImpossible if the advice has a condition that does not hold.
	perform func(c *cluster, ctx context.Context, h *host, match []string) error
}

// These texts are part of the product's advice.
const (
	restoreGuide    = "follow 'Restore OpenBao'"
	replaceCAAdvice = "replace the client CA again"
)

// blockedVersionSkills repair a provider that retains a version which OpenBao no longer decrypts with.
var blockedVersionSkills = []skill{
	{"retire on a lagging node", regexp.MustCompile(`retire them on this node: ((runuser -u \S+ -- )?bao-kms-provider retire-versions --before-version \d+)`),
		func(c *cluster, ctx context.Context, h *host, match []string) error {
			if !c.hasMissedRetirement(ctx, h) {
				return errImpossible
			}
			return c.changeRegistry(ctx, h, *c.monitored.Load(), match[1])
		}},
	{"copy the state of a peer", regexp.MustCompile(`replace its state file and checkpoint with those of a healthy peer`), (*cluster).copyState},
	{"lower the minimum", regexp.MustCompile(`(?i)lower min_decryption_version to (\d+)`),
		func(c *cluster, ctx context.Context, _ *host, match []string) error {
			return c.configureKey(ctx, "min_decryption_version=%s", match[1])
		}},
}

// skills is ordered with causes before their effects.
var skills = slices.Concat([]skill{
	{"restore OpenBao", regexp.MustCompile(`(?i)restore (the (original )?(Transit )?key|an? [^.;]*snapshot|OpenBao from)(.*?` + restoreGuide + `)?`),
		func(c *cluster, ctx context.Context, _ *host, match []string) error {
			if err := c.rescueOpenBao(ctx); err != nil || !strings.HasSuffix(match[0], restoreGuide) {
				return err
			}
			return c.followRestoreGuide(ctx)
		}},
	{"create the old role", regexp.MustCompile(`earlier provider bao-kms-provider-?(\d*), .*run 'kubectl baokms init' in its directory`),
		func(c *cluster, ctx context.Context, _ *host, match []string) error {
			return c.administer(ctx, parseInstance(match[1]).initCommand()+" --nodes "+c.listHostNames())
		}},
	{"move an outdated file away", regexp.MustCompile(`(/\S+) still lists the earlier provider .*move that file away and run the command again`),
		func(_ *cluster, ctx context.Context, h *host, match []string) error {
			return h.run(ctx, pick(h.bundles, 0), "mv "+match[1]+" /root; "+installCommand+" --wait").check()
		}},
	{"replace the CA", regexp.MustCompile(replaceCAAdvice),
		func(c *cluster, ctx context.Context, _ *host, _ []string) error {
			c.discardCA()
			return c.runInitFirst(ctx, "")
		}},
	{"correct init.yaml", regexp.MustCompile(`init.yaml lists (cp-\d+), which the role`),
		func(c *cluster, ctx context.Context, _ *host, match []string) error {
			if c.findHost(match[1]) == nil {
				return c.runInitFirst(ctx, "--remove "+match[1])
			}
			return c.runInitFirst(ctx, "--nodes "+c.listHostNames())
		}},
	{"run init", regexp.MustCompile(`run 'kubectl baokms init' with this node in --nodes`),
		func(c *cluster, ctx context.Context, _ *host, _ []string) error {
			return c.runInit(ctx, "--nodes "+c.listHostNames())
		}},
}, blockedVersionSkills, []skill{
	{"restore versions", regexp.MustCompile(`(runuser -u \S+ -- )?bao-kms-provider restore-versions --versions \d+(,\d+)*`), (*cluster).restoreVersions},
	{"start a provider", regexp.MustCompile(`'systemctl enable --now bao-kms-provider-?(\d*)' on every node`),
		func(c *cluster, ctx context.Context, _ *host, match []string) error {
			return c.startProvider(ctx, parseInstance(match[1]))
		}},
	{"add an old provider", regexp.MustCompile(`(\w+) \(\d+ with k8s:enc:kms:v2:(` + clusterName + `(?:-key(\d+))?[^:]*):\).*#restore-an-older-backup`),
		(*cluster).addOldProvider},
	{"mount a directory again", regexp.MustCompile(`restart its container with '([^']*)'`),
		func(_ *cluster, ctx context.Context, h *host, match []string) error {
			defer h.waitForAPIServer(ctx)
			return h.run(ctx, nil, match[1]).check()
		}},
	{"delete a Node", regexp.MustCompile(`kubectl delete node (cp-\d+)`),
		func(c *cluster, ctx context.Context, _ *host, match []string) error {
			if c.findHost(match[1]) != nil {
				return errImpossible
			}
			return c.deleteNode(ctx, match[1])
		}},
	{"delete the Lease", regexp.MustCompile(`interrupted on (cp-\d+);[^']*'(kubectl [^']*delete lease [^']*)'`),
		func(c *cluster, ctx context.Context, _ *host, match []string) error {
			if c.findHost(match[1]) != nil {
				return errImpossible
			}
			return c.administer(ctx, match[2])
		}},
	{"allow identity", regexp.MustCompile(`--allow identity`),
		func(_ *cluster, ctx context.Context, h *host, match []string) error {
			if h == nil {
				return errImpossible
			}
			return h.run(ctx, pick(h.bundles, 0), installCommand+" --wait "+match[0]).check()
		}},
	{"rewrite before a retirement", regexp.MustCompile("Objects still use old versions: .*? Run `(kubectl baokms rewrite [^`]*)`"),
		func(c *cluster, ctx context.Context, _ *host, match []string) error {
			return c.administer(ctx, match[1])
		}},
})

func (c *cluster) findHost(name string) *host {
	if i := slices.IndexFunc(c.hosts, func(h *host) bool { return h.name == name }); i >= 0 {
		return c.hosts[i]
	}
	return nil
}

// restoreVersions changes every host that has retired the versions.
func (c *cluster) restoreVersions(ctx context.Context, _ *host, match []string) error {
	err := errImpossible
	for _, h := range c.hosts {
		if result := c.changeRegistry(ctx, h, *c.monitored.Load(), match[0]); !errors.Is(result, errImpossible) {
			err = result
		}
	}
	return err
}

// hasMissedRetirement reports whether the administrator can rule out that data needs the blocked versions.
// The plan knows nothing about a host that has not joined.
func (c *cluster) hasMissedRetirement(ctx context.Context, h *host) bool {
	key := c.readKey()
	return h != nil && (key.MinAvailable == key.MinDecryption || !h.hasJoined() && c.requireMinimum(ctx, key.MinDecryption) == nil)
}

// copyState follows "The state directory" in docs/operate.md.
func (c *cluster) copyState(ctx context.Context, h *host, _ []string) error {
	if !c.hasMissedRetirement(ctx, h) {
		return errImpossible
	}
	suffix := c.monitored.Load().suffix()
	dir := "/var/lib/openbao-kms/state" + suffix
	for _, peer := range c.listMembers() {
		files := peer.execute(ctx, nil, "tar -c -C "+dir+" key-registry.json.checkpoint key-registry.json")
		if peer != h && files.exitCode == 0 {
			return h.run(ctx, []byte(files.stdout), fmt.Sprintf(`cd $(mktemp -d); tar -x
				systemctl stop bao-kms-provider%[1]s
				install -o openbao-kms -m 0600 key-registry.json key-registry.json.checkpoint %[2]s
				systemctl start bao-kms-provider%[1]s`, suffix, dir)).check()
		}
	}
	return errImpossible
}

// followRestoreGuide follows "Restore OpenBao" in docs/install/maintain.md. Only the administrator who has read
// that section treats these steps as part of the restore.
func (c *cluster) followRestoreGuide(ctx context.Context) error {
	err := c.admitNodesAgain(ctx)
	for _, h := range c.listMembers() {
		err = errors.Join(err, c.repairBlockedVersions(ctx, h))
	}
	return err
}

// repairBlockedVersions takes the first possible step that doctor advises for blocked versions, if any.
func (c *cluster) repairBlockedVersions(ctx context.Context, h *host) error {
	advice := h.runDoctor(ctx, *c.monitored.Load()).unwrapLines()
	for _, s := range blockedVersionSkills {
		if match := s.advice.FindStringSubmatch(advice); match != nil {
			if err := s.perform(c, ctx, h, match); !errors.Is(err, errImpossible) {
				return err
			}
		}
	}
	return nil
}

func (c *cluster) admitNodesAgain(ctx context.Context) error {
	c.unfinishedInit = slices.Insert(c.unfinishedInit, 0, "--nodes "+c.listHostNames())
	if r := c.finishInit(ctx); !strings.Contains(r.unwrapLines(), replaceCAAdvice) {
		return r.check()
	}
	c.discardCA()
	if err := c.finishInit(ctx).check(); err != nil {
		return err
	}
	return c.installAll(ctx, Step{})
}

// unwrapLines returns the output with single spaces between its words.
func (r result) unwrapLines() string { return strings.Join(strings.Fields(r.output), " ") }

// parseInstance takes the digits in the name of a provider or its key. The first provider has none.
func parseInstance(digits string) instance {
	number, _ := strconv.Atoi(digits)
	return instance(max(number, 1))
}

// startProvider starts an earlier provider on every host. It first installs the provider on those that
// lack its files, as in "Restore an older backup" of docs/migrate-key.md.
func (c *cluster) startProvider(ctx context.Context, earlier instance) (err error) {
	for _, h := range c.hosts {
		if h.readFile("/etc/openbao-kms"+earlier.suffix()+"/config.yaml") == nil {
			err = errors.Join(err, c.installProviderFiles(ctx, h, earlier))
		}
		err = errors.Join(err, h.run(ctx, nil, fmt.Sprintf(`[ -S /run/openbao-kms/kms%[1]s.sock ] || systemctl try-restart bao-kms-provider%[1]s
			systemctl enable --now bao-kms-provider%[1]s`, earlier.suffix())).check())
	}
	return err
}

// addOldProvider follows the same section for a provider that the newest bundle does not know.
func (c *cluster) addOldProvider(ctx context.Context, _ *host, match []string) error {
	resource, name, earlier := match[1], match[2], parseInstance(match[3])
	if err := errors.Join(c.administer(ctx, earlier.initCommand()+" --nodes "+c.listHostNames()), c.startProvider(ctx, earlier)); err != nil {
		return err
	}
	entry := apiserverv1.ProviderConfiguration{KMS: &apiserverv1.KMSConfiguration{
		APIVersion: "v2", Name: name, Endpoint: "unix:///run/openbao-kms/kms" + earlier.suffix() + ".sock",
	}}
	for _, h := range c.listMembers() {
		var file apiserverv1.EncryptionConfiguration
		must.Succeed(c.t, yaml.Unmarshal(h.readFile(encryptionConfigPath), &file))
		for i, group := range file.Resources {
			isListed := slices.ContainsFunc(group.Providers, func(p apiserverv1.ProviderConfiguration) bool { return p.KMS != nil && p.KMS.Name == name })
			if slices.Contains(group.Resources, resource) && !isListed {
				file.Resources[i].Providers = append(group.Providers, entry)
			}
		}
		content, err := yaml.Marshal(file)
		must.Succeed(c.t, err)
		h.run(ctx, content, "cat > "+encryptionConfigPath)
	}
	c.runOnHosts(ctx, Step{}, installCommand+" --wait --allow key-removal")
	return nil
}

func (c *cluster) installProviderFiles(ctx context.Context, h *host, i instance) error {
	if err := c.administer(ctx, i.initCommand()+" --nodes "+h.name); err != nil {
		return err
	}
	return h.run(ctx, c.readBundle(i, h), fmt.Sprintf(`cd $(mktemp -d); tar -x
		install -D -m 0644 sysusers.conf /etc/sysusers.d/openbao-kms%[1]s.conf
		install -D -m 0644 tmpfiles.conf /etc/tmpfiles.d/openbao-kms%[1]s.conf
		systemd-sysusers /etc/sysusers.d/openbao-kms%[1]s.conf
		systemd-tmpfiles --create /etc/tmpfiles.d/openbao-kms%[1]s.conf
		install -m 0640 -g openbao-kms config.yaml ca.pem client.pem client-key.pem /etc/openbao-kms%[1]s
		install -m 0644 bao-kms-provider%[1]s.service /etc/systemd/system
		systemctl daemon-reload`, i.suffix())).check()
}

// recovery is one attempt to reach a positive verdict with only the advised steps.
type recovery struct {
	*run
	// takenAt has the time of each step that was taken.
	takenAt map[string]time.Time
}

// recover returns when every verdict is positive and the oracle agrees. Without other advice, the
// administrator runs the installer on all nodes, which the guides prescribe after every failure.
func (r *run) recover() *Violation {
	ctx, cancel := context.WithTimeout(r.t.Context(), recoveryTimeout+stepTimeout)
	defer cancel()
	attempt := recovery{r, map[string]time.Time{}}
	progressedAt := time.Now()
	for deadline := time.Now().Add(recoveryTimeout); time.Now().Before(deadline); {
		knownAdvice := len(attempt.takenAt)
		isPositive := attempt.advance(ctx)
		if isPositive {
			clear(r.oracle.boots)
		}
		if violation := r.check(ctx, true); violation != nil {
			return violation
		}
		failure := r.last.findFailure(r.listEncryptedResources())
		switch {
		case failure == nil && isPositive:
			r.sinceRecovery = nil
			return nil
		case failure == nil || !r.last.isUnchanged || len(attempt.takenAt) > knownAdvice:
			progressedAt = time.Now()
		case time.Since(progressedAt) > stallTimeout:
			return violate(AdviceRecovers, fmt.Errorf("no step has changed anything for %s, and:\n%w", stallTimeout, failure))
		}
	}
	return violate(AdviceRecovers, fmt.Errorf("the verdicts are not positive after %s; the oracle found: %s", recoveryTimeout, r.last.summarize()))
}

// advance takes one step. It returns true instead if all verdicts are positive.
func (r recovery) advance(ctx context.Context) (isPositive bool) {
	diagnosis := append([]answer{{result: r.finishInit(ctx)}}, r.diagnose(ctx)...)
	if r.followAdvice(ctx, diagnosis) {
		return false
	}
	if !r.isInstalled(ctx) {
		r.followAdvice(ctx, r.runOnHosts(ctx, Step{}, installCommand+" --wait"))
		return false
	}
	if !errors.Is(r.finishMigration(ctx, Step{}), errImpossible) || r.syncPlan(ctx) != nil {
		return false
	}
	next := r.waitForNextStep(ctx)
	if next.WaitingFor != "Nothing" {
		var err error
		r.takeOnce("the plan's "+next.Action, next.Command+next.Node, func() error {
			err = r.followPlan(ctx, next)
			return err
		})
		// The command can find what the plan cannot know, such as a resource that the plan does not list.
		if refused, ok := errors.AsType[refusedError](err); ok {
			r.followAdvice(ctx, []answer{{r.findHost(next.Node), refused.result}})
		}
	}
	return next.WaitingFor == "Nothing" && arePositive(diagnosis)
}

// followAdvice takes the first step that a failed command advises, and reports whether there was one.
func (r recovery) followAdvice(ctx context.Context, answers []answer) bool {
	for _, s := range skills {
		for _, a := range answers {
			match := s.advice.FindStringSubmatch(a.unwrapLines())
			if a.exitCode != 0 && match != nil && r.takeOnce(s.name, match[0], func() error { return s.perform(r.cluster, ctx, a.host, match) }) {
				return true
			}
		}
	}
	return false
}

// takeOnce takes a step unless the same one was taken recently, and reports whether it did.
func (r recovery) takeOnce(name, detail string, perform func() error) bool {
	if time.Since(r.takenAt[name+detail]) < repeatDelay || errors.Is(perform(), errImpossible) {
		return false
	}
	r.transcript.Printf("followed the advice: %s (%s)", name, detail)
	r.takenAt[name+detail] = time.Now()
	increment(&r.coverage.Events, "advised: "+name, 1)
	return true
}

// followPlan runs the command of a plan's next step.
func (c *cluster) followPlan(ctx context.Context, next nextStep) error {
	switch h := c.findHost(next.Node); {
	case next.Command == "" || next.Action == "Investigate":
		return errImpossible
	case next.Action == "PlanRetirement":
		command, _, _ := strings.Cut(next.Command, " > ")
		return c.commitRetirement(ctx, command)
	case next.Action == "ApplyRetirement" && h != nil:
		return c.applyManifest(ctx, h, pick(c.manifests, 0))
	case next.Action == "RestoreVersions" && h != nil:
		return c.changeRegistry(ctx, h, *c.monitored.Load(), next.Command)
	}
	return c.administer(ctx, next.Command)
}
