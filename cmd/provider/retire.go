package main

import (
	"errors"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/internal/cli"
)

const beforeVersionFlag = "before-version"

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

Without a manager, --before-version prints this node's plan. Review it, and
apply it with --apply and --expected-state-hash.

` + restartHelp + `

The command cannot determine whether an object or a backup still uses a version.
Raise min_decryption_version in OpenBao only after every node has applied the
retirement. restore-versions reverses it while OpenBao still has the version.`,
		Example: `  # As root: apply a reviewed file
  bao-kms-provider retire-versions --apply --plan plan.yaml

  # Without a manager: print the plan of this node, and apply it as root
  runuser -u openbao-kms -- bao-kms-provider retire-versions --before-version 3
  bao-kms-provider retire-versions --before-version 3 --apply \
    --expected-state-hash sha256:HASH`,
		Args: cobra.NoArgs,
	}
	o := addChangeFlags(cmd)
	cmd.Flags().IntVar(&o.Request.BeforeVersion, beforeVersionFlag, 0, "lowest Transit key `version` to keep, at least 2")
	cmd.Flags().StringVar(&o.planPath, planFlag, "", "reviewed plan `file`, or - for standard input; requires --apply")
	cli.RegisterCompletion(cmd, planFlag, cobra.ShellCompDirectiveDefault)
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error { return validateRetireFlags(cmd, o) }
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return a.runChange(cmd, o) }
	return cmd
}

func validateRetireFlags(cmd *cobra.Command, o *changeOptions) error {
	isSet, before := cmd.Flags().Changed, o.Request.BeforeVersion
	switch {
	case isSet(planFlag) && (isSet(beforeVersionFlag) || isSet(stateHashFlag)):
		return cli.UsageError("the file of --plan contains the version and the hashes; omit --before-version and --expected-state-hash")
	case o.planPath == "" && !isSet(beforeVersionFlag):
		return missingFlagsError("--plan or --before-version")
	case o.planPath == "" && (before < 2 || before > math.MaxInt32):
		return cli.UsageError("--before-version must be between 2 and 2147483647")
	}
	return o.validate(cmd)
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
	o := addChangeFlags(cmd)
	cmd.Flags().Var((*versionsFlag)(&o.Request.Versions), "versions", "removed Transit key versions to restore (required)")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if len(o.Request.Versions) == 0 {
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
