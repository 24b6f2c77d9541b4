package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/planfile"
	"github.com/baokms/baokms/internal/text"
)

func (a *app) retireCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "retire [NAME] --before N --backups TEXT",
		Short: "Generate the manifest that retires old key versions",
		Long: `retire prints the KMSRotationPlan with a new spec.retirement. Review the output,
and commit it in place of the plan's file. Then run 'bao-kms-provider
retire-versions --apply --plan FILE' on each node. This command changes nothing.

First raise the key's min_encryption_version in OpenBao. The command waits for
that minimum to settle, scans etcd, and waits until older revisions have been
compacted. It cannot check backups; --backups records your statement about them.

By default, it scans the local etcd member of a kubeadm node. Otherwise, pass
--etcd once for each etcd cluster that the API servers use. The kubeconfig
selects the cluster that stores the plan, which can be a management cluster.

The exit code is 4 if the versions cannot be retired or the timeout expires.`,
		Example: `  # As root on a kubeadm control-plane node
  bao-kms-manager retire --before 2 --backups CHG-1043 > plan.yaml.new &&
    mv plan.yaml.new plan.yaml

  # With the plan in a management cluster
  bao-kms-manager retire workload-a --context management --before 2 \
    --backups CHG-1043 --etcd https://etcd.workload-a:2379 \
    --cacert ca.crt --cert client.crt --key client.key > plan.yaml.new`,
		Args: cobra.MaximumNArgs(1),
	}
	cluster := addKubectlFlags(cmd)
	p := &retirementPlanner{app: a, sources: addScanSourceFlags(cmd)}
	cmd.Flags().Int32Var(&p.before, "before", 0, "lowest Transit key `version` to keep, at least 2 (required)")
	cmd.Flags().StringVar(&p.backups, "backups", "", "`text` that states why no backup needs the old versions (required)")
	timeout := cmd.Flags().Duration("timeout", 30*time.Minute, "maximum `duration` of waiting and scanning")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := p.validateFlags(cmd, *timeout); err != nil {
			return err
		}
		plan, err := cluster.getPlan(cmd.Context(), strings.Join(args, ""))
		if err != nil {
			return err
		}
		p.planName = plan.Name
		if p.reader, err = cluster.newReader(); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), *timeout)
		defer cancel()
		switch plan, err = p.generatePlan(ctx); {
		case err == nil:
			return a.writeRetirement(plan)
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			return cli.Exit(cli.ExitCheckFailed, fmt.Errorf("no manifest was generated within --timeout %s. %s", *timeout, p.lastProgress))
		}
		return err
	}
	return cmd
}

func (p *retirementPlanner) validateFlags(cmd *cobra.Command, timeout time.Duration) error {
	switch err := retirement.ValidateBackups(p.backups); {
	case p.before < 2:
		return cli.UsageError("--before must be the lowest key version to keep, at least 2")
	case err != nil:
		return cli.UsageError("--backups " + err.Error())
	case timeout <= 0:
		return cli.UsageError("--timeout must be positive")
	}
	return p.sources.prepare(cmd, p.app.getenv)
}

// writeRetirement prints the manifest, and a summary on standard error.
func (a *app) writeRetirement(plan *v1alpha1.KMSRotationPlan) error {
	metadata := planfile.Metadata{Name: plan.Name, Labels: omitInjected(plan.Labels), Annotations: omitInjected(plan.Annotations)}
	manifest, err := planfile.Render(metadata, plan.Spec)
	if err != nil {
		return err
	}
	if _, err := a.stdout.Write(manifest); err != nil {
		return fmt.Errorf("writing the manifest: %w", err)
	}
	r := plan.Spec.Retirement
	for _, scan := range r.Scans {
		fmt.Fprintf(a.stderr, "The scan of revision %d found no use of this key below version %d.\n", scan.Revision, r.BeforeVersion)
	}
	for _, n := range r.Nodes {
		versions := "none"
		if len(n.RemovedVersions) > 0 {
			versions = text.FormatList(n.RemovedVersions)
		}
		fmt.Fprintf(a.stderr, "Versions to remove on %s: %s\n", n.Name, versions)
	}
	fmt.Fprintf(a.stderr, "Review the manifest. Applying it approves the retirement. Then run: %s status %s\n", a.commandName(), plan.Name)
	return nil
}

// injectedKeys are the labels and annotations that tools add to a live object.
var injectedKeys = []string{
	corev1.LastAppliedConfigAnnotation, v1alpha1.AnnotationRewritten,
	"argocd.argoproj.io/tracking-id", "argocd.argoproj.io/installation-id",
	"kustomize.toolkit.fluxcd.io/name", "kustomize.toolkit.fluxcd.io/namespace",
	"meta.helm.sh/release-name", "meta.helm.sh/release-namespace",
}

func omitInjected(metadata map[string]string) map[string]string {
	metadata = maps.Clone(metadata)
	maps.DeleteFunc(metadata, func(key, _ string) bool { return slices.Contains(injectedKeys, key) })
	return metadata
}
