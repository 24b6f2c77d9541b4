// Package clustertest starts a real API server for the packaging tests.
package clustertest

import (
	"strings"
	"testing"

	"github.com/go-logr/logr"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// Cluster is an API server with administrator clients. It runs no controllers or pods. Its methods
// fail the test on error.
type Cluster struct {
	APIServer *framework.APIServer
	// Client is an uncached client for built-in types, CRDs and the kms.baokms.io API.
	Client client.Client

	kubectl *framework.Kubectl
}

// Start starts an empty cluster and stops it when the test finishes.
func Start(t testing.TB) *Cluster {
	t.Helper()
	ctrllog.SetLogger(logr.Discard())
	scheme := runtime.NewScheme()
	builder := runtime.NewSchemeBuilder(clientgoscheme.AddToScheme, apiextensionsv1.AddToScheme, v1alpha1.AddToScheme)
	if err := builder.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	server := testenv.APIServer(t, framework.APIServerOptions{})
	admin, err := client.New(testenv.RESTConfig(server), client.Options{Scheme: scheme})
	if err != nil {
		t.Fatal(err)
	}
	kubectl := testenv.Kubectl(t, server, framework.User{})
	// The API server creates these namespaces asynchronously after startup.
	poll.UntilSuccess(t, "the system namespaces", func() error {
		_, err := kubectl.Run(t.Context(), "get", "namespace", "default", "kube-system")
		return err
	})
	return &Cluster{APIServer: server, Client: admin, kubectl: kubectl}
}

// Kubectl runs kubectl as an administrator and returns its trimmed standard output.
func (c *Cluster) Kubectl(t testing.TB, args ...string) string {
	t.Helper()
	output, err := c.kubectl.Run(t.Context(), args...)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(output)
}

// AdminKubeconfig returns the path of an administrator's kubeconfig.
func (c *Cluster) AdminKubeconfig() string { return c.kubectl.Kubeconfig() }

// ServiceAccountKubeconfig writes a kubeconfig for an existing service account and returns its path.
// The context uses the account's namespace. tokenFlags are passed to `kubectl create token`.
func (c *Cluster) ServiceAccountKubeconfig(t testing.TB, namespace, name string, tokenFlags ...string) string {
	t.Helper()
	token := c.Kubectl(t, append([]string{"create", "token", name, "--namespace=" + namespace}, tokenFlags...)...)
	return testenv.Kubectl(t, c.APIServer, framework.User{Token: token, Namespace: namespace}).Kubeconfig()
}
