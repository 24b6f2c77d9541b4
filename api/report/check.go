package report

import "slices"

// Result is the outcome of a check.
type Result string

// Check results.
const (
	// Skip means that the check was not attempted: it was not requested, does not apply yet, or
	// depends on a check that did not pass. It does not affect the overall result.
	Skip Result = "skip"
	Pass Result = "pass"
	Warn Result = "warn"
	// Unknown means that the check was attempted and got no answer. It must not be treated as a
	// pass.
	Unknown Result = "unknown"
	Fail    Result = "fail"
)

// Severity ranks r in the order Skip, Pass, Warn, Unknown, Fail. A higher value is worse, and any
// other result ranks lowest.
func (r Result) Severity() int { return slices.Index([]Result{Skip, Pass, Warn, Unknown, Fail}, r) }

// Impact describes the risk when a check does not pass.
type Impact string

// Values of Impact. See docs/design/config-and-cli.md.
const (
	// ImpactSafety means that data could be bound to the wrong key, be exposed, or become
	// unreadable.
	ImpactSafety Impact = "cryptographic_safety"
	// ImpactAvailability means that the API server could fail to read or write encrypted resources.
	ImpactAvailability Impact = "api_server_availability"
)

// IDs of the doctor checks that examine the running provider and have no preflight counterpart.
const (
	CheckSocketKMS      = "socket.kms"      // the provider responds to Status and is healthy
	CheckAPIServerUsage = "apiserver.usage" // an API server calls the provider
)

// Check is the outcome of one check, in a node report or in the output of a command.
type Check struct {
	// ID is a stable identifier, for example transit.key.
	ID string `json:"id"`
	// Result is pass, warn, skip, unknown or fail. Skip means that the check was not attempted.
	// Unknown means that it was attempted and got no answer, and must not be treated as a pass.
	Result Result `json:"result"`
	// Basis identifies the observation on which the result is based. Only node reports set it.
	//
	// +required
	Basis Basis `json:"basis,omitempty"`
	// Impact is the risk if the check does not pass. Only the provider's commands set it.
	Impact Impact `json:"impact,omitempty"`
	// Reason is a stable, machine-readable code for a result of warn, unknown or fail.
	Reason string `json:"reason,omitempty"`
	// Message describes the finding.
	Message string `json:"message,omitempty"`
	// NextStep describes how to resolve the finding.
	NextStep string `json:"nextStep,omitempty"`
	// SkippedBecause lists the IDs of the prerequisite checks that did not pass. Only the provider's
	// commands set it.
	//
	// +listType=atomic
	SkippedBecause []string `json:"skippedBecause,omitempty"`
}

// WorstResult returns the most severe result among checks, or Unknown if checks is empty. Skipped
// checks do not count, so the result is never Skip.
func WorstResult(checks []Check) Result {
	if len(checks) == 0 {
		return Unknown
	}
	worst := Pass
	for _, c := range checks {
		if c.Result.Severity() > worst.Severity() {
			worst = c.Result
		}
	}
	return worst
}
