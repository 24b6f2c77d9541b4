package verdicts

import (
	"encoding/json"
	"fmt"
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
	install  observer = "install"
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
		return newVerdict(c.runClientOnMachine("evidence", c.Etcd.Endpoint(), "--socket", socketPath, "--encryption-config", encryptionConfigPath,
			"--ignore", "retained,residual,fragments"))
	case doctor:
		return c.observeDoctor()
	case install:
		return c.observeInstall()
	case plan:
		return c.observePlan()
	}
	return newVerdict(c.runClient("status"))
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

// observeDoctor returns the first verdict that is not positive, or else the last one. doctor describes
// only the machine on which it runs.
func (c *cluster) observeDoctor() (v verdict) {
	c.t.Helper()
	for _, m := range c.machines {
		if v = m.runDoctor(); v.outcome != positive {
			break
		}
	}
	return v
}

func (m *machine) runDoctor() verdict {
	t := m.cluster.t
	t.Helper()
	args := []string{"doctor", "--encryption-config", encryptionConfigPath}
	if server := m.node.APIServer; server != nil {
		_, metrics, err := server.Check(t.Context(), "/metrics")
		must.Succeed(t, err)
		m.writeFile("metrics.txt", 0o600, []byte(metrics))
		args = append(args, "--api-server-metrics-file", m.hostPath("metrics.txt"))
	}
	r, err := kmstest.RunCommand(t.Context(), m.node.Provider, args...)
	must.Succeed(t, err)

	v := newVerdict(result{exitCode: r.ExitCode})
	v.output = "on " + m.name + ": " + v.output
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

// observeInstall is undecided unless install has the same outcome on all machines, because it describes
// the whole cluster.
func (c *cluster) observeInstall() verdict {
	c.t.Helper()
	v := c.machines[0].runInstall()
	for _, m := range c.machines[1:] {
		other := m.runInstall()
		if other.outcome != v.outcome {
			v.outcome = undecided
		}
		v.output += "\n" + other.output
	}
	return v
}

// runInstall makes a dry run, which assesses the cluster if it finds nothing to change. A change that it
// would make is a negative verdict.
func (m *machine) runInstall() verdict {
	t := m.cluster.t
	t.Helper()
	// install waits for the timeout before it reports a fault.
	r := m.runClientOnMachine("install", "--dry-run", "--output", "json", "--timeout", "2s")
	v := newVerdict(r)
	v.output = "on " + m.name + ": " + v.output
	if v.outcome != positive {
		return v
	}
	var installation struct{ Complete, Changed bool }
	must.Succeed(t, json.Unmarshal([]byte(r.stdout), &installation))
	switch {
	case installation.Complete:
	case installation.Changed:
		v.outcome = negative
	default:
		v.outcome = undecided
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
