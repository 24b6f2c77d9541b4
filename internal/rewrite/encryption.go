package rewrite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/baokms/baokms/internal/apiserver/metrics"
	"github.com/baokms/baokms/internal/health"
)

// ErrPlaintextWrites means that a rewrite stopped because the API server's EncryptionConfiguration
// lists identity first for the resource.
var ErrPlaintextWrites = errors.New("the API server writes plaintext, so a rewrite decrypts the objects")

// ErrSecretsUnencrypted means that a rewrite left Secrets in plaintext, because the API server's
// EncryptionConfiguration does not encrypt them.
var ErrSecretsUnencrypted = errors.New("the Secrets remain in plaintext")

// recheckInterval is the time between two scrapes while a rewrite writes. It is longer than healthTTL,
// because a scrape can have tens of MB.
const recheckInterval = 10 * time.Second

// encryptionGuard follows the API server's write counters. They reveal how a resource is stored only
// after a write, so the guard reads them again after the first writes of each resource. It
// repeats that regularly and after the last write, because the API server can load another configuration.
type encryptionGuard struct {
	tracker metrics.WriteTracker
	// first is the scrape before the first patch.
	first *metrics.Snapshot
	// facts is the result of the last scrape.
	facts metrics.APIServerFacts
	// checked is the last resource whose first writes were checked.
	checked string
	// checkedWrites is the number of the Rewriter's writes that facts covers. The next ones are checked
	// at recheckAt.
	checkedWrites int
	recheckAt     time.Time
}

// finds reports whether the assessment of the API server's writes of the given resources has a finding
// with reason. A rewrite has no access to a provider, so it accepts any that the API server lists.
func (g *encryptionGuard) finds(reason health.Reason, resources ...string) bool {
	server := g.facts
	server.PlaintextResources = slices.DeleteFunc(slices.Clone(server.PlaintextResources),
		func(resource string) bool { return !slices.Contains(resources, resource) })
	_, found := health.Assess(health.Facts{Nodes: []health.Node{{Metrics: &server}}}).Find(reason)
	return found
}

// EnforceEncryption makes later Rewrite calls return ErrPlaintextWrites if the API server is
// observed to write plaintext. It reports whether the API server has a KMS v2 provider. After an
// error, nothing is enforced.
func (r *Rewriter) EnforceEncryption(ctx context.Context) (hasProvider bool, err error) {
	snapshot, err := r.readEncryptionMetrics(ctx)
	if err != nil {
		return false, err
	}
	r.guard = &encryptionGuard{first: snapshot}
	r.guard.facts = r.guard.tracker.Update(snapshot)
	return !r.guard.finds(health.ReasonKeyNotLoaded), nil
}

// ReadProviderKeys returns metrics.Snapshot.ProviderKeys of the API server.
func (r *Rewriter) ReadProviderKeys(ctx context.Context) (map[string]string, error) {
	snapshot, err := r.readEncryptionMetrics(ctx)
	if err != nil {
		return nil, err
	}
	return snapshot.ProviderKeys, nil
}

// hasUncheckedWrites reports whether writes of the current resource are due for checkEncryption.
func (r *Rewriter) hasUncheckedWrites() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.guard == nil || r.progress.Written == 0 || r.written == r.guard.checkedWrites {
		return false
	}
	return r.guard.checked != r.progress.Resource.String() || r.progress.Done == r.progress.Total || time.Now().After(r.guard.recheckAt)
}

// checkEncryption returns ErrPlaintextWrites if the current resource is written in plaintext. No
// patches may be in flight.
func (r *Rewriter) checkEncryption(ctx context.Context) error {
	if r.guard == nil {
		return nil
	}
	resource := r.progress.Resource.String()
	resources := []string{resource}
	if r.hasUncheckedWrites() {
		snapshot, err := r.readEncryptionMetrics(ctx)
		if err != nil {
			return err
		}
		r.guard.facts, r.guard.checked = r.guard.tracker.Update(snapshot), resource
		r.guard.checkedWrites, r.guard.recheckAt = r.written, time.Now().Add(recheckInterval)
		if slices.ContainsFunc(r.guard.facts.Writes, func(w metrics.ResourceWrites) bool { return w.Resource == resource && w.IsUndated }) {
			r.guard.recheckAt = time.Time{} // after a reload, only the next writes show the loaded configuration
		}
		// Before the first write, plaintext without a resource name could be an intentional exclusion.
		resources = append(resources, metrics.UnknownResource)
	}
	if r.guard.finds(health.ReasonPlaintextWrites, resources...) {
		return ErrPlaintextWrites
	}
	return nil
}

// checkSecretsEncrypted returns ErrSecretsUnencrypted after a rewrite of Secrets that had no effect. An
// API server that does not encrypt them considers plaintext up to date, and writes nothing. It does read
// each object from etcd, so its read counters show how they are stored.
func (r *Rewriter) checkSecretsEncrypted(ctx context.Context) error {
	p := r.progress
	if r.guard == nil || p.Resource.String() != "secrets" || p.Done == p.Rejected+p.Superseded {
		return nil
	}
	snapshot, err := r.readEncryptionMetrics(ctx)
	if err != nil {
		return err
	}
	server := metrics.Measure(r.guard.first, snapshot, map[string]metrics.Sample{"secrets": metrics.SampleNewest})
	isUntouched := !r.options.DryRun && p.Written+p.Rejected+p.Superseded == 0
	if keptPlaintext := isUntouched && len(server.PlaintextReadResources) > 0; !server.OmitsSecrets && !keptPlaintext {
		return nil
	}
	assessment := health.Assess(health.Facts{Nodes: []health.Node{{Metrics: &server}}})
	check := assessment.Only(health.CheckAPIServerWrites).Checks(health.TransitKey{})[0]
	return fmt.Errorf("%w: %s; %s", ErrSecretsUnencrypted, check.Message, check.NextStep)
}

func (r *Rewriter) readEncryptionMetrics(ctx context.Context) (snapshot *metrics.Snapshot, err error) {
	err = r.callWithRetry(ctx, func() (err error) {
		snapshot, err = r.server.ReadMetrics(ctx)
		return err
	})
	return snapshot, err
}
