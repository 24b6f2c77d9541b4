package watch

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/store"
	"github.com/baokms/baokms/internal/provider/transit"
	"github.com/baokms/baokms/internal/testutil/logtest"
)

// fakeTransit implements Transit with responses and timing that tests control. The end-to-end tests
// cover the same scenarios with a real OpenBao server.
type fakeTransit struct {
	mu             sync.Mutex
	key            transit.Key
	accessor       string
	upsertDisabled bool
	readErr        error
	upsertErr      error
	staleKey       *transit.Key // if set, returned by ReadKey but not by ConfirmKey
	denied         bool
	deepErr        error
	hang           bool
	latency        time.Duration     // how long a metadata read takes
	onDeep         func(version int) // called before RoundTrip returns
	onUpsert       func()            // called before ReadUpsertDisabled returns
	probedAt       time.Time         // time of the last ReadUpsertDisabled call
	reads          int
	roundTrips     []int // versions that were round-tripped
}

func newFakeTransit() *fakeTransit {
	return &fakeTransit{upsertDisabled: true, key: transit.Key{
		Type: transit.KeyType, Latest: 1, CreatedAtUnix: map[int]int64{1: 1715803200},
		SupportsEncryption: true, SupportsDecryption: true,
	}}
}

// update modifies the fake while holding its lock.
func (b *fakeTransit) update(change func(*fakeTransit)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change(b)
}

func (b *fakeTransit) rotate() { b.rotateTimes(1) }

func (b *fakeTransit) rotateTimes(count int) {
	b.update(func(b *fakeTransit) {
		b.key.CreatedAtUnix = maps.Clone(b.key.CreatedAtUnix)
		for range count {
			b.key.Latest++
			b.key.CreatedAtUnix[b.key.Latest] = 1715803200 + int64(b.key.Latest)
		}
	})
}

func (b *fakeTransit) ReadKey(ctx context.Context) (transit.Key, error) {
	key, err := b.ConfirmKey(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.staleKey != nil && err == nil {
		key = *b.staleKey
	}
	return key, err
}

func (b *fakeTransit) ConfirmKey(ctx context.Context) (transit.Key, error) {
	b.mu.Lock()
	b.reads++
	hang, latency, key, err := b.hang, b.latency, b.key, b.readErr
	b.mu.Unlock()
	if hang {
		latency = time.Hour
	}
	if err := sleepContext(ctx, latency); err != nil {
		return transit.Key{}, err
	}
	return key, err
}

func sleepContext(ctx context.Context, d time.Duration) error {
	if d == 0 { // With the race detector, a zero timer in a synctest bubble crashes Go 1.26.
		return ctx.Err()
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

func (b *fakeTransit) MountAccessor(context.Context) (string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.accessor, nil
}

func (b *fakeTransit) Denied(context.Context) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.denied
}

func (b *fakeTransit) ReadUpsertDisabled(ctx context.Context) (bool, error) {
	b.mu.Lock()
	latency := b.latency
	b.mu.Unlock()
	if err := sleepContext(ctx, latency); err != nil {
		return false, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.probedAt = time.Now()
	if b.onUpsert != nil {
		b.onUpsert()
	}
	return b.upsertDisabled, b.upsertErr
}

func (b *fakeTransit) RoundTrip(_ context.Context, k *identity.Binding) error {
	b.mu.Lock()
	b.roundTrips = append(b.roundTrips, k.Version())
	hook, err := b.onDeep, b.deepErr
	b.mu.Unlock()
	if hook != nil {
		hook(k.Version())
	}
	return err
}

// lastProbeTime returns the time of the last metadata probe, which jitter makes unpredictable.
func (b *fakeTransit) lastProbeTime() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.probedAt
}

func (b *fakeTransit) requestCounts() (reads, roundTrips int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.reads, len(b.roundTrips)
}

const (
	probeInterval        = 30 * time.Second
	deepProbeInterval    = 5 * time.Minute
	maxStaleness         = 2 * time.Minute
	activationDelay      = 2 * time.Minute
	discoveryTimeout     = 2 * time.Second
	requiredObservations = 3
)

var testScope = identity.Scope{
	ProviderName: "provider", ClusterID: "cluster", OpenBaoInstanceID: "instance", TransitMountID: "mount", KeyLineageID: "lineage",
}

// node is a Watcher with its dependencies.
type node struct {
	t       *testing.T
	bao     *fakeTransit
	path    string
	current *status.Current
	watcher *Watcher
	store   *store.Store
	log     *logtest.Buffer
	probes  *probeCounter
	stop    func()
}

// probeCounter is an Observer that counts metadata probes by status.
type probeCounter struct {
	mu     sync.Mutex
	counts map[string]int
}

func (c *probeCounter) MetadataObserved(status string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts[status]++
}

func (c *probeCounter) count(reason status.Reason) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts[string(reason)]
}

// newNode creates a node that uses the state file at path, which may already exist.
func newNode(t *testing.T, b *fakeTransit, path string) *node {
	t.Helper()
	return newNodeWithCount(t, b, path, requiredObservations)
}

// newNodeWithCount is like newNode with a custom requireStableObservationCount.
func newNodeWithCount(t *testing.T, b *fakeTransit, path string, count int) *node {
	t.Helper()
	s, err := store.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	n := &node{t: t, bao: b, path: path, current: new(status.Current), store: s, log: new(logtest.Buffer)}
	n.probes = &probeCounter{counts: map[string]int{}}
	n.watcher = New(Options{
		Transit: b, Store: s, Current: n.current, Scope: testScope, Fingerprint: testScope.Fingerprint("m", "k"),
		Rules: registry.Rules{StableObservations: count, RejectRollback: true,
			ActivationSeconds: int64(activationDelay / time.Second)},
		ActivationDelay: activationDelay,
		ProbeInterval:   probeInterval, DeepProbeInterval: deepProbeInterval,
		MaxStaleness: maxStaleness, DiscoveryTimeout: discoveryTimeout,
		Clock:     func(context.Context) time.Time { return time.Time{} },
		ClusterID: func() string { return "" },
		Logger:    slog.New(slog.NewJSONHandler(n.log, nil)),
		Observer:  n.probes,
	})
	n.stop = func() { s.Close() }
	return n
}

// start starts the watcher and runs its probe loop until n.stop is called.
func (n *node) start() {
	n.t.Helper()
	if err := n.watcher.Start(n.t.Context(), time.Minute, time.Second, nil); err != nil {
		n.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(n.t.Context())
	n.watcher.MarkServing(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		n.watcher.Run(ctx)
	}()
	synctest.Wait()
	n.stop = func() {
		cancel()
		<-done
		n.store.Close()
	}
}

// withNode runs test with a newly started node in a synctest bubble.
func withNode(t *testing.T, test func(t *testing.T, n *node, b *fakeTransit)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := newFakeTransit()
		n := newNode(t, b, statePath(t))
		n.start()
		defer n.stop()
		test(t, n, b)
	})
}

// waitProbes advances the fake clock by count probe intervals.
func (n *node) waitProbes(count int) {
	for range count {
		time.Sleep(probeInterval)
		synctest.Wait()
	}
}

func (n *node) health() status.Health { return n.current.Load().Evaluate(time.Now()) }

func (n *node) wantHealthy(version int) {
	n.t.Helper()
	v := n.health()
	if !v.Healthy || v.Active.TransitVersion != version {
		n.t.Fatalf("healthy %v with reasons %q, want healthy with version %d\nlog:\n%s", v.Healthy, v.Reasons, version, n.log)
	}
}

func (n *node) wantReasons(want ...status.Reason) {
	n.t.Helper()
	if got := n.health().Reasons; !slices.Equal(got, want) {
		n.t.Fatalf("reasons %q, want %q\nlog:\n%s", got, want, n.log)
	}
}

// logRecords returns the log records with the given message.
func (n *node) logRecords(message string) (found []map[string]any) {
	for line := range strings.Lines(n.log.String()) {
		var m map[string]any
		if err := json.Unmarshal([]byte(line), &m); err != nil {
			n.t.Fatal(err)
		}
		if m["msg"] == message {
			found = append(found, m)
		}
	}
	return found
}

// countProbeWarnings returns the number of status.probe warnings with the given reason.
func (n *node) countProbeWarnings(reason status.Reason) (count int) {
	for _, record := range n.logRecords("status.probe") {
		if record["level"] == slog.LevelWarn.String() && record["reason"] == string(reason) {
			count++
		}
	}
	return count
}

func statePath(t *testing.T) string { return filepath.Join(t.TempDir(), "key-registry.json") }

func newFault(c fault.Cause) error { return fault.New(c, "test", "injected failure", "") }
