package retire

import (
	"fmt"

	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
)

// planSteps returns the steps to review, apply and follow up on a plan. The commands are for a root
// shell on the node.
func (req Request) planSteps(o doctor.Options, c *output.Change) []output.Step {
	const ownPlan = "each node has its own state hashes and needs its own plan"
	prepare := []output.Step{
		{Text: "Identify the data that still needs these versions, and rewrite it before retiring them again"},
		{Text: "Have this plan reviewed; " + ownPlan},
	}
	if req.isRetirement() {
		prepare[0].Text = "Verify that all encrypted objects, including the API server's internal objects, have been " +
			"rewritten with the active version, and that no backup needs an older version; neither the " +
			"provider nor OpenBao can check this"
		prepare[1].Text = "Have this plan reviewed; activeKeyIdHash must be the same on every node, but " + ownPlan
	}
	if c.Recovery {
		prepare[0].Text = "If an object or backup may still need these versions, and they were not trimmed, lower " +
			"min_decryption_version in OpenBao instead of applying this plan"
	}
	apply := output.Step{
		Text: "Apply this plan as root; the command restarts the provider, and fails if the registry has changed",
		Commands: []string{fmt.Sprintf("bao-kms-provider %s %s --apply --expected-state-hash %s",
			req.commandName(), req.commandArgs(), c.StateHash)},
	}
	if o.ConfigPath != config.DefaultPath && o.Getenv(config.EnvConfig) != o.ConfigPath {
		apply.Text += "; pass the same --config as for this command"
	}
	return append(append(prepare, apply), req.appliedSteps(c)...)
}

func newStartStep(instance config.Instance) output.Step {
	return output.Step{
		Text: "Start the provider (for a static pod, move the manifest back) and wait until /ready on " +
			"server.healthAddress returns 200",
		Commands: []string{"systemctl start " + instance.Name()},
	}
}

// appliedSteps returns the steps that follow an applied change. Each node has its own registry,
// whereas a minimum version in OpenBao affects all nodes.
func (req Request) appliedSteps(c *output.Change) []output.Step {
	switch {
	case !req.isRetirement():
		return []output.Step{{Text: "Repeat on every other node where these versions are removed, one node at a time"}}
	case c.Recovery:
		return []output.Step{
			{Text: "Repeat on every other node that retains these versions, one node at a time"}}
	}
	return []output.Step{
		{Text: "Back up the state directory, and apply the retirement on the other nodes, one node at a time"},
		{Text: fmt.Sprintf("Raise min_decryption_version in OpenBao, to at most %[1]d, only after 'retire-versions "+
			"--before-version %[1]d' without --apply reports nothing to do on every node, or "+
			"'kubectl baokms status --require-minimum %[1]d' succeeds; data "+
			"encrypted with older versions, including backups, then becomes unreadable",
			c.BeforeVersion)},
	}
}
