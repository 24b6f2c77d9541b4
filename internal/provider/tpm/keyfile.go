package tpm

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"encoding/asn1"
	"encoding/pem"
	"errors"

	"github.com/google/go-tpm/tpm2"
)

// PEMType is the PEM block type of a key file.
const PEMType = "TSS2 PRIVATE KEY"

// keyFile is the TPMKey structure of "ASN.1 Specification for TPM 2.0 Key Files", without the
// optional fields for policies and imported keys. OpenSSL's TPM provider uses the same format.
type keyFile struct {
	Type asn1.ObjectIdentifier
	// EmptyAuth is a BOOLEAN. OpenSSL's provider encodes true as 1, which encoding/asn1 rejects.
	EmptyAuth asn1.RawValue `asn1:"optional,explicit,tag:0"`
	Parent    int64
	// Public is a TPM2B_PUBLIC. Private is a TPM2B_PRIVATE, which only the parent can decrypt.
	Public, Private []byte
}

var oidLoadableKey = asn1.ObjectIdentifier{2, 23, 133, 10, 1, 3}

// emptyAuthTrue is the value of keyFile.EmptyAuth for a key without a password.
var emptyAuthTrue = asn1.RawValue{Class: asn1.ClassContextSpecific, IsCompound: true, Bytes: []byte{asn1.TagBoolean, 1, 0xff}}

func (f keyFile) hasPassword() bool {
	value := f.EmptyAuth.Bytes
	return len(value) == 0 || value[len(value)-1] == 0
}

// ErrUnsupportedKey is returned for a key file that is damaged or describes another kind of key.
var ErrUnsupportedKey = errors.New("not a P-256 key without a password under the TPM's storage primary key")

// ParseKey returns the key in the content of a PEMType block, or ErrUnsupportedKey. It does not
// access the TPM and does not retain der.
func (d *Device) ParseKey(der []byte) (*Key, error) {
	var f keyFile
	rest, err := asn1.Unmarshal(der, &f)
	if err != nil || len(rest) > 0 || !f.Type.Equal(oidLoadableKey) || f.hasPassword() || f.Parent != int64(tpm2.TPMRHOwner) {
		return nil, ErrUnsupportedKey
	}
	public, err := tpm2.Unmarshal[tpm2.TPM2BPublic](f.Public)
	if err != nil {
		return nil, ErrUnsupportedKey
	}
	private, err := tpm2.Unmarshal[tpm2.TPM2BPrivate](f.Private)
	if err != nil {
		return nil, ErrUnsupportedKey
	}
	return d.newKey(*public, *private)
}

func (d *Device) newKey(public tpm2.TPM2BPublic, private tpm2.TPM2BPrivate) (*Key, error) {
	area, err := public.Contents()
	if err != nil {
		return nil, ErrUnsupportedKey
	}
	parsed, err := tpm2.Pub(*area)
	publicKey, ok := parsed.(*ecdsa.PublicKey)
	if err != nil || !ok || publicKey.Curve != elliptic.P256() {
		return nil, ErrUnsupportedKey
	}
	return &Key{device: d, public: public, private: private, publicKey: publicKey}, nil
}

// MarshalPEM returns the content of the key's file, which is useless without the TPM.
func (k *Key) MarshalPEM() ([]byte, error) {
	der, err := asn1.Marshal(keyFile{
		Type: oidLoadableKey, EmptyAuth: emptyAuthTrue, Parent: int64(tpm2.TPMRHOwner),
		Public: tpm2.Marshal(k.public), Private: tpm2.Marshal(k.private),
	})
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: PEMType, Bytes: der}), nil
}
