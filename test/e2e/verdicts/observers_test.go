package verdicts

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/kmstest"
)

// observer names a source of verdicts.
type observer string

const (
	evidence observer = "evidence"
	doctor   observer = "doctor"
	// bareStatus is the status command before the manager is installed, and status afterward.
	bareStatus observer = "status without the manager"
	status     observer = "status"
	plan       observer = "the plan"
)

type outcome string

const (
	positive outcome = "positive"
	negative outcome = "negative"
	// undecided is neither verdict: an unknown result, a failed command, or a plan that is waiting.
	undecided outcome = "undecided"
)

// verdict is an observer's answer.
type verdict struct {
	outcome outcome
	output  string
	// advice is the next step, including its command.
	advice string
}

func (c *cluster) observe(o observer) verdict {
	c.t.Helper()
	switch o {
	case evidence:
		// Older revisions and free pages do not decide whether the current values are safe.
		args := []string{"evidence", c.Etcd.Endpoint(), "--socket", c.node.Provider.Files.Socket, "--ignore", "retained,residual,fragments"}
		return newVerdict(c.runClient(append(args, "--encryption-config", c.intendedConfig())...))
	case doctor:
		return c.observeDoctor()
	case plan:
		return c.observePlan()
	}
	return newVerdict(c.runClient("status"))
}

// intendedConfig returns the path of the API server's EncryptionConfiguration, or else of the one that
// it should have.
func (c *cluster) intendedConfig() string {
	if c.encryptionConfig == "" {
		return kmsOnly.write(c.t, c.node.Provider.Files)
	}
	return c.encryptionConfig
}

func newVerdict(r result) verdict {
	v := verdict{outcome: undecided, output: fmt.Sprintf("exit code %d\n%s", r.exitCode, r.output), advice: r.output}
	switch r.exitCode {
	case 0:
		v.outcome = positive
	case 4:
		v.outcome = negative
	}
	return v
}

func (c *cluster) observeDoctor() verdict {
	c.t.Helper()
	_, metrics, err := c.node.APIServer.Check(c.t.Context(), "/metrics")
	must.Succeed(c.t, err)
	metricsFile := filepath.Join(c.home, "metrics.txt")
	must.Succeed(c.t, os.WriteFile(metricsFile, []byte(metrics), 0o600))
	r, err := kmstest.RunCommand(c.t.Context(), c.node.Provider,
		"doctor", "--encryption-config", c.intendedConfig(), "--api-server-metrics-file", metricsFile)
	must.Succeed(c.t, err)

	v := newVerdict(result{exitCode: r.ExitCode})
	worst := report.WorstResult(r.Report.Checks)
	for _, check := range r.Report.Checks {
		if check.Result != report.Pass {
			v.output += fmt.Sprintf("%s %s: %s; %s\n", check.Result, check.ID, check.Message, check.NextStep)
		}
		if check.Result == worst {
			v.advice += check.NextStep + "\n"
		}
	}
	return v
}

// progressReasons lists the reasons for which a plan waits on a healthy cluster.
var progressReasons = []string{"Settling", "RotationPending", "OtherKeyInUse", "ReportsMissing", "NodesNotReporting", "NotConverged"}

func (c *cluster) observePlan() verdict {
	c.t.Helper()
	s := c.readPlan()
	if s.Next == nil {
		return verdict{outcome: undecided, output: "no status"}
	}
	next, err := json.Marshal(s.Next)
	must.Succeed(c.t, err)
	v := verdict{outcome: negative, output: string(next), advice: s.Next.Message + "\n" + s.Next.Command}
	switch {
	case meta.IsStatusConditionTrue(s.Conditions, v1alpha1.ConditionReady):
		v.outcome, v.output = positive, meta.FindStatusCondition(s.Conditions, v1alpha1.ConditionReady).Message+"\n"+v.output
	case s.Next.WaitingFor == v1alpha1.WaitingForTime && slices.Contains(progressReasons, s.Next.Reason):
		v.outcome = undecided
	}
	return v
}
