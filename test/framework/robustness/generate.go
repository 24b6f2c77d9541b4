package robustness

import (
	"math/rand/v2"
	"slices"
)

const (
	// rounds is the number of procedures after the installation. An accident follows or interrupts each of them.
	rounds = 3
	// SeedsPerCycle is the number of consecutive seeds, starting at a multiple of it, that include every accident.
	SeedsPerCycle = uint64(len(accidents)+rounds-1) / rounds
	// The probabilities are per step, per round or per history.
	slipProbability             = 0.15
	faultProbability            = 0.2
	earlyFaultProbability       = 0.6
	overlapProbability          = 0.3
	recoveryProbability         = 0.7
	automaticRewriteProbability = 0.3
	recentSnapshotProbability   = 0.7
	noRestartProbability        = 0.5
	maxChoice                   = 12
	maxAfterMillis              = 4000
)

// episode is a sequence of actions that belong together.
type episode struct {
	// weight is relative to the other procedures. For a reaction or a sequel, it is a percentage.
	weight int
	steps  []Step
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

// procedures lists what the guides describe.
var procedures = []episode{
	{2, rotation},
	{2, retirement},
	{2, slices.Concat(retirement, sequence("trim"))},
	{3, sequence("add-resource", "install-all")},
	{1, sequence("renew-certificates", "install-all")},
	{3, sequence("replace-ca", "install-all", "remove-old-ca")},
	{3, sequence("migrate-key", "install-all", "finish-migration")},
	{2, admission},
	{1, removal},
	{2, slices.Concat(removal, admission)},
	{3, sequence("back-up-etcd")},
}

// accidents lists what goes wrong, after any steps without which it would have no effect.
var accidents = [...][]Step{
	sequence("restore-etcd"),
	sequence("restore-openbao"),
	slices.Concat(rotation, sequence("restore-old-openbao")),
	sequence("re-create-key"),
	sequence("lose-directory"),
	sequence("drop-flags"),
	slices.Concat(retirement, sequence("lower-minimums")),
	slices.Concat(rotation, sequence("raise-minimum-early")),
	slices.Concat(rotation, sequence("raise-encryption-minimum", "retire-without-scan")),
}

// reactions lists what an administrator tries when something looks wrong, before following any advice.
var reactions = []episode{
	{50, sequence("install")},
	{40, sequence("rewrite")},
	{90, sequence("reset-provider")},
	{30, sequence("restart-api-server")},
	{10, sequence("install-all")},
	{10, sequence("rotate")},
	{10, sequence("raise-decryption-minimum")},
	{10, admission},
}

// sequels lists what can directly follow an action, on the same node if the action has one. Independent draws
// would hardly ever produce these combinations.
var sequels = map[string][]episode{
	// Only the provider knows what it has retired, so a verdict must not turn positive without its report.
	"retire-without-scan": {{50, []Step{{Action: "lose-directory", Node: anyNode, Choice: reportDirectory}}}},
	"finish-migration":    {{70, sequence("remove-old-tmpfiles")}, {30, sequence("restore-old-disk", recoverAction)}},
}

// Generate returns the history of a seed. The same seed gives another history after a change to the weights.
func Generate(seed uint64) History {
	g := generator{rand.New(rand.NewPCG(seed, 0))}
	steps := g.vary(pick(installations, g.IntN(len(installations))))
	chosenAccidents := dealAccidents(seed)
	for i, procedure := range g.choose(procedures, rounds) {
		varied := g.vary(procedure.steps)
		steps = append(steps, varied...)
		position := len(steps)
		if g.happens(overlapProbability) {
			position -= 1 + g.IntN(len(varied))
		}
		steps = slices.Insert(steps, position, slices.Concat(g.varyAccident(chosenAccidents[i]), g.react())...)
	}
	return History{AutomaticRewrite: g.happens(automaticRewriteProbability), Steps: steps}
}

// dealAccidents returns one accident for each round. The seeds of a cycle share one random order, because a
// run has time for so few histories that independent draws would leave out several accidents.
func dealAccidents(seed uint64) (dealt [][]Step) {
	order := rand.New(rand.NewPCG(seed/SeedsPerCycle, 1)).Perm(len(accidents))
	for i := range rounds {
		dealt = append(dealt, accidents[order[(int(seed%SeedsPerCycle)*rounds+i)%len(order)]])
	}
	return dealt
}

type generator struct{ *rand.Rand }

func (g generator) happens(probability float64) bool { return g.Float64() < probability }

// choose draws different episodes by weight. A history takes minutes, so it repeats none.
func (g generator) choose(episodes []episode, count int) (chosen []episode) {
	var lots []int
	for i, e := range episodes {
		lots = append(lots, slices.Repeat([]int{i}, e.weight)...)
	}
	for range count {
		drawn := lots[g.IntN(len(lots))]
		chosen, lots = append(chosen, episodes[drawn]), slices.DeleteFunc(lots, func(i int) bool { return i == drawn })
	}
	return chosen
}

// react returns some reactions in a random order, and usually a recovery. A rewrite takes seconds and can damage
// every object, so an undisturbed one comes first, before another reaction changes what the accident has left.
func (g generator) react() []Step {
	steps := []Step{{Action: "rewrite"}}
	for _, i := range g.Perm(len(reactions)) {
		if g.IntN(100) < reactions[i].weight {
			steps = append(steps, g.vary(reactions[i].steps)...)
		}
	}
	if g.happens(recoveryProbability) {
		steps = append(steps, Step{Action: recoverAction})
	}
	return steps
}

// varyAccident skips no step, because the accident would then be missing from its cycle of seeds.
func (g generator) varyAccident(steps []Step) []Step {
	varied := g.vary(steps)
	for i, s := range varied {
		if s.Slip == Skipped {
			varied[i].Slip = ""
		}
		// An older snapshot often loses every object at once, which leaves nothing for a later step to damage.
		if s.Action == "restore-old-openbao" && g.happens(recentSnapshotProbability) {
			varied[i].Choice = 0
		}
		if s.Action == "lose-directory" && g.happens(noRestartProbability) {
			varied[i].Slip = NoRestart
		}
	}
	return varied
}

// vary makes the random choices of each step, and adds its sequels.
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
		if action.usesChoice && s.Choice == 0 || s.Slip == Outdated {
			s.Choice = g.IntN(maxChoice)
		}
		if all := listFaults(); action.isCommand && g.happens(faultProbability) {
			s.Fault, s.FaultNode = all[g.IntN(len(all))], g.IntN(maxNodes)
		}
		// Most commands finish within a second, so only a fault without a delay is certain to meet one.
		if s.Fault != "" && !g.happens(earlyFaultProbability) || s.Slip == Interrupted {
			s.AfterMillis = g.IntN(1 + g.IntN(maxAfterMillis))
		}
		varied = append(append(varied, s), g.drawSequels(s)...)
	}
	return varied
}

func (g generator) drawSequels(s Step) (steps []Step) {
	for _, sequel := range sequels[s.Action] {
		if g.IntN(100) < sequel.weight {
			steps = append(steps, g.vary(sequel.steps)...)
		}
	}
	if actions[s.Action].usesNode {
		for i := range steps {
			steps[i].Node = s.Node
		}
	}
	return steps
}
