package robustness

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"
)

// History is a sequence of steps that starts with three unencrypted control-plane nodes. It contains every
// random choice, so the same steps can be replayed. The timing of the servers differs between runs.
type History struct {
	// AutomaticRewrite sets spec.rewrite in the KMSRotationPlan.
	AutomaticRewrite bool `json:"automaticRewrite"`
	// ExpectedEvents lists keys of Coverage.Events without which a history that was written for them would
	// pass in vain. Marshal and Shorten omit it.
	ExpectedEvents []string `json:"expectedEvents,omitempty"`
	Steps          []Step   `json:"steps"`
}

// Step is one action of the administrator. A step that is impossible in the cluster's state does nothing,
// so every subsequence of a history is valid.
type Step struct {
	// Action is a key of the actions table.
	Action string `json:"action"`
	// Node selects a node by its index, modulo the number of nodes. Zero is the newest, and 1 the oldest.
	Node int `json:"node,omitempty"`
	// Choice selects one of the action's alternatives in the same way, such as a backup.
	Choice int   `json:"choice,omitempty"`
	Slip   Slip  `json:"slip,omitempty"`
	Fault  Fault `json:"fault,omitempty"`
	// FaultNode selects the node that Fault affects, like Node.
	FaultNode int `json:"faultNode,omitempty"`
	// AfterMillis is the time from the start of the step to its Fault or interruption. With zero, the fault
	// precedes the step's first command.
	AfterMillis int `json:"afterMillis,omitempty"`
}

// Slip is a mistake in the way that an action is performed.
type Slip string

// WrongNode and Outdated apply only to actions that take a bundle or a manifest, and NoRestart to a lost directory.
const (
	Skipped     Slip = "skipped"
	Repeated    Slip = "repeated"
	Interrupted Slip = "interrupted"
	WrongNode   Slip = "wrong-node"
	Outdated    Slip = "outdated"
	NoRestart   Slip = "no-restart"
)

// String returns the step as one line of JSON.
func (s Step) String() string {
	line, _ := json.Marshal(s) // The type has only strings and numbers.
	return strings.NewReplacer(`":`, ": ", `,"`, ", ", `"`, "").Replace(string(line))
}

// Marshal returns the history as YAML with one step per line.
func (h History) Marshal() []byte {
	var text bytes.Buffer
	fmt.Fprintf(&text, "automaticRewrite: %t\nsteps:\n", h.AutomaticRewrite)
	for _, step := range h.Steps {
		fmt.Fprintf(&text, "  - %s\n", step)
	}
	return text.Bytes()
}

// ReadHistory reads a file in the format of Marshal. It rejects unknown fields, actions, slips and faults.
func ReadHistory(path string) (h History, err error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return h, err
	}
	if err := yaml.UnmarshalStrict(content, &h); err != nil {
		return h, fmt.Errorf("parsing %s: %w", path, err)
	}
	for i, step := range h.Steps {
		if err := step.validate(); err != nil {
			return h, fmt.Errorf("step %d of %s: %w", i+1, path, err)
		}
	}
	return h, nil
}

func (s Step) validate() error {
	action, isKnown := actions[s.Action]
	switch {
	case !isKnown:
		return fmt.Errorf("unknown action %q; choose from %q", s.Action, listActions())
	case s.Slip != "" && !slices.Contains(action.listSlips(), s.Slip):
		return fmt.Errorf("%s cannot have the slip %q; choose from %q", s.Action, s.Slip, action.listSlips())
	case s.Fault != "" && faults[s.Fault] == nil:
		return fmt.Errorf("unknown fault %q; choose from %q", s.Fault, listFaults())
	case min(s.Node, s.Choice, s.FaultNode, s.AfterMillis) < 0:
		return fmt.Errorf("%s has a negative number", s)
	}
	return nil
}

// pick returns the item that a Step's Node or Choice selects. items must be ordered oldest first.
func pick[T any](items []T, index int) T { return items[(index+len(items)-1)%len(items)] }

// Shorten removes steps, and then slips and faults, for as long as the history still fails. It returns the
// shortest failing history that it has found when no removal is left to try, or fails returns an error.
func Shorten(h History, fails func(History) (bool, error)) (History, error) {
	try := func(steps []Step) (bool, error) {
		candidate := History{AutomaticRewrite: h.AutomaticRewrite, Steps: steps}
		hasFailed, err := fails(candidate)
		if hasFailed {
			h = candidate
		}
		return hasFailed, err
	}
	for size := max(len(h.Steps)/2, 1); size > 0; size /= 2 {
		// Later steps depend on earlier ones, so they are more likely to be unnecessary.
		for end := len(h.Steps); end > 0; end -= size {
			if _, err := try(slices.Delete(slices.Clone(h.Steps), max(end-size, 0), end)); err != nil {
				return h, err
			}
		}
	}
	for i, step := range h.Steps {
		if step.Slip == "" && step.Fault == "" {
			continue
		}
		steps := slices.Clone(h.Steps)
		steps[i] = Step{Action: step.Action, Node: step.Node, Choice: step.Choice}
		if _, err := try(steps); err != nil {
			return h, err
		}
	}
	return h, nil
}
