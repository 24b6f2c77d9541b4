package reporter

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/baokms/baokms/api/v1alpha1"
)

const (
	// initialBackoff is the delay after a failed sync. It doubles up to the interval.
	initialBackoff = time.Second
	// maxSyncAttempts is the number of consecutive conflicts after which a sync fails.
	maxSyncAttempts = 5
)

// Reporter keeps one node's KMSNodeReport up to date.
type Reporter struct {
	options Options
	socket  *socketClient
	reports reportClient
	// apiServerScraper is nil if scraping is disabled.
	apiServer *apiServerScraper
	// syncErr points to the result of the last sync. Ready reads it concurrently.
	syncErr atomic.Pointer[error]

	// The remaining fields are accessed only by the goroutine that runs Start.

	// observed is the object as last read or written, or nil if it must be read again.
	observed *v1alpha1.KMSNodeReport
	// lastWrite and lastSent are the time and content of the last status write.
	lastWrite time.Time
	lastSent  v1alpha1.KMSNodeReportStatus
	// heartbeat is the jittered time from lastWrite until the next write is due.
	heartbeat time.Duration
	// The most recently logged failures, used to suppress duplicates. They are zero while healthy.
	loggedProviderFailure fetchFailure
	loggedSyncError       string
}

var errStarting = errors.New("no report has been written since startup")

// New validates the options and returns a Reporter. It sends no requests.
func New(o Options) (*Reporter, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	r := &Reporter{
		options: o,
		socket:  newSocketClient(o.Socket),
		reports: reportClient{o.Client, o.Node},
	}
	if o.APIServer != nil {
		var err error
		if r.apiServer, err = newAPIServerScraper(o.APIServer); err != nil {
			return nil, err
		}
	}
	r.syncErr.Store(&errStarting)
	return r, nil
}

// Start runs the sync loop until ctx is canceled, and then returns nil. It implements
// manager.Runnable and must be called only once. Cancellation aborts a request in flight; the next
// process reads the object to learn its outcome.
func (r *Reporter) Start(ctx context.Context) error {
	backoff := initialBackoff
	for {
		err := r.syncReport(ctx)
		if ctx.Err() != nil {
			return nil
		}
		r.recordSyncResult(err)
		wait := r.nextSyncDelay()
		if err != nil {
			wait = subtractJitter(min(backoff, r.options.Interval), 2)
			backoff = min(2*backoff, r.options.Interval)
		} else {
			backoff = initialBackoff
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
	}
}

// Ready returns nil if the last sync succeeded, even if it reported an unreachable provider.
// Otherwise it returns the cause. It is safe for concurrent use.
func (r *Reporter) Ready() error {
	if err := *r.syncErr.Load(); err != nil {
		return fmt.Errorf("node reporter: %w", err)
	}
	return nil
}

// syncReport polls the provider and updates the KMSNodeReport, retrying on conflict.
func (r *Reporter) syncReport(ctx context.Context) error {
	var err error
	for range maxSyncAttempts {
		if err = r.syncOnce(ctx); !errors.Is(err, errConflict) {
			return err
		}
		r.observed = nil
	}
	return err
}

func (r *Reporter) syncOnce(ctx context.Context) error {
	if err := r.ensureReport(ctx); err != nil {
		return err
	}
	var metrics *v1alpha1.APIServerReport
	var scrapeFailure *fetchFailure
	if r.apiServer != nil {
		// Scrape first, so that the provider's report includes every key that the API server uses.
		metrics, scrapeFailure = r.apiServer.scrape(ctx)
	}
	o := r.socket.observe(ctx)
	o.apiServer, o.scrapeFailure = metrics, scrapeFailure
	if ctx.Err() != nil {
		return ctx.Err()
	}
	r.logReachability(o.providerFailure)
	if o.providerFailure == nil && o.report.Provider.Name != r.observed.Spec.ProviderName {
		// The provider name changed, so a different KMSNodeReport must be loaded.
		return errConflict
	}
	next := buildStatus(r.observed, o)
	if !hasSameContent(r.lastSent, next) || time.Since(r.lastWrite) >= r.heartbeat {
		if err := r.writeStatus(ctx, next); err != nil {
			return err
		}
	}
	return nil
}

// ensureReport gets or creates the KMSNodeReport unless it is cached. The object is selected by the
// provider's name or, if the provider is unreachable, by the reporter's identity.
func (r *Reporter) ensureReport(ctx context.Context) error {
	if r.observed != nil {
		return nil
	}
	nodeReport, failure := r.socket.fetchReport(ctx)
	if failure != nil {
		found, err := r.reports.findByIdentity(ctx)
		if err != nil {
			return err
		}
		if found == nil {
			r.logReachability(failure)
			return fmt.Errorf("%w: %s", errReportUnidentified, failure.message)
		}
		r.adoptReport(found)
		return nil
	}
	provider := nodeReport.Provider.Name
	found, err := r.reports.get(ctx, provider)
	if err == nil && found == nil {
		if found, err = r.reports.create(ctx, provider); err == nil {
			r.options.Logger.Info("report.created", "name", found.Name, "provider", provider)
		}
	}
	if err != nil {
		return err
	}
	r.adoptReport(found)
	return nil
}

// adoptReport caches o. An observedAt within the last heartbeat period is treated as the time of
// the last write, so that a restart causes no extra write.
func (r *Reporter) adoptReport(o *v1alpha1.KMSNodeReport) {
	r.observed, r.lastSent, r.lastWrite = o, o.Status, time.Time{}
	r.heartbeat = subtractJitter(r.options.Heartbeat, 10)
	if at := o.Status.ObservedAt; at != nil {
		if age := time.Since(at.Time); age >= 0 && age < r.options.Heartbeat {
			r.lastWrite = time.Now().Add(-age)
		}
	}
}

func (r *Reporter) writeStatus(ctx context.Context, next v1alpha1.KMSNodeReportStatus) error {
	written, err := r.reports.applyStatus(ctx, r.observed, next)
	if err != nil {
		// The write may have succeeded, so the object must be read again.
		r.observed = nil
		return err
	}
	// Compare later polls with the sent status. The stored status may contain fields of other
	// managers, which would cause a write on every poll.
	r.observed, r.lastSent, r.lastWrite = written, next, time.Now()
	r.heartbeat = subtractJitter(r.options.Heartbeat, 10)
	r.options.Logger.Debug("report.written", "resource_version", written.ResourceVersion)
	return nil
}

// nextSyncDelay returns the jittered interval, or the time until the next heartbeat if that is
// shorter.
func (r *Reporter) nextSyncDelay() time.Duration {
	return max(0, min(subtractJitter(r.options.Interval, 5), r.heartbeat-time.Since(r.lastWrite)))
}

// subtractJitter shortens d by a random duration of up to d/divisor.
func subtractJitter(d time.Duration, divisor int64) time.Duration {
	return d - time.Duration(rand.Int64N(int64(d)/divisor+1))
}

// recordSyncResult stores err for Ready, and logs when a failure starts, changes and ends.
func (r *Reporter) recordSyncResult(err error) {
	r.syncErr.Store(&err)
	failure := ""
	if err != nil {
		failure = err.Error()
	}
	switch {
	case failure == r.loggedSyncError:
	case err == nil:
		r.options.Logger.Info("report.current")
	default:
		r.options.Logger.Warn("report.write_failed", "error", failure)
	}
	r.loggedSyncError = failure
}

// logReachability logs changes in the provider's reachability.
func (r *Reporter) logReachability(failure *fetchFailure) {
	current := fetchFailure{}
	if failure != nil {
		current = *failure
	}
	switch {
	case current == r.loggedProviderFailure:
	case failure == nil:
		r.options.Logger.Info("provider.reachable")
	default:
		r.options.Logger.Warn("provider.unreachable", "reason", failure.reason, "error", failure.message)
	}
	r.loggedProviderFailure = current
}
