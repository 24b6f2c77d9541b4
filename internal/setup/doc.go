// Package setup implements the init command (docs/design/config-and-cli.md). It maintains one
// directory per cluster, with the provider configuration, an OpenBao setup script and one
// installation bundle per node.
//
// The output is determined by the flags (options.go), the files of earlier runs (saved.go) and the
// templates. Paths on the node are fixed (layout.go and config.Instance), so all nodes match each
// other and the documentation. Before writing any file, the package parses the configuration as
// serve would. validate.go and openbao.go add the restrictions of shells, units and manifests.
//
// Invariants:
//
//   - A later run never changes config.yaml, the identity or the client CA.
//   - The default identity depends only on the cluster name, so it survives the loss of all files.
//   - Secrets are written only to private/ and the bundles. A bundle contains neither the CA's key
//     nor the credential of another node.
//   - The package writes only to the output directory, and does not use the network.
//
// Unlike other reports, the init report includes paths. Validation errors name flags but never
// include their values. Only cmd/provider uses this package.
package setup
