package testenv

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"

	"github.com/baokms/baokms/test/framework"
)

// shared holds the server returned by SharedOpenBao. start guards the other fields. Main reads them
// after all tests have finished.
var shared struct {
	start  sync.Once
	dir    string
	server *framework.OpenBao
	err    error
}

// SharedOpenBao returns a server shared by all tests in the package, which must not modify it. Only
// the options of the first call apply. The package's TestMain must call Main, which stops the
// server.
func SharedOpenBao(t testing.TB, o framework.OpenBaoOptions) *framework.OpenBao {
	t.Helper()
	Binaries(t)
	shared.start.Do(func() {
		if shared.dir, shared.err = os.MkdirTemp("", "bk"); shared.err != nil {
			return
		}
		o.Dir = shared.dir
		shared.server, shared.err = framework.StartOpenBao(t.Context(), o)
	})
	if shared.err != nil {
		t.Fatal(shared.err)
	}
	return shared.server
}

// SetDefaultParallelism sets the number of parallel tests unless -parallel was specified.
func SetDefaultParallelism(tests int) {
	flag.Parse()
	isSet := false
	flag.Visit(func(f *flag.Flag) { isSet = isSet || f.Name == "test.parallel" })
	if !isSet {
		if err := flag.Set("test.parallel", strconv.Itoa(tests)); err != nil {
			panic(err)
		}
	}
}

// Main runs the tests with the given default parallelism, stops the shared OpenBao and exits. The
// parallelism may exceed the CPU count, because tests mostly wait for their servers.
func Main(m *testing.M, parallel int) {
	SetDefaultParallelism(parallel)
	code := m.Run()
	if shared.server != nil {
		if err := shared.server.Stop(); err != nil {
			fmt.Fprintln(os.Stderr, "stopping the shared OpenBao:", err)
			code = max(code, 1)
		}
	}
	if shared.dir != "" {
		_ = os.RemoveAll(shared.dir)
	}
	os.Exit(code)
}
