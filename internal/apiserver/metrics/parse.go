// Package metrics parses a kube-apiserver's Prometheus metrics into the facts that package health
// assesses. Both binaries link it, so it imports no Kubernetes package.
//
// Timestamps in the metrics come from the API server's clock and are compared only with each other.
// See docs/design/observability.md.
package metrics

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// The kube-apiserver metric families that Parse reads. They are defined in k8s.io/apiserver, below
// pkg/storage/value and in pkg/server/options/encryptionconfig/metrics.
const (
	// metricKeyStatus records when a KMS v2 Status response last returned a key ID.
	metricKeyStatus = "apiserver_envelope_encryption_key_id_hash_status_last_timestamp_seconds"
	// metricKeyUsed records when a key was last used for a read or a write.
	metricKeyUsed = "apiserver_envelope_encryption_key_id_hash_last_timestamp_seconds"
	// metricConfigInfo carries the hash of the loaded EncryptionConfiguration.
	metricConfigInfo = "apiserver_encryption_config_controller_last_config_info"
	// metricReloadTime records when a changed EncryptionConfiguration was last loaded or rejected.
	metricReloadTime = "apiserver_encryption_config_controller_automatic_reload_last_timestamp_seconds"
	// metricOperations counts reads and writes of the resources in the EncryptionConfiguration.
	metricOperations = "apiserver_storage_transformation_operations_total"
	// metricCacheInitializations counts how often the watch cache of a resource was filled.
	metricCacheInitializations = "apiserver_watch_cache_initializations_total"
	// metricEtcdRequests counts the requests to etcd, and metricEtcdEvents the changes that etcd reported.
	metricEtcdRequests = "etcd_requests_total"
	metricEtcdEvents   = "apiserver_storage_events_received_total"
	// metricObjects is the number of stored objects. It replaces metricStorageObjects in Kubernetes 1.34.
	metricObjects        = "apiserver_resource_objects"
	metricStorageObjects = "apiserver_storage_objects"
	// metricProcessStart always follows the other families, so a response without it is truncated
	// or does not come from an API server.
	metricProcessStart = "process_start_time_seconds"
)

// Families lists the names of the metric families that Parse reads.
var Families = []string{
	metricKeyStatus, metricKeyUsed, metricConfigInfo, metricReloadTime, metricOperations, metricCacheInitializations,
	metricEtcdRequests, metricEtcdEvents, metricObjects, metricStorageObjects, metricProcessStart,
}

const (
	// writeKeyTTLSeconds is how long an API server keeps encrypting with a key after Status last
	// returned it (kmsv2PluginWriteDEKSourceMaxTTL in pkg/server/options/encryptionconfig).
	writeKeyTTLSeconds = 180
	// reloadRetrySeconds exceeds the time between two attempts to load a rejected EncryptionConfiguration:
	// the minute between two checks of the file, and the wait for its providers to become healthy.
	reloadRetrySeconds = 150
	// maxFilteredBytes limits the retained samples. An API server has at most 200 key samples,
	// and a few operation counters per resource.
	maxFilteredBytes = 4 << 20
	// maxKeys is the maximum number of key ID hashes in a Snapshot.
	maxKeys = 16
)

var (
	errTooManyKeys    = fmt.Errorf("the API server encrypts with more than %d keys", maxKeys)
	errTooManySamples = errors.New("the response contains too many encryption metric samples")
	// ErrIncomplete means that Parse could not read the whole response, so another scrape may succeed.
	ErrIncomplete = errors.New("the response was interrupted, timed out or contained an oversized line")
)

// Snapshot is the result of one scrape.
type Snapshot struct {
	// IDHash identifies the API server, and ConfigurationHash is the hash of the loaded
	// EncryptionConfiguration file. Both have the form "sha256:<hex>", and are empty before
	// Kubernetes 1.34.
	IDHash, ConfigurationHash string
	// KeyIDHashes is the sorted list of each KMS v2 provider's current key_id hash, in base64url.
	KeyIDHashes []string
	// WriteKeyIDHashes is the subset of KeyIDHashes whose provider has encrypted an object since
	// the EncryptionConfiguration was last loaded.
	WriteKeyIDHashes []string
	// ProviderKeys has the entries of KeyIDHashes by their providers' names in the
	// EncryptionConfiguration. It is not nil. The names are untrusted text.
	ProviderKeys map[string]string

	// startedAt and reloadedAt are Unix times in seconds. reloadedAt is 0 until the first reload.
	startedAt, reloadedAt float64
	reloadFailedAt        float64
	lastKMSWriteAt        float64
	lastStatusAt          float64
	secrets               secretActivity
	resources             map[string]operations
	failedReads           map[string]float64
	// writeProviders lists the providers of WriteKeyIDHashes, named as in ResourceWrites.
	writeProviders       []string
	cacheInitializations map[string]float64
}

// Parse reads API server metrics in the Prometheus text format. It returns an error if they are
// malformed or truncated.
func Parse(body io.Reader) (*Snapshot, error) {
	samples, err := filterMetrics(body)
	if err != nil {
		return nil, err
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	found, err := parser.TextToMetricFamilies(samples)
	if err != nil {
		return nil, err
	}
	if len(found[metricProcessStart].GetMetric()) == 0 {
		return nil, errors.New("missing metric " + metricProcessStart)
	}
	s := &Snapshot{
		startedAt:            found[metricProcessStart].GetMetric()[0].GetUntyped().GetValue(),
		resources:            countOperations(found[metricOperations]),
		failedReads:          countFailedReads(found[metricOperations]),
		cacheInitializations: countCacheInitializations(found[metricCacheInitializations]),
		secrets:              countSecretActivity(found),
	}
	for _, m := range found[metricReloadTime].GetMetric() {
		switch labelValue(m, "status") {
		case "success":
			s.reloadedAt = m.GetUntyped().GetValue()
		case "failure":
			s.reloadFailedAt = m.GetUntyped().GetValue()
		}
	}
	for _, m := range found[metricConfigInfo].GetMetric() {
		s.IDHash, s.ConfigurationHash = labelValue(m, "apiserver_id_hash"), labelValue(m, "hash")
		// The ID hash is empty if API server identity is disabled.
		if _, err := parseDigest(s.IDHash); err != nil && s.IDHash != "" {
			return nil, err
		}
		if _, err := parseDigest(s.ConfigurationHash); err != nil {
			return nil, err
		}
	}
	announced, err := latestSamples(found[metricKeyStatus])
	if err != nil {
		return nil, err
	}
	written, err := latestSamples(found[metricKeyUsed])
	if err != nil {
		return nil, err
	}
	s.setKeys(announced, written)
	if len(s.KeyIDHashes) > maxKeys {
		return nil, errTooManyKeys
	}
	return s, nil
}

// setKeys derives the current keys from each provider's latest Status response and write.
func (s *Snapshot) setKeys(announced, written map[string]keySample) {
	s.ProviderKeys = map[string]string{}
	for _, w := range written {
		s.lastKMSWriteAt = max(s.lastKMSWriteAt, w.timestamp)
	}
	for _, t := range announced {
		s.lastStatusAt = max(s.lastStatusAt, t.timestamp)
	}
	for provider, t := range announced {
		if s.lastStatusAt-t.timestamp > writeKeyTTLSeconds {
			continue // the provider is unresponsive or was removed from the EncryptionConfiguration
		}
		if w := written[provider]; w.timestamp > t.timestamp {
			t = w // the API server cannot encrypt with the new key yet
		}
		s.ProviderKeys[provider] = t.keyIDHash
		s.KeyIDHashes = append(s.KeyIDHashes, t.keyIDHash)
		if written[provider].timestamp > s.reloadedAt {
			s.WriteKeyIDHashes = append(s.WriteKeyIDHashes, t.keyIDHash)
			s.writeProviders = append(s.writeProviders, kmsV2Prefix+provider)
		}
	}
	slices.Sort(s.writeProviders)
	s.KeyIDHashes = slices.Compact(slices.Sorted(slices.Values(s.KeyIDHashes)))
	s.WriteKeyIDHashes = slices.Compact(slices.Sorted(slices.Values(s.WriteKeyIDHashes)))
}

// isReloadFailing reports whether the API server still rejects the file on disk. It tries again at
// least once a minute, but records no success if the file is reverted to the loaded content. The
// failure has then ended once it is old, by the time of the latest Status response of a KMS provider.
// Without such a response its age is unknown.
func (s *Snapshot) isReloadFailing() bool {
	return s.reloadFailedAt > s.reloadedAt && s.lastStatusAt > 0 && s.lastStatusAt-s.reloadFailedAt < reloadRetrySeconds
}

// filterMetrics streams the response and keeps only the samples of Families. Before
// Kubernetes 1.37 an API server returns all metrics, which is tens of MB on a large cluster.
func filterMetrics(body io.Reader) (*bytes.Buffer, error) {
	lines, kept := bufio.NewScanner(body), &bytes.Buffer{}
	for lines.Scan() {
		line := lines.Bytes()
		name := line[:max(0, bytes.IndexAny(line, "{ "))]
		if !slices.ContainsFunc(Families, func(f string) bool { return string(name) == f }) {
			continue
		}
		if kept.Len()+len(line) >= maxFilteredBytes {
			return nil, errTooManySamples
		}
		kept.Write(line)
		kept.WriteByte('\n')
	}
	if lines.Err() != nil {
		// Omit the network error: its text varies, which would cause a status write on every
		// scrape.
		return nil, ErrIncomplete
	}
	return kept, nil
}

// keySample records when a key was returned by Status or used for a write, in Unix seconds.
type keySample struct {
	keyIDHash string
	timestamp float64
}

// latestSamples returns the most recent sample for each provider name in the
// EncryptionConfiguration. It ignores reads.
func latestSamples(f *dto.MetricFamily) (map[string]keySample, error) {
	last := map[string]keySample{}
	for _, m := range f.GetMetric() {
		if labelValue(m, "transformation_type") == "from_storage" {
			continue
		}
		// Reports contain the same SHA-256 digest, encoded as base64url.
		sum, err := parseDigest(labelValue(m, "key_id_hash"))
		if err != nil {
			return nil, err
		}
		provider, at := labelValue(m, "provider_name"), m.GetUntyped().GetValue()
		if at > last[provider].timestamp {
			last[provider] = keySample{base64.RawURLEncoding.EncodeToString(sum), at}
		}
	}
	return last, nil
}

func labelValue(m *dto.Metric, name string) string {
	for _, l := range m.GetLabel() {
		if l.GetName() == name {
			return l.GetValue()
		}
	}
	return ""
}

// parseDigest decodes a digest of the form "sha256:<hex>".
func parseDigest(encoded string) ([]byte, error) {
	digits, ok := strings.CutPrefix(encoded, "sha256:")
	sum, err := hex.DecodeString(digits)
	if !ok || err != nil || len(sum) != sha256.Size {
		return nil, fmt.Errorf("invalid SHA-256 hash %.80q", encoded)
	}
	return sum, nil
}
