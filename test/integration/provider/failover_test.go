package provider

import (
	"testing"

	"google.golang.org/grpc/codes"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestRotationAfterLeaderFailover(t *testing.T) {
	t.Parallel()
	cluster := testenv.OpenBaoCluster(t, framework.OpenBaoOptions{})
	leader, err := cluster.Leader(t.Context())
	must.Succeed(t, err)
	var addresses []string
	for _, server := range cluster.Nodes() {
		addresses = append(addresses, server.Address())
	}
	config := framework.ProviderConfig{Fields: map[string]any{"openbao.address": addresses, "openbao.timeout": "20s"}}
	p := testenv.Provider(t, leader, config)
	before := kmstest.EncryptSeed(t, p)

	leader.Kill()
	must.Succeed(t, cluster.WaitStable(t.Context()))
	leader, err = cluster.Leader(t.Context())
	must.Succeed(t, err)
	version, err := leader.Rotate(t.Context(), leader.Key())
	must.Succeed(t, err)
	kmstest.WaitForActiveVersion(t, p, version)
	after := kmstest.EncryptSeed(t, p)
	if after.KeyId == before.KeyId {
		t.Error("the key_id did not change after the rotation")
	}

	fresh := testenv.Provider(t, leader, config)
	for _, seed := range []*kmsapi.DecryptRequest{before, after} {
		kmstest.AssertDecrypt(t, p, seed, codes.OK)
		kmstest.AssertDecrypt(t, fresh, seed, codes.OK)
	}
}
