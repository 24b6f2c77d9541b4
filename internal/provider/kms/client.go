package kms

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	grpcstatus "google.golang.org/grpc/status"
	kmsapi "k8s.io/kms/apis/v2"
)

// maxResponseHeaderBytes limits response headers, which KMS v2 does not use. gRPC limits response
// messages to 4 MiB by default.
const maxResponseHeaderBytes = 64 << 10

// Client calls a KMS v2 socket the way kube-apiserver does, for the CLI commands. It is safe for
// concurrent use and never retries.
//
// A call returns an *UnreachableError if it cannot connect. Any other error is a gRPC status from
// the provider or the transport. Errors contain neither the socket path nor request data.
type Client struct {
	conn   *grpc.ClientConn
	kms    kmsapi.KeyManagementServiceClient
	socket *socketDialer
}

// NewClient returns a client for the socket at the absolute path. It connects on first use. The
// caller must close it.
func NewClient(path string) (*Client, error) {
	// This also rejects abstract socket names.
	if !filepath.IsAbs(path) {
		return nil, errors.New("KMS socket: the path is not absolute; correct server.socketPath")
	}
	s := &socketDialer{path: path}
	// Pass the path through the dialer, because gRPC parses the target as a URL and would misread
	// %, ? and #.
	conn, err := grpc.NewClient("passthrough:///kms", grpc.WithContextDialer(s.dial), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy(), grpc.WithDisableServiceConfig(), grpc.WithDisableRetry(), grpc.WithAuthority("localhost"),
		grpc.WithMaxHeaderListSize(maxResponseHeaderBytes), grpc.WithUserAgent(userAgentPrefix+"-client"))
	if err != nil {
		return nil, errors.New("KMS socket: cannot create the gRPC client; report this as a bug")
	}
	return &Client{conn, kmsapi.NewKeyManagementServiceClient(conn), s}, nil
}

// Status returns the provider's health and active key_id.
func (c *Client) Status(ctx context.Context) (*kmsapi.StatusResponse, error) {
	response, err := c.kms.Status(ctx, &kmsapi.StatusRequest{})
	return response, c.classifyError(err)
}

// Encrypt encrypts plaintext. uid identifies the request for debug correlation.
func (c *Client) Encrypt(ctx context.Context, uid string, plaintext []byte) (*kmsapi.EncryptResponse, error) {
	response, err := c.kms.Encrypt(ctx, &kmsapi.EncryptRequest{Uid: uid, Plaintext: plaintext})
	return response, c.classifyError(err)
}

// Decrypt decrypts the ciphertext in a previous Encrypt response.
func (c *Client) Decrypt(ctx context.Context, uid string, e *kmsapi.EncryptResponse) (*kmsapi.DecryptResponse, error) {
	response, err := c.kms.Decrypt(ctx, &kmsapi.DecryptRequest{Uid: uid, Ciphertext: e.Ciphertext, KeyId: e.KeyId, Annotations: e.Annotations})
	return response, c.classifyError(err)
}

// Close closes the connection.
func (c *Client) Close() error { return c.conn.Close() }

// classifyError distinguishes a dial failure from an Unavailable response. gRPC reports the same
// code for both.
func (c *Client) classifyError(err error) error {
	if grpcstatus.Code(err) != codes.Unavailable {
		return err
	}
	if failed := c.socket.lastErr.Load(); failed != nil {
		return &UnreachableError{Err: *failed}
	}
	return err
}

// UnreachableError reports a failure to connect to the socket. Err is the system error. It matches
// fs.ErrNotExist if the socket is missing, syscall.ECONNREFUSED if no process is listening, and
// fs.ErrPermission if access is denied.
type UnreachableError struct{ Err error }

func (e *UnreachableError) Error() string {
	return "KMS socket is unreachable: " + e.Err.Error()
}

// Unwrap returns the system's error.
func (e *UnreachableError) Unwrap() error { return e.Err }

// socketDialer dials a Unix socket and records the last result.
type socketDialer struct {
	path string
	// lastErr is the error from the last dial, or nil if it succeeded.
	lastErr atomic.Pointer[error]
}

func (s *socketDialer) dial(ctx context.Context, _ string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", s.path)
	if err != nil {
		err = withoutAddress(err)
		s.lastErr.Store(&err)
		return nil, err
	}
	s.lastErr.Store(nil)
	return redactingConn{conn}, nil
}

// redactingConn removes the socket path from I/O errors, which gRPC copies into status messages.
type redactingConn struct{ net.Conn }

func (c redactingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	return n, withoutAddress(err)
}

func (c redactingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	return n, withoutAddress(err)
}

// withoutAddress unwraps a *net.OpError to remove the address from its message.
func withoutAddress(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Err != nil {
		return op.Err
	}
	return err
}
