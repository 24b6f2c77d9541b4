// Package install enables, changes and disables encryption on one control-plane node. See
// docs/design/install.md.
//
// A run repeats three phases: it observes the node, the other API servers and the stored data, lets
// package transition decide the next step, and applies that step. Progress is never stored, and files
// are replaced atomically, so a run can be killed at any point and repeated.
package install
