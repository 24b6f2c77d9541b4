package reporter

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/client-go/rest"
	clienttesting "k8s.io/client-go/testing"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/testutil/logtest"
)

// The test node, and the provider name used in api/report/testdata.
const (
	node         = "cp-1"
	providerName = "openbao-kms-workload-a"
)

// fixture runs a reporter in a synctest bubble, against a fake API server that counts requests and
// can inject faults. The fake provider runs outside the bubble.
type fixture struct {
	t        *testing.T
	provider *fakeProvider
	client   client.WithWatch
	log      *logtest.Buffer

	mu sync.Mutex
	// calls counts API requests by verb.
	calls map[string]int
	// before can fail a request before it is handled. after can fail it once it has taken effect.
	before, after func(verb string) error
	// Requests with blockedVerb block until they are canceled.
	blockedVerb string
	// userInfo is returned by SelfSubjectReview.
	userInfo authenticationv1.UserInfo
	// metrics points to the node's API server, outside the bubble. Nil disables scraping.
	metrics  *rest.Config
	reporter *Reporter
	shutdown func()
}

// runScenario runs scenario with a new fixture in synthetic time.
func runScenario(t *testing.T, scenario func(t *testing.T, f *fixture)) {
	t.Helper()
	p := newFakeProvider(t, healthyReport(t))
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, provider: p, log: &logtest.Buffer{}, calls: map[string]int{}}
		scheme := runtime.NewScheme()
		if err := errors.Join(v1alpha1.AddToScheme(scheme), authenticationv1.AddToScheme(scheme)); err != nil {
			t.Fatal(err)
		}
		// Use a tracker without managed fields, which support uint64 in CRDs but not in Go types.
		tracker := clienttesting.NewObjectTracker(scheme, serializer.NewCodecFactory(scheme).UniversalDecoder())
		base := fake.NewClientBuilder().WithScheme(scheme).WithObjectTracker(tracker).
			WithStatusSubresource(&v1alpha1.KMSNodeReport{}).
			WithIndex(&v1alpha1.KMSNodeReport{}, nodeField, func(o client.Object) []string {
				return []string{o.(*v1alpha1.KMSNodeReport).Spec.NodeName}
			}).Build()
		f.client = interceptor.NewClient(base, interceptor.Funcs{
			Get: func(ctx context.Context, c client.WithWatch, key client.ObjectKey, obj client.Object, opts ...client.GetOption) error {
				return f.interceptRequest(ctx, "get", func() error { return c.Get(ctx, key, obj, opts...) })
			},
			Create: func(ctx context.Context, c client.WithWatch, obj client.Object, opts ...client.CreateOption) error {
				if self, ok := obj.(*authenticationv1.SelfSubjectReview); ok {
					return f.interceptRequest(ctx, "review", func() error {
						self.Status.UserInfo = f.userInfo
						return nil
					})
				}
				return f.interceptRequest(ctx, "create", func() error {
					if obj.GetUID() == "" {
						obj.SetUID(uuid.NewUUID())
					}
					return c.Create(ctx, obj, opts...)
				})
			},
			SubResourceApply: func(ctx context.Context, _ client.Client, _ string,
				obj runtime.ApplyConfiguration, _ ...client.SubResourceApplyOption) error {
				return f.interceptRequest(ctx, "apply", func() error { return fakeApplyStatus(ctx, base, obj) })
			},
			List: func(ctx context.Context, c client.WithWatch, l client.ObjectList, opts ...client.ListOption) error {
				return f.interceptRequest(ctx, "list", func() error { return c.List(ctx, l, opts...) })
			},
		})
		scenario(t, f)
		f.stop()
	})
}

// fakeApplyStatus simulates server-side apply for a status with one owner. The tests in
// test/integration/manager use a real API server.
func fakeApplyStatus(ctx context.Context, c client.Client, obj runtime.ApplyConfiguration) error {
	doc, err := json.Marshal(obj)
	if err != nil {
		return err
	}
	sent, stored := &v1alpha1.KMSNodeReport{}, &v1alpha1.KMSNodeReport{}
	if err := json.Unmarshal(doc, sent); err != nil {
		return err
	}
	resource := v1alpha1.GroupVersion.WithResource("kmsnodereports").GroupResource()
	if err := c.Get(ctx, client.ObjectKeyFromObject(sent), stored); err != nil {
		return err
	}
	if sent.ResourceVersion != stored.ResourceVersion || sent.UID != stored.UID || sent.ResourceVersion == "" {
		return apierrors.NewConflict(resource, sent.Name, errors.New("the object has been modified"))
	}
	stored.Status = sent.Status
	if err := c.Status().Update(ctx, stored); err != nil {
		return err
	}
	stored.SetGroupVersionKind(v1alpha1.GroupVersion.WithKind("KMSNodeReport"))
	if doc, err = json.Marshal(stored); err != nil {
		return err
	}
	return json.Unmarshal(doc, obj)
}

func (f *fixture) interceptRequest(ctx context.Context, verb string, handle func() error) error {
	f.mu.Lock()
	f.calls[verb]++
	before, after, hanging := f.before, f.after, f.blockedVerb
	f.mu.Unlock()
	if verb == hanging {
		<-ctx.Done()
		return ctx.Err()
	}
	if before != nil {
		if err := before(verb); err != nil {
			return err
		}
	}
	err := handle()
	if after != nil && err == nil {
		err = after(verb)
	}
	return err
}

// setHooks sets the hooks that run before and after each API request.
func (f *fixture) setHooks(before, after func(verb string) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.before, f.after = before, after
}

// blockVerb makes all requests with the given verb hang.
func (f *fixture) blockVerb(verb string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.blockedVerb = verb
}

// takeCount returns and resets the request count for verb.
func (f *fixture) takeCount(verb string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := f.calls[verb]
	f.calls[verb] = 0
	return n
}

// start starts a reporter and waits until it is idle.
func (f *fixture) start() {
	f.t.Helper()
	r, err := New(Options{Node: node, Socket: f.provider.path, Client: f.client, APIServer: f.metrics,
		Interval: DefaultInterval, Heartbeat: DefaultHeartbeat,
		Logger: slog.New(slog.NewTextHandler(f.log, &slog.HandlerOptions{Level: slog.LevelDebug}))})
	if err != nil {
		f.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- r.Start(ctx) }()
	f.reporter = r
	f.shutdown = func() {
		cancel()
		select {
		case err := <-done:
			if err != nil {
				f.t.Errorf("Start() = %v, want nil", err)
			}
		case <-time.After(time.Minute):
			f.t.Error("Start did not return after cancellation")
		}
	}
	f.advanceTime(time.Second)
}

func (f *fixture) stop() {
	if f.shutdown != nil {
		f.shutdown()
		f.shutdown = nil
	}
}

// advanceTime advances synthetic time and waits until the reporter is idle.
func (f *fixture) advanceTime(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// getReport returns the stored KMSNodeReport, or nil if it does not exist.
func (f *fixture) getReport() *v1alpha1.KMSNodeReport { return f.getReportFor(providerName) }

func (f *fixture) getReportFor(provider string) *v1alpha1.KMSNodeReport {
	f.t.Helper()
	o, err := reportClient{f.client, node}.get(context.Background(), provider)
	if err != nil {
		f.t.Fatal(err)
	}
	return o
}

// requireCondition checks the ProviderReachable condition and returns the report.
func (f *fixture) requireCondition(status metav1.ConditionStatus, reason string) *v1alpha1.KMSNodeReport {
	f.t.Helper()
	o := f.getReport()
	if o == nil || len(o.Status.Conditions) != 2 {
		f.t.Fatalf("report = %+v, want ProviderReachable and APIServerEncrypting; log:\n%s", o, f.log)
	}
	if c := o.Status.Conditions[0]; c.Type != v1alpha1.ConditionProviderReachable || c.Status != status || c.Reason != reason {
		f.t.Fatalf("condition %+v, want %s %s\n%s", c, status, reason, f.log)
	}
	return o
}

func (f *fixture) assertLogCount(substring string, want int) {
	f.t.Helper()
	if n := strings.Count(f.log.String(), substring); n != want {
		f.t.Errorf("the log contains %q %d times, want %d:\n%s", substring, n, want, f.log)
	}
}
