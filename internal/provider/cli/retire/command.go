package retire

import (
	"context"
	"fmt"

	"github.com/baokms/baokms/internal/planfile"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
)

// Command is one invocation of retire-versions or restore-versions.
type Command struct {
	Request  Request
	Reviewed ReviewedPlan
	// Apply applies the reviewed plan instead of reporting a new one. With DryRun, the reviewed
	// plan is only checked.
	Apply, DryRun bool
	// Restart stops the provider for the change, and starts it afterward.
	Restart bool
}

// SetPlanFile takes the request and the reviewed plan from the content of a plan file. It returns
// an error if the file is invalid, was edited or is not for the cluster of c.
func (cmd *Command) SetPlanFile(content []byte, c *config.Config) error {
	file, err := planfile.Parse(content, c.Transit.KeyIDScope.ProviderName, c.Fingerprint())
	if err != nil {
		return fmt.Errorf("%w; nothing was changed; %s", err, regenerateAdvice)
	}
	cmd.Reviewed.File, cmd.Request.BeforeVersion = file, int(file.BeforeVersion)
	return nil
}

// NeedsStateOwner reports whether the caller must repeat the command through a Node instead of
// calling Run. A provider in memory mode has no state to change, so it is never stopped.
func (cmd *Command) NeedsStateOwner(c *config.Config) bool { return cmd.Restart && !c.State.InMemory() }

// Run calls Plan, DryRun or Apply for the node that o and its configuration c describe. In memory
// mode, a reviewed plan is only checked against the configuration.
func (cmd *Command) Run(ctx context.Context, o doctor.Options, c *config.Config) (*output.Report, error) {
	switch {
	case !cmd.Apply:
		return Plan(ctx, o, cmd.Request), nil
	case cmd.DryRun || c.State.InMemory():
		return DryRun(ctx, o, cmd.Request, cmd.Reviewed), nil
	}
	return Apply(ctx, o, cmd.Request, cmd.Reviewed)
}
