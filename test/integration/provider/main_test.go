// Package provider tests the provider binary against real OpenBao, etcd and kube-apiserver
// processes: the data path, startup and shutdown, key rotation and retirement. Longer scenarios are
// in test/e2e.
//
// Run `make build envtest` first.
package provider

import (
	"testing"

	"github.com/baokms/baokms/test/framework/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m, 4) }
