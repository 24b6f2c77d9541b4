package kms

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/kms/kmstest"
	"github.com/baokms/baokms/internal/testutil/poll"
)

// transitFailures lists the causes that the Transit client can return.
var transitFailures = []fault.Cause{
	fault.CiphertextRejected, fault.VersionBlocked, fault.RequestRejected, fault.KeyMissing, fault.PolicyDenied, fault.Unauthenticated,
	fault.LoginRejected, fault.RecoveryDelayed, fault.RateLimited, fault.Sealed, fault.Unavailable, fault.TLSFailed,
	fault.DNSFailed, fault.ConnectionFailed, fault.TimedOut, fault.BreakerOpen, fault.ResponseOverLimit,
	fault.ResponseInvalid, fault.DenialDelayed, fault.RetryRejected,
}

func TestTransitFailuresFollowErrorPolicy(t *testing.T) {
	f := startFixture(t)
	for _, cause := range transitFailures {
		failure := fmt.Errorf("post https://bao/v1/canary-mount/encrypt/canary-key: %w", &fault.Error{
			Cause: cause, Op: "call Transit", HTTPStatus: 400,
			Err: &url.Error{Op: "Post", URL: "https://bao/v1/canary-mount/encrypt/canary-key", Err: errors.New("canary-text")},
		})
		f.transit.encrypt = func(context.Context, *identity.Binding, []byte) ([]byte, error) { return nil, failure }
		f.transit.decrypt = func(context.Context, *identity.Binding, []byte) ([]byte, error) { return nil, failure }
		_, err := f.encrypt()
		f.assertError(t, err, "Encrypt", cause)
		_, err = f.client.Decrypt(context.Background(), f.decryptRequest(t, kmstest.Active))
		f.assertError(t, err, "Decrypt", cause)
	}
	if strings.Contains(f.log.String(), "canary") {
		t.Errorf("log leaks a canary:\n%s", f.log)
	}
}

func TestUnclassifiedErrorTextIsNotExposed(t *testing.T) {
	f := startFixture(t)
	f.transit.encrypt = func(context.Context, *identity.Binding, []byte) ([]byte, error) {
		return nil, errors.New("canary-text")
	}
	_, err := f.encrypt()
	f.assertError(t, err, "Encrypt", fault.Unknown)
	if strings.Contains(f.log.String(), "canary") {
		t.Errorf("log leaks a canary:\n%s", f.log)
	}
}

// blockEncrypt makes Transit block until its context is done. The returned channel receives a value
// for each call.
func blockEncrypt(f *fixture, response func(ctx context.Context) error) (reached chan struct{}) {
	reached = make(chan struct{}, 100)
	f.transit.encrypt = func(ctx context.Context, _ *identity.Binding, _ []byte) ([]byte, error) {
		reached <- struct{}{}
		<-ctx.Done()
		return nil, response(ctx)
	}
	return reached
}

// The caller's cancellation or deadline determines the result, regardless of Transit's error.
func TestContextErrorTakesPrecedence(t *testing.T) {
	responses := map[string]func(context.Context) error{
		"the context error":   func(ctx context.Context) error { return ctx.Err() },
		"a connection error":  func(context.Context) error { return fault.New(fault.ConnectionFailed, "encrypt", "", "") },
		"an unknown error":    func(context.Context) error { return errors.New("broken pipe") },
		"a wrapped ctx error": func(ctx context.Context) error { return fault.Wrap(fault.Unavailable, "encrypt", ctx.Err()) },
	}
	for name, response := range responses {
		t.Run("canceled, Transit returns "+name, func(t *testing.T) {
			f := startFixture(t)
			reached := blockEncrypt(f, response)
			ctx, cancel := context.WithCancel(context.Background())
			go func() { <-reached; cancel() }()
			_, err := f.client.Encrypt(ctx, &kmsapi.EncryptRequest{Plaintext: []byte("seed")})
			if grpcstatus.Code(err) != codes.Canceled {
				t.Errorf("Encrypt = %v, want Canceled", err)
			}
			want := completedRequest{"Encrypt", codes.Canceled, fault.ClassCanceled}
			poll.Until(t, "the server to record the cancellation", func() bool { return f.observer.lastCompleted() == want })
		})
		t.Run("deadline, Transit returns "+name, func(t *testing.T) {
			f := startFixture(t)
			reached := blockEncrypt(f, response)
			// On a busy machine, the deadline can expire before the request is sent. Double the
			// timeout until a request reaches Transit.
			for timeout := 50 * time.Millisecond; len(reached) == 0; timeout *= 2 {
				ctx, cancel := context.WithTimeout(context.Background(), timeout)
				_, err := f.client.Encrypt(ctx, &kmsapi.EncryptRequest{Plaintext: []byte("seed")})
				cancel()
				if grpcstatus.Code(err) != codes.DeadlineExceeded {
					t.Fatalf("Encrypt = %v, want DeadlineExceeded", err)
				}
			}
			// The server's deadline timer races with the client's stream reset. Either result is
			// valid, but an OpenBao error is not.
			poll.Until(t, "the server to record a timeout or cancellation", func() bool {
				got := f.observer.lastCompleted()
				return got == completedRequest{"Encrypt", codes.DeadlineExceeded, fault.ClassTimeout} ||
					got == completedRequest{"Encrypt", codes.Canceled, fault.ClassCanceled}
			})
		})
	}
}

func TestContextErrorsKeepTheirCode(t *testing.T) {
	f := startFixture(t)
	expired, cancel := context.WithDeadline(context.Background(), time.Unix(1, 0))
	defer cancel()
	canceled, cancel2 := context.WithCancel(context.Background())
	cancel2()
	for _, c := range []struct {
		ctx   context.Context
		cause fault.Cause
	}{{expired, fault.DeadlineExceeded}, {canceled, fault.Canceled}} {
		// The context error also takes precedence over a validation error.
		_, err := f.service.Encrypt(c.ctx, &kmsapi.EncryptRequest{})
		f.assertError(t, err, "Encrypt", c.cause)
		f.discoverer.discover = func(ctx context.Context, _ string) error { return ctx.Err() }
		req, _ := unknownKeyRequest(t, f)
		req.KeyId = unknownKeyID
		_, err = f.service.Decrypt(c.ctx, req)
		f.assertError(t, err, "Decrypt", c.cause)
	}
}

// unknownKeyID is well formed but is not in any registry.
var unknownKeyID = "obk2." + identity.Hash("unknown")

func TestPanicsAreRecovered(t *testing.T) {
	f := startFixture(t)
	f.transit.encrypt = func(context.Context, *identity.Binding, []byte) ([]byte, error) { panic("canary-value") }
	f.transit.decrypt = func(context.Context, *identity.Binding, []byte) ([]byte, error) {
		var none []string
		return []byte(none[len("canary-value")]), nil
	}
	_, err := f.encrypt()
	f.assertError(t, err, "Encrypt", fault.Panicked)
	_, err = f.client.Decrypt(context.Background(), f.decryptRequest(t, kmstest.Active))
	f.assertError(t, err, "Decrypt", fault.Panicked)

	log := f.log.String()
	if strings.Contains(log, "canary") {
		t.Errorf("log leaks the panic value:\n%s", log)
	}
	if !strings.Contains(log, `"level":"error"`) || strings.Count(log, "request_test.go:") != 2 {
		t.Errorf("log does not contain both panic locations at error level:\n%s", log)
	}
	if f.observer.inFlightCount("Encrypt") != 0 || f.observer.inFlightCount("Decrypt") != 0 {
		t.Error("a request is still counted as in flight after its panic")
	}
	if got := f.transit.lastPlaintext(); string(got) != "\x00\x00\x00\x00" {
		t.Errorf("the plaintext is %q after the panic, want zeroes", got)
	}
	f.transit.encrypt = nil
	if _, err := f.encrypt(); err != nil {
		t.Errorf("Encrypt after the panic: %v", err)
	}
}

// Requests over a method's limit are rejected immediately, and other methods are unaffected.
func TestConcurrencyLimits(t *testing.T) {
	const limit = 5
	f := startFixture(t, func(o *Options) { o.Limits = ConcurrencyLimits{Status: 1, Encrypt: limit, Decrypt: 2} })
	arrived, release := make(chan struct{}, 100), make(chan struct{})
	f.transit.encrypt = func(_ context.Context, b *identity.Binding, plaintext []byte) ([]byte, error) {
		arrived <- struct{}{}
		<-release
		return fakeCiphertext(b.Version(), plaintext), nil
	}
	results := make(chan error, limit)
	for range limit {
		go func() { _, err := f.encrypt(); results <- err }()
	}
	for range limit {
		<-arrived
	}
	for range 3 {
		_, err := f.encrypt()
		s, _ := grpcstatus.FromError(err)
		if s.Code() != codes.ResourceExhausted || s.Message() != fault.ConcurrencyLimited.Public() {
			t.Errorf("request over the limit = %v, want ResourceExhausted", err)
		}
	}
	if got := f.observer.inFlightCount("Encrypt"); got != limit {
		t.Errorf("%d requests in flight, want %d", got, limit)
	}
	if got := f.observer.rejected["Encrypt"]; got != 3 {
		t.Errorf("%d rejections counted, want 3", got)
	}
	if _, err := f.client.Status(context.Background(), &kmsapi.StatusRequest{}); err != nil {
		t.Errorf("Status while Encrypt is at its limit: %v", err)
	}
	if _, err := f.client.Decrypt(context.Background(), f.decryptRequest(t, kmstest.Active)); err != nil {
		t.Errorf("Decrypt while Encrypt is at its limit: %v", err)
	}
	close(release)
	for range limit {
		if err := <-results; err != nil {
			t.Errorf("blocked request: %v", err)
		}
	}
	if _, err := f.encrypt(); err != nil {
		t.Errorf("Encrypt after the slots were released: %v", err)
	}
	if log := f.log.String(); strings.Count(log, `"error_class":"concurrency_limit"`) != 3 {
		t.Errorf("log does not contain exactly three rejections:\n%s", log)
	}
}

func TestRequestLog(t *testing.T) {
	f := startFixture(t)
	if _, err := f.encrypt(); err != nil {
		t.Fatal(err)
	}
	req := f.decryptRequest(t, kmstest.Retired)
	req.Annotations["aad-version.kms.openbao.org"] = []byte("v9")
	_, err := f.client.Decrypt(context.Background(), req)
	f.assertError(t, err, "Decrypt", fault.AnnotationsInvalid)

	lines := strings.Split(strings.TrimSpace(f.log.String()), "\n")
	if len(lines) != 2 {
		t.Fatalf("the log has %d lines, want 2:\n%s", len(lines), f.log)
	}
	active, retired := kmstest.Binding(t, f.registry, kmstest.Active), kmstest.Binding(t, f.registry, kmstest.Retired)
	for i, wants := range [][]string{
		{`"level":"debug"`, `"message":"kms.request"`, `"operation":"Encrypt"`, `"status":"OK"`, `"duration_ms":`,
			`"key_id_hash":"` + active.KeyIDHash() + `"`, `"transit_key_version":3`},
		{`"level":"warn"`, `"message":"kms.request"`, `"operation":"Decrypt"`, `"status":"InvalidArgument"`, `"duration_ms":`,
			`"key_id_hash":"` + retired.KeyIDHash() + `"`, `"transit_key_version":2`, `"error_class":"annotation_invalid"`,
			retired.CheckAnnotations(req.Annotations).Error(), "aad-version.kms.openbao.org"},
	} {
		for _, want := range wants {
			if !strings.Contains(lines[i], want) {
				t.Errorf("line %d has no %s:\n%s", i+1, want, lines[i])
			}
		}
		if strings.Contains(lines[i], "[redacted]") {
			t.Errorf("request log has a redacted attribute:\n%s", lines[i])
		}
	}
	if strings.Contains(f.log.String(), active.KeyID()) || strings.Contains(f.log.String(), retired.KeyID()) {
		t.Errorf("log leaks a key_id:\n%s", f.log)
	}
}

func TestIdleStreamsDoNotUseConcurrencySlots(t *testing.T) {
	f := startFixture(t, func(o *Options) { o.Limits = ConcurrencyLimits{Status: 1, Encrypt: 1, Decrypt: 1} })
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for range 20 {
		// Headers only: the request itself is never sent.
		if _, err := f.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, "/v2.KeyManagementService/Encrypt"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := f.encrypt(); err != nil {
		t.Errorf("Encrypt with idle streams open: %v", err)
	}
}
