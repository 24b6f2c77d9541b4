package resilience

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
)

// callerCount is the number of concurrent clients.
const callerCount = 32

// method is a KMS operation.
type method string

const (
	encrypt method = "encrypt"
	decrypt method = "decrypt"
)

// callResult records a completed Encrypt or Decrypt call.
type callResult struct {
	method     method
	start, end time.Time
	deadline   time.Duration
	code       codes.Code
	message    string
}

func (c callResult) failed() bool { return c.code != codes.OK }

// loadGenerator runs callers that alternate between Encrypt and Decrypt, and a Status poller. An
// unexpected key_id or plaintext fails the test. Each caller keeps its last ciphertext so that it
// can still call Decrypt while Encrypt is failing.
type loadGenerator struct {
	t    *testing.T
	conn *grpc.ClientConn
	kms  kmsapi.KeyManagementServiceClient
	// deadlines are assigned to callers round-robin. pause is the delay between a caller's calls.
	deadlines []time.Duration
	pause     time.Duration
	keyID     string

	cancel  context.CancelFunc
	running sync.WaitGroup
	// lastFailure is the time of the last failed call in Unix nanoseconds. encrypts and decrypts
	// count the successful calls since then.
	lastFailure        atomic.Int64
	encrypts, decrypts atomic.Int64

	mu       sync.Mutex
	calls    []callResult
	statuses []statusCall
}

// statusCall records a completed Status call.
type statusCall struct {
	end     time.Time
	latency time.Duration
	err     error
	healthz string
}

// dial connects to the KMS socket like an API server, but with a reconnect backoff of at most
// 500ms.
func dial(t *testing.T, p *framework.Provider) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("unix://"+p.Files.Socket,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{
			// If unset, the connection timeout would equal the backoff delay.
			MinConnectTimeout: poll.Timeout,
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 2, MaxDelay: 500 * time.Millisecond},
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// startLoad starts the load on a healthy provider and returns when every caller has encrypted once.
func startLoad(t *testing.T, p *framework.Provider, deadlines []time.Duration, pause time.Duration) *loadGenerator {
	t.Helper()
	conn := dial(t, p)
	l := &loadGenerator{t: t, conn: conn, kms: kmsapi.NewKeyManagementServiceClient(conn), deadlines: deadlines, pause: pause}
	s, err := l.kms.Status(t.Context(), &kmsapi.StatusRequest{})
	if err != nil || s.Healthz != "ok" || s.KeyId == "" {
		t.Fatalf("initial Status() = %v, %v; want healthy with a key_id", s, err)
	}
	l.keyID = s.KeyId
	ctx, cancel := context.WithCancel(context.Background())
	l.cancel = cancel
	t.Cleanup(l.stop)
	var ready sync.WaitGroup
	ready.Add(callerCount)
	for i := range callerCount {
		c := &caller{load: l, id: i, deadline: deadlines[i%len(deadlines)]}
		l.running.Go(func() { c.run(ctx, &ready) })
	}
	l.running.Go(func() { l.pollStatus(ctx) })
	ready.Wait()
	return l
}

// stop stops the callers and waits for their in-flight calls. It is idempotent.
func (l *loadGenerator) stop() {
	l.cancel()
	l.running.Wait()
}

// caller is a simulated KMS client.
type caller struct {
	load      *loadGenerator
	id        int
	deadline  time.Duration
	calls     int
	plaintext []byte
	encrypted *kmsapi.EncryptResponse
}

// run sends calls until ctx is canceled. Cancellation does not interrupt an in-flight call.
func (c *caller) run(ctx context.Context, ready *sync.WaitGroup) {
	c.warmUp()
	ready.Done()
	ready.Wait() // The failed attempts of other callers can open the circuit breaker.
	if c.encrypted == nil {
		c.load.t.Errorf("caller %d: the initial Encrypt never succeeded", c.id)
		return
	}
	for ctx.Err() == nil {
		c.decrypt()
		c.pause(ctx)
		c.encrypt()
		c.pause(ctx)
	}
}

// warmUp obtains the first ciphertext. All callers start at once, and a busy machine may not open
// that many OpenBao connections within openbao.timeout, so failures are retried and not recorded.
func (c *caller) warmUp() {
	for deadline := time.Now().Add(poll.Timeout); c.encrypted == nil && time.Now().Before(deadline); {
		plaintext := newPlaintext()
		ctx, cancel := context.WithTimeout(context.Background(), c.deadline)
		response, err := c.load.kms.Encrypt(ctx, &kmsapi.EncryptRequest{Plaintext: plaintext, Uid: c.uid()})
		cancel()
		if err == nil {
			c.plaintext, c.encrypted = plaintext, response
		}
	}
}

func newPlaintext() []byte {
	plaintext := make([]byte, 32)
	_, _ = rand.Read(plaintext)
	return plaintext
}

// pause waits between two calls.
func (c *caller) pause(ctx context.Context) {
	timer := time.NewTimer(c.load.pause)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

func (c *caller) uid() string {
	c.calls++
	return fmt.Sprintf("caller-%d-call-%d", c.id, c.calls)
}

func (c *caller) encrypt() {
	plaintext := newPlaintext()
	var response *kmsapi.EncryptResponse
	c.recordCall(encrypt, func(ctx context.Context) (err error) {
		response, err = c.load.kms.Encrypt(ctx, &kmsapi.EncryptRequest{Plaintext: plaintext, Uid: c.uid()})
		return err
	})
	if response == nil {
		return
	}
	if response.KeyId != c.load.keyID || len(response.Ciphertext) == 0 {
		c.load.t.Errorf("Encrypt returned key_id %s and %d bytes, want the initial key_id and a ciphertext", response.KeyId, len(response.Ciphertext))
		return
	}
	c.plaintext, c.encrypted = plaintext, response
}

func (c *caller) decrypt() {
	var response *kmsapi.DecryptResponse
	c.recordCall(decrypt, func(ctx context.Context) (err error) {
		response, err = c.load.kms.Decrypt(ctx, &kmsapi.DecryptRequest{
			Ciphertext: c.encrypted.Ciphertext, KeyId: c.encrypted.KeyId, Annotations: c.encrypted.Annotations, Uid: c.uid(),
		})
		return err
	})
	if response != nil && !bytes.Equal(response.Plaintext, c.plaintext) {
		c.load.t.Errorf("caller %d: Decrypt returned the wrong plaintext", c.id)
	}
}

// recordCall makes one call with the caller's deadline and records the result.
func (c *caller) recordCall(m method, send func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), c.deadline)
	defer cancel()
	start := time.Now()
	err := send(ctx)
	result := callResult{
		method: m, start: start, end: time.Now(), deadline: c.deadline,
		code: status.Code(err), message: status.Convert(err).Message(),
	}
	l := c.load
	switch {
	case result.failed():
		l.lastFailure.Store(result.end.UnixNano())
		l.resetSuccessCounts()
	case m == encrypt:
		l.encrypts.Add(1)
	default:
		l.decrypts.Add(1)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, result)
}

// checkStable returns nil if 500ms have passed without a failure after since, and each method has
// succeeded callerCount times since the last failure or resetSuccessCounts.
func (l *loadGenerator) checkStable(since time.Time) error {
	if last := time.Unix(0, l.lastFailure.Load()); last.After(since) {
		since = last
	}
	if quiet := time.Since(since); quiet < 500*time.Millisecond {
		return fmt.Errorf("only %v have passed without a failure", quiet.Round(time.Millisecond))
	}
	if e, d := l.encrypts.Load(), l.decrypts.Load(); e < callerCount || d < callerCount {
		return fmt.Errorf("%d encrypts and %d decrypts have succeeded since the last failure", e, d)
	}
	return nil
}

func (l *loadGenerator) resetSuccessCounts() {
	l.encrypts.Store(0)
	l.decrypts.Store(0)
}

// results returns a copy of the completed calls.
func (l *loadGenerator) results() []callResult {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]callResult(nil), l.calls...)
}

// pollStatus calls Status ten times per second, far more often than an API server. A healthy
// response must have the initial key_id, and an unhealthy one must have none.
func (l *loadGenerator) pollStatus(ctx context.Context) {
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		start := time.Now()
		callCtx, cancel := context.WithTimeout(context.Background(), poll.Timeout)
		s, err := l.kms.Status(callCtx, &kmsapi.StatusRequest{})
		cancel()
		result := statusCall{end: time.Now(), latency: time.Since(start), err: err}
		if err == nil {
			result.healthz = s.Healthz
			if want := map[bool]string{true: l.keyID}[s.Healthz == "ok"]; s.KeyId != want {
				l.t.Errorf("Status returned healthz %q with key_id %q, want key_id %q", s.Healthz, s.KeyId, want)
			}
		}
		l.mu.Lock()
		l.statuses = append(l.statuses, result)
		l.mu.Unlock()
	}
}

// lastUnhealthy returns the time from since to the last failed or unhealthy Status call, or 0 if
// there was none.
func (l *loadGenerator) lastUnhealthy(since time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := len(l.statuses) - 1; i >= 0; i-- {
		if s := l.statuses[i]; s.err != nil || s.healthz != "ok" {
			return max(0, s.end.Sub(since))
		}
	}
	return 0
}
