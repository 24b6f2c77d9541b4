package main

import (
	"encoding/json"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/cli/benchmark"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// The benchmark command must work with only the recommended provider policy.
func TestBenchmarkCommandMeasuresRunningProvider(t *testing.T) {
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	p := testenv.Provider(t, bao, framework.ProviderConfig{})
	out, err := exec.CommandContext(t.Context(), testenv.Binaries(t).Provider, "benchmark",
		"--config", p.Files.Config, "--duration", "100ms", "--sizes", "32,725", "--output", "json").Output()
	if err != nil {
		t.Fatal(err)
	}
	var r output.Report
	if err := json.Unmarshal(out, &r); err != nil {
		t.Fatal(err)
	}
	if len(r.Benchmark.Rows) != 10 {
		t.Fatalf("got %d rows, want 2 for Status and 4 for each size", len(r.Benchmark.Rows))
	}
	for _, row := range r.Benchmark.Rows {
		if row.Socket.Calls == 0 || row.Operation != "status" && (row.Direct.Calls == 0 || row.Ratio == 0) {
			t.Errorf("row has missing measurements: %+v", row)
		}
	}
}

func TestBenchReportsThresholdsOfContract(t *testing.T) {
	b := &bench{dir: testenv.Dir(t), bao: testenv.OpenBao(t, framework.OpenBaoOptions{})}
	p, err := b.startKMSServer(t.Context(), "provider", testenv.Binaries(t).Provider)
	for _, cleanup := range b.cleanups {
		t.Cleanup(func() { must.Succeed(t, cleanup()) })
	}
	must.Succeed(t, err)
	must.Succeed(t, benchmark.Measure(t.Context(), []*benchmark.Series{p.status, p.decrypt[singleCaller]}, 1, time.Millisecond, nil))
	var out strings.Builder
	must.Succeed(t, printThresholds(&out, p))
	for name, limit := range map[string]string{"Status p99": "5", "Encrypt p95": "100", "Encrypt p99": "250", "Decrypt p95": "10", "Decrypt p99": "50"} {
		if !regexp.MustCompile(name + ` +\d+ +[\d.]+ +` + limit + ` `).MatchString(out.String()) {
			t.Errorf("no row shows %s beside its threshold of %s ms:\n%s", name, limit, &out)
		}
	}
	if requests, err := b.countStatusRequests(t.Context(), p); err != nil || requests != 0 {
		t.Errorf("Status caused %d OpenBao requests with error %v, want none", requests, err)
	}
}
