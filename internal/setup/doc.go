// Package setup implements the init command (docs/design/init.md). It maintains one directory per
// cluster, with the provider configuration and one installation bundle per node, and configures
// OpenBao through package provision.
//
// The output is determined by the flags (options.go), the files of earlier runs (saved.go), the key in
// OpenBao and the templates. Paths on the node are fixed (layout.go and config.Instance), so all nodes
// match each other and the documentation. Before writing any file, the package parses the
// configuration as serve would. validate.go and role.go add the restrictions of shells, units and
// manifests.
//
// Invariants:
//
//   - A later run never changes the identity or the client CA. In config.yaml it changes only the pin.
//   - No bundle is written without a pin.
//   - The default identity depends only on the cluster name, so it survives the loss of all files.
//   - Secrets are written only to private/ and the bundles. A bundle contains neither the CA's key
//     nor the credential of another node.
//   - The package writes only to the output directory.
//
// Unlike other reports, the init report includes paths. Validation errors name flags but never
// include their values. The provider does not link this package.
package setup
