package rewrite

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/flowcontrol"

	"github.com/baokms/baokms/internal/apiserver/probe"
)

// workerCount is the number of concurrent patches. More workers do not increase throughput.
const workerCount = 16

// Options configures a Rewriter.
type Options struct {
	// DryRun sends only server-side dry-run requests, and continues after an object would change.
	DryRun bool
	// AllowChanges stores objects even if admission changes them.
	AllowChanges bool
	// AllowPlaintext continues even if the API server writes plaintext.
	AllowPlaintext bool
	// Rate is the maximum number of objects per second. Zero means no limit.
	Rate uint
	// OnProgress, if set, receives every update. problem is a *ChangeError, the rejection of one
	// object, or nil. Calls are serialized.
	OnProgress func(progress Progress, problem error)
}

// State is the current activity of a Rewriter, worded for display.
type State string

// Values of State.
const (
	Listing              State = "listing objects"
	Patching             State = "patching objects"
	WaitingForAPIServer  State = "waiting for the API server"
	WaitingForCompaction State = "waiting for etcd compaction"
)

// Progress describes the rewrite of one resource.
type Progress struct {
	Resource schema.GroupResource
	State    State
	// Total counts the listed objects, and Done the processed ones.
	Total, Done int
	// Written counts the objects that the API server stored again.
	Written int
	// Rejected counts the objects whose patch the API server rejected.
	Rejected int
	// Superseded counts the objects that another client updated or deleted after they were listed.
	Superseded int
	// Changed counts the objects that admission changed or would have changed.
	Changed int
}

// Rewriter rewrites objects through one API server. Its methods must not be called concurrently.
type Rewriter struct {
	objects dynamic.Interface
	client  kubernetes.Interface
	server  *probe.Server // the same API server, with a timeout for each request
	options Options
	limiter flowcontrol.RateLimiter // nil without a rate limit
	budget  *budget                 // nil until EnforceQuota is called
	guard   *encryptionGuard        // nil until EnforceEncryption is called
	gate    healthGate

	databaseSize int64 // the largest measured size, in bytes

	mu       sync.Mutex // guards the fields below while workers run, and serializes OnProgress
	progress Progress
	written  int // the sum of Progress.Written over all resources
	// lastWrite is the latest write since the last pause for compaction, if any.
	lastWrite *objectRef
	// outageStartedAt and outageSeenAt are the times of the first and last error of a provider's outage.
	outageStartedAt, outageSeenAt time.Time
}

// New returns a Rewriter that uses the server and credentials in config.
func New(config *rest.Config, options Options) (*Rewriter, error) {
	config = rest.CopyConfig(config)
	config.QPS = -1                           // Options.Rate limits objects instead of requests
	config.WarningHandler = rest.NoWarnings{} // a warning would repeat for every object
	objects, err := dynamic.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("creating the dynamic client: %w", err)
	}
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("creating the Kubernetes client: %w", err)
	}
	server, err := probe.Connect(config)
	if err != nil {
		return nil, err
	}
	r := &Rewriter{objects: objects, client: client, server: server, options: options}
	if options.Rate > 0 {
		r.limiter = flowcontrol.NewTokenBucketRateLimiter(float32(options.Rate), 1)
	}
	return r, nil
}

// DiscoverResources returns the served resources for ResolveResource. If some API groups are
// unavailable, it returns a partial result together with an error. An empty result is an error.
func (r *Rewriter) DiscoverResources(ctx context.Context) ([]*metav1.APIResourceList, error) {
	served, err := discovery.ServerPreferredResourcesWithContext(ctx, r.client.Discovery())
	if err == nil && len(served) == 0 {
		err = errors.New("the server lists no resources; check that the kubeconfig points to a Kubernetes API server")
	}
	if err != nil {
		err = fmt.Errorf("discovering API resources: %w", err)
	}
	return served, err
}

// Rewrite processes the objects of an inventory. It returns an error only if it cannot finish, such
// as ErrUnhealthy, ErrObjectChange, ErrPlaintextWrites, ErrSecretsUnencrypted, ErrInsufficientSpace or
// ErrNoSpaceAlarm. Rejected objects are counted in Progress and passed to Options.OnProgress. Except in
// a dry run, it checks the health every second and after the last object.
func (r *Rewriter) Rewrite(ctx context.Context, inventory *Inventory) (Progress, error) {
	r.progress = Progress{Resource: inventory.Resource.GroupResource(), State: Patching, Total: inventory.Count()}
	err := r.rewriteObjects(ctx, inventory)
	if err == nil && !r.options.DryRun {
		err = r.CheckHealth(ctx)
	}
	return r.progress, r.explainUnhealthy(err)
}

func (r *Rewriter) rewriteObjects(ctx context.Context, inventory *Inventory) error {
	for r.progress.Done < r.progress.Total {
		if err := r.checkEncryption(ctx); err != nil {
			return err
		}
		remaining := inventory.objects[r.progress.Done:]
		if err := r.ensureBudget(ctx, remaining[0].size); err != nil {
			return err
		}
		if err := r.rewriteBatch(ctx, remaining); err != nil {
			return err
		}
	}
	if err := r.checkEncryption(ctx); err != nil {
		return err
	}
	return r.checkSecretsEncrypted(ctx)
}

// rewriteBatch processes objects in order until a check is due or an error occurs. An error does
// not cancel the requests in flight, so that every stored change is reported.
func (r *Rewriter) rewriteBatch(ctx context.Context, objects []objectRef) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(workerCount)
	for _, o := range objects {
		if running.Err() != nil || !r.budget.hasRoomFor(o.size) || r.hasUncheckedWrites() {
			break
		}
		r.budget.spend(o.size)
		group.Go(func() error {
			if err := r.waitForRateLimit(running); err != nil {
				return err
			}
			return r.processObject(ctx, o)
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

func (r *Rewriter) waitForRateLimit(ctx context.Context) error {
	if r.limiter == nil {
		return ctx.Err()
	}
	return r.limiter.Wait(ctx)
}

// updateProgress applies change and reports the result.
func (r *Rewriter) updateProgress(problem error, change func(*Progress)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.progress)
	if r.options.OnProgress != nil {
		r.options.OnProgress(r.progress, problem)
	}
}

func (r *Rewriter) setState(state State) {
	r.updateProgress(nil, func(p *Progress) { p.State = state })
}
