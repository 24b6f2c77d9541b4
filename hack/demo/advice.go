package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// installCommands creates a directory with the commands that a plan advises.
func (d *demo) installCommands(context.Context) error {
	if err := os.Mkdir(d.path("bin"), 0o700); err != nil {
		return err
	}
	mv, err := exec.LookPath("mv")
	if err != nil {
		return err
	}
	for name, target := range map[string]string{
		"bao": d.binaries.OpenBao, "kubectl": d.binaries.Kubectl, "kubectl-baokms": d.binaries.Manager, "bao-kms-provider": d.binaries.Provider,
		"mv": mv,
	} {
		if err := os.Symlink(target, filepath.Join(d.path("bin"), name)); err != nil {
			return err
		}
	}
	return nil
}

// runShell runs a command line in the demo's directory and returns its combined output. It does not
// inherit the environment, which could refer to the user's own cluster or OpenBao server.
func (d *demo) runShell(ctx context.Context, line string) (string, error) {
	var output strings.Builder
	for command := range strings.SplitSeq(line, " && ") {
		out, err := d.runSimpleCommand(ctx, command)
		if err != nil {
			return "", err
		}
		output.WriteString(out)
	}
	return output.String(), nil
}

func (d *demo) runSimpleCommand(ctx context.Context, command string) (string, error) {
	// With exec, canceling ctx stops the command instead of only its shell.
	cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+command)
	cmd.Dir = d.dir
	cmd.Env = []string{
		"PATH=" + d.path("bin"), "HOME=" + d.path("kubectl"), "KUBECONFIG=" + d.kubectl.Kubeconfig(),
		"BAO_ADDR=" + d.openbao.Address(), "BAO_CACERT=" + d.openbao.CAFile(), "BAO_TOKEN=" + d.openbao.Root().Token(),
		"BAO_KMS_PROVIDER_CONFIG=" + d.providerFiles.Config, "BACKUPS=The demo has no backups",
	}
	out, err := cmd.CombinedOutput()
	d.addDetail("$ %s\n%s", command, out)
	if err != nil {
		return "", fmt.Errorf("%s: %w", command, err)
	}
	return string(out), nil
}

// waitForAdvice waits until the plan's next step has the given action, and shows and returns its
// command.
func (d *demo) waitForAdvice(ctx context.Context, nextAction string) (string, error) {
	if err := d.waitForPlan(ctx, "{.status.next.action}="+nextAction); err != nil {
		return "", err
	}
	command, err := d.readPlanField(ctx, ".status.next.command")
	if err == nil {
		d.addValue("command", command)
	}
	return command, err
}

// followAdvice returns an action that waits for a next step and runs its command.
func (d *demo) followAdvice(nextAction string) action {
	return func(ctx context.Context) error {
		command, err := d.waitForAdvice(ctx, nextAction)
		if err != nil {
			return err
		}
		_, err = d.runShell(ctx, command)
		return err
	}
}

// printStatus prints the plan's status once no step remains and the API server, which has just
// restarted, is known to use the new key version.
func (d *demo) printStatus(ctx context.Context) error {
	const command = "kubectl baokms status --require APIServersAgree --timeout 1m"
	if err := d.waitForPlan(ctx, "{.status.next.action}=None"); err != nil {
		return err
	}
	out, err := d.runShell(ctx, command)
	if err != nil {
		return err
	}
	d.printHeading("$ " + command)
	fmt.Fprintln(d.w, strings.TrimSpace(out))
	return nil
}
