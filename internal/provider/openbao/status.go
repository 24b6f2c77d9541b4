package openbao

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/baokms/baokms/internal/provider/fault"
)

// statusFailure classifies a non-2xx response (docs/design/openbao.md). OpenBao's error text is
// inspected only if the status code is ambiguous, and is never included in the result.
func (info callInfo) statusFailure(status int, body []byte) *fault.Error {
	cause, detail, nextStep := classifyStatus(info.op, status, body)
	f := fault.New(cause, info.op.Description(), detail, nextStep)
	f.HTTPStatus = status
	switch {
	case cause == fault.Unauthenticated && status == 403 && hasErrorText(body, textDenied):
		f.Err = ErrDenied
	case cause == fault.KeyMissing && hasErrorText(body, textNoRoute):
		f.Err = ErrNoMount
	case status == 400 && hasErrorText(body, textTooNew, textAboveLatest):
		f.Err = ErrStaleServer
	case cause == fault.VersionBlocked, status == 400 && hasErrorText(body, textDisallowed):
		f.Err = ErrBelowMinimum
	case info.op == AppRoleLogin && hasErrorText(body, textNoSecretID):
		f.Err = ErrInvalidSecretID
	}
	return f
}

// ErrDenied is wrapped by a fault.Unauthenticated error if the response indicates a policy denial
// rather than an invalid token. OpenBao returns 403 for both. It affects how the error is reported,
// but not token recovery.
var ErrDenied = errors.New("the policy denies the request")

// ErrStaleServer is wrapped if a server lags behind its cluster. Either it rejected a key version
// as too new, although the provider only uses versions that OpenBao has reported, or its response
// is older than the last login or renewal.
var ErrStaleServer = errors.New("the server lags behind the rest of the cluster")

// ErrBelowMinimum is wrapped if min_encryption_version or min_decryption_version blocks the request.
var ErrBelowMinimum = errors.New("the key version is below the minimum")

// ErrInvalidSecretID is wrapped by a fault.LoginRejected error if OpenBao does not recognize the
// AppRole secret ID or role ID. Such failures count toward a lockout of every client of the role.
var ErrInvalidSecretID = errors.New("unknown role ID or secret ID")

// ErrNoMount is wrapped by a fault.KeyMissing error if the Transit mount itself does not exist. It
// is used only for diagnostics.
var ErrNoMount = errors.New("the mount does not exist")

func classifyStatus(op Operation, status int, body []byte) (cause fault.Cause, detail, nextStep string) {
	switch {
	case status >= 300 && status < 400:
		return fault.Unavailable, "the server returned a redirect because it has no leader or does not forward requests",
			"wait for leader election; if this persists, enable request forwarding or set openbao.address to the active node"
	case status == 500 && hasErrorText(body, textNoLeader):
		return fault.Unavailable, "the cluster has no leader", "wait for leader election; if this persists, see OpenBao's log"
	case status == 429:
		return fault.RateLimited, "", "raise the rate limit quota that covers this provider"
	case status == 422:
		// Observed while a quota was being deleted. OpenBao does not process the request.
		return fault.RateLimited, "OpenBao could not apply a rate limit quota", "see OpenBao's log, and correct the quota if this persists"
	case status == 503:
		return fault.Sealed, "", "unseal OpenBao, or check the load balancer in front of it"
	case status >= 500:
		return fault.Unavailable, "server error", "see OpenBao's log"
	case status == 408:
		return fault.Unavailable, "the server or a proxy timed out while reading the request",
			"check the network path and the load balancer in front of OpenBao"
	case status < 400:
		return fault.Unavailable, "unexpected HTTP status", "check that openbao.address points to OpenBao"
	case op.isLogin():
		return classifyLogin(op, status, body)
	case status == 401 || status == 403:
		return fault.Unauthenticated, "",
			"if a new login does not help, compare the role's policy with the output of `bao-kms-provider policy openbao`"
	case status == 404:
		return classifyNotFound(op, body)
	case status == 400 && (op == Encrypt || op == Decrypt):
		return classifyTransit(op, body)
	}
	return fault.RequestRejected, "", "see OpenBao's audit log"
}

func classifyLogin(op Operation, status int, body []byte) (cause fault.Cause, detail, nextStep string) {
	hints := loginHintsByOperation[op]
	switch {
	case status == 404 && hasErrorText(body, textNoRoute):
		return fault.LoginRejected, "the auth mount does not exist", "correct " + hints.mountField + " or openbao.namespace"
	case status != 400 && status != 401 && status != 403:
		return fault.LoginRejected, "OpenBao rejected the login", "see its audit log, and check " + hints.mountField
	case hasErrorText(body, textSourceAddress):
		return fault.LoginRejected, "OpenBao does not allow logins from this source address",
			"add the address to the role's secret_id_bound_cidrs and token_bound_cidrs"
	case status == 403 && op == AppRoleLogin:
		return fault.LoginRejected,
			"the auth mount does not exist, or the role ID is locked out for 15 minutes after five invalid secret IDs from any node",
			hints.checkMountStep() + "; if it is, run bao auth tune -user-lockout-disable=true on the mount to lift the lockout immediately"
	case status == 403:
		return fault.LoginRejected, "OpenBao rejected " + hints.suspects,
			hints.checkMountStep() + ", check that the role's token_bound_cidrs allows this node, then " + hints.nextStep
	}
	return fault.LoginRejected, "OpenBao rejected " + hints.suspects, hints.nextStep
}

// loginHints holds the parts of a login error message that depend on the auth method.
type loginHints struct {
	mountField string // configuration field that holds the mount path
	method     string // name of the auth method
	suspects   string // inputs that OpenBao may have rejected; the response does not identify one
	nextStep   string
}

func (h loginHints) checkMountStep() string {
	return "run bao auth list to check that " + h.method + " auth is mounted at " + h.mountField + " in openbao.namespace"
}

var loginHintsByOperation = map[Operation]loginHints{
	JWTLogin: {
		"auth.jwt.mountPath", "JWT", "the JWT, the role or the auth mount",
		"use bao read to check that the role in auth.jwt.role exists and its bound claims match the " +
			"JWT, and that the auth mount's jwt_validation_pubkeys (or discovery URL) and bound_issuer " +
			"match the JWT's signing key and iss claim; see OpenBao's log for details",
	},
	CertLogin: {
		"auth.cert.mountPath", "certificate", "the client certificate or the role",
		"check that the role in auth.cert.name exists, trusts the CA of auth.cert.certificateFile and allows the certificate's names; " +
			"if a restore of OpenBao has reverted the role, run 'kubectl baokms init' with this node in --nodes",
	},
	AppRoleLogin: {
		"auth.approle.mountPath", "AppRole", "the role ID or the secret ID",
		"use bao read to compare the role's role-id with auth.approle.roleId; if they match, the " +
			"secret ID is exhausted, expired or destroyed, so write a new one to auth.approle.secretIdFile",
	},
}

// Substrings of OpenBao error messages, as observed on 2.6.2.
const (
	textNoRoute     = "no handler for route"
	textNoLeader    = "active cluster node not found"
	textNoKey       = "encryption key not found"
	textSoftDeleted = "refusing to use soft-deleted key"
	textNoSecretID  = "invalid role or secret ID"
	textTooNew      = "version is too new"
	textAboveLatest = "requested version for encryption is higher than the latest key version"
	textDisallowed  = "version is disallowed by policy"
	// AppRole names a rejected source address. The other auth methods return a plain 403.
	textSourceAddress = "CIDR restrictions"
	// An unknown token produces only "permission denied", without this prefix.
	textDenied = "1 error occurred:\n\t* permission denied"

	textBelowMinimum = "requested version for encryption is less than the minimum encryption key version"
	// Encrypt reports a version below min_decryption_version as missing.
	textArchived = "no such key version"
)

var (
	// Transit errors for an invalid ciphertext. Early versions report an authentication failure as
	// "invalid ciphertext: unable to decrypt".
	textsCiphertext = []string{
		"message authentication failed",
		"invalid ciphertext",
	}
)

// missingKeyNextStep is the remedy for a Transit key that does not exist.
const missingKeyNextStep = "create the key before the first start, or correct transit.keyName; if the key was already " +
	"in use, restore it from an OpenBao backup and never re-create it"

func classifyNotFound(op Operation, body []byte) (cause fault.Cause, detail, nextStep string) {
	switch {
	case op == TokenRenewSelf || op == CapabilitiesSelf:
		return fault.RequestRejected, "the API path does not exist", "check openbao.namespace, and that openbao.address points to OpenBao"
	case hasErrorText(body, textNoRoute):
		return fault.KeyMissing, "the Transit mount does not exist", "correct transit.mountPath or openbao.namespace"
	case op == UpsertRead:
		return fault.KeyMissing, "the mount does not support this setting", "use a Transit mount on a supported OpenBao version"
	}
	return fault.KeyMissing, "", missingKeyNextStep
}

func classifyTransit(op Operation, body []byte) (cause fault.Cause, detail, nextStep string) {
	switch {
	case hasErrorText(body, textNoKey):
		return fault.KeyMissing, "", missingKeyNextStep
	case hasErrorText(body, textSoftDeleted):
		return fault.KeyMissing, "it is soft-deleted", "restore the key with its soft-delete-restore endpoint"
	case op == Decrypt && hasErrorText(body, textDisallowed):
		return fault.CiphertextRejected, "its key version is below min_decryption_version",
			"lower min_decryption_version until all data has been rewritten"
	case op == Decrypt && hasErrorText(body, textTooNew):
		return fault.CiphertextRejected, "its key version is newer than the latest version",
			"restore OpenBao from a backup that contains that version"
	case op == Decrypt && hasErrorText(body, textsCiphertext...):
		return fault.CiphertextRejected, "the ciphertext was modified or belongs to another key or cluster", ""
	case op == Encrypt && hasErrorText(body, textBelowMinimum):
		return fault.VersionBlocked, "", "lower min_encryption_version, or wait until the pending version is promoted"
	case op == Encrypt && hasErrorText(body, textArchived):
		return fault.VersionBlocked, "", "lower min_decryption_version"
	case op == Encrypt && hasErrorText(body, textAboveLatest):
		return fault.RequestRejected, "the key version is newer than the latest version",
			"check whether the server lags or was restored from an older backup"
	}
	return fault.RequestRejected, "", "see OpenBao's audit log"
}

// hasErrorText reports whether body is an OpenBao error response that contains any of the
// fragments.
func hasErrorText(body []byte, fragments ...string) bool {
	var response struct{ Errors []string }
	if json.Unmarshal(body, &response) != nil {
		return false
	}
	for _, text := range response.Errors {
		for _, fragment := range fragments {
			if strings.Contains(text, fragment) {
				return true
			}
		}
	}
	return false
}
