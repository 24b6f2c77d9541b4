package kms

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/fault"
)

// Operation names for error messages.
const (
	opEncrypt = "encrypt"
	opDecrypt = "decrypt"
)

// Field values of a Status response. See docs/design/kms-service.md.
const (
	apiVersion = "v2"
	healthzOK  = "ok"
)

func (s *Service) handleStatus(
	ctx context.Context, now time.Time, _ *kmsapi.StatusRequest,
) (*kmsapi.StatusResponse, *identity.Binding, error) {
	s.trackUsage(ctx, now)
	health := s.opts.Current.Load().Evaluate(now)
	if !health.Healthy {
		// An empty key_id makes the API server reject the response instead of extending the
		// lifetime of its DEK seed under a key that may be unusable.
		return &kmsapi.StatusResponse{Version: apiVersion, Healthz: string(health.Reasons[0])}, nil, nil
	}
	b := health.Active.Binding
	return &kmsapi.StatusResponse{Version: apiVersion, Healthz: healthzOK, KeyId: b.KeyID()}, b, nil
}

func (s *Service) handleEncrypt(
	ctx context.Context, now time.Time, req *kmsapi.EncryptRequest,
) (*kmsapi.EncryptResponse, *identity.Binding, error) {
	if err := checkEncryptRequest(req); err != nil {
		return nil, nil, err
	}
	health := s.opts.Current.Load().Evaluate(now)
	if !health.Healthy {
		return nil, nil, fault.New(fault.NotHealthy, opEncrypt, string(health.Reasons[0]), "")
	}
	b := health.Active.Binding
	ciphertext, err := s.opts.Transit.Encrypt(ctx, b, req.Plaintext)
	if err != nil {
		return nil, b, err
	}
	response := &kmsapi.EncryptResponse{Ciphertext: ciphertext, KeyId: b.KeyID(), Annotations: b.Annotations(s.opts.PluginVersion)}
	// Check for a concurrent promotion as late as possible before responding
	// (docs/design/overview.md, invariant 1).
	if s.activeKeyID() != b.KeyID() {
		return nil, b, fault.New(fault.KeyChanged, opEncrypt, "", "")
	}
	return response, b, nil
}

// activeKeyID returns the published active key_id regardless of health, or "" if there is none.
func (s *Service) activeKeyID() string {
	r := s.opts.Current.Load().Registry()
	if r == nil {
		return ""
	}
	return r.Active().KeyID
}

// handleDecrypt validates the request in the order that docs/design/identity.md specifies. Only
// discovery and the final decryption call OpenBao.
func (s *Service) handleDecrypt(
	ctx context.Context, _ time.Time, req *kmsapi.DecryptRequest,
) (*kmsapi.DecryptResponse, *identity.Binding, error) {
	if err := checkDecryptRequest(req); err != nil {
		return nil, nil, err
	}
	b, err := s.resolveBinding(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	if err := checkBinding(b, req); err != nil {
		return nil, b, err
	}
	plaintext, err := s.opts.Transit.Decrypt(ctx, b, req.Ciphertext)
	if err != nil {
		return nil, b, err
	}
	response := &kmsapi.DecryptResponse{Plaintext: plaintext}
	if proto.Size(response) > maxMessageSize {
		clear(plaintext)
		return nil, b, fault.New(fault.ResponseOverLimit, opDecrypt, "", "")
	}
	// The plaintext cannot be zeroed, because gRPC encodes it after the handler returns and does
	// not signal when it has finished.
	return response, b, nil
}

// resolveBinding returns the binding for the request's key_id, running discovery at most once. Only
// an unknown key_id needs a syntax check.
func (s *Service) resolveBinding(ctx context.Context, req *kmsapi.DecryptRequest) (*identity.Binding, error) {
	var discoveryErr error
	if !s.opts.Current.Load().IsRecorded(req.KeyId) {
		if !identity.IsKeyID(req.KeyId) {
			return nil, fault.New(fault.KeyIDMalformed, opDecrypt, "", "")
		}
		discoveryErr = s.opts.Discoverer.Discover(ctx, req.KeyId, claimAnnotations(req))
	}
	// A discovery that could not record the version may still have found it.
	view := s.opts.Current.Load()
	entry, known := view.Lookup(req.KeyId)
	switch {
	case !known && discoveryErr != nil:
		return nil, discoveryError(ctx, discoveryErr)
	case !known && view.Registry() == nil:
		return nil, fault.New(fault.DiscoveryFailed, opDecrypt, "no key registry is published yet", "")
	case !known:
		return nil, fault.New(fault.KeyIDUnknown, opDecrypt, "", "")
	case !entry.Decrypts(): // discovery never restores a removed version
		return nil, fault.New(fault.KeyIDRetired, opDecrypt, fmt.Sprintf("Transit version %d", entry.TransitVersion), "")
	}
	return entry.Binding, nil
}

// BackupCheckUID is the UID of Decrypt requests that test a backup. API servers send random UUIDs.
const BackupCheckUID = "bao-kms-backup-check"

// claimAnnotations returns the annotations from which discovery may infer a key mismatch. A backup
// says nothing about the live data, so its check must not cause that warning or stop Encrypt.
func claimAnnotations(req *kmsapi.DecryptRequest) map[string][]byte {
	if req.Uid == BackupCheckUID {
		return nil
	}
	return req.Annotations
}

// discoveryError passes through the errors in the Discoverer contract and maps all others to
// DiscoveryFailed. The Discoverer logs the underlying cause.
func discoveryError(ctx context.Context, err error) error {
	switch fault.CauseOf(err) {
	case fault.KeyIDUnknown, fault.DiscoveryFailed:
		return err
	case fault.Canceled, fault.DeadlineExceeded:
		// If the caller's context is still live, discovery's own context ended, as it does on
		// shutdown.
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return fault.New(fault.DiscoveryFailed, opDecrypt, "", "")
}

// checkBinding verifies that the request's annotations and ciphertext version match b.
func checkBinding(b *identity.Binding, req *kmsapi.DecryptRequest) error {
	if err := b.CheckAnnotations(req.Annotations); err != nil {
		return annotationFault(err)
	}
	switch ciphertextVersion(req.Ciphertext) {
	case b.Version():
		return nil
	case 0:
		return invalidFieldError(opDecrypt, "the ciphertext has no Transit version prefix")
	}
	return fault.New(fault.AnnotationsMismatch, opDecrypt, "the ciphertext's Transit version does not match its key_id", "")
}

func annotationFault(err error) error {
	cause := fault.AnnotationsInvalid
	detail := ""
	if a, ok := errors.AsType[*identity.AnnotationError](err); ok {
		detail = a.Error()
		switch a.Problem {
		case identity.AnnotationMissing:
			cause = fault.AnnotationsMissing
		case identity.AnnotationMismatch:
			cause = fault.AnnotationsMismatch
		}
	}
	return fault.New(cause, opDecrypt, detail, "")
}
