// Package framework runs OpenBao, etcd, kube-apiserver, the provider and the manager for tests, the
// demo and the benchmarks. It is never linked into a released binary. Tests should use package
// testenv, which stops servers when the test ends.
//
// The package links no Kubernetes client, because the demo must compile it before it can start. See
// testenv.RESTConfig.
//
// Each server is a separate process that listens on loopback, uses a temporary CA for TLS and
// stores its files in a directory supplied by the caller. Keep directory paths short, because Unix
// socket paths are limited to 107 bytes. The kernel kills all servers when the parent process
// exits.
//
// The binaries come from `make build envtest`. OPENBAO_BIN and KUBEBUILDER_ASSETS override the
// server binaries.
//
// The context passed to a Start function applies only to startup; the server then runs until it is
// stopped. Keys, JWTs and tokens are generated for each run, are written with mode 0600 and never
// appear in errors.
package framework
