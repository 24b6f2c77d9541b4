package robustness

import (
	"math/rand/v2"
	"slices"
)

const (
	// episodes is the number of procedures and accidents after the installation.
	episodes = 6
	// The probabilities are per step, or per episode.
	slipProbability      = 0.15
	faultProbability     = 0.2
	overlapProbability   = 0.3
	recoveryProbability  = 0.7
	exclusionProbability = 0.3
	maxChoice            = 12
	maxAfterMillis       = 4000
)

// episode is a sequence of actions that belong together.
type episode struct {
	weight int
	steps  []Step
	// isAccident means that the administrator reacts with other actions before following any advice.
	isAccident bool
}

func sequence(names ...string) (steps []Step) {
	for _, name := range names {
		steps = append(steps, Step{Action: name, Node: anyNode})
	}
	return steps
}

// anyNode in an episode stands for a random node.
const anyNode = -1

func onEachNode(action string) []Step {
	return []Step{{Action: action, Node: 1}, {Action: action, Node: 2}, {Action: action, Node: 3}, {Action: action}}
}

var (
	rotation   = sequence("rotate", "await-rotation")
	retirement = slices.Concat(rotation, sequence("rewrite", "raise-encryption-minimum", "plan-retirement"),
		onEachNode("apply-retirement"), sequence("raise-decryption-minimum"))
	admission = []Step{{Action: "admit-node"}, {Action: "install"}, {Action: "join-node"}, {Action: "install"}}
	removal   = sequence("remove-node", "revoke-node")

	installations = [][]Step{sequence("install-all"), slices.Concat(onEachNode("install")[:3], sequence("install-all"))}
)

// catalog lists the documented procedures, followed by the accidents.
var catalog = []episode{
	{weight: 6, steps: rotation},
	{weight: 3, steps: retirement},
	{weight: 2, steps: slices.Concat(retirement, sequence("trim"))},
	{weight: 2, steps: sequence("add-resource", "install-all")},
	{weight: 2, steps: sequence("replace-ca", "install-all", "remove-old-ca")},
	{weight: 2, steps: sequence("migrate-key", "install-all", "finish-migration")},
	{weight: 2, steps: admission},
	{weight: 1, steps: removal},
	{weight: 2, steps: slices.Concat(removal, admission)},
	{weight: 2, steps: sequence("back-up-etcd")},

	{weight: 5, steps: sequence("restore-etcd"), isAccident: true},
	{weight: 5, steps: sequence("restore-openbao"), isAccident: true},
	{weight: 4, steps: sequence("re-create-key"), isAccident: true},
	{weight: 3, steps: sequence("lose-directory"), isAccident: true},
	{weight: 3, steps: sequence("drop-flags"), isAccident: true},
	{weight: 1, steps: sequence("lower-minimums"), isAccident: true},
	{weight: 1, steps: sequence("raise-minimum-early"), isAccident: true},
	{weight: 1, steps: sequence("retire-without-scan"), isAccident: true},
}

// reactions are what an administrator tries when something looks wrong.
var reactions = []episode{
	{weight: 4, steps: sequence("install")},
	{weight: 4, steps: sequence("rewrite")},
	{weight: 3, steps: sequence("reset-provider")},
	{weight: 2, steps: sequence("restart-api-server")},
	{weight: 1, steps: sequence("install-all")},
	{weight: 1, steps: sequence("rotate")},
	{weight: 1, steps: sequence("raise-decryption-minimum")},
	{weight: 1, steps: admission},
}

// Generate returns the history of a seed. The same seed gives another history after a change to the weights.
func Generate(seed uint64) History {
	g := generator{rand.New(rand.NewPCG(seed, 0))}
	// Omitting some episodes makes the combinations of the others more likely.
	available := slices.DeleteFunc(slices.Clone(catalog), func(episode) bool { return g.happens(exclusionProbability) })
	steps := g.vary(pick(installations, g.IntN(len(installations))))
	for range episodes {
		e := g.choose(available)
		added := g.vary(e.steps)
		if !e.isAccident {
			steps = g.add(steps, added)
			continue
		}
		for range 1 + g.IntN(3) {
			added = append(added, g.vary(g.choose(reactions).steps)...)
		}
		if g.happens(recoveryProbability) {
			added = append(added, Step{Action: recoverAction})
		}
		steps = g.add(steps, added)
	}
	return History{AutomaticRewrite: g.happens(0.5), Steps: steps}
}

type generator struct{ *rand.Rand }

func (g generator) happens(probability float64) bool { return g.Float64() < probability }

func (g generator) choose(episodes []episode) episode {
	var weighted []episode
	for _, e := range episodes {
		weighted = append(weighted, slices.Repeat([]episode{e}, e.weight)...)
	}
	return weighted[g.IntN(len(weighted))]
}

// add appends an episode, or sometimes inserts it before the last few steps of the previous one.
func (g generator) add(steps, added []Step) []Step {
	position := len(steps)
	if g.happens(overlapProbability) {
		position = max(position-1-g.IntN(6), 1)
	}
	return slices.Insert(steps, position, added...)
}

// vary makes the random choices of each step.
func (g generator) vary(steps []Step) (varied []Step) {
	for _, s := range steps {
		action := actions[s.Action]
		if s.Node == anyNode {
			s.Node = 0
			if action.usesNode {
				s.Node = g.IntN(maxNodes)
			}
		}
		if slips := action.listSlips(); g.happens(slipProbability) {
			s.Slip = slips[g.IntN(len(slips))]
		}
		if action.usesChoice || s.Slip == Outdated {
			s.Choice = g.IntN(maxChoice)
		}
		if all := listFaults(); action.isCommand && g.happens(faultProbability) {
			s.Fault, s.FaultNode = all[g.IntN(len(all))], g.IntN(maxNodes)
		}
		if s.Fault != "" || s.Slip == Interrupted {
			s.AfterMillis = g.IntN(1 + g.IntN(maxAfterMillis)) // Most commands finish within a second.
		}
		varied = append(varied, s)
	}
	return varied
}
