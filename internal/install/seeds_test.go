package install

import (
	"errors"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/evidence"
)

func newKeyProblem(keyIDHash, reason string) (problem evidence.KeyProblem) {
	problem.KeyIDHash, problem.Reason = keyIDHash, reason
	return problem
}

func TestSeedResults(t *testing.T) {
	keys := []report.Key{{KeyIDHash: "old"}, {KeyIDHash: "new"}}
	oldRejected, newRejected := newKeyProblem("old", evidence.KeyRejected), newKeyProblem("new", evidence.KeyRejected)
	oldUnanswered := newKeyProblem("old", evidence.KeyUnknown)
	for _, c := range []struct {
		name                              string
		keys                              []report.Key
		results                           seedResults
		isRejected, rejectsAll, isUnknown bool
	}{
		{name: "nothing stored"},
		{name: "all decrypted", keys: keys},
		{name: "one key rejected", keys: keys, results: seedResults{oldRejected}, isRejected: true},
		{name: "one key rejected for two resources", keys: keys, results: seedResults{oldRejected, oldRejected}, isRejected: true},
		{name: "all keys rejected", keys: keys, results: seedResults{oldRejected, newRejected}, isRejected: true, rejectsAll: true},
		{name: "no answer", keys: keys, results: seedResults{oldUnanswered}, isUnknown: true},
		{name: "no answer and a rejection", keys: keys, results: seedResults{oldUnanswered, newRejected}, isRejected: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if err := c.results.checkRejected(); IsRefusal(err) != c.isRejected {
				t.Errorf("checkRejected() = %v, want a refusal: %t", err, c.isRejected)
			}
			if got := c.results.rejectsAll(c.keys); got != c.rejectsAll {
				t.Errorf("rejectsAll() = %t, want %t", got, c.rejectsAll)
			}
			err := c.results.checkDecrypted()
			if IsRefusal(err) != (c.isRejected || c.isUnknown) || errors.Is(err, ErrVerdictUnknown) != c.isUnknown {
				t.Errorf("checkDecrypted() = %v, want a rejection: %t, an unknown verdict: %t", err, c.isRejected, c.isUnknown)
			}
		})
	}
}
