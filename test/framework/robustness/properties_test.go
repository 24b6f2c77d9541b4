package robustness

import (
	"errors"
	"testing"
)

var (
	secret    = object{secrets, "a"}
	configMap = object{configMaps, "a"}
)

// newObservation returns that of two healthy nodes, after applying the changes.
func newObservation(changes ...func(*observation)) observation {
	o := observation{
		ledger: ledger{map[object]string{secret: "1", configMap: "2"}, map[string]object{}},
		lost:   map[object]keyVersion{},
		nodes:  map[string]bootResult{"cp-1": {unreadable: map[object]error{}}, "cp-2": {unreadable: map[object]error{}}},
	}
	for _, change := range changes {
		change(&o)
	}
	return o
}

func makeUnreadable(o *observation) { o.nodes["cp-2"].unreadable[secret] = errors.New("unknown key") }
func loseVersion(o *observation)    { o.lost[secret] = keyVersion{1, 2} }

func TestFindDamage(t *testing.T) {
	update := func(o *observation) { o.ledger.acknowledged[secret] = "3" }
	failToUpdate := func(o *observation) { o.ledger.unconfirmed["3"] = secret }
	removeNode := func(o *observation) { delete(o.nodes, "cp-2") }
	for _, test := range []struct {
		name          string
		before, after observation
		isDamage      bool
	}{
		{"nothing changes", newObservation(), newObservation(), false},
		{"a node can no longer read", newObservation(), newObservation(makeUnreadable), true},
		{"a node could not read before", newObservation(makeUnreadable), newObservation(makeUnreadable), false},
		{"a new node cannot read", newObservation(removeNode), newObservation(makeUnreadable), false},
		{"an unreadable object moves to a lost version", newObservation(makeUnreadable), newObservation(makeUnreadable, loseVersion), true},
		{"the version was lost before", newObservation(loseVersion), newObservation(loseVersion), false},
		{"the client writes with a lost version", newObservation(), newObservation(update, loseVersion), false},
		{"a failed write may have done so", newObservation(), newObservation(failToUpdate, loseVersion), false},
		{"an earlier failed write is no excuse", newObservation(failToUpdate), newObservation(failToUpdate, loseVersion), true},
	} {
		if err := findDamage(test.before, test.after, findWrites(test.before, test.after)); (err != nil) != test.isDamage {
			t.Errorf("%s: findDamage() = %v, want damage: %t", test.name, err, test.isDamage)
		}
	}
}

func TestFindFailure(t *testing.T) {
	for _, test := range []struct {
		name      string
		change    func(*observation)
		isFailure bool
	}{
		{"healthy", func(*observation) {}, false},
		{"one node cannot read", makeUnreadable, true},
		{"one node cannot write", func(o *observation) { o.nodes["cp-1"] = bootResult{writeErr: errors.New("no provider")} }, true},
		{"a Secret is in plaintext", func(o *observation) { o.plaintext = []object{secret} }, true},
		{"another resource is in plaintext", func(o *observation) { o.plaintext = []object{configMap} }, false},
	} {
		if err := newObservation(test.change).findFailure([]string{secrets}); (err != nil) != test.isFailure {
			t.Errorf("%s: findFailure() = %v, want a failure: %t", test.name, err, test.isFailure)
		}
	}
}
