package openbao

import (
	"context"
	"crypto"
	"crypto/tls"
	"io"
)

// deviceKey is a P-256 client key in a device, such as a TPM, which can fail or stop responding.
type deviceKey interface {
	crypto.Signer
	// SignContext signs a SHA-256 digest. It returns a *fault.Error if the device fails or ctx is done.
	SignContext(ctx context.Context, digest []byte, opts crypto.SignerOpts) ([]byte, error)
}

// handshakeSigner uses a deviceKey for one TLS handshake. crypto/tls cannot interrupt a signature
// and keeps only the text of its error.
type handshakeSigner struct {
	deviceKey
	// ctx is the context of the handshake, which has a deadline.
	ctx context.Context
	// err is the device's error, or nil.
	err error
}

// Sign gives up before the handshake does, so that a timeout is attributed to the device.
func (s *handshakeSigner) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) (signature []byte, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, maxWait(s.ctx))
	defer cancel()
	signature, s.err = s.SignContext(ctx, digest, opts)
	return signature, s.err
}

// configureTLS returns a configuration that signs through s if base presents a deviceKey.
func (s *handshakeSigner) configureTLS(base *tls.Config) *tls.Config {
	config := base.Clone()
	config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := base.GetClientCertificate(request)
		if err != nil {
			return nil, err
		}
		key, ok := pair.PrivateKey.(deviceKey)
		if !ok {
			return pair, nil
		}
		s.deviceKey = key
		return &tls.Certificate{
			Certificate: pair.Certificate, PrivateKey: s,
			SupportedSignatureAlgorithms: []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256},
		}, nil
	}
	return config
}
