package robustness

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Coverage counts what has happened in one or more histories. The zero value is empty.
type Coverage struct {
	Histories int
	// Accepted and Refused count the steps that were possible, and Writes those of the client that were acknowledged.
	Accepted, Refused, Writes int
	// Events counts each action, slip and fault. An action that the product refused has the suffix
	// " (refused)", and a step that the administrator took on its advice the prefix "advised: ".
	Events map[string]int
	// Pairs counts the actions, slips and faults that followed each other without a recovery in between.
	Pairs map[[2]string]int
}

// Add adds the counts of other.
func (c *Coverage) Add(other Coverage) {
	c.Histories, c.Writes = c.Histories+other.Histories, c.Writes+other.Writes
	c.Accepted, c.Refused = c.Accepted+other.Accepted, c.Refused+other.Refused
	for event, count := range other.Events {
		increment(&c.Events, event, count)
	}
	for pair, count := range other.Pairs {
		increment(&c.Pairs, pair, count)
	}
}

func increment[K comparable](counts *map[K]int, key K, count int) {
	if *counts == nil {
		*counts = map[K]int{}
	}
	(*counts)[key] += count
}

// ListMissing returns the actions, slips and faults that have never taken effect.
func (c *Coverage) ListMissing() []string {
	all := append(listActions(), string(Skipped), string(Repeated), string(Interrupted), string(WrongNode), string(Outdated), string(NoRestart))
	for _, fault := range listFaults() {
		all = append(all, string(fault))
	}
	return slices.DeleteFunc(all, func(event string) bool { return c.Events[event] > 0 })
}

// minAcceptedSteps is far below the average of a history. Fewer mean that most steps are impossible or refused.
const minAcceptedSteps = 5

// basicOperations lists those that every cycle of seeds attempts many times. Any other can be absent by chance.
var basicOperations = []struct {
	actions []string
	// cycles is the length of a run that must have one of the actions accepted. In a few percent of the cycles,
	// every rewrite or wait has a slip or a fault, or follows an accident.
	cycles int
}{
	{[]string{"install", "install-all"}, 1},
	{[]string{"rotate"}, 1},
	{[]string{"await-rotation"}, 2},
	{[]string{"rewrite"}, 2},
}

// CheckActivity returns an error if generated histories have done too little for their success to mean anything.
// It accepts less than a cycle of seeds, in which one early accident can make the product refuse most steps.
func (c *Coverage) CheckActivity() error {
	if c.Histories < int(SeedsPerCycle) {
		return nil
	}
	var errs []error
	if c.Accepted < minAcceptedSteps*c.Histories {
		errs = append(errs, fmt.Errorf("only %d steps were accepted in %d histories", c.Accepted, c.Histories))
	}
	for _, operation := range basicOperations {
		wasAccepted := slices.ContainsFunc(operation.actions, func(name string) bool { return c.Events[name] > 0 })
		if !wasAccepted && c.Histories >= operation.cycles*int(SeedsPerCycle) {
			errs = append(errs, fmt.Errorf("%s was never accepted", operation.actions[0]))
		}
	}
	return errors.Join(errs...)
}

// String returns a report of several lines.
func (c *Coverage) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "%d histories, %d accepted and %d refused steps, %d different pairs, %d acknowledged writes\n",
		c.Histories, c.Accepted, c.Refused, len(c.Pairs), c.Writes)
	for _, event := range slices.Sorted(maps.Keys(c.Events)) {
		fmt.Fprintf(&text, "%6d %s\n", c.Events[event], event)
	}
	fmt.Fprintf(&text, "never: %s", strings.Join(c.ListMissing(), ", "))
	return text.String()
}
