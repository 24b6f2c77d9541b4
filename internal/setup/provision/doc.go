// Package provision configures OpenBao or Vault for one cluster: the Transit mount and key, the
// policy, the auth method and the role. See docs/design/init.md.
//
// Server.Observe reads a State, and NewPlan compares it with a Spec without performing I/O.
// Server.Apply makes the changes of the Plan, and Plan.Script renders the same changes as commands.
//
// Invariants:
//
//   - A key is created only for a directory that has never used one, and is accepted without an
//     explicit request only if the policy's creator mark proves that this directory created it.
//   - A refusal comes before the first change.
//   - An entry leaves a role only if Spec.Remove names it.
//   - A failed request never counts as an absent object.
//   - Nothing is ever encrypted.
//
// A refusal is a *problem.Error with one of the Code constants. Unlike the provider's errors, it
// includes paths and names, because the administrator chose them.
package provision
