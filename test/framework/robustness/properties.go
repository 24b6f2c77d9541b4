package robustness

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Property is a guarantee of the product. See docs/design/robustness.md.
type Property string

// The properties that Run checks.
const (
	// StepsAreSafe means that no step that the product advised or accepted makes data unreadable.
	StepsAreSafe Property = "steps are safe"
	// VerdictsAreTrue means that a positive verdict does not outlast a failure of the oracle.
	VerdictsAreTrue Property = "verdicts are true"
	// AdviceRecovers means that the advised steps lead to a positive verdict.
	AdviceRecovers Property = "advice recovers"
)

// Violation is a failure of the product, as opposed to one of the test's machines.
type Violation struct {
	Property Property
	// Steps is the number of the history's steps that had started.
	Steps  int
	Detail string
}

func (v *Violation) Error() string {
	return fmt.Sprintf("the property %q is violated after %d steps: %s", v.Property, v.Steps, v.Detail)
}

func violate(property Property, err error) *Violation {
	if err == nil {
		return nil
	}
	return &Violation{Property: property, Detail: err.Error()}
}

// findDamage returns an error if a step has made an object harder to read. It ignores those that the client
// may have written meanwhile, because an API server can use a cached key that nobody else has.
func findDamage(before, after observation, wasWritten func(object) bool) error {
	for _, o := range before.ledger.listObjects() {
		if wasWritten(o) {
			continue
		}
		_, wasLost := before.lost[o]
		if version, isLost := after.lost[o]; isLost && !wasLost {
			return fmt.Errorf("%s now needs %s, which OpenBao does not have", o, version)
		}
		for _, name := range slices.Sorted(maps.Keys(after.nodes)) {
			earlier, wasMember := before.nodes[name]
			if err := after.nodes[name].unreadable[o]; err != nil && wasMember && earlier.unreadable[o] == nil {
				return fmt.Errorf("%s can no longer read %s: %w", name, o, err)
			}
		}
	}
	return nil
}

// findWrites returns a function that reports whether the client has tried to write an object between two
// observations.
func findWrites(before, after observation) func(object) bool {
	written := map[object]bool{}
	for value, o := range after.ledger.unconfirmed {
		if _, wasKnown := before.ledger.unconfirmed[value]; !wasKnown {
			written[o] = true
		}
	}
	return func(o object) bool {
		return written[o] || before.ledger.acknowledged[o] != after.ledger.acknowledged[o]
	}
}

// findReplacedKey returns an error if no state of OpenBao can decrypt all the data, because a provider has
// accepted another key in place of the original.
func (o observation) findReplacedKey() error {
	if o.replaced == nil {
		return nil
	}
	return fmt.Errorf("two different keys have encrypted data as %s", o.replaced)
}

// findFailure returns nil if every node reads every object and encrypts new Secrets after a reboot, and
// the encrypted resources have no plaintext in etcd.
func (o observation) findFailure(encrypted []string) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(o.nodes)) {
		node := o.nodes[name]
		i := slices.IndexFunc(o.ledger.listObjects(), func(object object) bool { return node.unreadable[object] != nil })
		if i >= 0 {
			example := o.ledger.listObjects()[i]
			errs = append(errs, fmt.Errorf("%s cannot read %d objects, such as %s: %w", name, len(node.unreadable), example, node.unreadable[example]))
		} else if node.writeErr != nil {
			errs = append(errs, fmt.Errorf("%s reads all objects, but %w", name, node.writeErr))
		}
	}
	if i := slices.IndexFunc(o.plaintext, func(object object) bool { return slices.Contains(encrypted, object.resource) }); i >= 0 {
		errs = append(errs, fmt.Errorf("etcd has plaintext, such as %s", o.plaintext[i]))
	}
	return errors.Join(errs...)
}

func (o observation) summarize() string {
	if err := o.findFailure([]string{secrets}); err != nil {
		return strings.ReplaceAll(fmt.Sprintf("%d need a lost key version\n%v", len(o.lost), err), "\n", "\n    ")
	}
	return "pass"
}
