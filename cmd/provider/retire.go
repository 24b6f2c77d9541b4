package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/cli/retire"
	"github.com/baokms/baokms/internal/text"
)

const (
	beforeVersionFlag = "before-version"
	// outputPlan is the --output format that --plan reads.
	outputPlan = "plan"
)

const restartHelp = `As root, --apply first checks the plan while the provider is running. It then
stops the provider, saves the change, restarts the provider even after a
failure, and waits until it is ready. This works with the systemd unit and the
static pod that init generates. As another user, or with --restart=false, you
must stop and start the provider. An interrupted command can be repeated.`

func (a *app) newRetireCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "retire-versions",
		Short: "Plan or apply the retirement of old key versions",
		Long: `retire-versions marks old Transit key versions as removed on this node. The
provider then stops decrypting with them and no longer requires them in OpenBao.
The command does not modify OpenBao, other nodes or etcd.

With --apply --plan, it applies the file that 'kubectl baokms retire' generated.
It rejects a file that was edited, is stale or belongs to another cluster, and
needs no access to Kubernetes. With state.mode memory, it only verifies that
state.retiredBefore matches the file.

Without a manager, --before-version prints this node's plan. Save it as a file
with --output plan, or apply it with --apply and --expected-state-hash.

` + restartHelp + `

The command cannot determine whether an object or a backup still uses a version.
Raise min_decryption_version in OpenBao only after every node has applied the
retirement. restore-versions reverses it while OpenBao still has the version.`,
		Example: `  # As root: apply a reviewed file
  bao-kms-provider retire-versions --apply --plan plan.yaml

  # Without a manager: generate the file for this node
  runuser -u openbao-kms -- bao-kms-provider retire-versions \
    --before-version 3 --backups CHG-1043 --output plan > plan.yaml`,
		Args: cobra.NoArgs,
	}
	format := cli.AddChoiceFlag(cmd, "output", "output format: text, json, or plan (a file for --plan)", cli.Text, cli.JSON, outputPlan)
	o := addChangeFlags(cmd, format)
	cmd.Flags().IntVar(&o.request.BeforeVersion, beforeVersionFlag, 0, "lowest Transit key `version` to keep, at least 2")
	cmd.Flags().StringVar(&o.planPath, planFlag, "", "reviewed plan `file`, or - for standard input; requires --apply")
	cli.RegisterCompletion(cmd, planFlag, cobra.ShellCompDirectiveDefault)
	backups := cmd.Flags().String("backups", "", "`text` that states why no backup needs the old versions; for --output plan")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error { return validateRetireFlags(cmd, o, *backups) }
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *format == outputPlan {
			return a.writePlanFile(cmd.Context(), o, *backups)
		}
		return a.runChange(cmd, o)
	}
	return cmd
}

func validateRetireFlags(cmd *cobra.Command, o *changeOptions, backups string) error {
	isSet, before := cmd.Flags().Changed, o.request.BeforeVersion
	switch {
	case isSet(planFlag) && (isSet(beforeVersionFlag) || isSet(stateHashFlag)):
		return cli.UsageError("the file of --plan contains the version and the hashes; omit --before-version and --expected-state-hash")
	case o.planPath == "" && !isSet(beforeVersionFlag):
		return missingFlagsError("--plan or --before-version")
	case o.planPath == "" && (before < 2 || before > math.MaxInt32):
		return cli.UsageError("--before-version must be between 2 and 2147483647")
	case *o.format != outputPlan && backups != "":
		return cli.UsageError("--backups requires --output plan")
	case *o.format == outputPlan && o.apply:
		return cli.UsageError("--output plan cannot be combined with --apply")
	case *o.format == outputPlan:
		if err := retirement.ValidateBackups(backups); err != nil {
			return cli.UsageError("--backups " + err.Error())
		}
	}
	return o.validate(cmd)
}

// writePlanFile prints this node's plan file. The report goes to standard error, because standard
// output is usually redirected.
func (a *app) writePlanFile(ctx context.Context, o *changeOptions, backups string) error {
	if _, err := a.loadConfig(*o.configPath); err != nil {
		return err
	}
	r := retire.Plan(ctx, a.newDoctorOptions(*o.configPath), o.request)
	r.Next = nil // The file's comments contain the next step.
	if err := output.WriteText(a.stderr, r, text.Style{}); err != nil {
		return err
	}
	if r.Change == nil {
		return errCheckFailed
	}
	hostname, err := os.Hostname()
	if err != nil {
		return cli.Exit(cli.ExitRuntime, fmt.Errorf("reading the host name: %w", err))
	}
	file, err := retire.RenderFile(r, hostname, backups, time.Now())
	if err == nil {
		_, err = a.stdout.Write(file)
	}
	return err
}

func (a *app) newRestoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore-versions --versions N,N",
		Short: "Plan or apply the restoration of removed key versions",
		Long: `restore-versions re-enables decryption with removed Transit key versions on this
node. Use it when an object or a backup still needs a retired version. OpenBao
must still have the version, and the key's minimum versions must allow it. The
command does not modify OpenBao.

Without --apply, it only prints the plan and the command that applies it.

` + restartHelp,
		Example: `  runuser -u openbao-kms -- bao-kms-provider restore-versions --versions 1,2

  # As root: stop the provider, apply the plan and restart the provider
  bao-kms-provider restore-versions --versions 1,2 --apply \
    --expected-state-hash sha256:HASH`,
		Args: cobra.NoArgs,
	}
	o := addChangeFlags(cmd, cli.AddOutputFlag(cmd))
	cmd.Flags().Var((*versionsFlag)(&o.request.Versions), "versions", "removed Transit key versions to restore (required)")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if len(o.request.Versions) == 0 {
			return missingFlagsError("--versions")
		}
		return o.validate(cmd)
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return a.runChange(cmd, o) }
	return cmd
}

// versionsFlag is a comma-separated list of Transit key versions. Repeating the flag appends to it.
type versionsFlag []int

func (f *versionsFlag) String() string {
	words := make([]string, len(*f))
	for i, v := range *f {
		words[i] = strconv.Itoa(v)
	}
	return strings.Join(words, ",")
}

// Type returns the placeholder shown in help.
func (f *versionsFlag) Type() string { return "N,N" }

// Set parses and appends versions, each of which must be at least 1.
func (f *versionsFlag) Set(text string) error {
	for word := range strings.SplitSeq(text, ",") {
		v, err := strconv.Atoi(strings.TrimSpace(word))
		if err != nil || v < 1 || v > math.MaxInt32 {
			return errors.New("must be a comma-separated list of positive integers, such as 1,2")
		}
		*f = append(*f, v)
	}
	return nil
}
