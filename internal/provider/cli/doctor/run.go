package doctor

import (
	"context"
	"slices"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/problem"
)

// check defines one diagnostic check.
type check struct {
	id     string
	impact report.Impact
	// prerequisites lists the checks that must pass or warn before this check can run. They must
	// appear earlier in the table.
	prerequisites []string
	run           func(ctx context.Context, e *checkEnv) report.Check
}

// The following functions construct check results; evaluate adds the ID and impact. The zero
// report.Check is a pass without a message.

// newPass returns a passing result with an informational message.
func newPass(message string) report.Check {
	return report.Check{Result: report.Pass, Message: message}
}

// newSkip returns the result of a check that was not requested or does not apply.
func newSkip(message string) report.Check {
	return report.Check{Result: report.Skip, Message: message}
}

// newSkipBlockedBy returns the result of a check that cannot run because of the given checks.
func newSkipBlockedBy(ids ...string) report.Check {
	return report.Check{Result: report.Skip, SkippedBecause: ids}
}

// newUnknown returns the result of a check that ran but got no answer.
func newUnknown(reason, message, nextStep string) report.Check {
	return report.Check{Result: report.Unknown, Reason: reason, Message: message, NextStep: nextStep}
}

func newWarning(reason, message, nextStep string) report.Check {
	return report.Check{Result: report.Warn, Reason: reason, Message: message, NextStep: nextStep}
}

func newFailure(reason, message, nextStep string) report.Check {
	return report.Check{Result: report.Fail, Reason: reason, Message: message, NextStep: nextStep}
}

// failFromProblem returns a failed check with the message and remedy of err.
func failFromProblem(reason string, err error) report.Check {
	p := problem.FromError(err)
	return newFailure(reason, p.Message(), p.NextStep)
}

// runChecks runs the checks with the given IDs and their prerequisites. It returns any unrequested
// prerequisites that ran and did not pass, followed by the requested checks in the order of ids.
func runChecks(ctx context.Context, e *checkEnv, table []check, ids []string) []report.Check {
	selected := slices.Clone(ids)
	for i := len(table) - 1; i >= 0; i-- { // Iterate backward to include transitive prerequisites.
		if slices.Contains(selected, table[i].id) {
			selected = append(selected, table[i].prerequisites...)
		}
	}
	results := map[string]report.Check{}
	var reported []report.Check
	for _, c := range table {
		if !slices.Contains(selected, c.id) {
			continue
		}
		result := c.evaluate(ctx, e, results)
		results[c.id] = result
		if !slices.Contains(ids, c.id) && result.Result.Severity() > report.Pass.Severity() {
			reported = append(reported, result)
		}
	}
	for _, id := range ids {
		reported = append(reported, results[id])
	}
	return reported
}

// evaluate runs the check, or skips it unless every prerequisite passed or warned.
func (c check) evaluate(ctx context.Context, e *checkEnv, results map[string]report.Check) report.Check {
	var blockers []string
	for _, id := range c.prerequisites {
		blockers = append(blockers, findBlockers(results[id])...)
	}
	slices.Sort(blockers)
	result := newSkipBlockedBy(slices.Compact(blockers)...)
	if len(blockers) == 0 {
		result = c.run(ctx, e)
	}
	result.ID, result.Impact = c.id, c.impact
	if result.Result == "" {
		result.Result = report.Pass
	}
	return result
}

// findBlockers returns the IDs of the checks that block the dependents of c: either c itself or the
// checks that caused c to be skipped. It returns nil if c passed or warned.
func findBlockers(c report.Check) []string {
	switch {
	case c.Result == report.Pass, c.Result == report.Warn:
		return nil
	case len(c.SkippedBecause) > 0:
		return c.SkippedBecause
	}
	return []string{c.ID}
}
