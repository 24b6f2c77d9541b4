package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/evidence"
	"github.com/baokms/baokms/internal/rewrite"
)

// etcdClient is the datastore of an API server that uses etcd.
type etcdClient struct {
	*clientv3.Client
	etcdSettings
}

// etcdSettings holds the API server's connection settings.
type etcdSettings struct {
	endpoints   []string
	credentials evidence.Credentials
	prefix      string
	// dataDir is that of the member on this node, or empty if there is none.
	dataDir string
}

func newEtcdClient(s etcdSettings) (*etcdClient, error) {
	c := s.credentials
	tlsConfig, err := rest.TLSConfigFor(&rest.Config{
		TLSClientConfig: rest.TLSClientConfig{CAFile: c.CAFile, CertFile: c.CertFile, KeyFile: c.KeyFile},
	})
	if err != nil {
		return nil, fmt.Errorf("loading the API server's etcd credentials: %w", err)
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   s.endpoints,
		TLS:         tlsConfig,
		DialOptions: []grpc.DialOption{grpc.WithNoProxy()},
		Logger:      zap.NewNop(),
	})
	if err != nil {
		return nil, fmt.Errorf("creating the etcd client: %w", err)
	}
	return &etcdClient{client, s}, nil
}

func (c *etcdClient) listMembers() []string { return c.endpoints }

// enforceQuota keeps a rewrite from filling the database.
func (c *etcdClient) enforceQuota(ctx context.Context, rewriter *rewrite.Rewriter) error {
	status, err := c.readStatus(ctx, c.endpoints[0])
	if err != nil {
		return err
	}
	space := rewrite.Space{Size: status.DbSize, Quota: status.DbSizeQuota}
	if space.Quota <= 0 { // etcd reports its quota since 3.6
		space.Quota, _ = rewriter.DiscoverQuota(ctx)
	}
	return rewriter.EnforceQuota(space)
}

func (c *etcdClient) readStatus(ctx context.Context, endpoint string) (*clientv3.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	status, err := c.Status(ctx, endpoint)
	if err == nil && len(status.Errors) > 0 {
		err = errors.New(strings.Join(status.Errors, ", "))
	}
	if err != nil {
		return nil, refuse("the etcd member at %s is unhealthy: %w; repair it and run the command again", endpoint, err)
	}
	return status, nil
}

func (c *etcdClient) scanMember(ctx context.Context, endpoint string, options evidence.Options) (evidence.Evidence, error) {
	status, err := c.readStatus(ctx, endpoint)
	if err != nil {
		return evidence.Evidence{}, err
	}
	if err := checkFreeSpace(status.DbSize, os.TempDir()); err != nil {
		return evidence.Evidence{}, fmt.Errorf("no room for an etcd snapshot in TMPDIR: %w", err)
	}
	member, err := evidence.NewServer(endpoint, c.credentials)
	if err != nil {
		return evidence.Evidence{}, err
	}
	options.Prefix = cmp.Or(c.prefix, "/registry")
	scan, err := member.Scan(ctx, options)
	if err != nil {
		return evidence.Evidence{}, fmt.Errorf("scanning etcd at %s: %w", endpoint, err)
	}
	return scan, nil
}

// checkMembers verifies that every member is healthy, so that the others keep their quorum while
// one is being defragmented.
func (c *etcdClient) checkMembers(ctx context.Context) error {
	list, err := c.MemberList(ctx)
	if err != nil {
		return fmt.Errorf("listing the etcd members: %w", err)
	}
	for _, member := range list.Members {
		if len(member.ClientURLs) == 0 {
			return refuse("the etcd member %x has not started; start or remove it", member.ID)
		}
		if _, err := c.readStatus(ctx, member.ClientURLs[0]); err != nil {
			return err
		}
	}
	return nil
}

// cleanMember removes discarded values from a member's database, after discarding the cluster's
// older revisions if the scan found plaintext in them.
func (c *etcdClient) cleanMember(ctx context.Context, endpoint string, scan evidence.Evidence) error {
	status, err := c.readStatus(ctx, endpoint)
	if err != nil {
		return err
	}
	if err := errors.Join(c.checkMembers(ctx), checkFreeSpace(status.DbSizeInUse, c.dataDir)); err != nil {
		return err
	}
	if hasFailed(scan, evidence.CheckRetained) {
		_, err := c.Compact(ctx, scan.Source.Revision, clientv3.WithCompactPhysical())
		if err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
			return fmt.Errorf("compacting: %w", err)
		}
	}
	_, err = c.Defragment(ctx, endpoint)
	return err
}

func hasFailed(scan evidence.Evidence, check string) bool {
	return slices.ContainsFunc(scan.Verdict.Checks, func(c report.Check) bool { return c.ID == check && c.Result == report.Fail })
}
