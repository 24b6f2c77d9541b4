package verdicts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onsi/gomega"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework/kmstest"
)

// commandInterval is the delay between two runs of a command whose result is expected to change.
const commandInterval = time.Second

func TestVerdictsMatchOracleAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "give each node its own mount namespace, and to run install")
	for _, s := range states {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			s.arrange(c)
			c.registerMembers()
			err := c.askOracle()
			if (err != nil) != s.isBroken {
				t.Fatalf("the oracle returned %v, but isBroken is %t", err, s.isBroken)
			}
			t.Logf("The oracle returned: %v", err)

			// evidence runs first, because its requests must not affect the other verdicts.
			c.assertVerdict(s, evidence)
			c.assertVerdict(s, doctor)
			if c.plan == nil {
				c.assertVerdict(s, bareStatus)
			}
			c.assertVerdict(s, install)
			c.installManager(planOptions{})
			c.waitForVerdict(s, plan)
			c.waitForVerdict(s, status)
			if s.verify != nil {
				s.verify(c)
			}
			if s.isBroken {
				c.assertRewriteLosesNothing(s)
				c.repair()
			} else if s.planOutcome != undecided {
				c.rewriteWhenAllowed()
			}
		})
	}
}

// checkVerdict returns an error unless an observer's verdict is the one that s requires.
func (c *cluster) checkVerdict(s state, o observer) error {
	c.t.Helper()
	want, texts := positive, []string{s.mentions[o]}
	switch admission, isOutOfScope := s.outOfScope[o]; {
	case isOutOfScope:
		texts = append(texts, admission)
	case s.isBroken:
		want = negative
	case o == plan:
		want = cmp.Or(s.planOutcome, positive)
	case o == install && !c.hasFinalConfiguration():
		want = negative // the data is safe, but the installation has steps left
	}
	v := c.observe(o)
	// Commands wrap their output, and conditions capitalize their messages.
	output := strings.ToLower(strings.Join(strings.Fields(v.output), " "))
	if v.outcome != want || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(output, text) }) {
		return fmt.Errorf("the verdict of %s is %s, want %s with the texts %q:\n%s", o, v.outcome, want, texts, v.output)
	}
	return nil
}

// hasFinalConfiguration reports whether every API server has the bundle's last EncryptionConfiguration.
func (c *cluster) hasFinalConfiguration() bool {
	return !slices.ContainsFunc(c.machines, func(m *machine) bool {
		return len(m.order) == 0 || kmstest.ReadFile(c.t, m.encryptionConfig) != string(c.bundle.File(bundle.FinalFile).Content)
	})
}

func (c *cluster) assertVerdict(s state, o observer) {
	c.t.Helper()
	if err := c.checkVerdict(s, o); err != nil {
		c.t.Error(err)
	}
}

// waitForVerdict is for the observers that depend on node reports, and for those that follow a repair.
func (c *cluster) waitForVerdict(s state, o observer) {
	c.t.Helper()
	poll.Eventually(c.t, func() error { return c.checkVerdict(s, o) }).WithPolling(commandInterval).Should(gomega.Succeed())
}

// assertRewriteLosesNothing runs rewrite without the protection of the plan, unless that would repair
// the state in place of the operator, or would only wait for an API server that cannot read.
func (c *cluster) assertRewriteLosesNothing(s state) {
	c.t.Helper()
	if _, needsScan := s.outOfScope[doctor]; needsScan || c.node.VerifySecret(c.secrets[0]) != nil {
		return
	}
	before := c.findProtectedSecrets()
	r := c.runClient("rewrite", "secrets", "--ignore-plans")
	after := c.findProtectedSecrets()
	for _, key := range before {
		if !slices.Contains(after, key) {
			c.t.Fatalf("rewrite decrypted %s, or moved it to a version that does not exist (exit code %d):\n%s", key, r.exitCode, r.output)
		}
	}
}

// rewriteWhenAllowed repeats the rewrite command until the plan allows it and it succeeds.
func (c *cluster) rewriteWhenAllowed() {
	c.t.Helper()
	c.waitForExitCode(0, "rewrite", "secrets")
}

// repair follows the advice of the first negative verdict until none remains, and asks the oracle.
func (c *cluster) repair() {
	c.t.Helper()
	var followed []string
	poll.Eventually(c.t, func() error {
		for _, o := range []observer{plan, status, doctor, evidence} {
			v := c.observe(o)
			if v.outcome == positive {
				continue
			}
			// A verdict can lag behind a step, which the operator then does not repeat.
			if v.outcome == negative && !slices.Contains(followed, v.advice) && c.followAdvice(v, map[observer]bool{o: true}) {
				followed = append(followed, v.advice)
			}
			return fmt.Errorf("the verdict of %s is %s:\n%s", o, v.outcome, v.output)
		}
		return nil
	}).WithTimeout(2 * poll.Timeout).WithPolling(commandInterval).Should(gomega.Succeed())
	if err := c.askOracle(); err != nil {
		c.t.Errorf("all verdicts are positive after the advised steps, but the oracle returned: %v", err)
	}
	c.waitForVerdict(state{}, install)
}
