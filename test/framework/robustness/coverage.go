package robustness

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Coverage counts what has happened in one or more histories. The zero value is empty.
type Coverage struct {
	Histories int
	// Steps counts the steps that were possible, and Writes those of the client that were acknowledged.
	Steps, Writes int
	// Events counts each action, slip and fault. An action that the product refused has the suffix
	// " (refused)", and a step that the administrator took on its advice the prefix "advised: ".
	Events map[string]int
	// Pairs counts the actions, slips and faults that followed each other without a recovery in between.
	Pairs map[[2]string]int
}

// Add adds the counts of other.
func (c *Coverage) Add(other Coverage) {
	c.Histories, c.Steps, c.Writes = c.Histories+other.Histories, c.Steps+other.Steps, c.Writes+other.Writes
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
	all := append(listActions(), string(Skipped), string(Repeated), string(Interrupted), string(WrongNode), string(Outdated))
	for _, fault := range listFaults() {
		all = append(all, string(fault))
	}
	return slices.DeleteFunc(all, func(event string) bool { return c.Events[event] > 0 })
}

// String returns a report of several lines.
func (c *Coverage) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "%d histories, %d steps, %d different pairs, %d acknowledged writes\n", c.Histories, c.Steps, len(c.Pairs), c.Writes)
	for _, event := range slices.Sorted(maps.Keys(c.Events)) {
		fmt.Fprintf(&text, "%6d %s\n", c.Events[event], event)
	}
	fmt.Fprintf(&text, "never: %s", strings.Join(c.ListMissing(), ", "))
	return text.String()
}
