package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/baokms/baokms/internal/provider/cli/benchmark"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/test/framework"
)

// statusCalls is the number of Status calls during which OpenBao requests are counted.
const statusCalls = 1000

// printThresholds prints a provider's latencies next to the validation thresholds of the KMS v2
// contract (docs/design/specification.md). The contract names no number of callers, so there is a
// row for each measured one.
func printThresholds(out io.Writer, p *measuredServer) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "\tcallers\tmeasured ms\tthreshold ms\t\t")
	p95 := func(s output.Stats) int64 { return s.P95Micros }
	p99 := func(s output.Stats) int64 { return s.P99Micros }
	encrypt := []*benchmark.Series{p.encrypt[singleCaller], p.encrypt[manyCallers]}
	decrypt := []*benchmark.Series{p.decrypt[singleCaller], p.decrypt[manyCallers]}
	for _, threshold := range []struct {
		name   string
		series []*benchmark.Series
		micros func(output.Stats) int64
		limit  time.Duration
	}{
		{"Status p99", []*benchmark.Series{p.status}, p99, 5 * time.Millisecond},
		{"Encrypt p95", encrypt, p95, 100 * time.Millisecond},
		{"Encrypt p99", encrypt, p99, 250 * time.Millisecond},
		{"Decrypt p95", decrypt, p95, 10 * time.Millisecond},
		{"Decrypt p99", decrypt, p99, 50 * time.Millisecond},
	} {
		for _, s := range threshold.series {
			micros, verdict := threshold.micros(s.Stats()), "within"
			if micros > threshold.limit.Microseconds() {
				verdict = "above"
			}
			fmt.Fprintf(table, "%s\t%d\t%.1f\t%d\t%s\t\n", threshold.name, s.Callers, float64(micros)/1000, threshold.limit.Milliseconds(), verdict)
		}
	}
	return table.Flush()
}

// countStatusRequests returns the number of requests that OpenBao receives during statusCalls calls
// of Status. It starts another instance of p, because it needs a proxy and must exclude probes.
func (b *bench) countStatusRequests(ctx context.Context, p *measuredServer) (count int64, err error) {
	var requests atomic.Int64
	forward := framework.ForwardTo(b.bao)
	proxy, err := framework.StartProxy(b.bao.CA(), "127.0.0.1:0", func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		forward(w, r)
	})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, proxy.Stop()) }()
	files, err := framework.WriteProviderConfig(filepath.Join(b.dir, p.Name+"-status"), b.bao, framework.ProviderConfig{Fields: map[string]any{
		"openbao.address": proxy.Address(), "status.probeInterval": "1h", "status.statusMaxStaleness": "4h",
	}})
	if err != nil {
		return 0, err
	}
	instance, err := framework.StartProvider(ctx, framework.ProviderOptions{Binary: p.binary, Files: files})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, instance.Stop()) }()
	client, err := benchmark.NewSocketTarget(ctx, p.Name, files.Socket)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	status, before := client.Status(singleCaller), requests.Load()
	for range statusCalls {
		if err := status.Call(ctx); err != nil {
			return 0, err
		}
	}
	return requests.Load() - before, nil
}
