// Package install enables or disables encryption on one kubeadm control-plane node. See
// docs/design/install.md.
//
// The package maintains these invariants:
//
//   - A node never moves two stages ahead of another API server, in either direction.
//   - A provider leaves the EncryptionConfiguration only after a scan of etcd finds no live object
//     that needs it.
//   - The stage is derived from the API server's files and metrics, and files are replaced
//     atomically, so a run can be killed at any point and repeated.
package install
