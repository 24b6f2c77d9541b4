// Command kine runs kine, the etcd shim of k3s, for the tests. It links only the SQL drivers,
// because the other backends of the upstream command take minutes to compile.
package main

import (
	"context"
	"flag"
	"log"
	"net"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/k3s-io/kine/pkg/drivers"
	_ "github.com/k3s-io/kine/pkg/drivers/mysql"
	_ "github.com/k3s-io/kine/pkg/drivers/pgsql"
	_ "github.com/k3s-io/kine/pkg/drivers/sqlite"
	"github.com/k3s-io/kine/pkg/server"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
)

const (
	emulatedEtcdVersion = "3.6.11"
	notifyInterval      = time.Second
)

func main() {
	config := drivers.Config{CompactTimeout: time.Minute, CompactBatchSize: 1000, PollBatchSize: 500, PollInterval: time.Second}
	address := flag.String("listen-address", "127.0.0.1:2379", "address of the etcd API")
	flag.StringVar(&config.Endpoint, "endpoint", "", "datastore URL")
	flag.DurationVar(&config.CompactInterval, "compact-interval", 5*time.Minute, "interval between compactions")
	flag.Int64Var(&config.CompactMinRetain, "compact-min-retain", 1000, "number of revisions that compaction retains")
	flag.Parse()
	if err := serve(*address, &config); err != nil {
		log.Fatal(err)
	}
}

// serve runs kine until it receives a signal, and then waits for the database to close.
func serve(address string, config *drivers.Config) error {
	var background sync.WaitGroup
	defer background.Wait()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	_, backend, err := drivers.New(ctx, &background, config)
	if err != nil {
		return err
	}
	if err := backend.Start(ctx); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	grpcServer := grpc.NewServer(grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second}))
	server.New(backend, "http", notifyInterval, emulatedEtcdVersion).Register(grpcServer)
	context.AfterFunc(ctx, grpcServer.Stop)
	return grpcServer.Serve(listener)
}
