package transition

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Facts holds what one node wants and has observed.
type Facts struct {
	// Goal is the layout to reach.
	Goal Layout
	// Spare holds the bundle's other layouts, whose keys a step can add if stored objects need them.
	Spare []Layout
	// Allowed lists the operator's requests.
	Allowed []Request

	// Current is the layout of this node's API server, or nil if its file is missing or invalid.
	Current Layout
	// LacksSettings is true if the API server needs a flag or a volume to keep using Current.
	LacksSettings bool
	// HasGoalFile is true if the API server's file and flags are exactly those of the goal.
	HasGoalFile bool
	// Peers lists the other API servers. If the list cannot be read, it has one Peer without a Layout.
	Peers []Peer
	// Data describes all live objects. The caller must observe it after Peers, so that it includes
	// everything that a peer wrote before reaching its Layout.
	Data []Objects
}

// Peer is another API server.
type Peer struct {
	Name string
	// Layout is the one that the peer has loaded, or nil if the peer or its file is unknown.
	Layout Layout
}

// Objects counts the live objects of one resource that one key has written.
type Objects struct {
	// Resource is a name such as "deployments.apps".
	Resource string
	// Prefix is the result of encryptionconfig.FindPrefix for the values.
	Prefix string
	Count  int64
}

// String returns a description such as "secrets (3)" or "secrets (3 with k8s:enc:aescbc:v1:key1:)".
func (o Objects) String() string {
	if o.Prefix == "" {
		return fmt.Sprintf("%s (%d)", o.Resource, o.Count)
	}
	return fmt.Sprintf("%s (%d with %s)", o.Resource, o.Count, o.Prefix)
}

// Action is the kind of a Step.
type Action string

// The actions, in the order in which a node performs them.
const (
	// Repair lets a broken API server read the stored objects and agree with its peers.
	Repair Action = "Repair"
	// AddKeys adds the keys of the goal for reading.
	AddKeys Action = "AddKeys"
	// SwitchWriter makes the API server write as the goal does.
	SwitchWriter Action = "SwitchWriter"
	// Rewrite updates the objects that the goal cannot read.
	Rewrite Action = "Rewrite"
	// RemoveKeys installs the goal's file.
	RemoveKeys Action = "RemoveKeys"
	// Wait means that other nodes must go first.
	Wait Action = "Wait"
	// Done means that the node has reached the goal, and that every peer is compatible with it.
	Done Action = "Done"
)

// NeedsLock reports whether the action is safe only while the facts about the peers stay true.
func (a Action) NeedsLock() bool { return a == SwitchWriter || a == Rewrite || a == RemoveKeys }

// Step is what a node does next.
type Step struct {
	Action Action
	// Layout is that of the API server after the step.
	Layout Layout
	// Objects is set for Rewrite. For Wait, it lists any objects that this API server cannot read.
	Objects []Objects
	// WaitingFor names the peers of Wait.
	WaitingFor []string
}

// Repeats reports whether s does work that the previous step should have done.
func (s Step) Repeats(previous Step) bool {
	wasRewritten := func(o Objects) bool {
		return slices.ContainsFunc(previous.Objects, func(p Objects) bool { return p.Resource == o.Resource })
	}
	return s.Action == previous.Action && s.Layout.Equal(previous.Layout) && (s.Action != Rewrite || slices.ContainsFunc(s.Objects, wasRewritten))
}

// UnreadableError means that stored objects need a key that neither the API server nor the bundle has.
type UnreadableError struct{ Objects []Objects }

func (e *UnreadableError) Error() string {
	return "neither the API server's EncryptionConfiguration nor the bundle has a key for these objects: " +
		Describe(e.Objects) + "; use this cluster's newest bundle, add the key to the " +
		"EncryptionConfiguration again as in docs/migrate-key.md#restore-an-older-backup, or delete the objects from etcd if their key is lost"
}

// Decide returns the next safe step, a *RequestError or an *UnreadableError.
func Decide(f Facts) (Step, error) {
	if f.Current == nil {
		return f.replaceMissingFile()
	}
	if repaired := f.repair(f.Current); f.LacksSettings || !repaired.Equal(f.Current) {
		return Step{Action: Repair, Layout: repaired}, nil
	}
	// An outdated bundle must not be mistaken for lost keys, so this check comes first.
	if err := f.CheckRequests(); err != nil {
		return Step{}, err
	}
	if unreadable := f.findUnreadable(f.Current); len(unreadable) > 0 {
		return f.explainUnreadable(unreadable)
	}
	if objects := f.findStrandedPlaintext(); len(objects) > 0 {
		return Step{Action: Rewrite, Layout: f.Current, Objects: objects}, nil
	}
	widened, switched := Layout{}, Layout{}
	for _, resource := range listResources(f.Current, f.Goal) {
		widened[resource] = appendMissing(f.Current.Keys(resource), f.Goal.Keys(resource)...)
		switched[resource] = appendMissing([]key{f.Goal.writer(resource)}, widened[resource]...)
	}
	if !widened.Equal(f.Current) {
		return Step{Action: AddKeys, Layout: widened}, nil
	}
	if !switched.Equal(f.Current) {
		return f.onceAllPeers(Step{Action: SwitchWriter, Layout: switched}, func(peer Layout) bool { return peer.readsWritesOf(f.Goal) }), nil
	}
	step := Step{Action: Done, Layout: f.Goal}
	if objects := f.findUnreadable(f.Goal); len(objects) > 0 {
		step = Step{Action: Rewrite, Layout: f.Current, Objects: objects}
	} else if !f.HasGoalFile {
		step.Action = RemoveKeys
	}
	return f.onceAllPeers(step, func(peer Layout) bool { return f.Goal.readsWritesOf(peer) && peer.readsWritesOf(f.Goal) }), nil
}

// onceAllPeers returns step if every peer is known and meets the condition, and Wait otherwise.
func (f Facts) onceAllPeers(step Step, condition func(Layout) bool) Step {
	if names := f.findPeers(func(peer Layout) bool { return peer == nil || !condition(peer) }); len(names) > 0 {
		return Step{Action: Wait, Layout: f.Current, WaitingFor: names}
	}
	return step
}

func (f Facts) findPeers(matches func(Layout) bool) (names []string) {
	for _, peer := range f.Peers {
		if matches(peer.Layout) {
			names = append(names, peer.Name)
		}
	}
	return names
}

func (f Facts) listKnownPeers() (layouts []Layout) {
	for _, peer := range f.Peers {
		if peer.Layout != nil {
			layouts = append(layouts, peer.Layout)
		}
	}
	return layouts
}

func (f Facts) findUnreadable(l Layout) []Objects {
	return slices.DeleteFunc(slices.Clone(f.Data), l.reads)
}

// listAvailableKeys returns the bundle's keys for a resource, starting with those of the goal. They
// include plaintext only on request.
func (f Facts) listAvailableKeys(resource string) (keys []key) {
	for _, layout := range append([]Layout{f.Goal}, f.Spare...) {
		keys = appendMissing(keys, layout.Keys(resource)...)
	}
	keys = slices.DeleteFunc(keys, func(k key) bool { return k == plaintext })
	if slices.Contains(f.Allowed, Identity) {
		keys = append(keys, plaintext)
	}
	return keys
}

// isStored reports whether k has written an object for which resource selects the keys in l.
func (f Facts) isStored(l Layout, resource string, k key) bool {
	return slices.ContainsFunc(f.Data, func(o Objects) bool { return o.Prefix == k.Prefix() && l.findName(o.Resource) == resource })
}

// repair returns l with the available keys that stored objects or the peers' writes need.
func (f Facts) repair(l Layout) Layout {
	repaired := l.spellOut(append([]Layout{f.Goal}, f.Spare...)...)
	peers := f.listKnownPeers()
	for resource, keys := range repaired {
		for _, k := range f.listAvailableKeys(resource) {
			isWritten := k != plaintext && slices.ContainsFunc(peers, func(peer Layout) bool { return peer.writer(resource) == k })
			if isWritten || f.isStored(repaired, resource, k) {
				keys = appendMissing(keys, k)
			}
		}
		// An API server that lost its flags must not go on writing what the others cannot read.
		if i := slices.IndexFunc(keys, func(k key) bool { return f.isLeftBehind(resource, keys[0], k) }); i >= 0 {
			keys = appendMissing([]key{keys[i]}, keys...)
		}
		repaired[resource] = keys
	}
	return repaired
}

// isLeftBehind reports whether all peers write a resource with wanted, and one cannot read current.
func (f Facts) isLeftBehind(resource string, current, wanted key) bool {
	return wanted != plaintext &&
		len(f.findPeers(func(peer Layout) bool { return peer == nil || peer.writer(resource) != wanted })) == 0 &&
		len(f.findPeers(func(peer Layout) bool { return !peer.has(resource, current) })) > 0
}

// findStrandedPlaintext returns the plaintext objects that a peer cannot read, and that a rewrite on this
// node would encrypt for good. That peer waits for the rewrite, so it cannot be left until the end.
func (f Facts) findStrandedPlaintext() []Objects {
	return slices.DeleteFunc(slices.Clone(f.Data), func(o Objects) bool {
		writer := f.Current.writer(o.Resource)
		isObstacle := func(peer Layout) bool {
			return peer == nil || !peer.has(o.Resource, writer) || peer.writer(o.Resource) == plaintext
		}
		return o.Prefix != "" || writer == plaintext || len(f.findPeers(isObstacle)) > 0 ||
			len(f.findPeers(func(peer Layout) bool { return !peer.reads(o) })) == 0
	})
}

// explainUnreadable handles objects that no repair on this node can make readable.
func (f Facts) explainUnreadable(objects []Objects) (Step, error) {
	err := newUnreadableError(objects)
	// A peer that still reads plaintext can encrypt it without a request.
	names := f.findPeers(func(peer Layout) bool { return peer != nil && slices.ContainsFunc(objects, peer.reads) })
	if _, isPlaintext := errors.AsType[*RequestError](err); isPlaintext && len(names) > 0 {
		return Step{Action: Wait, Layout: f.Current, Objects: objects, WaitingFor: names}, nil
	}
	return Step{}, err
}

func newUnreadableError(objects []Objects) error {
	encrypted := slices.DeleteFunc(slices.Clone(objects), func(o Objects) bool { return o.Prefix == "" })
	if len(encrypted) > 0 {
		return &UnreadableError{encrypted}
	}
	return &RequestError{Request: Identity, Affected: []string{Describe(objects)}}
}

// replaceMissingFile handles an API server that cannot start, such as that of a node that joined before
// it had a bundle. Each resource gets the keys of the peers, or else those that the stored objects need.
func (f Facts) replaceMissingFile() (Step, error) {
	peers := f.listKnownPeers()
	layout := f.Goal.spellOut(peers...)
	for resource := range layout {
		available := f.listAvailableKeys(resource)
		if len(peers) > 0 && !slices.ContainsFunc(peers, func(peer Layout) bool { return !peer.has(resource, plaintext) }) ||
			f.Goal.writer(resource) == plaintext {
			available = appendMissing(available, plaintext)
		}
		keys := slices.DeleteFunc(available, func(k key) bool {
			if len(peers) == 0 {
				return !f.isStored(layout, resource, k)
			}
			return slices.ContainsFunc(peers, func(peer Layout) bool { return !peer.has(resource, k) })
		})
		switch {
		case len(peers) > 0 && len(keys) == 0:
			return Step{Action: Wait, WaitingFor: f.findPeers(func(Layout) bool { return true })}, nil
		case len(peers) > 0 && slices.Contains(keys, peers[0].writer(resource)):
			layout[resource] = appendMissing([]key{peers[0].writer(resource)}, keys...)
		case len(keys) > 0:
			layout[resource] = keys
		}
	}
	layout = f.repair(layout)
	// Unreadable objects show that the bundle is outdated or belongs to another cluster.
	if unreadable := f.findUnreadable(layout); len(unreadable) > 0 {
		return Step{}, newUnreadableError(unreadable)
	}
	return Step{Action: Repair, Layout: layout}, nil
}

// Predict returns the facts after a step, if nothing else changes.
func (f Facts) Predict(step Step) Facts {
	f.Current, f.LacksSettings, f.HasGoalFile = step.Layout, false, step.Layout.Equal(f.Goal)
	f.Data = slices.Clone(f.Data)
	for i, o := range f.Data {
		if step.Action == Rewrite && slices.Contains(step.Objects, o) {
			f.Data[i].Prefix = step.Layout.writer(o.Resource).Prefix()
		}
	}
	return f
}

// Describe returns a list such as "configmaps (2), secrets (12)".
func Describe(objects []Objects) string {
	var descriptions []string
	for _, o := range objects {
		descriptions = append(descriptions, o.String())
	}
	return strings.Join(descriptions, ", ")
}
