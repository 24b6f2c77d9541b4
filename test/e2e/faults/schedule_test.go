package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	clusterSize = 3
	// maxPause limits the random pause after a step.
	maxPause = 600 * time.Millisecond
	// promotionTime is roughly how long a provider in file mode takes to promote a new key version.
	promotionTime = 4 * time.Second
	// holdTime is the minimum time for which all faults of a round are active together.
	holdTime = 2 * time.Second
)

// step is one action of the schedule. All random choices are made when it is planned, so the
// schedule depends only on the seed.
type step struct {
	description string
	run         func(*fixture)
	pause       time.Duration
}

type processFault string

const (
	keepRunning      processFault = "keep running"
	restartWithState processFault = "restart"
	restartStateless processFault = "restart without state"
)

// combination is a network fault and the process fault that occurs while it is active.
type combination struct {
	network networkFault
	process processFault
}

// planCycle returns rounds that together contain every cluster fault and every combination.
func planCycle(random *rand.Rand) (rounds [][]step) {
	var combinations []combination
	for _, network := range networkFaults {
		for _, process := range []processFault{keepRunning, restartWithState, restartStateless} {
			combinations = append(combinations, combination{network, process})
		}
	}
	combinations = shuffle(random, combinations)
	faults := shuffle(random, clusterFaults)

	for next := 0; next < len(combinations) || len(rounds) < len(faults); {
		rotation := step{"rotate the key", (*fixture).rotateKey, randomDuration(random, promotionTime)}
		sequences := [][]step{{faults[len(rounds)%len(faults)], rotation}}
		for index := range providerSpecs {
			sequences = append(sequences, planProviderFaults(random, index, combinations[next%len(combinations)]))
			next++
		}
		rounds = append(rounds, interleave(random, sequences))
	}
	return rounds
}

// planProviderFaults returns the steps of c for one provider, followed by a second network fault.
func planProviderFaults(random *rand.Rand, index int, c combination) []step {
	second := planNetworkFault(random, index, networkFaults[random.IntN(len(networkFaults))], 1+random.IntN(clusterSize-1))
	if c.process == keepRunning {
		// A running provider stays with one address, and might not notice a fault on the others.
		return []step{planNetworkFault(random, index, c.network, clusterSize), second}
	}
	graceful := random.IntN(2) == 0
	restart := step{
		description: fmt.Sprintf("%s: %s (graceful: %t)", providerSpecs[index].name, c.process, graceful),
		run:         func(f *fixture) { f.restartProvider(f.providers[index], c.process, graceful) },
	}
	return []step{planNetworkFault(random, index, c.network, 1+random.IntN(clusterSize)), restart, second}
}

// planNetworkFault returns a step that injects fault into count of the provider's routes.
func planNetworkFault(random *rand.Rand, index int, fault networkFault, count int) step {
	nodes := random.Perm(clusterSize)[:count]
	statuses := shuffle(random, wrongStatuses)[:count]
	description := fmt.Sprintf("%s: %s for nodes %v", providerSpecs[index].name, fault, nodes)
	if fault == wrongStatus {
		description += fmt.Sprint(": ", statuses)
	}
	return step{description: description, run: func(f *fixture) {
		for i, node := range nodes {
			f.providers[index].routes[node].inject(fault, statuses[i])
		}
	}}
}

// interleave merges the sequences at random, preserving the order within each, and adds pauses.
func interleave(random *rand.Rand, sequences [][]step) (steps []step) {
	for len(sequences) > 0 {
		i := random.IntN(len(sequences))
		s := sequences[i][0]
		s.pause += randomDuration(random, maxPause)
		steps = append(steps, s)
		if sequences[i] = sequences[i][1:]; len(sequences[i]) == 0 {
			sequences = slices.Delete(sequences, i, i+1)
		}
	}
	return steps
}

func shuffle[T any](random *rand.Rand, items []T) []T {
	items = slices.Clone(items)
	random.Shuffle(len(items), func(i, j int) { items[i], items[j] = items[j], items[i] })
	return items
}

func randomDuration(random *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(limit)))
}
