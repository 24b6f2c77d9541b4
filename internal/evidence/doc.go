// Package evidence scans an etcd or kine database. It reports which Transit key versions the stored
// objects require, whether they are encrypted as configured, and which discarded values remain in
// the files. The scan needs no key, because the KMS v2 envelope stores the
// key ID and version in plaintext. See docs/design/evidence.md.
//
// The scan fails closed: unrecognized values are counted as unknown, and a truncated or corrupt
// file produces an error instead of a partial result.
//
// The provider does not link this package.
package evidence
