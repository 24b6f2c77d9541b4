package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/planclient/view"
	"github.com/baokms/baokms/internal/rewrite"
	"github.com/baokms/baokms/internal/text"
)

const (
	insufficientSpaceRemedy = `If etcd's --quota-backend-bytes is higher, pass it as --etcd-quota. Otherwise run
'etcdctl defrag' on one member at a time, or raise the quota, and try again.
For a database without a quota, such as kine, use --skip-space-check.`

	noSpaceRemedy = `To restore writes:
  1. Read the current revision:   etcdctl endpoint status --write-out=json
  2. Discard older revisions:     etcdctl compact --physical REVISION
  3. On one member at a time:     etcdctl defrag
  4. Clear the alarm:             etcdctl alarm disarm
Then run this command again with --etcd-quota set to etcd's --quota-backend-bytes.`

	objectChangeRemedy = `Objects listed as "would change" were not modified. Restore any listed as "changed"
from their manifests. Use --dry-run to list all affected objects. Then exempt
your user from the webhook or policy, or accept the changes with --allow-changes.`

	plaintextRemedy = `Objects that were already processed may now be stored in plaintext. List the kms
provider first in the EncryptionConfiguration, wait until every API server has
loaded it, and run this command again. To decrypt objects, use --allow-plaintext.`
)

// rewriteReport is the JSON output of the rewrite command. docs/rewrite.md documents the fields.
type rewriteReport struct {
	APIVersion string           `json:"apiVersion"`
	Kind       string           `json:"kind"`
	DryRun     bool             `json:"dryRun"`
	Succeeded  bool             `json:"succeeded"`
	Resources  []resourceCounts `json:"resources"`
}

// resourceCounts is the final rewrite.Progress of one resource.
type resourceCounts struct {
	Resource   string `json:"resource"`
	Total      int    `json:"total"`
	Done       int    `json:"done"`
	Rewritten  int    `json:"rewritten"`
	Rejected   int    `json:"rejected"`
	Superseded int    `json:"superseded"`
	Changed    int    `json:"changed"`
}

func newRewriteReport(dryRun bool) *rewriteReport {
	return &rewriteReport{APIVersion: view.APIVersion, Kind: "RewriteReport", DryRun: dryRun, Resources: []resourceCounts{}}
}

func (r *rewriteReport) addResource(p rewrite.Progress) {
	r.Resources = append(r.Resources, resourceCounts{
		Resource: p.Resource.String(), Total: p.Total, Done: p.Done,
		Rewritten: p.Written, Rejected: p.Rejected, Superseded: p.Superseded, Changed: p.Changed,
	})
}

// rewritePrinter prints the findings and the progress of a rewrite.
type rewritePrinter struct {
	*app
	// lines receives the findings. It is standard error if standard output is reserved for JSON.
	lines    io.Writer
	progress *cli.Progress
	state    rewrite.State
	// resource is the last resource that was patched, and start the time of its first update.
	resource schema.GroupResource
	start    time.Time
}

func (r *rewritePrinter) printLine(message string) {
	r.progress.Clear()
	fmt.Fprintln(r.lines, message)
}

// showProgress prints problems and pauses as permanent lines, so that they also appear in logs.
func (r *rewritePrinter) showProgress(p rewrite.Progress, problem error) {
	if problem != nil {
		r.progress.Clear()
		fmt.Fprintf(r.stderr, "%s: %s %s\n", labelProblem(problem), p.Resource, text.Escape(problem.Error()))
	}
	if p.State == rewrite.WaitingForCompaction && r.state != p.State {
		r.printLine(fmt.Sprintf("%s: paused at %d of %d until etcd is compacted, typically within 10 minutes", p.Resource, p.Done, p.Total))
	}
	if p.State == rewrite.Patching && r.resource != p.Resource {
		r.resource, r.start = p.Resource, time.Now()
	}
	r.state = p.State
	r.progress.Show("%s: %s", p.Resource, formatProgress(p, time.Since(r.start)))
}

func labelProblem(problem error) string {
	var change *rewrite.ChangeError
	switch {
	case !errors.As(problem, &change):
		return "rejected"
	case change.Stored:
		return "changed"
	}
	return "would change"
}

// formatProgress returns a progress line such as "34120 of 100000, 480/s, 2m17s left".
func formatProgress(p rewrite.Progress, elapsed time.Duration) string {
	line := fmt.Sprintf("%d of %d", p.Done, p.Total)
	switch {
	case p.State != rewrite.Patching:
		line += ", " + string(p.State)
	case p.Done > 0 && elapsed >= time.Second:
		left := time.Duration(float64(elapsed) / float64(p.Done) * float64(p.Total-p.Done))
		line += fmt.Sprintf(", %.0f/s, %s left", float64(p.Done)/elapsed.Seconds(), left.Round(time.Second))
	}
	return line
}

// explainRewriteError adds the recovery steps and the exit code. It returns nil for nil.
func explainRewriteError(err error) error {
	switch {
	case errors.Is(err, rewrite.ErrUnhealthy), errors.Is(err, rewrite.ErrConfigurationsDiffer), errors.Is(err, rewrite.ErrSecretsUnencrypted):
		return cli.ExitWithResult(report.Fail, err)
	case errors.Is(err, rewrite.ErrInsufficientSpace):
		return cli.ExitWithResult(report.Fail, fmt.Errorf("%w\n%s", err, insufficientSpaceRemedy))
	case errors.Is(err, rewrite.ErrObjectChange):
		return cli.ExitWithResult(report.Fail, fmt.Errorf("%w\n%s", err, objectChangeRemedy))
	case errors.Is(err, rewrite.ErrPlaintextWrites):
		return cli.ExitWithResult(report.Fail, fmt.Errorf("%w\n%s", err, plaintextRemedy))
	case errors.Is(err, rewrite.ErrNoSpaceAlarm):
		return runtimeError(fmt.Errorf("%w\n%s", err, noSpaceRemedy))
	case errors.Is(err, rewrite.ErrSizeUnknown):
		return cli.ExitWithResult(report.Unknown, fmt.Errorf("%w; check your access to /metrics and etcd's health, "+
			"or verify its free space and use --skip-space-check", err))
	}
	return planError(err)
}
