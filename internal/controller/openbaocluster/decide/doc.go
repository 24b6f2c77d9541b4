// Package decide determines whether an OpenBaoCluster may be initialized or upgraded, which voter
// pods may exist, and which node to restart, remove or replace next. See the safety invariants in
// docs/design/openbao-cluster.md.
//
// The package performs no I/O. It maps the observed state to a single step; the caller performs
// that step and observes again. A restarted controller therefore resumes where it stopped.
//
// The decisions follow these rules:
//
//   - A cluster is initialized only if there is no evidence of an earlier initialization.
//   - The controller stops at most one voter at a time, and only while all others are healthy. A
//     leader steps down first.
//   - A voter receives an unproven revision only while all voters that have it are working.
//   - A voter is removed from Raft before its pod is deleted, and its volume is deleted last.
//   - The cluster is never scaled down while the Raft membership is unknown.
package decide
