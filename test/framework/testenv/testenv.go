// Package testenv starts the servers of package framework for the duration of a test. A startup
// error fails the test, and a failed test prints the last log lines of each server.
package testenv

import (
	"os"
	"testing"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/test/framework"
)

// logLines is the number of lines of each server log that a failed test prints.
const logLines = 60

// Address returns an unused loopback host:port that no other test receives.
func Address(t testing.TB) string {
	t.Helper()
	address, err := framework.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	return address
}

// Dir is like t.TempDir, but returns a path that is short enough for Unix sockets.
func Dir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "bk")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Errorf("removing the test's directory: %v", err)
		}
	})
	return dir
}

// CA creates a CA in a temporary directory.
func CA(t testing.TB) *framework.CA {
	t.Helper()
	ca, err := framework.NewCA(Dir(t))
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

// RequireOpenBao skips the test if Vault replaces OpenBao. feature names what the test needs.
func RequireOpenBao(t testing.TB, feature string) {
	t.Helper()
	if framework.UsesVault() {
		t.Skip("only OpenBao supports " + feature) //nolint:forbidigo // No prerequisite is missing.
	}
}

// OpenBao starts OpenBao. Dir defaults to a temporary directory.
func OpenBao(t testing.TB, o framework.OpenBaoOptions) *framework.OpenBao {
	t.Helper()
	Binaries(t)
	if o.Dir == "" {
		o.Dir = Dir(t)
	}
	server, err := framework.StartOpenBao(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	stopOnCleanup(t, "openbao", server)
	return server
}

// OpenBaoCluster starts a three-node Raft cluster. Dir defaults to a temporary directory.
func OpenBaoCluster(t testing.TB, o framework.OpenBaoOptions) *framework.OpenBaoCluster {
	t.Helper()
	Binaries(t)
	if o.Dir == "" {
		o.Dir = Dir(t)
	}
	cluster, err := framework.StartOpenBaoCluster(t.Context(), 3, o)
	if err != nil {
		t.Fatal(err)
	}
	stopOnCleanup(t, "the openbao cluster", cluster)
	return cluster
}

// Balancer checks the results of a StartBalancer call and stops the load balancer when the test
// ends.
func Balancer(t testing.TB, b *framework.Balancer, err error) *framework.Balancer {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Stop(); err != nil {
			t.Errorf("stopping the load balancer: %v", err)
		}
	})
	return b
}

// Etcd starts etcd. Dir defaults to a temporary directory.
func Etcd(t testing.TB, o framework.EtcdOptions) *framework.Etcd {
	t.Helper()
	Binaries(t)
	if o.Dir == "" {
		o.Dir = Dir(t)
	}
	server, err := framework.StartEtcd(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	stopOnCleanup(t, "etcd", server)
	return server
}

// APIServer starts an API server. Dir defaults to a temporary directory, and Etcd to a new server.
func APIServer(t testing.TB, o framework.APIServerOptions) *framework.APIServer {
	t.Helper()
	Binaries(t)
	if o.Dir == "" {
		o.Dir = Dir(t)
	}
	if o.Etcd == nil && o.StorageURL == "" {
		o.Etcd = Etcd(t, framework.EtcdOptions{})
	}
	server, err := framework.StartAPIServer(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	stopOnCleanup(t, "kube-apiserver", server)
	return server
}

// RESTConfig returns a cluster administrator's client configuration with high rate limits. It
// references credentials by path, so it is safe to print.
func RESTConfig(a *framework.APIServer) *rest.Config {
	admin := a.AdminCert()
	return &rest.Config{
		Host:            a.URL(),
		QPS:             1000,
		Burst:           2000,
		TLSClientConfig: rest.TLSClientConfig{CAFile: a.CAFile(), CertFile: admin.CertFile, KeyFile: admin.KeyFile},
	}
}

// Client returns a clientset that authenticates as a cluster administrator.
func Client(t testing.TB, a *framework.APIServer) kubernetes.Interface {
	t.Helper()
	client, err := kubernetes.NewForConfig(RESTConfig(a))
	if err != nil {
		t.Fatal(err)
	}
	return client
}

// Provider configures and starts a provider that uses bao.
func Provider(t testing.TB, bao *framework.OpenBao, c framework.ProviderConfig) *framework.Provider {
	t.Helper()
	return StartProvider(t, framework.ProviderOptions{Files: ProviderFiles(t, bao, c)})
}

// ProviderFiles writes the files of a provider that uses bao to a temporary directory.
func ProviderFiles(t testing.TB, bao *framework.OpenBao, c framework.ProviderConfig) framework.ProviderFiles {
	t.Helper()
	files, err := framework.WriteProviderConfig(Dir(t), bao, c)
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// StartProvider starts a provider with existing files.
func StartProvider(t testing.TB, o framework.ProviderOptions) *framework.Provider {
	t.Helper()
	Binaries(t)
	provider, err := framework.StartProvider(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	stopOnCleanup(t, "bao-kms-provider", provider)
	return provider
}

// Run starts an arbitrary binary. The NAME=value entries in env are added to its environment.
func Run(t testing.TB, env []string, path string, args ...string) *framework.Process {
	t.Helper()
	p, err := framework.Run(env, path, args...)
	if err != nil {
		t.Fatal(err)
	}
	stopOnCleanup(t, path, p)
	return p
}

// server is implemented by all servers in package framework.
type server interface {
	Stop() error
	Logs() string
}

// stopOnCleanup stops s when the test ends. It calls the methods of s only at that point, because a
// restart replaces the underlying process.
func stopOnCleanup(t testing.TB, name string, s server) {
	t.Cleanup(func() {
		if err := s.Stop(); err != nil {
			t.Errorf("stopping %s: %v", name, err)
		}
		if t.Failed() {
			t.Logf("last log lines of %s:\n%s", name, framework.LastLines(s.Logs(), logLines))
		}
	})
}
