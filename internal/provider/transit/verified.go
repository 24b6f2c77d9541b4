package transit

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
)

// VerifyOptions configures a VerifiedClient. All fields are optional.
type VerifyOptions struct {
	// Pin is the configuration's pin. All key metadata must agree with its version. Its accessor
	// applies until a canary can prove the key.
	Pin identity.Pin
	// Logger receives the openbao.quarantine event.
	Logger *slog.Logger
}

// VerifiedClient is a Client that accepts ciphertext and key metadata only from servers that have
// proved that they hold the provider's key. See "Key verification" in docs/design/openbao.md. It is
// safe for concurrent use.
type VerifiedClient struct {
	*Client
	opts        VerifyOptions
	onRoundTrip func(Canary)

	// canary is never nil. Replacing it invalidates all proofs.
	canary atomic.Pointer[Canary]
	// lastKey is the last verified metadata, or nil.
	lastKey atomic.Pointer[Key]
	// election is nil if the addresses have not been compared.
	election atomic.Pointer[election]
	// rechecking is true while quarantined addresses are being verified in the background.
	rechecking atomic.Bool

	mu     sync.Mutex
	proofs map[openbao.Server]proof
	// provenToken is the token of the most recent proof.
	provenToken openbao.Secret
	// clusterIDs is the last result of readClusterIDs.
	clusterIDs map[openbao.Server]string
}

// NewVerified wraps c and makes the logins of its connection prefer verified servers. It must be
// called before the first request.
func NewVerified(c *Client, o VerifyOptions) *VerifiedClient {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	v := &VerifiedClient{Client: c, opts: o, proofs: map[openbao.Server]proof{}}
	v.SetCanary(Canary{})
	c.conn.CheckLogins(v.verifyIdentity)
	return v
}

// SetCanary replaces the canary with one from saved state.
func (v *VerifiedClient) SetCanary(c Canary) { v.canary.Store(&c) }

// OnRoundTrip registers a function that receives the canary after each successful round trip. It
// must be called before the first request.
func (v *VerifiedClient) OnRoundTrip(f func(Canary)) { v.onRoundTrip = f }

// hasCanaryFor reports whether decrypting the canary proves possession of k's version.
func (v *VerifiedClient) hasCanaryFor(k *identity.Binding) bool {
	c := v.canary.Load()
	return c.Ciphertext != "" && c.Version >= k.Version()
}

// Encrypt is like Client.Encrypt, but uses only a server that has decrypted the canary with the
// same token within proofTTL. If there is none, the cause is fault.KeyUnverified or that of the
// failed request.
func (v *VerifiedClient) Encrypt(ctx context.Context, k *identity.Binding, plaintext []byte) ([]byte, error) {
	if !v.hasCanaryFor(k) {
		if err := v.RoundTrip(ctx, k); err != nil {
			return nil, err
		}
	}
	return v.encryptGuarded(ctx, k, plaintext,
		func(ctx context.Context, s openbao.Server, token openbao.Secret, send func() ([]byte, error)) ([]byte, error) {
			if v.useRecentProof(s, token) {
				return send()
			}
			return sendAfter(send, func() error { return v.verify(ctx, s, token) })
		})
}

// Decrypt is like Client.Decrypt and needs no verification, because the ciphertext is
// authenticated. It retries a rejection if the token may belong to another cluster.
func (v *VerifiedClient) Decrypt(ctx context.Context, k *identity.Binding, ciphertext []byte) ([]byte, error) {
	plaintext, err := v.Client.Decrypt(ctx, k, ciphertext)
	if v.replaceForeignToken(ctx, err) {
		return v.Client.Decrypt(ctx, k, ciphertext)
	}
	return plaintext, err
}

// RoundTrip is like Client.RoundTrip. The first round trip with a version creates its canary.
func (v *VerifiedClient) RoundTrip(ctx context.Context, k *identity.Binding) error {
	var err error
	if v.hasCanaryFor(k) {
		err = v.Client.RoundTrip(ctx, k) // needs no proof, because the ciphertext is discarded
	} else {
		err = v.createCanary(ctx, k)
	}
	if err == nil && v.onRoundTrip != nil {
		v.onRoundTrip(*v.canary.Load())
	}
	return err
}

// createCanary performs a round trip on a server that passes verification with the previous canary
// and reports k's creation time, and keeps the ciphertext.
func (v *VerifiedClient) createCanary(ctx context.Context, k *identity.Binding) error {
	if err := v.electCluster(ctx); err != nil {
		return err
	}
	previous := v.canary.Load()
	next := Canary{Version: k.Version(), CreatedAtUnix: k.CreatedAtUnix(), AssociatedData: k.AssociatedDataBase64()}
	ciphertext, err := v.roundTrip(ctx, k,
		func(ctx context.Context, s openbao.Server, token openbao.Secret, send func() ([]byte, error)) ([]byte, error) {
			return sendAfter(send,
				func() error { return v.verifyIdentity(ctx, s, token) },
				func() error { return v.checkCreationTime(ctx, s, token, &next) })
		})
	if err != nil {
		v.election.Store(nil)
		return err
	}
	next.Ciphertext = string(ciphertext)
	if next.MountAccessor, err = v.MountAccessor(ctx); err != nil {
		next.MountAccessor = previous.MountAccessor // a proxy may block the path
	}
	if !v.canary.CompareAndSwap(previous, &next) && !v.hasCanaryFor(k) {
		return fault.New(fault.KeyChanged, opVerify, "", "")
	}
	return nil
}

// ReadKey is like Client.ReadKey, but verifies the server if the token, the address or the metadata
// has changed. With an error it also returns the unverified metadata, if any, which may be used only
// to decrypt and to explain the failure. If the key contradicts the pin, the error wraps an
// *identity.Contradiction.
func (v *VerifiedClient) ReadKey(ctx context.Context) (Key, error) {
	return v.readVerified(ctx, v.readKey)
}

// ConfirmKey is like Client.ConfirmKey, with the verification of ReadKey.
func (v *VerifiedClient) ConfirmKey(ctx context.Context) (Key, error) {
	return v.readVerified(ctx, v.confirmKey)
}

func (v *VerifiedClient) readVerified(ctx context.Context, read func(context.Context, openbao.Guard) (Key, error)) (Key, error) {
	if err := v.electCluster(ctx); err != nil {
		unverified, _ := read(ctx, nil) // The election's error takes precedence.
		return unverified, err
	}
	var received atomic.Pointer[Key]
	guard := func(ctx context.Context, s openbao.Server, token openbao.Secret, send func() ([]byte, error)) ([]byte, error) {
		var response []byte
		var key Key
		fetch := func() (err error) {
			if response, err = send(); err != nil {
				return err
			}
			if key, err = DecodeKey(response); err != nil {
				return err
			}
			received.Store(&key)
			return wrapContradiction(v.opts.Pin.Check(key.Observed("")))
		}
		verify := func() error { return v.verifyIdentity(ctx, s, token) }
		var err error
		if !v.hasProof(s, token) {
			err = runOverlapping(fetch, verify)
		} else if err = fetch(); err == nil && !reflect.DeepEqual(&key, v.lastKey.Load()) {
			err = verify()
		}
		if _, contradicted := errors.AsType[*identity.Contradiction](err); contradicted {
			v.quarantine(s, err) // so that the next login prefers another address
		}
		if errors.Is(err, openbao.ErrDenied) && reflect.DeepEqual(&key, v.lastKey.Load()) {
			err = nil // The metadata was verified before. The deep probe reports the policy.
		}
		return response, err
	}
	key, err := read(ctx, guard)
	if v.replaceForeignToken(ctx, err) {
		key, err = read(ctx, guard)
	}
	if err != nil {
		v.election.Store(nil)
		if unverified := received.Load(); unverified != nil {
			return *unverified, err
		}
		return Key{}, err
	}
	v.lastKey.Store(&key)
	v.recheckQuarantined(ctx)
	return key, nil
}

// replaceForeignToken logs in again if err suggests another cluster and the token has never passed
// verification. Behind a load balancer, nothing else would replace such a token. It reports whether
// the request should be repeated.
func (v *VerifiedClient) replaceForeignToken(ctx context.Context, err error) bool {
	if cause := fault.CauseOf(err); cause != fault.KeyUnverified && cause != fault.CiphertextRejected && cause != fault.KeyMissing {
		return false
	}
	token, err := v.tokens.Token(ctx)
	if err != nil || token.Reveal() == v.lastProvenToken().Reveal() {
		return false
	}
	_, err = v.tokens.Replace(ctx, token)
	return err == nil
}

// sendAfter returns the result of send only if all checks pass.
func sendAfter(send func() ([]byte, error), checks ...func() error) ([]byte, error) {
	var response []byte
	if err := runOverlapping(append(checks, func() (err error) { response, err = send(); return err })...); err != nil {
		return nil, err
	}
	return response, nil
}

// overlapDelay is the time to wait for a step before starting the next one concurrently.
const overlapDelay = 100 * time.Millisecond

// runOverlapping runs the steps in order and returns the error of the earliest step that fails. It
// overlaps slow steps, so that verification does not multiply the latency of a slow server. No step
// is running when it returns.
func runOverlapping(steps ...func() error) error {
	if len(steps) == 1 {
		return steps[0]()
	}
	rest := make(chan error, 1)
	timer := time.AfterFunc(overlapDelay, func() { rest <- runOverlapping(steps[1:]...) })
	err := steps[0]()
	switch {
	case !timer.Stop():
		return cmp.Or(err, <-rest)
	case err != nil:
		return err
	}
	return runOverlapping(steps[1:]...)
}
