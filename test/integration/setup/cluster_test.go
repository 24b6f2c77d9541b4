package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup"
	"github.com/baokms/baokms/internal/setup/provision"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/setuptest"
	"github.com/baokms/baokms/test/framework/testenv"
)

const loopback = "127.0.0.1"

var (
	emptyServer  = framework.OpenBaoOptions{NoSetup: true}
	authMethods  = []string{config.MethodCert, config.MethodJWT, config.MethodAppRole}
	clusterCount atomic.Int32
)

// cluster is an init directory with its own Transit mount and auth method.
type cluster struct {
	t       *testing.T
	node    *setuptest.Node
	options setup.Options
}

// change modifies the options of one run.
type change = func(*setup.Options)

func addNodes(nodes ...string) change { return func(o *setup.Options) { o.Nodes = nodes } }
func bind(cidrs ...string) change     { return func(o *setup.Options) { o.BoundCIDRs = cidrs } }
func remove(entries ...string) change { return func(o *setup.Options) { o.Remove = entries } }
func dryRun(o *setup.Options)         { o.DryRun = true }
func withoutToken(o *setup.Options)   { o.Environment = nil }
func useExistingKey(o *setup.Options) { o.UseExistingKey = true }
func repin(o *setup.Options)          { o.Repin = true }

// newCluster returns a cluster on the shared server. init has not run yet.
func newCluster(t *testing.T, method string) *cluster {
	t.Helper()
	return newClusterOn(t, testenv.SharedOpenBao(t, emptyServer), method)
}

func newClusterOn(t *testing.T, bao *framework.OpenBao, method string) *cluster {
	t.Helper()
	n := setuptest.PrepareNode(t, bao, method)
	id := clusterCount.Add(1)
	o := n.Options
	o.TransitMount, o.AuthMount, o.CertCommonName = fmt.Sprintf("team/transit-%d", id), fmt.Sprintf("auth/login-%d", id), ""
	o.Environment = setuptest.TokenEnvironment(bao.Root().Token())
	return (&cluster{t: t, node: n, options: o}).inNewDirectory()
}

// inNewDirectory returns a cluster with the same names and an unused directory.
func (c *cluster) inNewDirectory() *cluster {
	other, node := *c, *c.node
	other.options.Dir = filepath.Join(testenv.Dir(c.t), "output")
	node.Options, other.node = other.options, &node
	node.WriteTrust(c.t)
	return &other
}

func forEachMethod(t *testing.T, test func(t *testing.T, c *cluster)) {
	t.Parallel()
	for _, method := range authMethods {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			test(t, newCluster(t, method))
		})
	}
}

func (c *cluster) init(changes ...change) (*output.Report, error) {
	o := c.options
	for _, apply := range changes {
		apply(&o)
	}
	return setup.Init(c.t.Context(), o)
}

func (c *cluster) mustInit(changes ...change) *output.Report {
	c.t.Helper()
	r, err := c.init(changes...)
	must.Succeed(c.t, err)
	return r
}

// assertRefused requires an error with the code from a run that changes neither OpenBao nor the
// directory, and returns the message.
func (c *cluster) assertRefused(code string, changes ...change) string {
	c.t.Helper()
	files, objects := c.readFiles(), c.readObjects()
	_, err := c.init(changes...)
	if !provision.HasCode(err, code) {
		c.t.Fatalf("Init() = %v, want %s", err, code)
	}
	if !maps.Equal(c.readFiles(), files) || c.readObjects() != objects {
		c.t.Errorf("the run changed the directory or OpenBao before it failed with: %v", err)
	}
	return err.Error()
}

func (c *cluster) path(name string) string { return filepath.Join(c.options.Dir, name) }
func (c *cluster) keyPath() string         { return c.options.TransitMount + "/keys/" + c.options.TransitKey }
func (c *cluster) policyPath() string {
	return "sys/policies/acl/" + c.options.TransitMount + "/" + c.options.TransitKey
}

func (c *cluster) rolePath() string {
	if c.options.AuthMethod == config.MethodCert {
		return c.options.AuthMount + "/certs/" + c.options.ProviderName
	}
	return c.options.AuthMount + "/role/" + c.options.ProviderName
}

func (c *cluster) writeFile(name, content string) {
	c.t.Helper()
	must.Succeed(c.t, os.MkdirAll(filepath.Dir(c.path(name)), 0o700))
	must.Succeed(c.t, os.WriteFile(c.path(name), []byte(content), 0o600))
}

func (c *cluster) editFile(name, from, to string) {
	c.t.Helper()
	c.writeFile(name, strings.Replace(kmstest.ReadFile(c.t, c.path(name)), from, to, 1))
}

func (c *cluster) readFiles() map[string]string {
	c.t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(c.options.Dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[name] = kmstest.ReadFile(c.t, c.path(name))
		}
		return err
	})
	if !errors.Is(err, fs.ErrNotExist) {
		must.Succeed(c.t, err)
	}
	return files
}

// read returns the data at path, or nil if there is none.
func (c *cluster) read(path string) map[string]any {
	c.t.Helper()
	var response struct{ Data map[string]any }
	err := c.node.OpenBao.Root().Do(c.t.Context(), http.MethodGet, path, nil, &response)
	if e, ok := errors.AsType[*framework.APIError](err); !ok || e.Status != http.StatusNotFound && e.Status != http.StatusBadRequest {
		must.Succeed(c.t, err)
	}
	return response.Data
}

// readObjects describes everything that init manages in OpenBao.
func (c *cluster) readObjects() string {
	c.t.Helper()
	var objects []any
	for _, path := range []string{
		"sys/mounts/" + c.options.TransitMount, c.keyPath(), c.policyPath(), "sys/mounts/" + c.options.AuthMount, c.rolePath(),
	} {
		objects = append(objects, c.read(path))
	}
	return fmt.Sprint(objects)
}

func (c *cluster) write(path string, fields map[string]any) {
	c.t.Helper()
	must.Succeed(c.t, c.node.OpenBao.Root().Do(c.t.Context(), http.MethodPost, path, fields, nil))
}

func (c *cluster) delete(path string) {
	c.t.Helper()
	must.Succeed(c.t, c.node.OpenBao.Root().Do(c.t.Context(), http.MethodDelete, path, nil, nil))
}

// unpack returns a new node with the current bundle of name.
func (c *cluster) unpack(name string) *setuptest.Node {
	c.t.Helper()
	n := *c.node
	n.Options, n.Dir, n.Root = c.options, testenv.Dir(c.t), testenv.Dir(c.t)
	setuptest.ExtractBundle(c.t, c.path(name+".tar"), n.Dir)
	if c.options.AuthMethod == config.MethodJWT {
		n.WriteCredentials(c.t)
	}
	return &n
}

func (c *cluster) canLogIn(n *setuptest.Node, source string) bool {
	c.t.Helper()
	return loginFrom(c.t, n, source) != ""
}

// assertWorks requires that a node's bundle pins the live key, and that its credential can encrypt.
func (c *cluster) assertWorks(name string) {
	c.t.Helper()
	n := c.unpack(name)
	parsed, err := config.Parse([]byte(kmstest.ReadFile(c.t, filepath.Join(n.Dir, "config.yaml"))))
	must.Succeed(c.t, err)
	pin, versions := parsed.Pin(), c.read(c.keyPath())["keys"].(map[string]any)
	if pin.MountAccessor != c.read("sys/mounts/" + c.options.TransitMount)["accessor"] ||
		versions[fmt.Sprint(pin.Version)] != float64(pin.CreatedAt.Unix()) {
		c.t.Errorf("the pin %+v does not match the versions %v or the mount", pin, versions)
	}
	status, _ := postFrom(c.t, n, loopback, c.options.TransitMount+"/encrypt/"+c.options.TransitKey, loginFrom(c.t, n, loopback),
		map[string]string{"plaintext": "c2VlZA=="})
	if status != http.StatusOK {
		c.t.Errorf("%s cannot encrypt: status %d", name, status)
	}
}

// interceptor is a proxy between init and OpenBao.
type interceptor struct {
	// mutex protects the other fields.
	mutex    sync.Mutex
	requests []string
	// handle replaces forwarding if it is not nil. n counts the requests from 1.
	handle func(n int, forward http.HandlerFunc, w http.ResponseWriter, r *http.Request)
}

// intercept makes a proxy the cluster's address. It must precede the first run.
func (c *cluster) intercept() *interceptor {
	i, forward := &interceptor{}, framework.ForwardTo(c.node.OpenBao)
	c.options.Address = testenv.Proxy(c.t, c.node.OpenBao.CA(), func(w http.ResponseWriter, r *http.Request) {
		i.mutex.Lock()
		i.requests = append(i.requests, r.Method+" "+r.URL.Path)
		n, handle := len(i.requests), i.handle
		i.mutex.Unlock()
		if handle == nil {
			forward(w, r)
			return
		}
		handle(n, forward, w, r)
	}).Address()
	return i
}

// reset installs a handler, and returns the requests since the previous call.
func (i *interceptor) reset(handle func(int, http.HandlerFunc, http.ResponseWriter, *http.Request)) []string {
	i.mutex.Lock()
	defer i.mutex.Unlock()
	requests := i.requests
	i.requests, i.handle = nil, handle
	return requests
}

func hasSnapshotStep(r *output.Report) bool {
	cli := "bao"
	if framework.UsesVault() {
		cli = "vault"
	}
	return slices.ContainsFunc(r.Next[0].Commands, func(c string) bool { return strings.HasPrefix(c, cli+" operator raft snapshot save ") })
}
