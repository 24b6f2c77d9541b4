// Package setup tests the files that `kubectl baokms init` generates. The OpenBao script runs in
// a shell against an empty server, and the provider, doctor and kube-apiserver load the
// configuration files. test/e2e/node follows the installation guide on a real node.
package setup
