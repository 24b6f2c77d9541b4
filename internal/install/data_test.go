package install

import (
	"errors"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/evidence"
)

func TestRecordVerdictRefusesUnverifiedData(t *testing.T) {
	secrets := []string{"secrets"}
	for _, c := range []struct {
		name               string
		verdict            evidence.Verdict
		recorded           report.Result
		refused, isUnknown bool
	}{
		{"encrypted", evidence.Verdict{Result: report.Pass, CoveredResources: secrets}, report.Pass, false, false},
		{"nothing to encrypt", evidence.Verdict{Result: report.Unknown}, report.Skip, false, false},
		{"unrecognized data", evidence.Verdict{Result: report.Unknown, CoveredResources: secrets}, "", true, true},
		{"plaintext", evidence.Verdict{Result: report.Fail, CoveredResources: secrets}, "", true, false},
		{"only residual plaintext", evidence.Verdict{Result: report.Fail}, "", true, false},
	} {
		i := &installer{}
		err := i.recordVerdict("https://127.0.0.1:2379", evidence.Evidence{Verdict: &c.verdict})
		if i.result.Verdict != c.recorded || IsRefusal(err) != c.refused || errors.Is(err, ErrVerdictUnknown) != c.isUnknown {
			t.Errorf("%s: recorded %q with error %v, want %+v", c.name, i.result.Verdict, err, c)
		}
	}
}
