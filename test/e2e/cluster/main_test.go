// Package cluster runs rotation plans, rewrites, retirements and upgrades with the built binaries and
// real kube-apiserver, etcd and OpenBao processes.
//
// The tests assert only externally visible behavior: API objects, etcd contents, Transit state,
// health endpoints, logs and files.
package cluster

import (
	"testing"

	"github.com/go-logr/logr"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/baokms/baokms/test/framework/testenv"
)

// TestMain limits parallelism to four. Higher values are slower and cause API server timeouts.
func TestMain(m *testing.M) {
	ctrllog.SetLogger(logr.Discard()) // the manager and reporters have their own log files
	testenv.Main(m, 4)
}
