package evidence

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/baokms/baokms/internal/testutil/must"
)

// faultyMember is an etcd member that serves only gRPC, like those of k3s and RKE2. It sends a
// valid snapshot regardless of its errors.
type faultyMember struct {
	etcdserverpb.UnimplementedKVServer
	etcdserverpb.UnimplementedMaintenanceServer
	quorumErr, snapshotErr error
}

func (m *faultyMember) Range(_ context.Context, r *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	if m.quorumErr != nil && !r.Serializable {
		return nil, m.quorumErr
	}
	return &etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{ClusterId: 1}}, nil
}

func (m *faultyMember) Snapshot(_ *etcdserverpb.SnapshotRequest, stream etcdserverpb.Maintenance_SnapshotServer) error {
	content := appendHash(buildDB([]change{{"/registry/secrets/a/b", encryptedValue("kms-a", 1, 9)}}))
	if err := stream.Send(&etcdserverpb.SnapshotResponse{Blob: content}); err != nil {
		return err
	}
	return m.snapshotErr
}

func (m *faultyMember) scan(t *testing.T) (Evidence, error) {
	listener, server := must.Value(net.Listen("tcp", "127.0.0.1:0")), grpc.NewServer()
	etcdserverpb.RegisterKVServer(server, m)
	etcdserverpb.RegisterMaintenanceServer(server, m)
	go server.Serve(listener)
	defer server.Stop()
	return must.Value(NewServer("http://"+listener.Addr().String()+"/", Credentials{})).Scan(t.Context(), Options{})
}

func TestEtcdScanRequiresHealthyMember(t *testing.T) {
	if got, err := new(faultyMember).scan(t); err != nil || got.Source.Kind != SourceEtcdLive || len(got.KeyUsage) != 1 {
		t.Errorf("healthy member: got %+v, %v", got, err)
	}
	for want, member := range map[string]*faultyMember{
		"request timed out; " + quorumHint: {quorumErr: rpctypes.ErrGRPCTimeout},
		"corrupt cluster":                  {snapshotErr: rpctypes.ErrGRPCCorrupt},
	} {
		if _, err := member.scan(t); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func TestPostgreSQLAddressMatchesKine(t *testing.T) {
	credentials := Credentials{User: "reader@host", Password: "a b+c&d%"}
	for address, database := range map[string]string{"postgres://db": "kubernetes", "postgresql://u:p@db/Tenant": "tenant"} {
		got := must.Value(parsePostgreSQLAddress(address, credentials))
		if got.Database != database || got.User != credentials.User || got.Password != credentials.Password {
			t.Errorf("%s: got database %q, user %q and password %q", address, got.Database, got.User, got.Password)
		}
	}
}

func FuzzServerAddressHidesPassword(f *testing.F) {
	for _, seed := range []string{"", "1/", "@", "@/", "@h?", "#", "%", "@tcp("} {
		f.Add(seed, seed)
	}
	f.Fuzz(func(t *testing.T, before, after string) {
		for _, format := range []string{"https://u:*@h", "postgres://u:*@h/db", "mysql://u:*@tcp(h)/db", "mysql://u:*@tcp(h)"} {
			address := strings.Replace(format, "*", before+"canary"+after, 1)
			if output := fmt.Sprint(NewServer(address, Credentials{})); strings.Contains(output, "canary") {
				t.Errorf("%q is printed as %s", address, output)
			}
		}
	})
}
