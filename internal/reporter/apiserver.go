package reporter

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/apiserver/metrics"
	"github.com/baokms/baokms/internal/health"
)

// metricsTimeout limits each request of a scrape, and therefore how long a scrape can delay the
// provider's report. A large API server needs several seconds to return all metrics.
const metricsTimeout = 10 * time.Second

// maxListItems is the CRD's limit for the lists of faults in status.apiServer.
const maxListItems = 16

// maxReadinessBytes is ample for one line per readiness check.
const maxReadinessBytes = 64 << 10

// Reasons for the APIServerReadable condition.
const (
	metricsRead        = "MetricsRead"
	metricsUnreachable = "MetricsUnreachable"
	metricsUntrusted   = "MetricsUntrusted"
	metricsForbidden   = "MetricsForbidden"
	metricsUnexpected  = "MetricsUnexpected"
)

// NewAPIServerConfig returns a copy of config for Options.APIServer that connects to host and port.
// The certificate is still verified against the original server name, so it need not include host,
// and the token is sent only to an API server of the same cluster.
func NewAPIServerConfig(config *rest.Config, host, port string) (*rest.Config, error) {
	server, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return nil, fmt.Errorf("reading the API server's URL: %w", err)
	}
	local := rest.CopyConfig(config)
	local.Host = "https://" + net.JoinHostPort(host, port)
	local.ServerName = cmp.Or(config.ServerName, server.Hostname())
	local.Proxy = func(*http.Request) (*url.URL, error) { return nil, nil } // never proxy a node-local connection
	return local, nil
}

// apiServerScraper reads the metrics and the readiness of the kube-apiserver on this node.
type apiServerScraper struct {
	host   string
	client *http.Client
	writes metrics.WriteTracker
	reads  metrics.ReadTracker
}

func newAPIServerScraper(config *rest.Config) (*apiServerScraper, error) {
	config = rest.CopyConfig(config)
	config.Timeout = metricsTimeout
	config.DisableCompression = true // compression takes longer than a node-local transfer
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		return nil, fmt.Errorf("node reporter: creating the API server metrics client: %w", err)
	}
	// Following a redirect would send the token to the redirect target.
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &apiServerScraper{host: config.Host, client: client}, nil
}

// scrape fetches and parses the metrics. Exactly one result is non-nil.
func (a *apiServerScraper) scrape(ctx context.Context) (*v1alpha1.APIServerReport, *fetchFailure) {
	fail := func(reason, format string, args ...any) (*v1alpha1.APIServerReport, *fetchFailure) {
		return nil, &fetchFailure{reason, fmt.Sprintf(format, args...)}
	}
	// Kubernetes 1.37 and later return only the requested families.
	query := url.Values{"name[]": metrics.Families}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, a.host+"/metrics?"+query.Encode(), nil)
	if err != nil {
		return fail(metricsUnreachable, "%s is not a valid address; correct --api-server-metrics", a.host)
	}
	req.Close = true // the API server may be replaced before the next scrape
	resp, err := a.client.Do(req)
	switch untrusted := (*tls.CertificateVerificationError)(nil); {
	case errors.As(err, &untrusted):
		return fail(metricsUntrusted, "the server at %s did not present a valid API server certificate for this cluster, so the "+
			"token was not sent; check that --api-server-metrics points to the API server on this node", a.host)
	case err != nil:
		return fail(metricsUnreachable, "no response from the API server at %s within %s; check the port in --api-server-metrics "+
			"and that pods can connect to their own node", a.host, metricsTimeout)
	}
	defer func() { _ = resp.Body.Close() }()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusForbidden:
		return fail(metricsForbidden, "the API server at %s denied the node reporter access to /metrics; "+
			"apply config/reporter from this release", a.host)
	default:
		return fail(metricsUnexpected, "%s returned HTTP status %d for /metrics; check that it is the API server on this node",
			a.host, resp.StatusCode)
	}
	snapshot, err := metrics.Parse(resp.Body)
	if err != nil {
		return fail(metricsUnexpected, "%s did not return valid API server metrics: %v", a.host, err)
	}
	facts := a.writes.Update(snapshot)
	return &v1alpha1.APIServerReport{
		IDHash:                snapshot.IDHash,
		ConfigurationHash:     snapshot.ConfigurationHash,
		KeyIDHashes:           facts.KeyIDHashes,
		WriteKeyIDHashes:      facts.WriteKeyIDHashes,
		EncryptedResources:    listEncryptedResources(facts.Writes),
		PlaintextResources:    limitList(facts.PlaintextResources),
		UnattributedPlaintext: facts.HasUnattributedPlaintext,
		SecretsOmitted:        facts.OmitsSecrets,
		ReloadFailing:         facts.IsReloadFailing,
		UnreadableResources:   limitList(a.reads.Update(snapshot, time.Now())),
		Readiness:             a.fetchReadiness(ctx),
	}, nil
}

// fetchReadiness returns the results of the API server's readiness checks, or nil if it cannot read
// them. That does not invalidate the metrics: a check can hang while the rest of the server works.
func (a *apiServerScraper) fetchReadiness(ctx context.Context) *v1alpha1.APIServerReadiness {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, a.host+health.ReadinessPath, nil)
	if err != nil {
		return nil
	}
	req.Close = true
	resp, err := a.client.Do(req)
	if err != nil {
		return nil
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxReadinessBytes))
	if err != nil {
		return nil
	}
	readiness, err := health.ParseReadiness(resp.StatusCode, body)
	if err != nil {
		return nil
	}
	return &v1alpha1.APIServerReadiness{FailedChecks: limitList(readiness.FailedChecks)}
}

func limitList(items []string) []string { return items[:min(len(items), maxListItems)] }
