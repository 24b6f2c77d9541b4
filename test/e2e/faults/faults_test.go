package faults

import (
	"flag"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
)

var (
	seedFlag = flag.String("seed", "1", `seed of the fault schedule: a number or "random"`)
	duration = flag.Duration("duration", 0, "start further cycles of faults until this time has passed")
)

// fixture contains the servers and providers under test.
type fixture struct {
	t         *testing.T
	cluster   *framework.OpenBaoCluster
	foreign   *framework.OpenBao
	dns       *nameServer
	providers []*provider
	history   history
	// latestVersion is the newest version of the Transit key.
	latestVersion int
	// repairCluster reverts the cluster fault of the current round.
	repairCluster func()
}

func TestRandomFaultsAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "create mount and network namespaces")
	if !isInNamespaces() {
		rerunInNamespaces(t)
		return
	}
	configureNamespaces(t)
	seed := chooseSeed(t)
	t.Logf("to repeat this schedule, run: make soak SEED=%d SOAKTIME=%v", seed, *duration)
	random := rand.New(rand.NewPCG(seed, 0))

	f := &fixture{t: t, dns: startNameServer(t)}
	f.startServers()
	f.startProviders()
	f.waitForService()

	start := time.Now()
	for cycle := 1; cycle == 1 || time.Since(start) < *duration; cycle++ {
		for i, steps := range planCycle(random) {
			f.logf("cycle %d, round %d", cycle, i+1)
			f.runRound(steps)
		}
	}

	f.waitForLatestVersion()
	for _, p := range f.providers {
		p.stopLoad()
	}
	f.verifyHistory(0)
	f.verifyCoverage()
}

func chooseSeed(t *testing.T) uint64 {
	if *seedFlag == "random" {
		return uint64(rand.Uint32())
	}
	seed, err := strconv.ParseUint(*seedFlag, 10, 64)
	must.Succeed(t, err)
	return seed
}

// runRound injects the faults of one round, reverts them and waits for the providers to recover.
func (f *fixture) runRound(steps []step) {
	firstRecord := len(f.history.listRecords())
	for _, p := range f.providers {
		must.Succeed(f.t, f.cluster.Nodes()[0].WriteJWT(p.Files.JWT, nil)) // a long run outlasts one JWT
	}
	for _, s := range steps {
		f.logf("  %s", s.description)
		s.run(f)
		time.Sleep(s.pause)
	}
	time.Sleep(holdTime)
	f.verifyHistory(firstRecord)
	for _, p := range f.providers {
		f.waitForServiceDuringFaults(p)
	}

	f.logf("  revert all faults")
	for _, p := range f.providers {
		for _, r := range p.routes {
			r.repair()
		}
	}
	f.repairCluster()
	// Wait in every round, because a later restart would conceal a provider that is stuck.
	f.waitForService()
}

// logf adds the time, so that steps can be matched with the servers' logs.
func (f *fixture) logf(format string, args ...any) {
	f.t.Helper()
	f.t.Logf(time.Now().UTC().Format("15:04:05.000 ")+format, args...)
}
