package transition

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
)

// The model is a cluster of three nodes. Its API servers parse the rendered files, and its oracle
// compares provider names, so neither relies on the methods of Layout.

// modelResources are the resources that have objects.
var modelResources = [...]string{"secrets", "configmaps"}

// modelBundle is what an operator can pass to a run.
type modelBundle struct {
	goal, spare string
	isRollback  bool
}

// scenario limits what can happen in a cluster.
type scenario struct {
	name, initial string
	bundles       []modelBundle
	// backups holds the provider of each resource in the backups that can be restored.
	backups [][len(modelResources)]string
}

var scenarios = []scenario{
	{
		name:    "installation",
		bundles: []modelBundle{{goal: stage3}, {spare: stage3, isRollback: true}},
		backups: [][2]string{{"identity", "identity"}, {"prod", "identity"}},
	},
	{
		name: "key migration", initial: stage3,
		bundles: []modelBundle{{goal: "secrets=next", spare: stage3}, {goal: stage3, spare: "secrets=next", isRollback: true}},
		backups: [][2]string{{"identity", "identity"}, {"prod", "identity"}, {"next", "identity"}},
	},
	{
		name:    "added resource",
		bundles: []modelBundle{{goal: twoGroups}, {goal: stage3}, {spare: twoGroups, isRollback: true}},
		backups: [][2]string{{"identity", "identity"}, {"prod", "identity"}, {"prod", "prod-2"}},
	},
	{
		name: "wildcard after a local key", initial: "secrets=aes,identity",
		bundles: []modelBundle{
			{goal: "secrets=prod *.*=prod-2", spare: "secrets=aes,identity"},
			{goal: "secrets=aes,identity", spare: "secrets=prod *.*=prod-2", isRollback: true},
		},
		backups: [][2]string{{"aes", "identity"}, {"prod", "prod-2"}},
	},
	{
		name: "resource removed from a group", initial: "secrets,configmaps=prod",
		bundles: []modelBundle{{goal: "secrets,configmaps=prod"}, {goal: stage3}},
		backups: [][2]string{{"identity", "identity"}, {"prod", "prod"}},
	},
}

// file is an EncryptionConfiguration. Equal layouts share one file, so pointers can be compared.
type file struct {
	layout Layout
	// providers holds the provider names of each of the modelResources.
	providers [len(modelResources)][]string
}

// listProviders returns the names in the shorthand of parseConfig.
func listProviders(config *encryptionconfig.Config, resource string) (names []string) {
	if config != nil {
		for _, provider := range config.ProvidersFor(encryptionconfig.ParseResource(resource)) {
			names = append(names, strings.TrimPrefix(provider.Keys()[0].String(), string(provider.Type)+" "))
		}
	}
	if len(names) == 0 {
		return []string{"identity"}
	}
	return names
}

// modelNode has an unconfirmed change while its files differ. A run is interrupted at that point if
// other events happen first.
type modelNode struct{ loaded, onDisk *file }

type state struct {
	nodes [3]modelNode
	// lockHolder is a node's index, or -1.
	lockHolder int
	// data holds the sorted, comma-separated providers of each resource's objects.
	data [len(modelResources)]string
}

type model struct {
	*testing.T
	scenario
	sources []*encryptionconfig.Config
	layouts map[string]Layout
	files   map[string]*file
	actions map[Action]int
}

func newModel(t *testing.T, s scenario) (*model, state) {
	m := &model{T: t, scenario: s, layouts: map[string]Layout{}, files: map[string]*file{}, actions: map[Action]int{}}
	for _, b := range append([]modelBundle{{goal: s.initial}}, s.bundles...) {
		for _, shorthand := range []string{b.goal, b.spare} {
			if m.layouts[shorthand] = parseLayout(shorthand); shorthand != "" {
				m.sources = append(m.sources, parseConfig(shorthand))
			}
		}
	}
	initial := m.render(m.layouts[s.initial])
	node := modelNode{initial, initial}
	return m, state{nodes: [3]modelNode{node, node, node}, lockHolder: -1}.write(0)
}

func (m *model) render(layout Layout) *file {
	id := fmt.Sprint(layout.Keys("secrets"), layout.Keys("configmaps"), layout.Keys("pods"))
	if m.files[id] != nil {
		return m.files[id]
	}
	var config *encryptionconfig.Config
	if len(layout) > 0 {
		content, err := layout.Render(m.sources...)
		if err == nil {
			config, err = encryptionconfig.Parse(content)
		}
		if err != nil {
			m.Fatalf("rendering %v: %v", layout, err)
		}
	}
	f := &file{layout: NewLayout(config)}
	for r, resource := range modelResources {
		f.providers[r] = listProviders(config, resource)
	}
	m.files[id] = f
	return f
}

func (s state) listStored(r int) []string {
	return strings.FieldsFunc(s.data[r], func(c rune) bool { return c == ',' })
}

// write stores an object of each resource through a node.
func (s state) write(n int) state {
	for r := range modelResources {
		providers := append(s.listStored(r), s.nodes[n].loaded.providers[r][0])
		s.data[r] = strings.Join(slices.Compact(slices.Sorted(slices.Values(providers))), ",")
	}
	return s
}

func (s state) String() (text string) {
	for _, node := range s.nodes {
		text += fmt.Sprintf("%v->%v ", node.loaded.providers, node.onDisk.providers)
	}
	return fmt.Sprintf("%slock %d data %v", text, s.lockHolder, s.data)
}

// run decides and starts one step, as the installer does.
func (m *model) run(s state, n int, b modelBundle, allowed []Request) (state, Action, error) {
	node := s.nodes[n]
	if node.loaded != node.onDisk {
		return s, Wait, nil
	}
	if s.lockHolder == n {
		s.lockHolder = -1
	}
	if b.isRollback {
		allowed = append(slices.Clone(allowed), Identity, ResourceRemoval)
	}
	goal := m.layouts[b.goal]
	f := Facts{Goal: goal, Spare: []Layout{m.layouts[b.spare]}, Allowed: allowed, Current: node.loaded.layout, HasGoalFile: node.loaded == m.render(goal)}
	for other, peer := range s.nodes {
		if other != n {
			f.Peers = append(f.Peers, Peer{Layout: peer.loaded.layout})
		}
	}
	for r, resource := range modelResources {
		f.Data = append(f.Data, parseData(resource+"="+s.data[r])...)
	}
	step, err := Decide(f)
	switch {
	case err != nil || step.Action == Wait || step.Action == Done:
		return s, step.Action, err
	case step.Action.NeedsLock() && s.lockHolder >= 0:
		return s, Wait, nil
	case step.Action.NeedsLock():
		s.lockHolder = n
	}
	m.actions[step.Action]++
	s.nodes[n].onDisk = m.render(step.Layout)
	for r, resource := range modelResources {
		before, after := node.loaded.providers[r], s.nodes[n].onDisk.providers[r]
		if len(allowed) == 0 && !slices.Contains(before, "identity") && slices.Contains(after, "identity") {
			m.Fatalf("%s enables identity without a request: %v", step.Action, s)
		}
		if slices.ContainsFunc(step.Objects, func(o Objects) bool { return o.Resource == resource }) {
			if !canRead(node.loaded, r, s.listStored(r)...) {
				m.Fatalf("node %d rewrites what it cannot read: %v", n, s)
			}
			s.data[r] = before[0]
		}
	}
	return s, step.Action, nil
}

func canRead(f *file, r int, providers ...string) bool {
	return !slices.ContainsFunc(providers, func(p string) bool { return !slices.Contains(f.providers[r], p) })
}

// load makes an API server use its file, which must not cost it access to any stored object.
func (m *model) load(s state, n int) state {
	node := s.nodes[n]
	for r := range modelResources {
		for _, provider := range s.listStored(r) {
			if canRead(node.loaded, r, provider) && !canRead(node.onDisk, r, provider) {
				m.Fatalf("node %d stops reading %s: %v", n, provider, s)
			}
		}
	}
	s.nodes[n].loaded = node.onDisk
	return s
}

// listEvents returns everything that can happen next.
func (m *model) listEvents(s state) (events []func() state) {
	for n := range s.nodes {
		events = append(events, func() state { return s.write(n) }, func() state { return m.load(s, n) })
		if s.lockHolder == n { // a timeout reverts the change
			events = append(events, func() state { s := s; s.nodes[n].onDisk = s.nodes[n].loaded; return s })
		}
		for _, b := range m.bundles {
			for _, allowed := range [][]Request{nil, Requests} {
				events = append(events, func() state { next, _, _ := m.run(s, n, b, allowed); return next })
			}
		}
	}
	for _, backup := range m.backups {
		events = append(events, func() state { return s.restore(backup) })
	}
	return events
}

// restore replaces the data and the lock, and restarts every API server.
func (s state) restore(backup [len(modelResources)]string) state {
	s.data, s.lockHolder = backup, -1
	for n := range s.nodes {
		s.nodes[n].loaded = s.nodes[n].onDisk
	}
	return s
}

// checkCompatibility also covers the files on disk, which an API server can load at any time.
func (m *model) checkCompatibility(s state) {
	var files []*file
	for _, node := range s.nodes {
		files = append(files, node.loaded, node.onDisk)
	}
	for _, writer := range files {
		for _, reader := range files {
			for r, resource := range modelResources {
				if !canRead(reader, r, writer.providers[r][0]) {
					m.Fatalf("an API server writes %s that another cannot read: %v", resource, s)
				}
			}
		}
	}
}

// checkConvergence runs one bundle on every node, and makes only the requests that a run names.
func (m *model) checkConvergence(start state, b modelBundle) {
	s := start
	var allowed []Request
	for range 20 {
		done := 0
		for n := range s.nodes {
			next, action, err := m.run(m.load(s, n), n, b, allowed)
			if request, ok := errors.AsType[*RequestError](err); ok {
				allowed = append(allowed, request.Request)
			} else if err != nil {
				m.Fatalf("from %v with %+v: %v", start, b, err)
			}
			if s = next.write(n); action == Done {
				done++
			}
			m.checkCompatibility(s)
		}
		if done == len(s.nodes) {
			return
		}
	}
	m.Fatalf("from %v, %+v gets no further than %v", start, b, s)
}

func (m *model) checkCoverage() {
	for _, action := range []Action{Repair, AddKeys, SwitchWriter, Rewrite, RemoveKeys} {
		if m.actions[action] == 0 {
			m.Errorf("no history had the action %s", action)
		}
	}
}

// The test visits every state that installations, rollbacks, interruptions and restores can reach.
func TestEveryOrderIsSafeAndConverges(t *testing.T) {
	m, initial := newModel(t, scenarios[0])
	visited := map[state]bool{initial: true}
	for queue := []state{initial}; len(queue) > 0; queue = queue[1:] {
		m.checkCompatibility(queue[0])
		for _, b := range m.bundles {
			m.checkConvergence(queue[0], b)
		}
		for _, event := range m.listEvents(queue[0]) {
			if next := event(); !visited[next] {
				visited[next], queue = true, append(queue, next)
			}
		}
	}
	m.checkCoverage()
	t.Logf("%d states", len(visited))
}

// The other scenarios have too many states, so the test samples their histories.
func TestRandomOrdersAreSafeAndConverge(t *testing.T) {
	for _, scenario := range scenarios[1:] {
		t.Run(scenario.name, func(t *testing.T) {
			m, initial := newModel(t, scenario)
			for seed := range uint64(50) {
				random, s := rand.New(rand.NewPCG(seed, 0)), initial
				for range random.IntN(500) {
					events := m.listEvents(s)
					s = events[random.IntN(len(events))]()
					m.checkCompatibility(s)
				}
				// Only the first bundle is certain to have every key.
				m.checkConvergence(s, m.bundles[0])
			}
			m.checkCoverage()
		})
	}
}
