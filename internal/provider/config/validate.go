package config

import (
	"fmt"
	"math"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/registry"
)

// Bounds for duration fields.
const (
	minDuration = time.Millisecond
	day         = 24 * time.Hour
	year        = 365 * day
)

// validate checks each field and the cross-field rules. A cross-field violation is reported on the
// field that is most likely to be wrong.
func (r *report) validate(c *Config, o options) {
	r.validateEnum("configVersion", c.ConfigVersion, Version)

	s := c.Server
	r.validateRequired("server.socketPath", s.SocketPath, socketPath)
	if s.SocketMode&^0o660 != 0 {
		r.add("server.socketMode", "is more permissive than 0660", modeFix)
	}
	if s.SocketMode&0o600 != 0o600 { // the provider's CLI commands connect as the owner
		r.add("server.socketMode", "must grant the owner read and write access", modeFix)
	}
	r.validateRequired("server.socketGroup", string(s.SocketGroup), groupName)
	r.validateEnum("server.bindSocket", s.BindSocket, AfterProbes, AtStart)
	r.validateOptional("server.metricsAddress", s.MetricsAddress, hostPort)
	r.validateOptional("server.healthAddress", s.HealthAddress, hostPort)
	if listenersConflict(s.MetricsAddress, s.HealthAddress) {
		r.add("server.healthAddress", "is the same address as server.metricsAddress",
			"use different ports, or leave one address empty to disable it")
	}
	r.validateOptional("server.reportSocketPath", s.ReportSocketPath, socketPath)
	r.validateOptional("server.reportSocketGroup", string(s.ReportSocketGroup), groupName)
	r.validateSeparateDir(s.ReportSocketPath, "server.socketPath", s.SocketPath)
	if !c.State.InMemory() {
		r.validateSeparateDir(s.ReportSocketPath, "state.path", c.State.Path)
	}
	r.validateCount("server.maxConcurrentStatus", s.MaxConcurrentStatus)
	r.validateCount("server.maxConcurrentEncrypt", s.MaxConcurrentEncrypt)
	r.validateCount("server.maxConcurrentDecrypt", s.MaxConcurrentDecrypt)

	b := c.OpenBao
	if len(b.Address) == 0 {
		r.validateRequired("openbao.address", "", openBaoURL)
	}
	for _, address := range b.Address {
		r.validateRequired("openbao.address", address, openBaoURL)
		switch plain, loopback := isPlainHTTP(address); {
		case plain && !loopback:
			r.add("openbao.address", "is not encrypted", "use https://; plain HTTP requires a loopback IP address and serve --dev")
		case plain && !o.plainHTTP:
			r.add("openbao.address", "is not encrypted", "use https://; only serve --dev accepts plain HTTP, for local testing")
		}
	}
	r.validateRequired("openbao.caCertFile", b.CACertFile, filePath)
	r.validateOptional("openbao.tlsServerName", b.TLSServerName, hostName)
	r.validateOptional("openbao.clientCertFile", b.ClientCertFile, filePath)
	r.validateOptional("openbao.clientKeyFile", b.ClientKeyFile, filePath)
	if b.ClientKeyFile != "" && b.ClientCertFile == "" {
		r.add("openbao.clientKeyFile", "requires openbao.clientCertFile", "set that field, or remove this one")
	}
	r.validateRequired("openbao.instanceId", b.InstanceID, identityValue)
	r.validateOptional("openbao.namespace", b.Namespace, namespacePath)
	r.validateDuration("openbao.timeout", b.Timeout, minDuration, day)

	r.validateAuth(c.Auth)
	r.validateRequired("tpm.device", c.TPM.Device, filePath)

	t := c.Transit
	r.validateRequired("transit.mountPath", t.MountPath, transitMount)
	r.validateRequired("transit.keyName", t.KeyName, keyName)
	r.validateOptional("transit.mountAccessor", t.MountAccessor, mountAccessor)
	if r.hasField("transit.pinnedVersion") {
		r.validatePinnedVersion(t.PinnedVersion)
	}
	r.validateRequired("transit.keyIdScope.providerName", t.KeyIDScope.ProviderName, identityValue)
	r.validateRequired("transit.keyIdScope.clusterId", t.KeyIDScope.ClusterID, identityValue)
	r.validateRequired("transit.keyIdScope.transitMountId", t.KeyIDScope.TransitMountID, identityValue)
	r.validateRequired("transit.keyIdScope.keyLineageId", t.KeyIDScope.KeyLineageID, identityValue)
	r.validateFingerprint(c)

	r.validateState(c)
	r.validateDuration("bootstrap.graceTimeout", c.Bootstrap.GraceTimeout, minDuration, day)
	r.validateDuration("bootstrap.retryInterval", c.Bootstrap.RetryInterval, minDuration, day)

	p := c.Status
	r.validateDuration("status.statusMaxStaleness", p.StatusMaxStaleness, minDuration, day)
	r.validateDuration("status.probeInterval", p.ProbeInterval, minDuration, day)
	r.validateShorterThan("status.probeInterval", p.ProbeInterval, "status.statusMaxStaleness", p.StatusMaxStaleness,
		"otherwise Status becomes stale between probes")
	r.validateShorterThan("openbao.timeout", b.Timeout, "status.statusMaxStaleness", p.StatusMaxStaleness,
		"otherwise a slow response is already stale on arrival")
	r.validateDuration("status.deepProbeInterval", p.DeepProbeInterval, minDuration, day)

	r.validateEnum("rotation.mode", c.Rotation.Mode, ModeObserved)
	r.validateDuration("rotation.activationDelay", c.Rotation.ActivationDelay, minDuration, year)
	r.validateCount("rotation.requireStableObservationCount", c.Rotation.StableObservationCount)

	other := c.Migration.OtherIdentity
	r.validateOptional("migration.otherIdentity.instanceId", other.InstanceID, identityValue)
	r.validateOptional("migration.otherIdentity.providerName", other.ProviderName, identityValue)
	r.validateOptional("migration.otherIdentity.clusterId", other.ClusterID, identityValue)

	l := c.Logging
	r.validateEnum("logging.level", l.Level, "debug", "info", "warn", "error")
	r.validateEnum("logging.format", l.Format, FormatJSON, FormatText)
	r.validateDuration("logging.debugCorrelation.ttl", l.DebugCorrelation.TTL, minDuration, time.Hour)
	r.validateOptional("logging.debugCorrelation.incidentId", l.DebugCorrelation.IncidentID, incidentName)
	if l.DebugCorrelation.Enabled && l.Level != "debug" {
		r.add("logging.debugCorrelation.enabled", "requires logging.level debug", "change the level or disable correlation")
	}
	if l.DebugCorrelation.Enabled && l.DebugCorrelation.IncidentID == "" {
		r.add("logging.debugCorrelation.enabled", "requires logging.debugCorrelation.incidentId", "set the ID or disable correlation")
	}
}

// validateFingerprint compares the identity with its pinned fingerprint. The error omits the actual
// fingerprint, because copying it into the file would accept the mistake.
func (r *report) validateFingerprint(c *Config) {
	switch pinned := c.Transit.Fingerprint; {
	case pinned == "":
	case !identity.IsFingerprint(pinned):
		r.add("transit.fingerprint", "is not a fingerprint", "copy it from the output of 'bao-kms-provider config' on a working node")
	case pinned != c.Fingerprint():
		r.add("transit.fingerprint", "does not match the identity in this file",
			"restore openbao.instanceId, openbao.namespace and the transit section; with a different identity, existing data cannot be decrypted")
	}
}

func (r *report) validatePinnedVersion(v PinnedVersion) {
	const number = "transit.pinnedVersion.number"
	if r.hasField(number) {
		r.validateRange(number, v.Number < 1, v.Number > math.MaxInt32, 1, math.MaxInt32)
	} else {
		r.add(number, "is missing", "add it: "+fieldDescription(number))
	}
	r.validateRequired("transit.pinnedVersion.createdAt", v.CreatedAt, creationTime)
}

func (r *report) validateState(c *Config) {
	s := c.State
	r.validateEnum("state.mode", s.Mode, OnDisk, InMemory)
	r.validateRange("state.retiredBefore", s.RetiredBefore < 0, s.RetiredBefore > math.MaxInt32, 0, math.MaxInt32)
	r.validateRequired("state.path", s.Path, filePath)
	if r.hasProblem("state.mode") {
		return
	}
	const noDisk = "is not used by state.mode memory, which keeps nothing on disk"
	switch {
	case !s.InMemory() && s.RetiredBefore != 0:
		r.add("state.retiredBefore", "requires state.mode memory", "remove it; in file mode, use 'bao-kms-provider retire-versions'")
	case !s.InMemory() && s.Path == c.Server.SocketPath:
		r.add("state.path", "is the same path as server.socketPath",
			"use a separate file in a directory that only the provider's user can write to")
	case s.InMemory() && r.hasField("state.path"):
		r.add("state.path", noDisk, "remove it, or change state.mode")
	}
	if s.InMemory() && c.Bootstrap.RequireState {
		r.add("bootstrap.requireState", noDisk, "set it to false, or change state.mode")
	}
	const shortestDelay = Duration((registry.ClockSkewSeconds + 1) * time.Second)
	if s.InMemory() && c.Rotation.ActivationDelay < shortestDelay {
		r.add("rotation.activationDelay", "is so short that every start in state.mode memory would activate a new key version immediately",
			fmt.Sprintf("set it to at least %s, or remove it", shortestDelay))
	}
}

func (r *report) validateAuth(a Auth) {
	r.validateEnum("auth.method", a.Method, MethodJWT, MethodCert, MethodAppRole)
	r.validateOptional("auth.namespace", a.Namespace, namespacePath)
	r.validateDuration("auth.tokenRenewalIncrement", a.TokenRenewalIncrement, minDuration, year)
	r.validateDuration("auth.loginBeforeTokenExpiry", a.LoginBeforeExpiry, minDuration, year)
	r.validateShorterThan("auth.loginBeforeTokenExpiry", a.LoginBeforeExpiry, "auth.tokenRenewalIncrement", a.TokenRenewalIncrement,
		"otherwise a renewed token is immediately due for renewal again")
	r.validateDuration("auth.loginTimeout", a.LoginTimeout, 0, day)

	if a.Method == MethodJWT || r.hasField("auth.jwt") {
		r.validateRequired("auth.jwt.mountPath", a.JWT.MountPath, authMount)
		r.validateRequired("auth.jwt.role", a.JWT.Role, identityValue)
		r.validateJWTSource(a.JWT)
		if strings.Contains(a.JWT.JWTFile, "/secrets/kubernetes.io/serviceaccount/") {
			r.add("auth.jwt.jwtFile",
				"refers to an in-cluster service account token, but the API server that issues it depends on this provider",
				"use a JWT that can be issued while the API server is down")
		}
		r.validateDuration("auth.jwt.minRemainingTtl", a.JWT.MinRemainingTTL, 0, year)
		r.validateDuration("auth.jwt.clockSkewLeeway", a.JWT.ClockSkewLeeway, 0, day)
		r.validateOptional("auth.jwt.expectedIssuer", a.JWT.ExpectedIssuer, identityValue)
		for _, audience := range a.JWT.ExpectedAudience {
			r.validateRequired("auth.jwt.expectedAudience", audience, identityValue)
		}
		r.validateOptional("auth.jwt.expectedSubject", a.JWT.ExpectedSubject, identityValue)
	}
	if a.Method == MethodCert || r.hasField("auth.cert") {
		r.validateRequired("auth.cert.mountPath", a.Cert.MountPath, authMount)
		r.validateOptional("auth.cert.name", a.Cert.Name, identityValue)
		r.validateRequired("auth.cert.certificateFile", a.Cert.CertificateFile, filePath)
		r.validateOptional("auth.cert.keyFile", a.Cert.KeyFile, filePath)
	}
	if a.Method == MethodAppRole || r.hasField("auth.approle") {
		r.validateRequired("auth.approle.mountPath", a.AppRole.MountPath, authMount)
		r.validateRequired("auth.approle.roleId", a.AppRole.RoleID, identityValue)
		r.validateRequired("auth.approle.secretIdFile", a.AppRole.SecretIDFile, filePath)
	}
	for _, other := range []string{MethodJWT, MethodCert, MethodAppRole} {
		if other != a.Method && r.hasField("auth."+other) && !r.hasProblem("auth.method") {
			r.add("auth."+other, "is not used by auth.method "+a.Method, "remove the section, or change auth.method")
		}
	}
}

// validateJWTSource validates auth.jwt.source and the fields that depend on it.
func (r *report) validateJWTSource(j *JWTAuth) {
	r.validateEnum("auth.jwt.source", j.Source, SourceFile, SourceOAuth2)
	if j.Source == SourceOAuth2 || r.hasField("auth.jwt.oauth2") {
		o := j.OAuth2
		r.validateRequired("auth.jwt.oauth2.tokenUrl", o.TokenURL, tokenURL)
		r.validateRequired("auth.jwt.oauth2.clientId", o.ClientID, identityValue)
		r.validateRequired("auth.jwt.oauth2.clientSecretFile", o.ClientSecretFile, filePath)
		r.validateEnum("auth.jwt.oauth2.authMethod", o.AuthMethod, SecretBasic, SecretPost)
		for _, scope := range o.Scopes {
			r.validateRequired("auth.jwt.oauth2.scopes", scope, scopeToken)
		}
		r.validateOptional("auth.jwt.oauth2.audience", o.Audience, identityValue)
		for _, resource := range o.Resources {
			r.validateRequired("auth.jwt.oauth2.resources", resource, identityValue)
		}
		r.validateOptional("auth.jwt.oauth2.caCertFile", o.CACertFile, filePath)
	}
	switch {
	case r.hasProblem("auth.jwt.source"):
	case j.Source == SourceFile:
		r.validateRequired("auth.jwt.jwtFile", j.JWTFile, filePath)
		if r.hasField("auth.jwt.oauth2") {
			r.add("auth.jwt.oauth2", "is not used by auth.jwt.source file", "remove the section, or change auth.jwt.source")
		}
	case r.hasField("auth.jwt.jwtFile"):
		r.add("auth.jwt.jwtFile", "is not used by auth.jwt.source oauth2", "remove it, or change auth.jwt.source")
	}
}

// validateRequired validates a required string field.
func (r *report) validateRequired(field, value string, format stringFormat) {
	switch {
	case value == "" && !r.hasField(field):
		r.add(field, "is missing", "add it: "+fieldDescription(field))
	case value == "":
		r.add(field, "is empty", format.fix)
	default:
		r.validateOptional(field, value, format)
	}
}

func (r *report) validateOptional(field, value string, format stringFormat) {
	if value == "" {
		return
	}
	if problem := format.check(value); problem != "" {
		r.add(field, problem, format.fix)
	}
}

func (r *report) validateEnum(field, value string, accepted ...string) {
	switch {
	case slices.Contains(accepted, value):
	case value == "" && !r.hasField(field):
		r.add(field, "is missing", "add it: "+fieldDescription(field))
	case len(accepted) == 1:
		r.add(field, "must be "+accepted[0], "set it to "+accepted[0])
	default:
		r.add(field, "must be one of "+strings.Join(accepted, ", "), "use a supported value")
	}
}

func (r *report) validateCount(field string, n int) {
	const minimum, maximum = 1, 1024
	r.validateRange(field, n < minimum, n > maximum, minimum, maximum)
}

func (r *report) validateDuration(field string, d Duration, minimum, maximum time.Duration) {
	r.validateRange(field, d < Duration(minimum), d > Duration(maximum), Duration(minimum), Duration(maximum))
}

func (r *report) validateRange(field string, below, above bool, minimum, maximum any) {
	fix := fmt.Sprintf("use a value from %v to %v", minimum, maximum)
	if below {
		r.add(field, fmt.Sprintf("is below %v", minimum), fix)
	}
	if above {
		r.add(field, fmt.Sprintf("is above %v", maximum), fix)
	}
}

// validateShorterThan requires d to be shorter than limit, unless limitField is itself invalid.
func (r *report) validateShorterThan(field string, d Duration, limitField string, limit Duration, reason string) {
	if d >= limit && !r.hasProblem(limitField) {
		r.add(field, "must be shorter than "+limitField+", "+reason, "decrease it, or increase "+limitField)
	}
}

// validateSeparateDir requires the report socket to be outside the directory of path, so that
// report readers need no access to that directory.
func (r *report) validateSeparateDir(reportSocket, field, path string) {
	if reportSocket != "" && filepath.Dir(reportSocket) == filepath.Dir(path) {
		r.add("server.reportSocketPath", "is in the directory of "+field,
			"move the report socket to a dedicated directory, so that report readers cannot access other files")
	}
}

// listenersConflict reports whether two addresses share a port and either share a host or include a
// wildcard host. Addresses with the ephemeral port 0 conflict only if they are identical.
func listenersConflict(a, b string) bool {
	hostA, portA, errA := net.SplitHostPort(a)
	hostB, portB, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || portA != portB || portA == "0" && a != b {
		return false
	}
	ipA, anyA := parseListenIP(hostA)
	ipB, anyB := parseListenIP(hostB)
	return anyA || anyB || ipA == ipB && (ipA.IsValid() || hostA == hostB)
}

func parseListenIP(host string) (ip netip.Addr, isWildcard bool) {
	if host == "localhost" {
		host = "127.0.0.1"
	}
	ip, err := netip.ParseAddr(host)
	return ip.Unmap(), host == "" || err == nil && ip.IsUnspecified()
}
