// Package report defines version v1 of the documents that a provider serves on its report socket.
// The manager's node reporter consumes them. See docs/design/observability.md. The commands of both
// binaries report their checks with the same Check and Result types.
//
// # Guarantees
//
// Decode returns only consistent documents, so consumers can rely on the following:
//
//   - Registry and ActiveKey are nil, and Snapshots is empty, if and only if the provider has no
//     registry yet. Such a node is never ready.
//   - Readiness.Ready is true if and only if Readiness.Reasons is empty. A ready node has a
//     registry, encrypts with ActiveKey and returns that key from the KMS Status call.
//   - Rotation.Pending is set if and only if a rotation is pending. An empty EstimatedPromotion
//     means that the activation delay is not running, not that promotion is imminent or complete.
//   - Preflight.Checks depends on the provider's release and can differ from CheckIDs.
//     Preflight.Result is the most severe result, in the order fail, unknown, warn, pass. Unknown
//     means that the observation is missing or stale and must not be treated as a pass.
//   - An empty timestamp means that the event has not occurred since the provider started. Only
//     EstimatedPromotion can be later than GeneratedAt. Subtracting a timestamp from GeneratedAt
//     gives the observation's age regardless of clock skew.
//
// Timestamps are derived from GeneratedAt and monotonic durations, so wall-clock adjustments do not
// distort ages. On an idle node, only the timestamps in GeneratedAt, Observations, Usage and
// EstimatedPromotion change.
//
// A document never contains a token, a path, a key name, an unhashed key_id, or text from OpenBao
// or from a request.
//
// The package depends only on the standard library and never reads the clock. Only Get performs
// I/O.
//
// +kubebuilder:object:generate=true
// +groupName=report.baokms
// +versionName=v1
package report
