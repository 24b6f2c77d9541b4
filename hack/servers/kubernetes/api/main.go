// Command api is a multi-call binary for tests that runs unmodified upstream etcd, kube-apiserver
// or kubectl, depending on the name of the link in bin/servers that invokes it. It is not released.
//
// BAOKMS_TEST_RELOAD_INTERVAL, a duration, replaces the minute between two reads of the API server's
// EncryptionConfiguration. It sets the variable that Kubernetes exports for its own tests.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/server/v3/etcdmain"
	reload "k8s.io/apiserver/pkg/server/options/encryptionconfig/controller"
	"k8s.io/component-base/cli"
	_ "k8s.io/component-base/metrics/prometheus/clientgo"
	_ "k8s.io/component-base/metrics/prometheus/version"
	kubectl "k8s.io/kubectl/pkg/cmd"
	"k8s.io/kubectl/pkg/cmd/util"
	apiserver "k8s.io/kubernetes/cmd/kube-apiserver/app"
)

func main() {
	switch name := filepath.Base(os.Args[0]); name {
	case "etcd":
		etcdmain.Main(os.Args)
	case "kube-apiserver":
		if interval, err := time.ParseDuration(os.Getenv("BAOKMS_TEST_RELOAD_INTERVAL")); err == nil {
			reload.EncryptionConfigFileChangePollDuration = interval
		}
		os.Exit(cli.Run(apiserver.NewAPIServerCommand()))
	case "kubectl":
		if err := cli.RunNoErrOutput(kubectl.NewDefaultKubectlCommand()); err != nil {
			util.CheckErr(err)
		}
	default:
		fmt.Fprintf(os.Stderr, "unknown command %s; invoke this binary as etcd, kube-apiserver or kubectl\n", name)
		os.Exit(2)
	}
}
