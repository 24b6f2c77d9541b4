package verdicts

import (
	"os"
	"regexp"
	"strings"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/kmstest"
)

// skill is a step that the operator can perform if a command advises it.
type skill struct {
	// advice matches the advice. perform receives the match and its groups.
	advice  *regexp.Regexp
	perform func(c *cluster, match []string)
}

// skills is all that the operator knows. The operator cannot see which state the cluster is in.
var skills = []skill{
	{regexp.MustCompile(`(?m)bao write .*min_decryption_version=\d+`), func(c *cluster, match []string) {
		c.mustRunShell(match[0])
	}},
	{regexp.MustCompile(`bao-kms-provider restore-versions --versions ([\d,]+)`), func(c *cluster, match []string) {
		for _, m := range c.machines {
			m.restoreVersions(match[1])
		}
	}},
	{regexp.MustCompile(`(?i)restore (the key|an? [^.;]*snapshot|OpenBao from a backup)`), func(c *cluster, _ []string) {
		c.restoreOpenBao(latestSnapshot)
	}},
	{regexp.MustCompile(`(?i)list\s+the\s+kms\s+provider\s+first|--encryption-provider-config`), func(c *cluster, _ []string) {
		c.reconfigureAPIServers(kmsFirst)
	}},
	{regexp.MustCompile(`(?i)add\s+identity|list\s+identity`), func(c *cluster, _ []string) {
		c.reconfigureAPIServers(kmsFirst)
	}},
	{regexp.MustCompile(`(?i)add\s+secrets`), func(c *cluster, _ []string) {
		if len(c.order) == 0 {
			c.reconfigureAPIServers(kmsFirst)
			return
		}
		c.editResources("- secret\n", "- secrets\n")
	}},
	{regexp.MustCompile(`fail\s+live\s+Plaintext: (\w+)`), func(c *cluster, match []string) {
		c.waitForExitCode(0, "rewrite", match[1])
	}},
	{regexp.MustCompile(`(?i)(baokms|bao-kms-manager)\s+rewrite|rewrite\s+the`), func(c *cluster, _ []string) {
		c.rewriteWhenAllowed()
	}},
	{regexp.MustCompile(`(?i)jwt`), func(c *cluster, _ []string) {
		for _, m := range c.machines {
			must.Succeed(c.t, c.OpenBao.WriteJWT(m.files.JWT, nil))
		}
	}},
}

// restoreVersions applies restore-versions, unless the command plans no change on this machine.
func (m *machine) restoreVersions(versions string) {
	t := m.cluster.t
	t.Helper()
	args := []string{"restore-versions", "--versions", versions}
	r, err := kmstest.RunCommand(t.Context(), m.node.Provider, args...)
	must.Succeed(t, err)
	if change := r.Report.Change; change != nil && change.StateHash != change.NextStateHash {
		m.changeRegistry(args...)
	}
}

// editResources restarts the API server with a replacement in its EncryptionConfiguration.
func (c *cluster) editResources(from, to string) {
	c.t.Helper()
	c.node.APIServer.Kill()
	edited := strings.Replace(kmstest.ReadFile(c.t, c.encryptionConfig), from, to, 1)
	must.Succeed(c.t, os.WriteFile(c.encryptionConfig, []byte(edited), 0o600))
	must.Succeed(c.t, c.node.APIServer.Restart(c.t.Context()))
	c.waitForCheck("/readyz", true)
}

func (c *cluster) reconfigureAPIServers(order providerOrder) {
	c.t.Helper()
	for _, m := range c.listMembers() {
		m.startAPIServer(order)
	}
}

// referrals maps advice to run another command to that command.
var referrals = []struct {
	advice *regexp.Regexp
	to     observer
}{
	{regexp.MustCompile(`\bdoctor\b`), doctor},
	{regexp.MustCompile(`(baokms|bao-kms-manager)\s+evidence`), evidence},
}

// followAdvice performs the step that v advises, after running the commands that it refers to. It
// reports whether it found a step.
func (c *cluster) followAdvice(v verdict, asked map[observer]bool) bool {
	c.t.Helper()
	for _, s := range skills {
		if match := s.advice.FindStringSubmatch(v.advice); match != nil {
			c.t.Logf("The operator follows the advice %q", match[0])
			s.perform(c, match)
			return true
		}
	}
	for _, referral := range referrals {
		if asked[referral.to] || !referral.advice.MatchString(v.advice) {
			continue
		}
		asked[referral.to] = true
		if referred := c.observe(referral.to); referred.outcome == negative && c.followAdvice(referred, asked) {
			return true
		}
	}
	return false
}
