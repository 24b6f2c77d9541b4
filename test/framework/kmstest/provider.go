package kmstest

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
)

// NewClient returns a KMS v2 client for the provider's socket. It is closed when the test ends.
func NewClient(t *testing.T, p *framework.Provider) kmsapi.KeyManagementServiceClient {
	t.Helper()
	conn, err := grpc.NewClient("unix://"+p.Files.Socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return kmsapi.NewKeyManagementServiceClient(conn)
}

// PollStatus calls Status periodically until the test ends, so that a provider without an API server
// does not report that it is unused.
func PollStatus(t *testing.T, p *framework.Provider) {
	t.Helper()
	client, ctx := NewClient(t, p), t.Context()
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		for ctx.Err() == nil {
			_, _ = client.Status(ctx, &kmsapi.StatusRequest{}) // fails while the provider is stopped
			select {
			case <-ctx.Done():
			case <-time.After(10 * time.Second):
			}
		}
	})
}

// EncryptSeed encrypts "a seed" with the provider's active key and returns the matching Decrypt
// request.
func EncryptSeed(t *testing.T, p *framework.Provider) *kmsapi.DecryptRequest {
	t.Helper()
	encrypted, err := NewClient(t, p).Encrypt(t.Context(), &kmsapi.EncryptRequest{Plaintext: []byte("a seed")})
	if err != nil {
		t.Fatal(err)
	}
	return &kmsapi.DecryptRequest{Ciphertext: encrypted.Ciphertext, KeyId: encrypted.KeyId, Annotations: encrypted.Annotations}
}

// AssertDecrypt verifies that the provider responds to r with the gRPC status code want.
func AssertDecrypt(t *testing.T, p *framework.Provider, r *kmsapi.DecryptRequest, want codes.Code) {
	t.Helper()
	if _, err := NewClient(t, p).Decrypt(t.Context(), r); status.Code(err) != want {
		t.Errorf("Decrypt() error = %v, want code %v", err, want)
	}
}

// WaitForReady waits until the provider's readiness endpoint succeeds.
func WaitForReady(t *testing.T, p *framework.Provider) {
	t.Helper()
	poll.UntilSuccess(t, "the provider to become ready", func() error { return p.Ready(t.Context()) })
}

// WaitForHealthz waits until the provider reports reason as its healthz value, and returns that
// readiness response.
func WaitForHealthz(t *testing.T, p *framework.Provider, reason string) framework.Readiness {
	t.Helper()
	var last framework.Readiness
	poll.UntilSuccess(t, "the provider to report "+reason, func() error {
		r, err := p.Readiness(t.Context())
		if err == nil && r.Healthz != reason {
			err = fmt.Errorf("healthz %q, reasons %q", r.Healthz, r.Reasons)
		}
		last = r
		return err
	})
	return last
}

// WaitForActiveVersion waits until the provider has persisted key version v as active, serves
// requests with it, and is ready.
func WaitForActiveVersion(t *testing.T, p *framework.Provider, v int) {
	t.Helper()
	poll.UntilSuccess(t, fmt.Sprintf("version %d to become active", v), func() error {
		if got := ReadRegistry(t, p).Active().Version; got != v {
			return fmt.Errorf("version %d is active", got)
		}
		return nil
	})
	// The provider persists a version before it publishes it to request handlers.
	poll.UntilSuccess(t, fmt.Sprintf("version %d to be published", v), func() error {
		return CheckMetric(t, p, fmt.Sprintf("openbao_kms_key_version %d", v))
	})
	WaitForReady(t, p)
}

// CheckMetric returns an error unless the provider's metrics contain line, a sample in Prometheus
// text format.
func CheckMetric(t *testing.T, p *framework.Provider, line string) error {
	t.Helper()
	text, err := p.Metrics(t.Context())
	if err == nil && !strings.Contains(text, line+"\n") {
		err = fmt.Errorf("metrics do not contain %q", line)
	}
	return err
}
