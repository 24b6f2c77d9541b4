package view

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/plantest"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

const screenLines = 24

var startTime = time.Date(2026, 11, 30, 6, 0, 0, 0, time.UTC)

func renderText(t *testing.T, plan *v1alpha1.KMSRotationPlan, now time.Time) string {
	t.Helper()
	var b strings.Builder
	if err := WriteText(&b, New(plan, now)); err != nil {
		t.Fatal(err)
	}
	if lines := strings.Count(b.String(), "\n"); lines > screenLines {
		t.Errorf("the output has %d lines, want at most %d:\n%s", lines, screenLines, &b)
	}
	return b.String()
}

// retiredStage returns a stage that advises raising min_decryption_version.
func retiredStage(t *testing.T) plantest.Stage {
	stages := plantest.Stages(t, startTime)
	return stages[len(stages)-1]
}

func TestTextInEveryStage(t *testing.T) {
	var b strings.Builder
	var list List
	for _, stage := range plantest.Stages(t, startTime) {
		next := stage.Plan.Status.Next
		if text := renderText(t, stage.Plan, stage.Now); !strings.HasSuffix(text, next.Command+"\n") {
			t.Errorf("%s: the output does not end with the command %q:\n%s", stage.Name, next.Command, text)
		}
		// The tests of package assess cover the wording of the step.
		next.Message, next.Command = "MESSAGE", ""
		fmt.Fprintf(&b, "--- %s\n%s\n", stage.Name, renderText(t, stage.Plan, stage.Now))
		list.Items = append(list.Items, New(stage.Plan, stage.Now))
	}
	if err := WriteTable(&b, list); err != nil {
		t.Fatal(err)
	}
	goldentest.Check(t, "testdata/stages.txt", b.String())
}

func TestStaleStatusGivesNoAdvice(t *testing.T) {
	for name, change := range map[string]func(*plantest.Stage){
		"expired":      func(s *plantest.Stage) { s.Now = s.Plan.Status.ValidUntil.Add(time.Second) },
		"changed spec": func(s *plantest.Stage) { s.Plan.Generation++ },
		"no status":    func(s *plantest.Stage) { s.Plan.Status = v1alpha1.KMSRotationPlanStatus{} },
	} {
		stage := retiredStage(t)
		if unmet := New(stage.Plan, stage.Now).ExplainUnmet(v1alpha1.ConditionMinimumSafe); unmet != "" {
			t.Fatalf("the current status is not MinimumSafe: %s", unmet)
		}
		change(&stage)
		v, text := New(stage.Plan, stage.Now), renderText(t, stage.Plan, stage.Now)
		if !v.Stale || v.ExplainUnmet(v1alpha1.ConditionMinimumSafe) == "" || strings.Contains(text, "min_decryption_version") {
			t.Errorf("%s: the view relies on the status:\n%s", name, text)
		}
	}
}

func TestLargePlanShowsUnhealthyNode(t *testing.T) {
	stage := retiredStage(t)
	status := &stage.Plan.Status
	for i := range 100 {
		status.Nodes = append(status.Nodes, v1alpha1.NodeStatus{Name: fmt.Sprintf("node-%d", i)})
	}
	status.Nodes = append(status.Nodes, v1alpha1.NodeStatus{Name: "unhealthy", Reasons: []string{"auth_failed"}})
	if text := renderText(t, stage.Plan, stage.Now); !strings.Contains(text, "auth_failed") {
		t.Errorf("the output omits the unhealthy node:\n%s", text)
	}
}

func TestTextEscapesControlCharacters(t *testing.T) {
	const clearScreen = "\x1b[2J"
	stage := retiredStage(t)
	status := &stage.Plan.Status
	status.Next = &v1alpha1.NextStep{Message: clearScreen, Command: clearScreen, Node: clearScreen}
	status.Nodes[0] = v1alpha1.NodeStatus{Name: clearScreen, KeyIDHash: clearScreen, Reasons: []string{clearScreen}}
	status.Summary.Nodes = clearScreen
	if text := renderText(t, stage.Plan, stage.Now); strings.Contains(text, "\x1b") {
		t.Errorf("the output contains an escape character: %q", text)
	}
}
