package kms

import (
	"context"
	"log/slog"
	"time"

	"google.golang.org/grpc/codes"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/status"
)

// Transit encrypts and decrypts with a binding's key version and associated data. A returned
// ciphertext must have that version and fit the KMS v2 size limit. Errors carry a fault.Cause.
// Implementations must not retain argument or result slices.
type Transit interface {
	Encrypt(ctx context.Context, b *identity.Binding, plaintext []byte) (ciphertext []byte, err error)
	Decrypt(ctx context.Context, b *identity.Binding, ciphertext []byte) (plaintext []byte, err error)
}

// Discoverer looks up a key_id that is not in the registry. See docs/design/registry.md.
type Discoverer interface {
	// Discover returns nil if the published registry may now contain keyID, and fault.KeyIDUnknown
	// if the key does not exist. Any other error except a context error is treated as
	// fault.DiscoveryFailed. annotations are unvalidated request data.
	Discover(ctx context.Context, keyID string, annotations map[string][]byte) error
}

// Observer records request metrics. Its methods are called concurrently on the request path and
// must not block. method is "Status", "Encrypt" or "Decrypt".
type Observer interface {
	// RequestStarted is always followed by RequestDone, whose class is empty on success.
	RequestStarted(method string)
	RequestDone(method string, code codes.Code, class fault.Class, duration time.Duration)
	// RequestRejected is called instead of the other methods for a request over the concurrency
	// limit.
	RequestRejected(method string)
}

// ConcurrencyLimits holds the maximum number of concurrent requests per method, from 1 to 1024.
// Additional requests fail immediately with ResourceExhausted.
type ConcurrencyLimits struct{ Status, Encrypt, Decrypt int }

// Options holds the dependencies and settings of a Service. All fields are required.
type Options struct {
	Current    *status.Current
	Transit    Transit
	Discoverer Discoverer
	Observer   Observer
	// Log receives one kms.request event per request.
	Log *slog.Logger
	// Correlate starts debug correlation for an Encrypt or Decrypt request. uid is untrusted. The
	// returned context is passed to Transit. The returned function provides log attributes and is
	// called after the request, only if the request is logged. If correlation is disabled,
	// Correlate returns ctx and nil. See docs/operate.md.
	Correlate func(ctx context.Context, uid string) (context.Context, func() []slog.Attr)
	Limits    ConcurrencyLimits
	// PluginVersion is the binary's version, which is recorded in ciphertext annotations.
	PluginVersion string
}

// Service implements KMS v2 and is safe for concurrent use. Its methods enforce limits, record
// metrics and logs, and recover from panics without interceptors. Use NewServer to also handle
// oversized and undecodable messages.
type Service struct {
	kmsapi.UnimplementedKeyManagementServiceServer

	opts Options

	statusMethod, encryptMethod, decryptMethod method
}

// New returns a Service with the given options.
func New(o Options) *Service {
	return &Service{
		opts:          o,
		statusMethod:  method{name: "Status", limit: int64(o.Limits.Status)},
		encryptMethod: method{name: "Encrypt", limit: int64(o.Limits.Encrypt)},
		decryptMethod: method{name: "Decrypt", limit: int64(o.Limits.Decrypt)},
	}
}

// Status reports the provider's health from the cached status view. It never calls OpenBao.
func (s *Service) Status(ctx context.Context, req *kmsapi.StatusRequest) (*kmsapi.StatusResponse, error) {
	return serveRequest(s, ctx, &s.statusMethod, req, s.handleStatus)
}

// Encrypt encrypts with the active key snapshot. It zeroes req.Plaintext before returning.
func (s *Service) Encrypt(ctx context.Context, req *kmsapi.EncryptRequest) (*kmsapi.EncryptResponse, error) {
	// The handler owns this slice, because the decoder copied it out of gRPC's buffer.
	defer clear(req.Plaintext)
	return serveRequest(s, ctx, &s.encryptMethod, req, s.handleEncrypt)
}

// Decrypt decrypts with the key snapshot that the request's key_id identifies.
func (s *Service) Decrypt(ctx context.Context, req *kmsapi.DecryptRequest) (*kmsapi.DecryptResponse, error) {
	return serveRequest(s, ctx, &s.decryptMethod, req, s.handleDecrypt)
}
