package probe

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/metadata"

	"github.com/baokms/baokms/internal/apiserver/metrics"
	"github.com/baokms/baokms/internal/health"
)

const (
	// retryWindow is long enough for an API server to repeat a failed read for its watch cache.
	retryWindow = 2 * time.Second
	// pageSize and maxPages limit the search for a resource's oldest and newest objects.
	pageSize, maxPages = 500, 20
	maxConcurrentReads = 8
	// historySeconds is the duration of a watch that only replays past events.
	historySeconds = int64(1)
)

// Observation describes one API server.
type Observation struct {
	// Node has the server's name, and its readiness and metrics if they could be read.
	health.Node
	// HasListedSecrets is true if a request to list Secrets succeeded. ReadErr explains why it did not.
	HasListedSecrets bool
	ReadErr          error
	// Err explains why the readiness or the metrics are missing.
	Err error

	server   *Server
	snapshot *metrics.Snapshot
}

// IsReached reports whether the server answered a request for its readiness or its metrics.
func (o Observation) IsReached() bool { return o.Readiness != nil || o.Metrics != nil }

// Observe returns the server's current facts. It reads the metadata of Secrets if it is permitted to,
// and takes a few seconds if the server's counters contain failures of unknown age.
func (s *Server) Observe(ctx context.Context) Observation {
	o := s.scrape(ctx)
	o.measure(ctx)
	return o
}

// scrape reads the readiness and the metrics once.
func (s *Server) scrape(ctx context.Context) Observation {
	o := Observation{Node: health.Node{Name: s.Name}, server: s}
	if o.Readiness, o.Err = s.ReadReadiness(ctx); o.Err != nil && !isAnswer(o.Err) {
		return o // a second request would only wait for the same timeout
	}
	snapshot, err := s.ReadMetrics(ctx)
	if err != nil {
		o.Err = err
		return o
	}
	o.snapshot, o.Metrics = snapshot, new(snapshot.Facts())
	return o
}

// measure completes a scrape with reads, and with a second scrape if the first is inconclusive.
func (o *Observation) measure(ctx context.Context) {
	if !o.IsReached() {
		return
	}
	if o.snapshot == nil {
		o.sample(ctx, "secrets", false)
		return
	}
	resources := o.snapshot.ListUndecided()
	if len(resources) == 0 {
		o.Metrics = new(metrics.Measure(o.snapshot, nil, map[string]metrics.Sample{"secrets": o.sample(ctx, "secrets", false)}))
		return
	}
	samples := map[string]metrics.Sample{}
	for _, resource := range resources {
		samples[resource] = o.sample(ctx, resource, true)
	}
	if len(o.Metrics.UndatedUnreadableResources) > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(retryWindow):
		}
	}
	after, _ := o.server.ReadMetrics(ctx) // without it, the counters stay undated
	o.Metrics = new(metrics.Measure(o.snapshot, after, samples))
}

// sample reads a resource, and records the outcome if the resource is Secrets.
func (o *Observation) sample(ctx context.Context, resource string, readsNewest bool) metrics.Sample {
	reads := readOptions{newest: readsNewest}
	if readsNewest {
		// The watch cache keeps an object whose provider a reload has removed, so only its own read fails again.
		reads.all = slices.Contains(o.Metrics.UndatedUnreadableResources, resource) && o.snapshot.HasReloaded()
		// Without an encrypted write since the reload, only the order of the writes dates the plaintext ones.
		reads.history = slices.Contains(o.Metrics.UndatedPlaintextResources, resource) && !o.snapshot.MayEncrypt(resource)
	}
	sample, isListed, err := o.server.readResource(ctx, schema.ParseGroupResource(resource), reads)
	if isDecodingFailure(err) {
		sample = metrics.SampleFailed
	}
	if resource == "secrets" {
		if o.HasListedSecrets = isListed; !isListed {
			o.ReadErr = err
		}
		o.HasUnreadableSecrets = sample == metrics.SampleFailed
	}
	return sample
}

// isDecodingFailure distinguishes the storage layer's errors from those of etcd, which have no reason.
func isDecodingFailure(err error) bool {
	reason := apierrors.ReasonForError(err)
	isProxyError := apierrors.IsUnexpectedServerError(err) // the client invents a reason for any other response
	return reason == metav1.StatusReasonStoreReadError || reason == metav1.StatusReasonInternalError && !isProxyError
}

// readOptions selects the requests that follow a list. Unlike the list, etcd answers them.
type readOptions struct {
	// newest gets the newest object, and the oldest one, which is the most likely to need a provider that
	// was removed. The other options require it.
	newest bool
	// all gets every object.
	all bool
	// history checks that the newest object was the last one to be written.
	history bool
}

// readResource lists the metadata of a resource's objects. The watch cache answers unless the API
// server could not fill it.
func (s *Server) readResource(ctx context.Context, resource schema.GroupResource, reads readOptions) (
	sample metrics.Sample, isListed bool, err error,
) {
	client, err := s.newMetadataClient(ctx, resource)
	if err != nil {
		return metrics.SampleSkipped, false, err
	}
	var objects []metav1.PartialObjectMetadata
	var listVersion string
	options := metav1.ListOptions{Limit: pageSize}
	for page := 1; page == 1 || options.Continue != ""; page++ {
		list, err := client.List(ctx, options)
		if err != nil {
			return metrics.SampleSkipped, false, fmt.Errorf("listing %s: %w", resource, err)
		}
		if options.Continue = list.Continue; !reads.newest || page == maxPages && list.Continue != "" {
			return metrics.SampleSkipped, true, nil
		}
		objects, listVersion = append(objects, list.Items...), list.ResourceVersion
	}
	if len(objects) == 0 {
		return metrics.SampleEmpty, true, nil
	}
	slices.SortFunc(objects, func(a, b metav1.PartialObjectMetadata) int {
		return compareVersions(a.ResourceVersion, b.ResourceVersion)
	})
	newest := objects[len(objects)-1]
	if !reads.all {
		objects = objects[:1]
	}
	if err := findDecodingFailure(ctx, client, objects); err != nil {
		return metrics.SampleFailed, true, err
	}
	if _, err := client.Namespace(newest.Namespace).Get(ctx, newest.Name, metav1.GetOptions{}); err != nil {
		return metrics.SampleSkipped, true, err
	}
	if reads.history && mayHaveWritesBetween(ctx, client, newest.ResourceVersion, listVersion) {
		return metrics.SampleOutdated, true, nil
	}
	return metrics.SampleNewest, true, nil
}

// findDecodingFailure gets the objects, and ignores all errors but those of isDecodingFailure.
func findDecodingFailure(ctx context.Context, client metadata.Getter, objects []metav1.PartialObjectMetadata) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentReads)
	for _, object := range objects {
		group.Go(func() error {
			if _, err := client.Namespace(object.Namespace).Get(ctx, object.Name, metav1.GetOptions{}); isDecodingFailure(err) {
				return err
			}
			return nil
		})
	}
	return group.Wait()
}

// mayHaveWritesBetween replays the events after the resource version first and up to last. It returns
// false only if none of them created or updated an object.
func mayHaveWritesBetween(ctx context.Context, client metadata.Getter, first, last string) bool {
	history, err := client.Watch(ctx, metav1.ListOptions{ResourceVersion: first, TimeoutSeconds: new(historySeconds)})
	if err != nil {
		return true
	}
	defer history.Stop()
	for event := range history.ResultChan() {
		switch object, isObject := event.Object.(*metav1.PartialObjectMetadata); {
		case !isObject: // the API server no longer has the events
			return true
		case compareVersions(object.ResourceVersion, last) > 0:
			return false
		case event.Type != watch.Deleted:
			return true
		}
	}
	return false
}

// compareVersions orders two resource versions. It returns 0 if one is invalid.
func compareVersions(a, b string) int {
	order, _ := resourceversion.CompareResourceVersion(a, b)
	return order
}

// newMetadataClient returns a client for the preferred version of a resource's group.
func (s *Server) newMetadataClient(ctx context.Context, resource schema.GroupResource) (metadata.Getter, error) {
	client, err := metadata.NewForConfig(s.Config)
	if err != nil {
		return nil, err
	}
	if resource.Group == "" {
		return client.Resource(resource.WithVersion("v1")), nil
	}
	var group metav1.APIGroup
	if err := s.Discovery().RESTClient().Get().AbsPath("/apis", resource.Group).Do(ctx).Into(&group); err != nil {
		return nil, err
	}
	return client.Resource(resource.WithVersion(group.PreferredVersion.Version)), nil
}
