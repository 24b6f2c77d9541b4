// Command bench implements `make bench`. In a single run, it compares the provider with direct
// Transit requests that use the same role and with a no-op KMS v2 server. OpenBao and each KMS
// server run as separate processes. See docs/design/testing.md.
//
//	go run ./hack/bench [-round-duration DURATION] [-baseline BINARY]
//	go run ./hack/bench -fleet COUNT
//	go run ./hack/bench -api-servers
//
// -baseline adds a second provider binary, such as a build from before a change. -fleet measures
// many providers in memory mode that start simultaneously. -api-servers compares Secret latency
// across encryption providers. The results are informational; no test depends on them.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/baokms/baokms/internal/provider/cli/benchmark"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/test/framework"
)

const (
	rounds = 7
	// seedSize is the size in bytes of the DEK seed that the API server encrypts.
	seedSize = 32
	// warmupCalls is the number of requests that a provider serves before its memory is measured.
	warmupCalls = 100_000
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		fmt.Fprintln(os.Stderr, "no-op server:", serveNoop(os.Args[len(os.Args)-1]))
		os.Exit(1)
	}
	roundDuration := flag.Duration("round-duration", 500*time.Millisecond, "duration of each measurement in a round")
	baselineBinary := flag.String("baseline", "", "also measure this provider `binary`")
	size := flag.Int("fleet", 0, "measure the startup and idle cost of this `number` of providers instead")
	secrets := flag.Bool("api-servers", false, "measure API servers with and without the provider instead")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := error(nil)
	switch {
	case *secrets:
		err = benchmarkAPIServers(ctx, os.Stdout)
	case *size > 0:
		err = benchmarkFleet(ctx, os.Stdout, *size)
	default:
		err = benchmarkProvider(ctx, os.Stdout, *baselineBinary, *roundDuration)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// benchmarkProvider starts the servers, runs the measurements and prints the results.
func benchmarkProvider(ctx context.Context, out io.Writer, baselineBinary string, roundDuration time.Duration) (err error) {
	bins, err := framework.FindBinaries()
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "bk") // short enough for Unix socket paths
	if err != nil {
		return err
	}
	b := &bench{dir: dir, cleanups: []func() error{func() error { return os.RemoveAll(dir) }}}
	defer func() {
		for _, cleanup := range slices.Backward(b.cleanups) {
			err = errors.Join(err, cleanup())
		}
	}()
	// Audit logging would distort the measurements.
	if b.bao, err = framework.StartOpenBao(ctx, framework.OpenBaoOptions{Dir: filepath.Join(dir, "bao"), NoAudit: true}); err != nil {
		return err
	}
	b.cleanups = append(b.cleanups, b.bao.Stop)
	provider, err := b.startKMSServer(ctx, "provider", bins.Provider)
	if err != nil {
		return err
	}
	b.providers = []*measuredServer{provider}
	if baselineBinary != "" {
		other, err := b.startKMSServer(ctx, "baseline", baselineBinary)
		if err != nil {
			return err
		}
		b.providers = append(b.providers, other)
	}
	if b.noop, err = b.startKMSServer(ctx, "no-op", self); err != nil {
		return err
	}
	c, err := config.Load(filepath.Join(dir, "provider", "config.yaml"))
	if err != nil {
		return err
	}
	direct, err := benchmark.NewTransitTarget(ctx, c)
	if err != nil {
		return err
	}
	defer direct.Close()
	b.direct = newMeasuredServer(direct, "", 0)
	return b.runMeasurements(ctx, out, roundDuration)
}

// bench holds the targets that one run compares.
type bench struct {
	dir      string
	bao      *framework.OpenBao
	cleanups []func() error

	direct, noop *measuredServer
	providers    []*measuredServer
}

// startKMSServer runs binary with a provider configuration in the subdirectory name.
func (b *bench) startKMSServer(ctx context.Context, name, binary string) (*measuredServer, error) {
	files, err := framework.WriteProviderConfig(filepath.Join(b.dir, name), b.bao, framework.ProviderConfig{Fields: map[string]any{
		"openbao.timeout":             "10s", // tolerate slow machines
		"server.maxConcurrentEncrypt": 2 * manyCallers,
		"server.maxConcurrentDecrypt": 2 * manyCallers,
		"status.probeInterval":        nil,
	}})
	if err != nil {
		return nil, err
	}
	p, err := framework.StartProvider(ctx, framework.ProviderOptions{Binary: binary, Files: files})
	if err != nil {
		return nil, err
	}
	b.cleanups = append(b.cleanups, p.Stop)
	client, err := benchmark.NewSocketTarget(ctx, name, files.Socket)
	if err != nil {
		return nil, err
	}
	b.cleanups = append(b.cleanups, func() error { client.Close(); return nil })
	return newMeasuredServer(client, binary, p.Pid()), nil
}
