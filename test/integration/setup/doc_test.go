// Package setup tests `kubectl baokms init` against a real server. The provider, doctor and
// kube-apiserver load the files that it generates. test/e2e/node follows the installation guide on a
// real node. The tests whose names start with TestInit also run on Vault in every test-e2e run.
package setup
