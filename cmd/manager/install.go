package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/go-logr/logr"
	"github.com/spf13/cobra"
	"k8s.io/klog/v2"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/install"
	"github.com/baokms/baokms/internal/install/transition"
	"github.com/baokms/baokms/internal/rewrite"
	"github.com/baokms/baokms/internal/text"
)

func (a *app) installCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "install [BUNDLE]",
		Short: "Enable or change encryption on this control-plane node",
		Long: `install sets up the provider and configures the API server on this node. Run it
as root on every control-plane node. BUNDLE is the node's archive from
'kubectl baokms init', or - for standard input. Later runs can omit it.

It compares the node, the other API servers and the stored data with the
bundle, and performs as many of these stages as are safe:

  1. Start the provider and let the API server decrypt with it.
  2. Once all API servers can, encrypt new data.
  3. Rewrite existing data, reject plaintext, and clean up and verify etcd.

With --wait, it continues as the other nodes catch up, so you can start it on
all of them at once. Only one API server restarts at a time.

The same command applies a new bundle, repairs a node, and prepares a node that
has not joined yet. You can interrupt it and run it again at any time. A step
that accepts plaintext again, decrypts a resource or discards a key needs
--allow.

The exit code is 4 if a safety check failed or another node must go first, and 6
if the verdict of the final etcd scan is unknown.`,
		Example: `  bao-kms-manager install cp-1.tar --dry-run
  bao-kms-manager install cp-1.tar --wait --yes

  # Encrypt the Secrets of a restored backup from before the installation
  bao-kms-manager install --allow identity --yes

  # Return to the encryption from before the installation
  bao-kms-manager install --rollback --wait`,
		Args: cobra.MaximumNArgs(1),
	}
	var options install.Options
	flags := cmd.Flags()
	flags.BoolVar(&options.DryRun, "dry-run", false, "list the steps without performing them")
	flags.BoolVar(&options.Rollback, "rollback", false, "go through the stages in reverse and stop the provider")
	flags.BoolVar(&options.IgnoreOwner, "ignore-owner", false, "continue even if Kubespray or Cluster API manages kubeadm's configuration")
	flags.StringVar(&options.Kubeconfig, "kubeconfig", "", "`file` with administrator credentials (default: the platform's, such as /etc/kubernetes/admin.conf)")
	flags.StringVar(&options.NodeName, "node-name", "", "`name` of this node in the bundle, if it is neither the Node name nor the hostname")
	flags.DurationVar(&options.Timeout, "timeout", 5*time.Minute, "maximum duration of each wait for the provider, the API server, etcd, or progress on other nodes")
	flags.BoolVar(&options.Wait, "wait", false, "continue through the stages as the other nodes catch up")
	allowed := flags.StringSlice("allow", nil, "permit a `change` that the command has refused: identity, resource-removal or key-removal")
	yes := flags.BoolP("yes", "y", false, "do not ask before defragmenting etcd or rolling back")
	output := cli.AddOutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if options.Timeout <= 0 {
			return cli.UsageError("--timeout must be positive")
		}
		for _, value := range *allowed {
			if !slices.Contains(transition.Requests, transition.Request(value)) {
				return cli.UsageError("--allow accepts only identity, resource-removal and key-removal")
			}
			options.Allowed = append(options.Allowed, transition.Request(value))
		}
		if len(args) > 0 {
			if options.Bundle, err = readBundle(args[0]); err != nil {
				return cli.ExitWithResult(report.Fail, err)
			}
		}
		ctx := klog.NewContext(cmd.Context(), logr.Discard())
		options.Confirm = func(question string) bool { return *yes || a.askConfirmation(ctx, question) }
		return a.runInstall(ctx, options, *output)
	}
	return cmd
}

func readBundle(path string) (*bundle.Bundle, error) {
	if path == "-" {
		return bundle.Read(os.Stdin)
	}
	return bundle.ReadFile(path)
}

func (a *app) runInstall(ctx context.Context, options install.Options, output string) error {
	line := cli.NewProgress(a.stderr, a.getenv)
	options.Log = func(message string) {
		line.Clear()
		fmt.Fprintln(a.stderr, text.Escape(message))
	}
	var state rewrite.State
	options.OnRewriteProgress = func(p rewrite.Progress, problem error) {
		if problem != nil {
			options.Log(fmt.Sprintf("%s: %s %v", labelProblem(problem), p.Resource, problem))
		}
		if p.State == rewrite.WaitingForCompaction && state != p.State {
			options.Log("Wait for etcd's compaction to free space (up to 10 minutes)")
		}
		state = p.State
		line.Show("%s: %d of %d", p.Resource, p.Done, p.Total)
	}
	result, err := install.Run(ctx, options)
	line.Clear()
	switch {
	case errors.Is(err, install.ErrVerdictUnknown):
		return cli.ExitWithResult(report.Unknown, err)
	case install.IsRefusal(err), errors.Is(err, rewrite.ErrUnhealthy):
		return cli.ExitWithResult(report.Fail, err)
	case err != nil:
		return runtimeError(err)
	case output == cli.JSON:
		err = cli.WriteJSON(a.stdout, result)
	default:
		_, err = fmt.Fprintln(a.stdout, formatInstallResult(result, options))
	}
	if err == nil && (len(result.WaitingFor) > 0 || result.Verdict == report.Fail) {
		return cli.ExitWithResult(report.Fail, nil)
	}
	return err
}

func formatInstallResult(result install.Result, options install.Options) string {
	if options.DryRun && result.Changed && len(result.WaitingFor) == 0 {
		return fmt.Sprintf("Nothing was changed. Without --dry-run, %s would be in stage %d.", result.Node, result.Stage)
	}
	lines := []string{result.Stage.Description()}
	if result.FirstBoot {
		lines = []string{"The node is prepared for encryption. It has no API server yet."}
	}
	if result.Verdict != "" {
		lines = append(lines, fmt.Sprintf("Encryption verdict: %s (ignoring fragments)", result.Verdict))
	}
	switch {
	case result.Complete && options.Rollback:
		lines = append(lines, "The rollback is complete on "+result.Node+".")
	case result.Complete && !result.FirstBoot:
		lines = append(lines, "The installation is complete on "+result.Node+".")
	}
	if result.Next != "" {
		lines = append(lines, "Next: "+text.Escape(result.Next))
	}
	return strings.Join(lines, "\n")
}

// askConfirmation returns false without a prompt if standard input is not a terminal.
func (a *app) askConfirmation(ctx context.Context, question string) bool {
	if _, isTerminal := cli.TerminalColumns(os.Stdin); !isTerminal {
		return false
	}
	fmt.Fprintf(a.stderr, "%s [y/N] ", question)
	answers := make(chan string, 1)
	// The read cannot be canceled, so after an interrupt this goroutine ends with the process.
	go func() {
		answer, _ := bufio.NewReader(os.Stdin).ReadString('\n')
		answers <- strings.ToLower(strings.TrimSpace(answer))
	}()
	select {
	case answer := <-answers:
		return answer == "y" || answer == "yes"
	case <-ctx.Done():
		return false
	}
}
