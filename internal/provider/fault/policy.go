package fault

import "google.golang.org/grpc/codes"

// Class is a stable failure category. It is the value of the error_class log attribute and of
// metric labels (docs/troubleshoot.md).
type Class string

// The complete set of error classes.
const (
	ClassNone               Class = ""
	ClassOpenBaoUnavailable Class = "openbao_unavailable"
	ClassOpenBaoTLS         Class = "openbao_tls_failed"
	ClassOpenBaoDNS         Class = "openbao_dns_failed"
	ClassOpenBaoConnection  Class = "openbao_connection_failed"
	ClassOpenBaoSealed      Class = "openbao_sealed"
	ClassOpenBaoRateLimited Class = "openbao_rate_limited"
	ClassAuthFailed         Class = "auth_failed"
	ClassTPMFailed          Class = "tpm_failed"
	ClassKeyMissing         Class = "transit_key_missing"
	ClassPolicyDenied       Class = "transit_policy_denied"
	ClassKeyIDUnknown       Class = "key_id_unknown"
	ClassKeyIDMalformed     Class = "key_id_malformed"
	ClassMetadataRefresh    Class = "key_metadata_refresh_failed"
	ClassAADMissing         Class = "aad_missing"
	ClassAADMismatch        Class = "aad_mismatch"
	ClassAnnotationInvalid  Class = "annotation_invalid"
	ClassStatusStale        Class = "status_stale"
	ClassProtocolLimit      Class = "protocol_limit"
	ClassConcurrencyLimit   Class = "concurrency_limit"
	ClassTimeout            Class = "timeout"
	ClassCanceled           Class = "canceled"
	ClassPanic              Class = "panic"
	ClassUnknown            Class = "unknown"
)

// Cause identifies an entry in the error policy table. The zero value is Unknown.
type Cause int

// The causes, in the order of the policy table.
const (
	Unknown Cause = iota
	None
	// Requests that violate the KMS v2 contract or the provider's limits.
	FieldInvalid        // a field is empty, oversized or not valid UTF-8
	ConcurrencyLimited  // the method's concurrency limit was reached
	KeyIDMalformed      // key_id has an invalid format
	KeyIDUnknown        // key_id is well-formed but was not found by discovery
	KeyIDRetired        // key_id refers to a retired key version
	AnnotationsMissing  // a required annotation is absent
	AnnotationsInvalid  // an annotation is malformed
	AnnotationsMismatch // an annotation does not match the key snapshot
	DiscoveryFailed     // the metadata lookup for an unknown key_id failed
	NotHealthy          // Encrypt was called while the provider was unhealthy
	// Errors returned by OpenBao.
	CiphertextRejected // modified ciphertext, wrong associated data or wrong key version
	VersionBlocked     // a minimum version setting blocks the version that Encrypt uses
	RequestRejected    // a 4xx response that no other cause covers
	KeyMissing         // the Transit key or its mount does not exist
	KeyUnverified      // the server has another key than the one that the provider uses
	KeyUnsupported     // the type of the Transit key cannot provide a key_id
	PolicyDenied       // the policy denied the retry with a new token
	RetryRejected      // any other 403 on that retry, such as for a revoked token
	Unauthenticated    // 401 or 403 before that retry; the token may be invalid
	LoginRejected      // the login was rejected or the credential is invalid
	RecoveryDelayed    // the token was rejected and logins are backing off
	DenialDelayed      // a new token was also denied and retries are backing off
	RateLimited        // 429
	Sealed             // 503
	Unavailable        // any other 5xx, or an oversized response
	ResponseInvalid    // a response that is malformed, inconsistent or for the wrong key version
	// Transport failures.
	TLSFailed
	DNSFailed
	ConnectionFailed
	TimedOut    // openbao.timeout expired before the caller's deadline
	BreakerOpen // the circuit breaker rejected the request without sending it
	// Failures inside the provider.
	ResponseOverLimit // the Transit response exceeds the KMS v2 limits
	KeyChanged        // a promotion happened during Encrypt, so the response was discarded
	TPMFailed         // the TPM did not sign with the client key
	Panicked
	// Errors from the caller's context.
	Canceled
	DeadlineExceeded

	causeCount
)

type policyEntry struct {
	class Class
	code  codes.Code
	text  string
}

// policy maps each cause to its external representation (docs/design/kms-service.md). A gRPC error
// contains only the class and the constant text.
var policy = [causeCount]policyEntry{
	Unknown: {ClassUnknown, codes.Internal, "internal KMS provider error"},
	None:    {ClassNone, codes.OK, ""},

	FieldInvalid:       {ClassProtocolLimit, codes.InvalidArgument, "a request field is empty, too large or invalid"},
	ConcurrencyLimited: {ClassConcurrencyLimit, codes.ResourceExhausted, "too many concurrent requests for this method"},
	KeyIDMalformed:     {ClassKeyIDMalformed, codes.InvalidArgument, "key_id is malformed"},
	KeyIDUnknown:       {ClassKeyIDUnknown, codes.NotFound, "key_id is unknown to this provider"},
	KeyIDRetired: {
		ClassKeyIDUnknown, codes.NotFound, "the key version was retired on this node; see 'bao-kms-provider restore-versions'",
	},
	AnnotationsMissing:  {ClassAADMissing, codes.InvalidArgument, "a required annotation is missing"},
	AnnotationsInvalid:  {ClassAnnotationInvalid, codes.InvalidArgument, "an annotation is invalid"},
	AnnotationsMismatch: {ClassAADMismatch, codes.InvalidArgument, "the annotations do not match the key"},
	DiscoveryFailed:     {ClassMetadataRefresh, codes.Unavailable, "the key metadata could not be read"},
	NotHealthy:          {ClassStatusStale, codes.FailedPrecondition, "the KMS provider is not healthy; see its /ready endpoint"},

	CiphertextRejected: {ClassAADMismatch, codes.InvalidArgument, "OpenBao rejected the ciphertext"},
	VersionBlocked: {
		ClassStatusStale, codes.FailedPrecondition,
		"min_encryption_version or min_decryption_version in OpenBao blocks the active key version",
	},
	RequestRejected: {ClassUnknown, codes.Internal, "OpenBao rejected the request"},
	KeyMissing:      {ClassKeyMissing, codes.NotFound, "the Transit key does not exist"},
	KeyUnverified:   {ClassKeyMissing, codes.Unavailable, "OpenBao could not prove that it has the expected Transit key"},
	KeyUnsupported:  {ClassKeyMissing, codes.NotFound, "the Transit key cannot be used"},
	PolicyDenied:    {ClassPolicyDenied, codes.PermissionDenied, "the OpenBao policy denied the request"},
	RetryRejected:   {ClassAuthFailed, codes.PermissionDenied, "OpenBao also rejected the replacement token"},
	Unauthenticated: {ClassAuthFailed, codes.Unauthenticated, "OpenBao rejected the provider's token"},
	LoginRejected:   {ClassAuthFailed, codes.Unauthenticated, "the provider could not log in to OpenBao"},
	RecoveryDelayed: {ClassAuthFailed, codes.Unauthenticated, "the provider is backing off before the next OpenBao login"},
	DenialDelayed:   {ClassPolicyDenied, codes.Unauthenticated, "the OpenBao policy also denied a new token; backing off"},
	RateLimited:     {ClassOpenBaoRateLimited, codes.ResourceExhausted, "the OpenBao rate limit was exceeded"},
	Sealed:          {ClassOpenBaoSealed, codes.Unavailable, "OpenBao is sealed"},
	Unavailable:     {ClassOpenBaoUnavailable, codes.Unavailable, "OpenBao is unavailable"},
	ResponseInvalid: {ClassOpenBaoUnavailable, codes.Unavailable, "OpenBao returned an invalid response"},

	TLSFailed:        {ClassOpenBaoTLS, codes.Unavailable, "the TLS connection to OpenBao failed"},
	DNSFailed:        {ClassOpenBaoDNS, codes.Unavailable, "OpenBao's host name could not be resolved"},
	ConnectionFailed: {ClassOpenBaoConnection, codes.Unavailable, "OpenBao could not be reached"},
	TimedOut:         {ClassTimeout, codes.Unavailable, "the request to OpenBao timed out"},
	BreakerOpen:      {ClassOpenBaoUnavailable, codes.Unavailable, "the circuit breaker is open after repeated OpenBao failures"},

	ResponseOverLimit: {ClassProtocolLimit, codes.Internal, "the OpenBao response exceeds the KMS v2 limits"},
	KeyChanged:        {ClassStatusStale, codes.Unavailable, "the active key changed during the request; retry the request"},
	TPMFailed:         {ClassTPMFailed, codes.Unavailable, "the TPM that holds the client key cannot be used"},
	Panicked:          {ClassPanic, codes.Internal, "internal KMS provider error"},

	Canceled:         {ClassCanceled, codes.Canceled, "the caller canceled the request"},
	DeadlineExceeded: {ClassTimeout, codes.DeadlineExceeded, "the caller's deadline was exceeded"},
}

func (c Cause) entry() policyEntry {
	if c < 0 || c >= causeCount {
		c = Unknown
	}
	return policy[c]
}

// Classes returns every error class except ClassNone. The result may contain duplicates.
func Classes() (all []Class) {
	for _, r := range policy {
		if r.class != ClassNone {
			all = append(all, r.class)
		}
	}
	return all
}

// Class returns the error class of the cause.
func (c Cause) Class() Class { return c.entry().class }

// Code returns the gRPC status code to send to the API server.
func (c Cause) Code() codes.Code { return c.entry().code }

// Text returns a constant description of the cause.
func (c Cause) Text() string { return c.entry().text }

// Public returns the message sent to the API server, in the form "class: text". The classes are
// documented in docs/troubleshoot.md.
func (c Cause) Public() string { return string(c.Class()) + ": " + c.Text() }
