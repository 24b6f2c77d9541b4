package auth

import (
	"errors"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/baokms/baokms/internal/provider/config"
)

// allowedAlgorithms lists the accepted JWT signature algorithms. It excludes "none" and symmetric
// algorithms. Only OpenBao verifies the signature.
var allowedAlgorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512,
	jose.PS256, jose.PS384, jose.PS512,
	jose.ES256, jose.ES384, jose.ES512,
	jose.EdDSA,
	jose.MLDSA44, jose.MLDSA65, jose.MLDSA87,
}

// checkJWT validates the format and claims of token at time now (docs/design/openbao.md). Errors
// name the claim and the remedy, but never the claim's value.
func checkJWT(token string, cfg *config.JWTAuth, now time.Time) (Credential, error) {
	none := Credential{}
	// advice selects the remedy by the source of the JWT.
	advice := func(file, endpoint string) string {
		if cfg.OAuth2 != nil {
			return endpoint
		}
		return file
	}
	parsed, err := jwt.ParseSigned(token, allowedAlgorithms)
	var algorithm *jose.ErrUnexpectedSignatureAlgorithm
	switch {
	case errors.As(err, &algorithm):
		return none, newJWTError("the signature algorithm is not asymmetric", "issue the JWT with an algorithm such as RS256, ES256 or EdDSA")
	case err != nil:
		return none, newJWTError("the token is not a signed JWT in compact form", advice("check the process that writes auth.jwt.jwtFile",
			"configure the issuer to return JWTs; an opaque token often means that "+
				"auth.jwt.oauth2.audience, scopes or resources is missing"))
	}
	var claims jwt.Claims
	var cluster struct {
		Claim any `json:"kubernetes.io"`
	}
	if err := parsed.UnsafeClaimsWithoutVerification(&claims, &cluster); err != nil {
		return none, newJWTError("the claims are malformed",
			advice("check the process that writes auth.jwt.jwtFile", "check the server at "+fieldTokenURL))
	}
	leeway, minTTL := time.Duration(cfg.ClockSkewLeeway), time.Duration(cfg.MinRemainingTTL)
	const fixMismatch = "correct the setting or the JWT"
	mismatchAdvice := advice(fixMismatch+" ("+showClaimsHint+")", fixMismatch)
	switch {
	case claims.Expiry == nil:
		return none, newJWTError("claim exp is missing", "issue the JWT with an expiry")
	case now.After(claims.Expiry.Time().Add(leeway)):
		return none, newJWTError("claim exp: the JWT has expired",
			advice("replace the file in auth.jwt.jwtFile, or correct this host's clock", "correct this host's clock or the issuer's"))
	case minTTL > 0 && cfg.OAuth2 == nil && claims.Expiry.Time().Sub(now) < minTTL:
		return none, newJWTError("claim exp: the JWT expires in less than auth.jwt.minRemainingTtl",
			"replace the file in auth.jwt.jwtFile earlier")
	case claims.NotBefore != nil && now.Add(leeway).Before(claims.NotBefore.Time()):
		return none, newJWTError("claim nbf: the JWT is not valid yet", "correct this host's clock or the issuer's")
	case claims.IssuedAt != nil && now.Add(leeway).Before(claims.IssuedAt.Time()):
		return none, newJWTError("claim iat: the JWT was issued in the future", "correct this host's clock or the issuer's")
	case cfg.ExpectedIssuer != "" && claims.Issuer != cfg.ExpectedIssuer:
		return none, newJWTError("claim iss differs from auth.jwt.expectedIssuer", mismatchAdvice)
	case len(cfg.ExpectedAudience) > 0 && !slices.ContainsFunc(cfg.ExpectedAudience, claims.Audience.Contains):
		return none, newJWTError("claim aud does not contain auth.jwt.expectedAudience", mismatchAdvice)
	case cfg.ExpectedSubject != "" && claims.Subject != cfg.ExpectedSubject:
		return none, newJWTError("claim sub differs from auth.jwt.expectedSubject", mismatchAdvice)
	}
	return Credential{IssuedByKubernetes: cluster.Claim != nil}, nil
}

// showClaimsHint explains how to decode a JWT's claims. The operator substitutes FILE.
const showClaimsHint = "to show its claims, run: cut -d. -f2 FILE | tr '_-' '/+' | base64 -d 2>/dev/null"

func newJWTError(detail, nextStep string) error {
	return newCredentialError(opCheckJWT, detail, nextStep)
}
