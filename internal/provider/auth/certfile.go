package auth

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"

	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/tpm"
)

const opCheckCert = "check the client certificate"

// keyPair locates a client certificate and its private key.
type keyPair struct {
	// certField and keyField are the configuration fields of the two paths.
	certField, keyField string
	// files holds the certificate file and, unless it also contains the key, the key file.
	files []File
	// device signs if the key is in a TPM. It may be nil if the key is only validated.
	device *tpm.Device
}

// loadCertificate reads the certificate and key, validates them at time now
// (docs/design/openbao.md) and returns them with a description. Errors name the field or file and
// the remedy.
func (c keyPair) loadCertificate(now time.Time) (openbao.ClientCertificate, Credential, error) {
	var none openbao.ClientCertificate
	certificates, err := c.files[0].readBytes(opCheckCert)
	if err != nil {
		return none, Credential{}, err
	}
	defer clear(certificates)
	chain, leaf, err := c.parseChain(certificates)
	if err != nil {
		return none, Credential{}, err
	}
	if err := c.checkCertificate(leaf, now); err != nil {
		return none, Credential{}, err
	}
	key, err := c.readKey(certificates)
	if err != nil {
		return none, Credential{}, err
	}
	if public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool }); !ok || !public.Equal(leaf.PublicKey) {
		return none, Credential{}, newCertError(c.describeKey()+" does not match the first certificate in "+c.certField,
			"replace both together, and put the leaf certificate first")
	}
	return openbao.NewClientCertificate(chain, key), Credential{CommonName: leaf.Subject.CommonName}, nil
}

// hasCombinedFile reports whether the certificate and key share one file. That file is read only
// once per request, so the pair stays consistent during rotation.
func (c keyPair) hasCombinedFile() bool { return len(c.files) == 1 }

// describeKey returns the location of the private key for use in messages.
func (c keyPair) describeKey() string {
	if c.hasCombinedFile() {
		return "the key in " + c.certField
	}
	return c.keyField
}

func (c keyPair) describeFiles() string {
	if c.hasCombinedFile() {
		return "the file in " + c.certField
	}
	return "the files in " + c.certField + " and " + c.keyField
}

// readKey returns the private key from the key file or from the content of the combined file.
func (c keyPair) readKey(certificates []byte) (crypto.Signer, error) {
	if c.hasCombinedFile() {
		return c.parseKey(c.certField, certificates)
	}
	content, err := c.files[1].readBytes(opCheckCert)
	if err != nil {
		return nil, err
	}
	defer clear(content)
	return c.parseKey(c.keyField, content)
}

// parseChain returns the DER certificates of a PEM file in order, and the parsed first certificate.
// Other block types are skipped in a combined file and rejected otherwise.
func (c keyPair) parseChain(content []byte) (chain [][]byte, leaf *x509.Certificate, err error) {
	for n := 1; ; n++ {
		var block *pem.Block
		block, content = pem.Decode(content)
		switch {
		case block == nil && hasMalformedBlock(content):
			return nil, nil, newCertError(fmt.Sprintf("%s: PEM block %d is malformed", c.certField, n), "write the file again")
		case block == nil && leaf == nil:
			return nil, nil, newCertError(c.certField+": no certificate found", "provide the client certificate in PEM format")
		case block == nil:
			return chain, leaf, nil
		case block.Type != "CERTIFICATE":
			clear(block.Bytes) // may be a private key
			if c.hasCombinedFile() {
				continue
			}
			return nil, nil, newCertError(fmt.Sprintf("%s: PEM block %d is not a certificate", c.certField, n),
				"remove the block, or unset "+c.keyField+" if this file also contains the key")
		}
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, nil, newCertError(fmt.Sprintf("%s: the certificate in PEM block %d cannot be parsed", c.certField, n), "replace it")
		}
		if leaf == nil {
			leaf = certificate
		}
		chain = append(chain, block.Bytes)
	}
}

// parseKey returns the only private key in a PEM file. Certificates are allowed only in a combined
// file.
func (c keyPair) parseKey(field string, content []byte) (key crypto.Signer, err error) {
	for n := 1; ; n++ {
		var block *pem.Block
		block, content = pem.Decode(content)
		switch {
		case block == nil && hasMalformedBlock(content):
			return nil, newCertError(fmt.Sprintf("%s: PEM block %d is malformed", field, n), "write the file again")
		case block == nil && key == nil:
			return nil, newCertError(field+": no private key found", "provide the client key in PEM format")
		case block == nil:
			return key, nil
		case block.Type == "EC PARAMETERS", // OpenSSL writes this block before the key
			block.Type == "CERTIFICATE" && field == c.certField:
			continue
		case block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != "":
			return nil, newCertError(field+": the key is encrypted", "store it without a passphrase, readable only by the provider")
		case key != nil:
			clear(block.Bytes)
			return nil, newCertError(fmt.Sprintf("%s: unexpected PEM block %d after the key", field, n),
				"leave only one private key in the file")
		}
		if key, err = parseKeyBlock(block, c.device); err != nil {
			return nil, newCertError(fmt.Sprintf("%s: PEM block %d is not a supported private key", field, n),
				"use an RSA, ECDSA or Ed25519 key in PKCS#8 format, or a key from 'bao-kms-provider tpm-request'")
		}
	}
}

func parseKeyBlock(block *pem.Block, device *tpm.Device) (crypto.Signer, error) {
	defer clear(block.Bytes)
	var key any
	var err error
	switch block.Type {
	case "PRIVATE KEY":
		key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
	case "RSA PRIVATE KEY":
		key, err = x509.ParsePKCS1PrivateKey(block.Bytes)
	case "EC PRIVATE KEY":
		key, err = x509.ParseECPrivateKey(block.Bytes)
	case tpm.PEMType:
		key, err = device.ParseKey(block.Bytes)
	default:
		err = fmt.Errorf("unsupported PEM block type")
	}
	if err != nil {
		return nil, err
	}
	switch key := key.(type) {
	case *rsa.PrivateKey:
		return key, nil
	case *ecdsa.PrivateKey:
		return key, nil
	case ed25519.PrivateKey:
		return key, nil
	case *tpm.Key:
		return key, nil
	}
	return nil, fmt.Errorf("unsupported key type")
}

// hasMalformedBlock reports whether the input that pem.Decode left over contains a PEM header.
func hasMalformedBlock(rest []byte) bool { return bytes.Contains(rest, []byte("-----BEGIN")) }

// checkCertificate validates the validity period and the extended key usage. A certificate without
// extended key usages is valid for any purpose (RFC 5280), and OpenBao accepts it.
func (c keyPair) checkCertificate(cert *x509.Certificate, now time.Time) error {
	switch {
	case now.Before(cert.NotBefore):
		return newCertError(c.certField+": the certificate is not valid yet", "correct this host's clock, or issue a new certificate")
	case now.After(cert.NotAfter):
		return newCertError(c.certField+": the certificate has expired", "replace "+c.describeFiles()+", or correct this host's clock")
	case !allowsClientAuth(cert):
		return newCertError(c.certField+": the certificate's extended key usage does not allow client authentication",
			"issue a certificate with clientAuth")
	}
	return nil
}

func allowsClientAuth(c *x509.Certificate) bool {
	if len(c.ExtKeyUsage) == 0 && len(c.UnknownExtKeyUsage) == 0 {
		return true
	}
	return slices.ContainsFunc(c.ExtKeyUsage, func(u x509.ExtKeyUsage) bool {
		return u == x509.ExtKeyUsageClientAuth || u == x509.ExtKeyUsageAny
	})
}

func newCertError(detail, nextStep string) error {
	return newCredentialError(opCheckCert, detail, nextStep)
}
