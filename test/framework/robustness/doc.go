// Package robustness operates a whole cluster through random histories of operations, mistakes and
// faults, and compares the product's behavior with an oracle. See docs/design/robustness.md.
//
// Generate derives a History from a seed, Run performs it, and Shorten reduces one that fails. The package
// imports none of the product's code. It knows the product only through its binaries and their output.
package robustness
