// Package managertest runs the manager's controllers against a real kube-apiserver.
//
// Main starts one etcd and one API server and installs the CRDs. Tests share them and run in
// parallel, so object names include the test name (see UniqueName) and an in-process manager sees
// only its own test's objects (see Fleet.StartManager). The manager binary sees all objects, so
// tests that start it are not parallel.
package managertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-logr/logr"
	"github.com/onsi/gomega"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// parallelism is the default for -parallel. Most tests are idle while they wait for API timestamps,
// which have a resolution of one second. Higher values cause API server timeouts when another suite
// runs concurrently.
const parallelism = 6

// Env is shared by all tests and is read-only after Main sets it.
var Env *environment

// environment is a kube-apiserver with the product's CRDs.
type environment struct {
	API  *framework.APIServer
	Etcd *framework.Etcd
	// Root is the root directory of the Go module.
	Root string
	// Scheme contains the built-in types and the custom resources.
	Scheme *runtime.Scheme
	// Client is an uncached client with administrator permissions.
	Client client.WithWatch
	// Schemas contains the schema of each CRD by kind.
	Schemas map[string]*apiextensionsv1.JSONSchemaProps
}

// Main starts the environment, runs the tests and exits.
func Main(m *testing.M) {
	testenv.SetDefaultParallelism(parallelism)
	if _, err := testenv.FindBinaries(); err != nil {
		prereq.ExitMissing(err)
	}
	// Discard the global log. Managers and reporters receive their loggers through options.
	ctrllog.SetLogger(logr.Discard())
	os.Exit(runSuite(m))
}

// runSuite is separate from Main because os.Exit skips deferred calls.
func runSuite(m *testing.M) (code int) {
	fail := func(err error) {
		fmt.Fprintln(os.Stderr, "test environment:", err)
		code = 1
	}
	dir, err := os.MkdirTemp("", "bk")
	if err != nil {
		fail(err)
		return code
	}
	defer func() {
		if err := os.RemoveAll(dir); err != nil {
			fail(err)
		}
	}()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	etcd, err := framework.StartEtcd(ctx, framework.EtcdOptions{Dir: filepath.Join(dir, "etcd")})
	if err != nil {
		fail(err)
		return code
	}
	defer func() {
		if err := etcd.Stop(); err != nil {
			fail(err)
		}
	}()
	api, err := framework.StartAPIServer(ctx,
		framework.APIServerOptions{Etcd: etcd, Dir: filepath.Join(dir, "api"), Flags: []string{"--anonymous-auth=true"}})
	if err != nil {
		fail(err)
		return code
	}
	defer func() {
		if code != 0 { // Print the log before shutdown messages fill it.
			fmt.Fprintln(os.Stderr, "last lines of the API server log:\n"+framework.LastLines(api.Logs(), 60))
		}
		if err := api.Stop(); err != nil {
			fail(err)
		}
	}()
	if Env, err = newEnvironment(etcd, api); err != nil {
		fail(err)
		return code
	}
	Env.Etcd = etcd
	return m.Run()
}

// newEnvironment installs the CRDs and creates the client.
func newEnvironment(etcd *framework.Etcd, api *framework.APIServer) (*environment, error) {
	bins, err := framework.FindBinaries()
	if err != nil {
		return nil, err
	}
	e := &environment{API: api, Etcd: etcd, Root: bins.Root, Scheme: runtime.NewScheme()}
	if err := errors.Join(clientgoscheme.AddToScheme(e.Scheme), v1alpha1.AddToScheme(e.Scheme)); err != nil {
		return nil, err
	}
	// InstallCRDs waits until the API server serves the CRDs.
	crds, err := envtest.InstallCRDs(testenv.RESTConfig(api), envtest.CRDInstallOptions{
		Paths:              []string{filepath.Join(e.Root, "config", "crd", "bases"), filepath.Join(e.Root, "config", "crd", "openbao")},
		ErrorIfPathMissing: true,
	})
	if err != nil {
		return nil, fmt.Errorf("installing config/crd: %w", err)
	}
	if len(crds) != 3 {
		return nil, fmt.Errorf("config contains %d CRDs, want 3", len(crds))
	}
	e.Schemas = map[string]*apiextensionsv1.JSONSchemaProps{}
	for _, crd := range crds {
		e.Schemas[crd.Spec.Names.Kind] = crd.Spec.Versions[0].Schema.OpenAPIV3Schema
	}
	e.Client, err = client.NewWithWatch(testenv.RESTConfig(api), client.Options{Scheme: e.Scheme})
	return e, err
}

// RESTConfig returns a cluster administrator's client configuration.
func (e *environment) RESTConfig() *rest.Config { return testenv.RESTConfig(e.API) }

// ConfigFor returns a client configuration that impersonates user. The API server adds the group
// system:authenticated.
func (e *environment) ConfigFor(user rest.ImpersonationConfig) *rest.Config {
	c := e.RESTConfig()
	c.Impersonate = user
	return c
}

// ClientFor returns a client that impersonates user.
func (e *environment) ClientFor(t *testing.T, user rest.ImpersonationConfig) client.WithWatch {
	t.Helper()
	c, err := client.NewWithWatch(e.ConfigFor(user), client.Options{Scheme: e.Scheme})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// UniqueName returns an object name that consists of the test name and suffix.
func UniqueName(t testing.TB, suffix string) string {
	t.Helper()
	clean := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' {
			return r
		}
		return '-'
	}, strings.ToLower(t.Name()))
	return strings.Trim(clean, "-") + "-" + suffix
}

// CreateObject creates obj and deletes it when the test finishes.
func CreateObject[O client.Object](t testing.TB, obj O) O {
	t.Helper()
	if err := Env.Client.Create(t.Context(), obj); err != nil {
		t.Fatal(err)
	}
	DeleteOnCleanup(t, obj)
	return obj
}

// DeleteOnCleanup deletes obj, if it still exists, when the test finishes.
func DeleteOnCleanup(t testing.TB, obj client.Object) {
	t.Helper()
	obj = obj.DeepCopyObject().(client.Object)
	t.Cleanup(func() {
		if err := Env.Client.Delete(context.Background(), obj); err != nil && !apierrors.IsNotFound(err) {
			t.Errorf("removing %s: %v", obj.GetName(), err)
		}
	})
}

// GetObject refreshes obj from the API server and returns it.
func GetObject[O client.Object](t testing.TB, obj O) O {
	t.Helper()
	if err := Env.Client.Get(t.Context(), client.ObjectKeyFromObject(obj), obj); err != nil {
		t.Fatal(err)
	}
	return obj
}

// Eventually retries check until its assertions pass, at an interval that limits API server load.
func Eventually(t testing.TB, check func(g gomega.Gomega)) {
	t.Helper()
	poll.Eventually(t, check).WithPolling(150 * time.Millisecond).Should(gomega.Succeed())
}

// MergePatch applies a JSON merge patch to o.
func MergePatch(t *testing.T, o client.Object, patch string) {
	t.Helper()
	if err := Env.Client.Patch(t.Context(), o, client.RawPatch(types.MergePatchType, []byte(patch))); err != nil {
		t.Fatal(err)
	}
}

// MergePatchStatus applies a JSON merge patch to the status of o, in place of its controller.
func MergePatchStatus(t *testing.T, o client.Object, patch string) {
	t.Helper()
	if err := Env.Client.Status().Patch(t.Context(), o, client.RawPatch(types.MergePatchType, []byte(`{"status":`+patch+`}`))); err != nil {
		t.Fatal(err)
	}
}

// BeDeniedByPolicy matches an error from the named ValidatingAdmissionPolicy that contains all details.
func BeDeniedByPolicy(policy string, details ...string) gomega.OmegaMatcher {
	matcher := gomega.ContainSubstring("ValidatingAdmissionPolicy '%s'", policy)
	for _, detail := range details {
		matcher = gomega.And(matcher, gomega.ContainSubstring(detail))
	}
	return gomega.MatchError(matcher)
}
