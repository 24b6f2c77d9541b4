package observe

import (
	"google.golang.org/grpc/codes"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/status"
)

// Label values for success and for unrecognized input.
const (
	labelOK      = "ok"
	labelUnknown = string(fault.ClassUnknown)
)

// The valid error classes and reason codes. See docs/troubleshoot.md.
var (
	classes = setOf(fault.Classes()...)
	reasons = setOf(status.Reasons()...)
)

// The KMS methods, and every operation that the provider performs against OpenBao.
var (
	methods    = setOf("Status", "Encrypt", "Decrypt")
	operations = setOf("jwt_login", "cert_login", "approle_login", "token_renew_self", "transit_metadata_read",
		"transit_disable_upsert_read", "transit_encrypt", "transit_decrypt", "capabilities_self")
)

// listeners holds the values of the listener label.
var listeners = setOf("kms", "metrics", "health", "report")

// codeNames holds the names of all gRPC status codes.
var codeNames = func() map[string]bool {
	names := map[string]bool{}
	for code := codes.OK; code <= codes.Unauthenticated; code++ {
		names[code.String()] = true
	}
	return names
}()

// authClasses lists the possible error classes of a login, renewal or recovery.
var authClasses = []fault.Class{
	fault.ClassOpenBaoUnavailable, fault.ClassOpenBaoTLS, fault.ClassOpenBaoDNS, fault.ClassOpenBaoConnection,
	fault.ClassOpenBaoSealed, fault.ClassOpenBaoRateLimited, fault.ClassAuthFailed, fault.ClassPolicyDenied,
	fault.ClassTPMFailed, fault.ClassTimeout, fault.ClassCanceled, fault.ClassPanic, fault.ClassUnknown,
}

// authMethods holds the supported OpenBao auth methods.
var authMethods = setOf("jwt", "cert", "approle")

func setOf[T ~string](values ...T) map[string]bool {
	set := make(map[string]bool, len(values))
	for _, v := range values {
		set[string(v)] = true
	}
	return set
}

// classLabel and reasonLabel bound label cardinality by mapping unrecognized values to "unknown".
func classLabel(s string) string  { return boundedLabel(classes, s) }
func reasonLabel(s string) string { return boundedLabel(reasons, s) }

func boundedLabel(set map[string]bool, s string) string {
	if s == labelOK || set[s] {
		return s
	}
	return labelUnknown
}
