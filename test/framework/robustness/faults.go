package robustness

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// Fault is a failure of a process, the network or a disk that lasts for a few seconds during one step.
type Fault string

const (
	// faultDuration exceeds the provider's request timeout and probe interval.
	faultDuration = 8 * time.Second
	// minRestartDelay is how long a killed process is certain to be down.
	minRestartDelay = time.Second
	diskSize        = "1G"
)

// injection is a fault on one machine. The script inject fails unless the fault has taken effect, as when
// its process is not running.
type injection struct {
	machine        *machine
	inject, repair string
}

func (i injection) minDuration() time.Duration {
	if i.repair == "" {
		return minRestartDelay
	}
	return faultDuration
}

// faults returns the injection of each fault for the host that a step selects.
var faults = func() map[Fault]func(*cluster, *host) injection {
	table := map[Fault]func(*cluster, *host) injection{
		"partition-openbao": func(_ *cluster, h *host) injection { return partition(h, openBaoAddress) },
		"partition-etcd":    func(_ *cluster, h *host) injection { return partition(h, etcdAddress) },
		"partition-node": func(c *cluster, h *host) injection {
			return injection{c.workstation, "ip link set " + h.name + " nomaster; " + expectNoRoute(h.address), "ip link set " + h.name + " master lan"}
		},
		"full-disk": func(_ *cluster, h *host) injection {
			return injection{h.machine, `mount -o remount,size=$(df --output=used -B1 /disk | tail -1 | tr -d ' ') /disk
				if echo text > /disk/probe; then false; fi`, "mount -o remount,size=" + diskSize + " /disk; rm -f /disk/probe"}
		},
	}
	for process, locate := range map[string]func(*cluster, *host) (*machine, string){
		"provider": func(c *cluster, h *host) (*machine, string) {
			return h.machine, "bao-kms-provider" + c.current.suffix()
		},
		"api-server": func(_ *cluster, h *host) (*machine, string) { return h.machine, "kube-apiserver" },
		"reporter":   func(_ *cluster, h *host) (*machine, string) { return h.machine, "reporter" },
		"manager":    func(c *cluster, _ *host) (*machine, string) { return c.workstation, "manager" },
		"etcd":       func(c *cluster, _ *host) (*machine, string) { return c.workstation, "etcd" },
		"openbao":    func(c *cluster, _ *host) (*machine, string) { return c.workstation, "openbao" },
	} {
		table[Fault("kill-"+process)] = func(c *cluster, h *host) injection { return kill(locate(c, h)) }
		table[Fault("pause-"+process)] = func(c *cluster, h *host) injection { return pause(locate(c, h)) }
	}
	return table
}()

func listFaults() []Fault { return slices.Sorted(maps.Keys(faults)) }

func findProcess(service string) string {
	return "pid=$(systemctl show --value --property MainPID " + service + "); [ $pid != 0 ]; "
}

// kill needs no repair, because systemd restarts the service.
func kill(m *machine, service string) injection {
	return injection{m, findProcess(service) + "kill -KILL $pid; while [ -e /proc/$pid/exe ]; do sleep 0.05; done", ""}
}

func pause(m *machine, service string) injection {
	return injection{
		m, findProcess(service) + "kill -STOP $pid; until grep -q stopped /proc/$pid/status; do [ -e /proc/$pid ]; sleep 0.05; done",
		"systemctl kill --signal CONT " + service + " || true",
	}
}

// partition drops a host's packets to an address without an error.
func partition(h *host, address string) injection {
	return injection{
		h.machine, "ip neighbor replace " + address + " dev eth0 lladdr 02:00:00:00:00:ff; " + expectNoRoute(address),
		"ip neighbor delete " + address + " dev eth0",
	}
}

// expectNoRoute fails unless a connection times out. A reachable machine would refuse it.
func expectNoRoute(address string) string {
	return fmt.Sprintf("curl --silent --max-time 0.5 %s:1 || [ $? = 28 ]", address)
}

// startFault injects a step's fault, if any: before it returns if the step has no delay, and otherwise in the
// background. The result cancels a fault that is not due yet, or waits until it is repaired. It reports whether
// the fault was in effect while a command ran.
func (c *cluster) startFault(s Step) (finish func() bool) {
	if s.Fault == "" {
		return func() bool { return false }
	}
	fault, ctx := faults[s.Fault](c, pick(c.listMembers(), s.FaultNode)), c.t.Context()
	stepCtx, endStep := context.WithCancel(ctx)
	injected := make(chan struct{})
	var effect period
	var group sync.WaitGroup
	group.Go(func() {
		if sleep(stepCtx, time.Duration(s.AfterMillis)*time.Millisecond); s.AfterMillis > 0 && stepCtx.Err() != nil {
			return
		}
		hasEffect := fault.machine.execute(ctx, nil, fault.inject).exitCode == 0
		c.transcript.Printf("%s on %s (effect: %t)", s.Fault, fault.machine.name, hasEffect)
		close(injected)
		if hasEffect {
			effect = period{time.Now(), time.Now().Add(fault.minDuration())}
			sleep(ctx, faultDuration)
		}
		fault.machine.execute(ctx, nil, fault.repair)
	})
	if s.AfterMillis == 0 {
		<-injected
	}
	return func() bool {
		endStep()
		group.Wait()
		c.waitForServers()
		return slices.ContainsFunc(c.machines, func(m *machine) bool { return slices.ContainsFunc(m.commands, effect.overlaps) })
	}
}

func sleep(ctx context.Context, duration time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
}
