package setup

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup"
	"github.com/baokms/baokms/internal/setup/provision"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/setuptest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// assertSecondRunCompletes requires that an interrupted first run is finished with the same key.
func (c *cluster) assertSecondRunCompletes() {
	c.t.Helper()
	key := c.read(c.keyPath())
	if r := c.mustInit(); !hasSnapshotStep(r) {
		c.t.Errorf("next steps = %+v, want the snapshot first", r.Next)
	}
	if key != nil && fmt.Sprint(key["keys"]) != fmt.Sprint(c.read(c.keyPath())["keys"]) {
		c.t.Error("the second run replaced the key")
	}
	c.assertWorks("control-plane")
}

// inParallel runs the subtests at once, regardless of -parallel, because each mostly waits for the
// second of its key's creation to pass.
func inParallel(t *testing.T, count int, test func(t *testing.T, n int)) {
	var group sync.WaitGroup
	limit := make(chan struct{}, 8)
	for n := 1; n <= count; n++ {
		group.Go(func() {
			limit <- struct{}{}
			defer func() { <-limit }()
			t.Run(fmt.Sprint(n), func(t *testing.T) { test(t, n) })
		})
	}
	group.Wait()
}

// Each request is denied, and each write also takes effect without an answer.
func TestInitResumesAfterFailureOfEveryRequest(t *testing.T) {
	forEachMethod(t, func(t *testing.T, reference *cluster) {
		proxy := reference.intercept()
		reference.mustInit()
		requests := proxy.reset(nil)
		inParallel(t, len(requests), func(t *testing.T, failing int) {
			for _, isLost := range []bool{false, true} {
				if isLost && strings.HasPrefix(requests[failing-1], "GET ") {
					continue
				}
				c := newCluster(t, reference.options.AuthMethod)
				proxy := c.intercept()
				proxy.reset(func(n int, forward http.HandlerFunc, w http.ResponseWriter, r *http.Request) {
					switch {
					case n != failing:
						forward(w, r)
					case isLost:
						forward(httptest.NewRecorder(), r)
						panic(http.ErrAbortHandler)
					default:
						http.Error(w, `{"errors":["permission denied"]}`, http.StatusForbidden)
					}
				})
				_, err := c.init()
				if err == nil || !strings.Contains(err.Error(), c.options.Address) || c.has("control-plane.tar") {
					t.Fatalf("%s: got %v, want an error that names the server, and no bundle", requests[failing-1], err)
				}
				c.assertSecondRunCompletes()
			}
		})
	})
}

// writeInterrupter is a context that is canceled at init's nth check between file writes.
type writeInterrupter struct {
	context.Context
	remaining atomic.Int32
}

func (w *writeInterrupter) Err() error {
	caller, _, _, _ := runtime.Caller(1)
	if strings.HasSuffix(runtime.FuncForPC(caller).Name(), "setup.checkInterrupted") && w.remaining.Add(-1) <= 0 {
		return context.Canceled
	}
	return w.Context.Err()
}

func TestInitResumesAfterInterruptionAtEveryFile(t *testing.T) {
	t.Parallel()
	const never = 1000
	initUntil := func(c *cluster, n int) (checks int, err error) {
		ctx := &writeInterrupter{Context: c.t.Context()}
		ctx.remaining.Store(int32(n))
		_, err = setup.Init(ctx, c.options)
		return n - int(ctx.remaining.Load()), err
	}
	reference := newCluster(t, config.MethodCert)
	checks, err := initUntil(reference, never)
	if err != nil || checks < len(reference.readFiles()) {
		t.Fatalf("Init() = %v after %d checks, want one for each file", err, checks)
	}
	inParallel(t, checks, func(t *testing.T, n int) {
		c := newCluster(t, config.MethodCert)
		if _, err := initUntil(c, n); err == nil {
			t.Fatal("the run was not interrupted")
		}
		c.assertSecondRunCompletes()
	})
}

func TestInitTriesEveryAddress(t *testing.T) {
	t.Parallel()
	c := newCluster(t, config.MethodCert)
	bao := c.node.OpenBao
	sealed := testenv.OpenBao(t, framework.OpenBaoOptions{NoSetup: true, CA: bao.CA()})
	must.Succeed(t, sealed.Seal(t.Context()))
	// This standby has nothing, like one that lags behind.
	standby := testenv.Proxy(t, bao.CA(), func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/sys/health" {
			http.Error(w, `{"errors":[]}`, http.StatusNotFound)
			return
		}
		fmt.Fprint(w, `{"initialized":true,"standby":true,"server_time_utc":1}`)
	})
	unavailable := "https://127.0.0.1:1," + sealed.Address()
	c.options.Address = unavailable
	if message := c.assertRefused(provision.CodeUnreachable); !strings.Contains(message, "sealed") || !strings.Contains(message, "127.0.0.1:1") {
		t.Errorf("the error does not describe each address: %s", message)
	}
	if c.inNewDirectory().mustInit(dryRun).OpenBao.Script == "" {
		t.Error("a dry run needs a reachable server")
	}
	c.options.Address = unavailable + "," + standby.Address() + "," + bao.Address()
	c.mustInit()
	if r := c.mustInit(); r.OpenBao.Address != bao.Address() || len(r.Warnings) != 2 {
		t.Errorf("init used %s and warned %q", r.OpenBao.Address, r.Warnings)
	}
	c.assertWorks("control-plane")
}

func TestInitUsesAdministratorsEnvironment(t *testing.T) {
	t.Parallel()
	c := newCluster(t, config.MethodCert)
	bao, home := c.node.OpenBao, t.TempDir()
	env := map[string]string{
		"HOME": home, "VAULT_ADDR": bao.Address() + "/", "BAO_CACERT": bao.CAFile(), "BAO_TLS_SERVER_NAME": bao.ServerName(),
	}
	c.options.Address, c.options.CA, c.options.TLSServerName = "", "", ""
	c.options.Environment = func(name string) string { return env[name] }
	writeHome := func(name, content string) {
		must.Succeed(t, os.WriteFile(filepath.Join(home, name), []byte(content), 0o700))
	}
	writeHome(".vault-token", "expired\n")
	c.assertRefused(provision.CodeDenied)
	writeHome(".vault-token", bao.Root().Token()+"\n")
	c.mustInit(addNodes("cp-1"))

	// The helper is an existing program, because a file that was just written may be busy.
	writeHome(".vault-token", "expired\n")
	writeHome(".bao", `token_helper = "/bin/echo"`)
	if token, err := c.options.Environment.Token(t.Context()); token != "get" {
		t.Errorf("Token() = %q, %v; want the output of the helper", token, err)
	}

	env["VAULT_TOKEN"], env["BAO_ADDR"], env["BAO_NAMESPACE"] = bao.Root().Token(), "https://127.0.0.1:1", "other"
	if r := c.mustInit(addNodes("cp-2")); len(r.Warnings) != 2 {
		t.Errorf("warnings = %q, want one for the address and one for the namespace", r.Warnings)
	}
	c.assertWorks("cp-2")
}

func TestInitInNamespace(t *testing.T) {
	testenv.RequireOpenBao(t, "namespaces")
	t.Parallel()
	c := newCluster(t, config.MethodCert)
	c.options.Namespace = filepath.Base(c.options.TransitMount)
	c.write("sys/namespaces/"+c.options.Namespace, nil)
	must.Succeed(t, c.runCommands(c.printCommands()))
	c.mustInit(withoutToken)
	c.mustInit(addNodes("cp-1"))
	if c.read(c.keyPath()) != nil || c.read(c.options.Namespace+"/"+c.keyPath()) == nil {
		t.Error("the key must exist only in the namespace")
	}
}

func TestInitNeedsOnlyDocumentedPermissions(t *testing.T) {
	forEachMethod(t, func(t *testing.T, c *cluster) {
		guide, o := kmstest.ReadFile(t, "../../../docs/install/init.md"), c.options
		text := strings.NewReplacer("transit-kms", o.TransitMount, "auth/"+o.AuthMethod+"-kms", o.AuthMount,
			"role/workload-a", "role/"+o.ProviderName, "certs/workload-a", "certs/"+o.ProviderName,
		).Replace(doctest.Code(t, guide, "policy-key") + "\n" + doctest.Code(t, guide, "policy-"+o.AuthMethod))
		name := "admin-" + filepath.Base(o.TransitMount)
		must.Succeed(t, c.node.OpenBao.WritePolicy(t.Context(), name, text))
		var created struct {
			Auth struct {
				Token string `json:"client_token"`
			}
		}
		must.Succeed(t, c.node.OpenBao.Root().Do(t.Context(), http.MethodPost, "auth/token/create",
			map[string]any{"policies": []string{name}, "no_default_policy": true}, &created))
		c.options.Environment = setuptest.TokenEnvironment(created.Auth.Token)
		c.mustInit(addNodes("cp-1", "cp-2"))
		c.mustInit(addNodes("cp-3"), remove("cp-2"))
		c.assertWorks("cp-3")
	})
}

// Behind a load balancer, the write that follows a new mount can reach a standby that lacks the mount.
func TestInitWaitsForLaggingStandby(t *testing.T) {
	forEachMethod(t, func(t *testing.T, c *cluster) {
		var rejected sync.Map
		c.intercept().reset(func(_ int, forward http.HandlerFunc, w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet && !strings.HasPrefix(r.URL.Path, "/v1/sys/") {
				if _, isRepeated := rejected.LoadOrStore(r.URL.Path, true); !isRepeated {
					http.Error(w, `{"errors":["no handler for route"]}`, http.StatusNotFound)
					return
				}
			}
			forward(w, r)
		})
		c.mustInit()
		if _, ok := rejected.Load("/v1/" + c.rolePath()); !ok {
			t.Error("the write of the role was not rejected")
		}
		if c.read(c.keyPath()) == nil || c.read(c.rolePath()) == nil {
			t.Error("the key or the role is missing")
		}
	})
}
