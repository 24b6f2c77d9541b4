package robustness

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// dryRunCommand assesses the cluster if it finds nothing to change. It waits for the timeout before it reports
// a fault.
const dryRunCommand = "kubectl baokms install - --dry-run --output json --timeout 2s"

const asProviderUser = "runuser -u openbao-kms -- "

// isInstalled reports whether the installer finds the newest bundle complete and healthy on every host.
func (c *cluster) isInstalled(ctx context.Context) bool {
	answers := c.runOnHosts(ctx, Step{}, dryRunCommand)
	return len(answers) == len(c.hosts) && !slices.ContainsFunc(answers, func(a answer) bool {
		var installation struct{ Complete bool }
		return a.exitCode != 0 || json.Unmarshal([]byte(a.stdout), &installation) != nil || !installation.Complete
	})
}

// diagnose runs status, doctor on each member as in docs/troubleshoot.md, and evidence on as many members as it
// asks for. Each names what only the others can check, so they form one verdict.
func (c *cluster) diagnose(ctx context.Context) []answer {
	answers := []answer{{result: c.workstation.run(ctx, nil, "kubectl baokms status --request-timeout 10s")}}
	for _, h := range c.listMembers() {
		answers = append(answers, answer{h, h.runDoctor(ctx, c.current)})
	}
	for _, h := range c.listMembers() {
		// Older revisions and free pages do not decide whether the current values are safe.
		r := h.run(ctx, nil, "kubectl baokms evidence "+etcdURL+" --ignore retained,residual,fragments "+
			"--encryption-config "+encryptionConfigPath+" --socket /run/openbao-kms/kms"+c.current.suffix()+".sock")
		answers = append(answers, answer{h, r})
		if !strings.Contains(r.unwrapLines(), "Repeat the check on the other") {
			break
		}
	}
	return answers
}

func (h *host) runDoctor(ctx context.Context, i instance) result {
	return h.run(ctx, nil, i.selectProvider()+asProviderUser+"bao-kms-provider doctor --encryption-config "+encryptionConfigPath)
}

func arePositive(answers []answer) bool {
	return !slices.ContainsFunc(answers, func(a answer) bool { return a.exitCode != 0 })
}

// findFalseVerdict returns an error if a verdict is positive although the oracle has failed.
func (c *cluster) findFalseVerdict(ctx context.Context, o observation) error {
	if err := o.findFailure(c.listEncryptedResources()); err != nil && c.isInstalled(ctx) {
		return fmt.Errorf("install reports completion on every node, but:\n%w", err)
	}
	if err := o.findFailure([]string{secrets}); err != nil && arePositive(c.diagnose(ctx)) {
		return fmt.Errorf("status, doctor and evidence succeed, but:\n%w", err)
	}
	return nil
}

// checkVerdicts allows the product its detection time. The oracle then runs again, because the cluster may
// have recovered by itself.
func (c *cluster) checkVerdicts(ctx context.Context, o observation) error {
	if c.findFalseVerdict(ctx, o) == nil {
		return nil
	}
	c.waitForDetection(ctx)
	return c.findFalseVerdict(ctx, c.observe())
}

// nextStep is a plan's status.next.
type nextStep struct{ Action, WaitingFor, Reason, Command, Node string }

// readNextStep returns the zero value if the plan has no current status.
func (c *cluster) readNextStep(ctx context.Context) nextStep {
	var plan struct {
		Stale  bool
		Status struct{ Next nextStep }
	}
	r := c.workstation.execute(ctx, nil, "kubectl baokms status --request-timeout 10s --output json "+c.monitored.Load().name())
	if json.Unmarshal([]byte(r.stdout), &plan) != nil || plan.Stale {
		return nextStep{}
	}
	return plan.Status.Next
}

// waitForNextStep returns the first step that is not a wait, or the last one after a timeout.
func (c *cluster) waitForNextStep(ctx context.Context) (next nextStep) {
	sleep(ctx, 2*time.Second) // Unlike a person, the test can read a status that predates its last command.
	waitFor(ctx, detectionTime, func() bool {
		next = c.readNextStep(ctx)
		return next.Action != "" && next.Action != "Wait"
	})
	c.transcript.Printf("the plan's next step is %+v", next)
	return next
}
