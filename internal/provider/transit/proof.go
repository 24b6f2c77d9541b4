package transit

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
)

const opVerify = "verify the Transit key"

// proofTTL is how long Encrypt relies on a proof. It expires because restoring or re-creating the
// key can leave both the token and the address valid.
const proofTTL = 250 * time.Millisecond

// proof records that an address passed verification.
type proof struct {
	token  openbao.Secret
	canary *Canary
	// decryptedAt is when the address decrypted the canary, or zero if it passed by other means.
	decryptedAt time.Time
	// renewing is set once a caller has started to renew the proof.
	renewing bool
}

func (p proof) covers(token openbao.Secret, canary *Canary) bool {
	return p.canary == canary && p.token.Reveal() == token.Reveal()
}

// hasProof reports whether s has passed its last verification with token and the current canary.
func (v *VerifiedClient) hasProof(s openbao.Server, token openbao.Secret) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.proofs[s].covers(token, v.canary.Load())
}

// useRecentProof reports whether the caller may encrypt without verifying s. Halfway through
// proofTTL it returns false once, so that under load one caller renews the proof for all.
func (v *VerifiedClient) useRecentProof(s openbao.Server, token openbao.Secret) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := v.proofs[s]
	switch age := time.Since(p.decryptedAt); {
	case !p.covers(token, v.canary.Load()), age >= proofTTL:
		return false
	case age >= proofTTL/2 && !p.renewing:
		p.renewing = true
		v.proofs[s] = p
		return false
	}
	return true
}

func (v *VerifiedClient) lastProvenToken() openbao.Secret {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.provenToken
}

// errCanaryBlocked means that the server has the expected mount but may not decrypt the canary.
var errCanaryBlocked = &fault.Error{Cause: fault.VersionBlocked, Op: opVerify, Err: openbao.ErrBelowMinimum,
	NextStep: "lower min_decryption_version"}

// verifyIdentity is like verify, but accepts a blocked canary, so that the provider can learn of
// the raised minimum and move to a newer version.
func (v *VerifiedClient) verifyIdentity(ctx context.Context, s openbao.Server, token openbao.Secret) error {
	if err := v.verify(ctx, s, token); !errors.Is(err, errCanaryBlocked) {
		return err
	}
	return nil
}

// verify checks s and token against everything that is known about the key, and updates the proof
// and the quarantine of s.
func (v *VerifiedClient) verify(ctx context.Context, s openbao.Server, token openbao.Secret) error {
	canary := v.canary.Load()
	var checks []func() error
	if v.opts.Pin.MountAccessor != "" && canary.Ciphertext == "" {
		checks = append(checks, func() error { return v.checkPinnedMount(ctx, s, token) })
	}
	err := runOverlapping(append(checks, func() error { return v.checkCanary(ctx, s, token, canary) })...)
	passed := err == nil || errors.Is(err, errCanaryBlocked)
	if passed {
		v.releaseQuarantine(s)
	} else if fault.CauseOf(err) == fault.KeyUnverified {
		v.quarantine(s, err)
	}

	servers := v.conn.Servers()
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.proofs, func(other openbao.Server, _ proof) bool { return other == s || !slices.Contains(servers, other) })
	if passed {
		p := proof{token: token, canary: canary}
		if err == nil && canary.Ciphertext != "" {
			p.decryptedAt = time.Now()
		}
		v.proofs[s], v.provenToken = p, token
	}
	return err
}

// checkCanary decrypts the canary on s. Without a ciphertext it uses weaker evidence.
func (v *VerifiedClient) checkCanary(ctx context.Context, s openbao.Server, token openbao.Secret, c *Canary) error {
	if c.Ciphertext == "" {
		if err := v.election.Load().check(s); err != nil || c.Version == 0 {
			return err
		}
		return v.checkCreationTime(ctx, s, token, c)
	}
	response, err := s.Call(ctx, v.decrypt.Endpoint, token, buildDecryptBody([]byte(c.Ciphertext), c.AssociatedData))
	switch {
	case err == nil:
		_, err = decodeDecrypt(response)
	case errors.Is(err, openbao.ErrBelowMinimum):
		if err := v.checkRecordedMount(ctx, s, token, c); err != nil {
			return err
		}
		return errCanaryBlocked
	case errors.Is(err, openbao.ErrStaleServer):
		return newMissingVersionError()
	case fault.CauseOf(err) == fault.CiphertextRejected:
		return newMismatchError("the server cannot decrypt data that this provider encrypted")
	}
	return err
}

// checkCreationTime compares the creation time of c's version on s, unless a minimum hides it.
func (v *VerifiedClient) checkCreationTime(ctx context.Context, s openbao.Server, token openbao.Secret, c *Canary) error {
	response, err := s.Call(ctx, v.metadata.Endpoint, token, nil)
	if err != nil {
		return err
	}
	switch key, err := DecodeKey(response); {
	case err != nil:
		return err
	case key.Latest < c.Version:
		return newMissingVersionError()
	case key.CreatedAtUnix[c.Version] != c.CreatedAtUnix && !key.Metadata().BlocksDecryption(c.Version):
		return newMismatchError("the key version has another creation time")
	}
	return nil
}

func (v *VerifiedClient) checkPinnedMount(ctx context.Context, s openbao.Server, token openbao.Secret) error {
	accessor, err := v.readAccessor(ctx, s, token)
	if err != nil {
		return err
	}
	return wrapContradiction(v.opts.Pin.CheckMount(accessor))
}

// checkRecordedMount compares the accessor on s with the one in c, or else with the pinned one.
func (v *VerifiedClient) checkRecordedMount(ctx context.Context, s openbao.Server, token openbao.Secret, c *Canary) error {
	want := cmp.Or(c.MountAccessor, v.opts.Pin.MountAccessor)
	if want == "" {
		return nil
	}
	got, err := v.readAccessor(ctx, s, token)
	if err == nil && got != want {
		return newMismatchError("the accessor of the Transit mount differs from the recorded one")
	}
	return err
}

// MountAccessor returns the accessor of the Transit mount on the most recently verified cluster.
func (v *VerifiedClient) MountAccessor(ctx context.Context) (string, error) {
	token := v.lastProvenToken()
	for _, s := range v.conn.Servers() {
		if v.hasProof(s, token) {
			return v.readAccessor(ctx, s, token)
		}
	}
	return "", newMismatchError("no server has been verified")
}

func (v *VerifiedClient) readAccessor(ctx context.Context, s openbao.Server, token openbao.Secret) (string, error) {
	response, err := s.Call(ctx, v.mount, token, nil)
	if err != nil {
		return "", err
	}
	var parsed struct {
		Data struct {
			Accessor string `json:"accessor"`
		} `json:"data"`
	}
	if err := decodeResponse(openbao.MountRead, response, &parsed); err != nil {
		return "", err
	}
	if !config.IsMountAccessor(parsed.Data.Accessor) {
		return "", newMissingFieldError(openbao.MountRead, "data.accessor")
	}
	return parsed.Data.Accessor, nil
}

func newMismatchError(detail string) *fault.Error {
	return fault.New(fault.KeyUnverified, opVerify, detail,
		"remove servers that are not members of the cluster from openbao.address, or restore the original key")
}

func newMissingVersionError() error {
	f := newMismatchError("the server does not have the active key version")
	f.Err = openbao.ErrStaleServer
	return f
}

// wrapContradiction converts the result of a pin check into a failed verification. The callers of
// VerifiedClient add the remedy.
func wrapContradiction(err error) error {
	c, ok := errors.AsType[*identity.Contradiction](err)
	if !ok {
		return err
	}
	f := fault.New(fault.KeyUnverified, opVerify, c.Error(), "")
	f.Err = c
	if c.Kind == identity.VersionMissing {
		f.Err = errors.Join(c, openbao.ErrStaleServer)
	}
	return f
}
