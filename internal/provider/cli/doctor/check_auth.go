package doctor

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/auth"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/expiry"
)

// Reason codes of auth.material.
const (
	reasonCredential          = "credential_unusable"
	reasonServiceAccountToken = "service_account_token"
	reasonKubeletCertificate  = "kubelet_certificate"
)

// checkAuthMaterial validates the local credential without sending any request.
func checkAuthMaterial(_ context.Context, e *checkEnv) report.Check {
	for _, f := range auth.AllFiles(e.config) {
		if err := f.Check(); err != nil {
			return diagnoseFileError(reasonCredential, f.Field, f.Path, err)
		}
	}
	credential, err := auth.New(nil, e.config.Auth, nil).Check()
	if err != nil {
		return e.diagnoseCredentialError(err)
	}
	if listener := auth.NewListenerCertificate(e.config.OpenBao, nil, nil); listener != nil {
		if _, err := listener.Load(); err != nil {
			return failFromCredentialError("", err)
		}
	}
	if auth.IsKubeletName(credential.CommonName) {
		return newWarning(reasonKubeletCertificate,
			"the client certificate has a kubelet's name (system:node:...): anyone with a bootstrap token "+
				"can obtain such a certificate from the cluster and use the Transit key",
			"issue client certificates from a dedicated CA, and remove the cluster's CA from the OpenBao role")
	}
	if credential.IssuedByKubernetes {
		return newWarning(reasonServiceAccountToken,
			"the JWT is a Kubernetes service account token: if it is issued by the cluster that this "+
				"provider serves, the API server and the provider depend on each other to start",
			"populate auth.jwt.jwtFile from an issuer that is available while this cluster's API server is down")
	}
	return report.Check{}
}

// diagnoseCredentialError converts an error from the validation of the login credential into a
// failed check.
func (e *checkEnv) diagnoseCredentialError(err error) report.Check {
	if a := e.config.Auth; a.Method != config.MethodCert { // Certificate errors already name the field.
		return failFromCredentialError(auth.Files(a)[0].Field+": ", err)
	}
	return failFromCredentialError("", err)
}

// failFromCredentialError returns a failed check whose message is prefix and the detail of err.
func failFromCredentialError(prefix string, err error) report.Check {
	f := asFault(err)
	if f == nil {
		return failFromFault(err)
	}
	return newFailure(reasonCredential, prefix+f.Detail, cmp.Or(f.NextStep, "replace the credential"))
}

// checkAuthExpiry warns if a certificate or JWT is due for replacement.
func checkAuthExpiry(_ context.Context, e *checkEnv) report.Check {
	credentials := auth.ReadValidity(e.config)
	if len(credentials) == 0 {
		return newPass("the credential does not reveal its expiration time")
	}
	if warning := expiry.MostUrgentWarning(credentials, e.now()); warning != nil {
		return newWarning(warning.Code, warning.Summary, warning.NextStep)
	}
	var periods []string
	for _, c := range credentials {
		periods = append(periods, "the credential in "+c.Field+" is valid until "+formatTime(c.NotAfter))
	}
	return newPass(joinWithAnd(periods))
}

// checkLogin logs in to OpenBao. Later checks reuse the token.
func checkLogin(ctx context.Context, e *checkEnv) report.Check {
	if _, err := e.backend.Session.Token(ctx); err != nil {
		return failFromFault(err)
	}
	g := e.backend.Session.Granted()
	return e.checkTokenLimits(g.TTL, g.NumUses)
}

// Reason codes of auth.login.
const (
	reasonTokenShort = "token_ttl_short"
	reasonTokenUses  = "token_uses_limited"
)

// checkTokenLimits evaluates the TTL and use limit of the issued token. The result does not depend
// on the current time.
func (e *checkEnv) checkTokenLimits(ttl time.Duration, uses int) report.Check {
	window := e.config.Auth.LoginBeforeExpiry
	short := ttl < 2*time.Duration(window)
	message := "OpenBao issued a token with a TTL of " + formatDuration(ttl)
	if short {
		message += fmt.Sprintf(", which is less than twice auth.loginBeforeTokenExpiry (%s): the provider refreshes its "+
			"token constantly and tolerates a login outage for less than that duration", window)
	}
	const raiseTTL = "raise token_ttl (and token_max_ttl) on the role well above twice auth.loginBeforeTokenExpiry, or lower that field"
	switch {
	case uses > 0:
		next := "set token_num_uses to 0 on the role"
		if short {
			next += "; and " + raiseTTL
		}
		noun := "requests"
		if uses == 1 {
			noun = "request"
		}
		message += fmt.Sprintf("; the token is limited to %d %s: each KMS call uses one, so calls fail at the limit", uses, noun)
		return newFailure(reasonTokenUses, message, next)
	case short:
		return newWarning(reasonTokenShort, message, raiseTTL)
	}
	return newPass(message)
}
