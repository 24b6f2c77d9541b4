package assess_test

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// messageLog maps a test or subtest name to the conditions that it checked, in order.
type messageLog map[string][]string

// messageLogs maps the name of a running top-level test to its messageLog.
var messageLogs sync.Map

// checkGoldenMessages compares the full text of every condition that t and its subtests check with
// a golden file when t finishes. The subtests must not run in parallel.
func checkGoldenMessages(t *testing.T) {
	t.Helper()
	if strings.Contains(flag.Lookup("test.run").Value.String(), "/") {
		return // a subset of the subtests cannot reproduce the whole file
	}
	log := messageLog{}
	messageLogs.Store(t.Name(), log)
	t.Cleanup(func() {
		messageLogs.Delete(t.Name())
		var sections []string
		for _, name := range slices.Sorted(maps.Keys(log)) {
			sections = append(sections, "# "+name+"\n"+strings.Join(slices.Compact(log[name]), ""))
		}
		goldentest.Check(t, "testdata/"+t.Name()+".golden", strings.Join(sections, "\n"))
	})
}

func recordMessage(t testingT, c metav1.Condition) {
	recordLine(t, fmt.Sprintf("%s=%s (%s): %s", c.Type, c.Status, c.Reason, c.Message))
}

func recordStep(t testingT, next *v1alpha1.NextStep) {
	line := fmt.Sprintf("%s, waiting for %s: %s", next.Action, next.WaitingFor, next.Message)
	if next.Command != "" {
		line += fmt.Sprintf("\n  %s$ %s", next.Node, next.Command)
	}
	recordLine(t, line)
}

// recordLine logs line if the top-level test called checkGoldenMessages.
func recordLine(t testingT, line string) {
	topLevel, _, _ := strings.Cut(t.Name(), "/")
	if value, ok := messageLogs.Load(topLevel); ok {
		log := value.(messageLog)
		log[t.Name()] = append(log[t.Name()], line+"\n")
	}
}
