// Package tpm generates a client key in a TPM 2.0 and signs with it. See docs/design/openbao.md.
//
// The package maintains these invariants:
//
//   - The private key exists only inside the TPM, and encrypted by the TPM in the key file.
//   - Nothing remains in the TPM or open between operations, so a restarted TPM needs no recovery.
//   - A Device runs one operation at a time, and no caller waits beyond its own context.
//   - Every failure of the TPM is a *fault.Error with the cause fault.TPMFailed.
package tpm

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"encoding/asn1"
	"errors"
	"io"
	"math/big"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"
)

// keyTemplate describes a signing key that the TPM generates and never releases.
var keyTemplate = tpm2.TPMTPublic{
	Type:    tpm2.TPMAlgECC,
	NameAlg: tpm2.TPMAlgSHA256,
	ObjectAttributes: tpm2.TPMAObject{
		FixedTPM: true, FixedParent: true, SensitiveDataOrigin: true, UserWithAuth: true, SignEncrypt: true,
		// A TPM counts each power loss as a wrong password, and would eventually lock the key.
		NoDA: true,
	},
	Parameters: tpm2.NewTPMUPublicParms(tpm2.TPMAlgECC, &tpm2.TPMSECCParms{CurveID: tpm2.TPMECCNistP256}),
}

// Key is an ECDSA P-256 key that only one TPM can use. It implements crypto.Signer, and is safe for
// concurrent use.
type Key struct {
	device    *Device
	public    tpm2.TPM2BPublic
	private   tpm2.TPM2BPrivate
	publicKey *ecdsa.PublicKey
}

// GenerateKey creates a key. The TPM does not store it, so the caller must save Key.MarshalPEM.
func (d *Device) GenerateKey(ctx context.Context) (*Key, error) {
	created, err := run(ctx, d, func(t transport.TPM, parent tpm2.NamedHandle) (*tpm2.CreateResponse, error) {
		return tpm2.Create{ParentHandle: parent, InPublic: tpm2.New2B(keyTemplate)}.Execute(t)
	})
	if err != nil {
		return nil, err
	}
	return d.newKey(created.OutPublic, created.OutPrivate)
}

// Public returns the *ecdsa.PublicKey, without accessing the TPM.
func (k *Key) Public() crypto.PublicKey { return k.publicKey }

// Sign is SignContext without a deadline.
func (k *Key) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	return k.SignContext(context.Background(), digest, opts)
}

// SignContext returns the ASN.1 signature of a SHA-256 digest, the only hash that every TPM
// supports. It gives up when ctx is done.
func (k *Key) SignContext(ctx context.Context, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if opts.HashFunc() != crypto.SHA256 {
		return nil, errors.New("a TPM key signs only SHA-256 digests")
	}
	return run(ctx, k.device, func(t transport.TPM, parent tpm2.NamedHandle) ([]byte, error) {
		loaded, err := tpm2.Load{ParentHandle: parent, InPublic: k.public, InPrivate: k.private}.Execute(t)
		if err != nil {
			return nil, err
		}
		defer flush(t, loaded.ObjectHandle)
		signed, err := tpm2.Sign{
			KeyHandle: tpm2.NamedHandle{Handle: loaded.ObjectHandle, Name: loaded.Name},
			Digest:    tpm2.TPM2BDigest{Buffer: digest},
			InScheme: tpm2.TPMTSigScheme{
				Scheme:  tpm2.TPMAlgECDSA,
				Details: tpm2.NewTPMUSigScheme(tpm2.TPMAlgECDSA, &tpm2.TPMSSchemeHash{HashAlg: tpm2.TPMAlgSHA256}),
			},
			Validation: tpm2.TPMTTKHashCheck{Tag: tpm2.TPMSTHashCheck},
		}.Execute(t)
		if err != nil {
			return nil, err
		}
		signature, err := signed.Signature.Signature.ECDSA()
		if err != nil {
			return nil, err
		}
		return asn1.Marshal(struct{ R, S *big.Int }{
			new(big.Int).SetBytes(signature.SignatureR.Buffer), new(big.Int).SetBytes(signature.SignatureS.Buffer),
		})
	})
}
