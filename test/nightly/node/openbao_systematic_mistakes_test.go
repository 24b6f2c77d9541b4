package node_test

import (
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// extraMistakeCases is the number of cases in addition to the one for each target.
const extraMistakeCases = 8

// TestOpenBaoSystematicMistakesAsRoot makes a random mistake on every object and backup file of a cluster.
// BAOKMS_TEST_SEED repeats a run. BAOKMS_TEST_MISTAKES instead runs all cases whose names match a regular
// expression.
func TestOpenBaoSystematicMistakesAsRoot(t *testing.T) {
	t.Parallel()
	f := nodetest.StartOpenBao(t)
	// Each replaced voter and each failed case uses up volumes.
	f.Run(`volume=$(kubectl get pv local-1 -o json)
		for i in $(seq 21 80); do
			mkdir /var/lib/volumes/$i
			sed -E "/last-applied-configuration\"/d; s,(local-|volumes/)1\",\1$i\"," <<< "$volume"
		done | kubectl create -f -`)
	mistakes := &nodetest.Mistakes{Cluster: "bao", Client: "export BAO_TOKEN=$(cat bao.token)", Mount: "transit-kms", Key: "workload-a"}
	createMistakeCluster(f, mistakes)
	cases := selectMistakeCases(t, mistakes.ListCases())
	t.Logf("running %d cases", len(cases))
	for _, c := range cases {
		if !mistakes.Run(c) { // The damage must not affect the remaining cases.
			removeMistakeCluster(f)
			createMistakeCluster(f, mistakes)
		}
	}
}

// selectMistakeCases receives the possible cases of each target.
func selectMistakeCases(t *testing.T, possible [][]nodetest.MistakeCase) []nodetest.MistakeCase {
	if filter := os.Getenv("BAOKMS_TEST_MISTAKES"); filter != "" {
		pattern, err := regexp.Compile(filter)
		must.Succeed(t, err)
		cases := slices.DeleteFunc(slices.Concat(possible...), func(c nodetest.MistakeCase) bool { return !pattern.MatchString(c.String()) })
		if len(cases) == 0 {
			t.Fatalf("BAOKMS_TEST_MISTAKES matches none of these cases: %q", possible)
		}
		return cases
	}
	seed := uint64(rand.Uint32())
	if text := os.Getenv("BAOKMS_TEST_SEED"); text != "" {
		var err error
		seed, err = strconv.ParseUint(text, 10, 64)
		must.Succeed(t, err)
	}
	t.Logf("to repeat these cases, run: BAOKMS_TEST_SEED=%d make nightly-node TESTFLAGS='-run %s'", seed, t.Name())
	random := rand.New(rand.NewPCG(seed, 0))
	shuffle := func(cases []nodetest.MistakeCase) {
		random.Shuffle(len(cases), func(i, j int) { cases[i], cases[j] = cases[j], cases[i] })
	}
	var cases, others []nodetest.MistakeCase
	for _, variants := range possible {
		shuffle(variants)
		cases, others = append(cases, variants[0]), append(others, variants[1:]...)
	}
	shuffle(others)
	cases = append(cases, others[:extraMistakeCases]...)
	shuffle(cases)
	return cases
}

func createMistakeCluster(f *nodetest.OpenBao, mistakes *nodetest.Mistakes) {
	f.Apply(f.Spec)
	f.WaitReady()
	f.RunGuide("enable-snapshots")
	f.LogIn()
	f.Run(`kubectl patch openbaocluster bao --type merge --patch '{"spec": {"snapshots": {"keep": 2, "minAge": "1s"}}}'
		bao token create -orphan -period=24h -field=token > bao.token
		bao secrets enable -path=transit-kms transit
		bao write -f transit-kms/keys/workload-a
		kubectl wait --for=condition=SnapshotsReady --timeout=4m openbaocluster/bao`)
	mistakes.Prepare(f)
}

// removeMistakeCluster returns to the state before createMistakeCluster.
func removeMistakeCluster(f *nodetest.OpenBao) {
	f.RunGuide("remove-previous-cluster")
	f.Run(`kubectl delete --ignore-not-found secret/bao-{ca,tls,seal,admins}
		kubectl delete pods --selector job-name
		kubectl delete pvc --all
		kubectl get pv -o jsonpath='{.items[?(@.spec.claimRef)].metadata.name}' | xargs --no-run-if-empty kubectl delete pv`)
	f.RunGuide("create-secrets")
}
