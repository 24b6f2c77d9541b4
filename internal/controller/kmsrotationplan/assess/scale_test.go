package assess_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

// Condition messages must stay within the API's length limit for the largest possible plan.
func TestMessagesAreBounded(t *testing.T) {
	f := newFixture(t).withMinimum(3)
	f.nodes = map[string]*fakeNode{}
	for i := range 1000 {
		f.addNode(fmt.Sprintf("node-%04d-%0200d", i, 0))
	}
	for name, m := range f.nodes {
		m.keySeed, m.reasons, m.pending = name, []string{"status_stale"}, 4
	}
	f.evaluate()
	f.expectCondition(v1alpha1.ConditionStalled, isTrue, assess.ReasonNodesDiverged, "992")
	for _, c := range f.plan.Status.Conditions {
		if len(c.Message) > 32768 {
			t.Errorf("%s has a message of %d bytes", c.Type, len(c.Message))
		}
	}
	for _, m := range f.nodes {
		m.reportedAt = start.Add(-time.Hour)
	}
	f.evaluate()
	f.expectCondition(v1alpha1.ConditionNodesReporting, isFalse, assess.ReasonReportsTooOld, "992")
}
