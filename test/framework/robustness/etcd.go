package robustness

import (
	"context"
	"net"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/baokms/baokms/internal/testutil/must"
)

const etcdDataDir = "/var/lib/etcd"

// startEtcd starts a single member, and returns a client that waits for it to be available.
func (m *machine) startEtcd(address string) *clientv3.Client {
	m.t.Helper()
	url := "http://" + address + ":2379"
	must.Succeed(m.t, m.startService(m.t.Context(), "etcd", strings.Fields("/opt/servers/etcd --unsafe-no-fsync --log-level=warn --data-dir="+
		etcdDataDir+" --listen-client-urls="+url+" --advertise-client-urls="+url), serverEnvironment))
	reconnect := backoff.DefaultConfig
	reconnect.MaxDelay = reconnect.BaseDelay
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{url}, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return m.dial(ctx, "tcp", address) }),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: requestTimeout}),
	}})
	must.Succeed(m.t, err)
	m.t.Cleanup(func() { _ = client.Close() })
	return client
}

// The resources that the client writes.
const (
	secrets    = "secrets"
	configMaps = "configmaps"
)

var resources = []string{secrets, configMaps}

func etcdPrefix(resource string) string { return "/registry/" + resource + "/" }

// readValues returns the current values of all Secrets and ConfigMaps, by their etcd key.
func readValues(ctx context.Context, client *clientv3.Client) (map[string][]byte, error) {
	values := map[string][]byte{}
	for _, resource := range resources {
		response, err := client.Get(ctx, etcdPrefix(resource), clientv3.WithPrefix())
		if err != nil {
			return nil, err
		}
		for _, entry := range response.Kvs {
			values[string(entry.Key)] = entry.Value
		}
	}
	return values, nil
}

// replaceValues makes values the only Secrets and ConfigMaps.
func replaceValues(ctx context.Context, client *clientv3.Client, values map[string][]byte) error {
	for _, resource := range resources {
		if _, err := client.Delete(ctx, etcdPrefix(resource), clientv3.WithPrefix()); err != nil {
			return err
		}
	}
	for key, value := range values {
		if _, err := client.Put(ctx, key, string(value)); err != nil {
			return err
		}
	}
	return nil
}
