package faults

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

type providerSpec struct {
	name string
	// pinned sets transit.mountAccessor.
	pinned bool
	fields map[string]any
}

var providerSpecs = []providerSpec{
	{"file-unpinned", false, map[string]any{"server.bindSocket": "atStart"}},
	{"file-pinned", true, map[string]any{"server.bindSocket": "afterProbes", "bootstrap.graceTimeout": "1h"}},
	// With the shortest delay that memory mode allows, a restart activates a version after one second.
	{"memory-pinned", true, map[string]any{
		"server.bindSocket": "atStart", "state.mode": "memory", "state.path": nil, "rotation.activationDelay": "61s",
	}},
}

// provider is a provider under test. Only the test's goroutine may use its Process.
type provider struct {
	*framework.Provider
	providerSpec
	// routes has the order of the cluster's nodes.
	routes   []*route
	stopLoad func()

	// stateLosses counts the deletions of the state. stateLossesAtEncrypt is its value at the start
	// of the last successful Encrypt call.
	stateLosses, stateLossesAtEncrypt atomic.Int64
	foreignLogins                     atomic.Int64
	// lastResult is nil until the first iteration of the load has finished.
	lastResult atomic.Pointer[loadResult]
}

func (f *fixture) startProviders() {
	var mount struct{ Data struct{ Accessor string } }
	f.readFromLeader("sys/mounts/"+framework.DefaultMount, &mount)
	for index, spec := range providerSpecs {
		p := &provider{providerSpec: spec}
		foreign := p.newForeignHandler(f.foreign)
		var addresses []string
		for i, node := range f.cluster.Nodes() {
			r := f.startRoute(fmt.Sprintf("node-%d.%s.test", i, p.name), framework.ForwardTo(node), foreign)
			p.routes, addresses = append(p.routes, r), append(addresses, r.address)
		}
		fields := maps.Clone(spec.fields)
		fields["openbao.timeout"] = nil // Use the production default.
		fields["openbao.address"] = slices.Insert(addresses, index, f.startRoute("foreign."+p.name+".test", foreign, foreign).address)
		if p.pinned {
			fields["transit.mountAccessor"] = mount.Data.Accessor
		}
		files := testenv.ProviderFiles(f.t, f.cluster.Nodes()[0], framework.ProviderConfig{Fields: fields})
		p.Provider = testenv.StartProvider(f.t, framework.ProviderOptions{Files: files, NoWait: true})
		f.providers = append(f.providers, p)
		f.startLoad(p)
	}
}

// newForeignHandler forwards p's requests to the foreign server, except while p has neither a pin
// nor state with which to identify it. See "Limits" in docs/design/openbao.md. The first start needs
// no exception, because the real cluster then has a majority of the addresses.
func (p *provider) newForeignHandler(foreign *framework.OpenBao) http.HandlerFunc {
	forward := framework.ForwardTo(foreign)
	return func(w http.ResponseWriter, r *http.Request) {
		if !p.pinned && p.stateLosses.Load() != p.stateLossesAtEncrypt.Load() {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		if strings.HasSuffix(r.URL.Path, "/login") {
			p.foreignLogins.Add(1)
		}
		forward(w, r)
	}
}

// restartProvider does not wait for the startup, so that the next faults can interrupt it.
func (f *fixture) restartProvider(p *provider, fault processFault, graceful bool) {
	f.requireRunning(p)
	if graceful {
		must.Succeed(f.t, p.Stop())
	} else {
		p.Kill()
	}
	if fault == restartStateless {
		dir := filepath.Dir(p.Files.State)
		must.Succeed(f.t, os.RemoveAll(dir))
		must.Succeed(f.t, os.Mkdir(dir, 0o700))
		p.stateLosses.Add(1)
	}
	must.Succeed(f.t, p.Start(f.t.Context()))
}

func (f *fixture) requireRunning(p *provider) {
	if code, exited := p.ExitCode(); exited {
		f.t.Fatalf("%s exited with code %d", p.name, code)
	}
}
