package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/provider/cli/benchmark"
)

// Numbers of concurrent callers.
const (
	singleCaller  = 1
	statusCallers = 16
	manyCallers   = 32
)

// measuredServer holds the measurements of one server.
type measuredServer struct {
	*benchmark.Target
	// binary and pid are empty for direct Transit requests.
	binary string
	pid    int
	// encrypt and decrypt are keyed by the number of callers.
	encrypt, decrypt map[int]*benchmark.Series
	status           *benchmark.Series // nil for direct Transit requests
}

func newMeasuredServer(client *benchmark.Target, binary string, pid int) *measuredServer {
	s := &measuredServer{
		Target: client, binary: binary, pid: pid, encrypt: map[int]*benchmark.Series{}, decrypt: map[int]*benchmark.Series{},
	}
	for _, n := range []int{singleCaller, manyCallers} {
		s.encrypt[n], s.decrypt[n] = client.Encrypt(seedSize, n), client.Decrypt(seedSize, n)
	}
	if pid != 0 {
		s.status = client.Status(statusCallers)
	}
	return s
}

// runMeasurements measures all series and prints the results. Series that are compared run
// consecutively, so that background load affects them equally.
func (b *bench) runMeasurements(ctx context.Context, out io.Writer, roundDuration time.Duration) error {
	targets := append([]*measuredServer{b.direct, b.noop}, b.providers...)
	var series []*benchmark.Series
	for _, n := range []int{singleCaller, manyCallers} {
		for _, s := range targets {
			series = append(series, s.encrypt[n])
		}
		for _, s := range targets {
			series = append(series, s.decrypt[n])
		}
	}
	for _, s := range targets[1:] {
		series = append(series, s.status)
	}
	progress := cli.NewProgress(os.Stderr, os.Getenv)
	err := benchmark.Measure(ctx, series, rounds, roundDuration, progress.Show)
	progress.Clear()
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "\tcalls/s\tp50 us\tp99 us\t")
	for _, s := range series {
		stats := s.Stats()
		fmt.Fprintf(table, "%s\t%.0f\t%d\t%d\t\n", s, stats.CallsPerSec, stats.P50Micros, stats.P99Micros)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	for _, p := range b.providers {
		if err := b.printComparison(ctx, out, p); err != nil {
			return err
		}
	}
	return nil
}

// printComparison prints a provider's results next to the goals from docs/design/testing.md.
func (b *bench) printComparison(ctx context.Context, out io.Writer, p *measuredServer) error {
	printRow := func(name string, value float64, target string) {
		fmt.Fprintf(out, "  %-40s %6.2f   %s\n", name, value, target)
	}
	fmt.Fprintf(out, "\n%s\n", p.Name)
	printRow("Encrypt / direct Transit, 32 callers", p.encrypt[manyCallers].Ratio(b.direct.encrypt[manyCallers]), "at least 0.75, goal 0.82")
	printRow("Decrypt / direct Transit, 32 callers", p.decrypt[manyCallers].Ratio(b.direct.decrypt[manyCallers]), "at least 0.75, goal 0.80")
	printRow("latency added to Encrypt / no-op call", addedLatency(p.encrypt, b.direct.encrypt, b.noop.encrypt), "at most 2, goal 1.3")
	printRow("latency added to Decrypt / no-op call", addedLatency(p.decrypt, b.direct.decrypt, b.noop.decrypt), "at most 2, goal 1.3")
	printRow("Status / no-op server, 16 callers", p.status.Ratio(b.noop.status), "at least 0.9, goal 1")
	requests, err := b.countStatusRequests(ctx, p)
	if err != nil {
		return fmt.Errorf("counting the OpenBao requests of Status: %w", err)
	}
	printRow(fmt.Sprintf("OpenBao requests of %d Status calls", statusCalls), float64(requests), "must be 0")
	// measureMemory adds calls to the series, so their latencies are evaluated first.
	var thresholds strings.Builder
	if err := printThresholds(&thresholds, p); err != nil {
		return err
	}
	mib, err := measureMemory(ctx, p)
	if err != nil {
		return fmt.Errorf("measuring memory: %w", err)
	}
	printRow("resident MiB after 100,000 calls", mib, "below 30")
	fmt.Fprintf(out, "\n%s, latency thresholds of the KMS v2 contract\n%s", p.Name, &thresholds)
	return nil
}

// addedLatency returns the median latency that s adds to a direct Transit request with one caller,
// as a multiple of the no-op server's median latency.
func addedLatency(s, direct, noop map[int]*benchmark.Series) float64 {
	p50 := func(series map[int]*benchmark.Series) float64 {
		return float64(series[singleCaller].Stats().P50Micros)
	}
	return (p50(s) - p50(direct)) / p50(noop)
}

// measureMemory returns a provider's resident memory after it has served warmupCalls requests.
func measureMemory(ctx context.Context, s *measuredServer) (mib float64, err error) {
	calls := func() int {
		n := 0
		for _, c := range []int{singleCaller, manyCallers} {
			n += s.encrypt[c].Calls() + s.decrypt[c].Calls()
		}
		return n
	}
	for calls() < warmupCalls {
		if err := benchmark.Measure(ctx, []*benchmark.Series{s.encrypt[manyCallers], s.decrypt[manyCallers]}, 1, time.Second, nil); err != nil {
			return 0, err
		}
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.pid))
	if err != nil {
		return 0, err
	}
	_, resident, _ := strings.Cut(string(status), "VmRSS:")
	_, err = fmt.Sscan(resident, &mib)
	return mib / 1024, err
}
