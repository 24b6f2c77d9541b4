package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/evidence"
)

// The local etcd member of a kubeadm node.
const (
	kubeadmEtcdURL = "https://127.0.0.1:2379"
	kubeadmEtcdPKI = "/etc/kubernetes/pki/etcd/"
)

// scanSources selects the datastores that retire scans.
type scanSources struct {
	addresses      []string
	afterRevisions []int64
	prefix         string
	server         *serverFlags
	verdict        verdictFlags
	config         *encryptionconfig.Config
}

func addScanSourceFlags(cmd *cobra.Command) *scanSources {
	flags := cmd.Flags()
	s := &scanSources{server: addServerFlags(flags)}
	flags.StringArrayVar(&s.addresses, "etcd", nil, "`source` to scan, as for evidence: a URL, snapshot or kine database; can be repeated")
	flags.Int64SliceVar(&s.afterRevisions, "after-revision", nil,
		"for files that do not contain the plan: the `revisions` that the --etcd sources had after the minimum settled")
	flags.StringVar(&s.prefix, "etcd-prefix", "",
		"count only the objects under this API server `prefix`; required if it has several path segments")
	flags.StringVar(&s.verdict.configPath, "encryption-config", "",
		"`path` of the EncryptionConfiguration, which selects the resources that must not be plaintext")
	return s
}

// prepare applies defaults and detects unusable sources before the command starts to wait.
func (s *scanSources) prepare(cmd *cobra.Command, getenv func(string) string) (err error) {
	remedy := ""
	if len(s.addresses) == 0 {
		c := &s.server.credentials
		c.CAFile = cmp.Or(c.CAFile, kubeadmEtcdPKI+"ca.crt")
		c.CertFile = cmp.Or(c.CertFile, kubeadmEtcdPKI+"healthcheck-client.crt")
		c.KeyFile = cmp.Or(c.KeyFile, kubeadmEtcdPKI+"healthcheck-client.key")
		s.addresses, remedy = []string{kubeadmEtcdURL}, "; run as root on a kubeadm control-plane node, or set --etcd"
	}
	if len(s.afterRevisions) > 0 && (len(s.afterRevisions) != len(s.addresses) || slices.Min(s.afterRevisions) < 1) {
		return cli.UsageError("--after-revision requires one positive revision for each --etcd, in the same order")
	}
	for _, address := range s.addresses {
		if evidence.IsServerAddress(address) {
			_, err = s.server.newServer(address, getenv)
		} else if address != "-" {
			_, err = os.Stat(address)
		}
		if err != nil {
			return cli.Exit(cli.ExitUsage, fmt.Errorf("cannot scan etcd: %w%s", err, remedy))
		}
	}
	s.config, err = s.verdict.loadConfig(cmd)
	return err
}

// scanEtcd scans one source with the options of the command line.
func (r *retireRun) scanEtcd(ctx context.Context, address string) (retirement.Scan, error) {
	result, err := r.scanSource(ctx, address, r.sources.server, evidence.Options{Prefix: r.sources.prefix})
	if err != nil {
		return retirement.Scan{}, err
	}
	if r.sources.config != nil {
		result.Verify(r.sources.config, nil)
	}
	return result.Scan(), nil
}
