// Package doctor diagnoses a node, whether or not its provider is running. It implements the
// doctor, probe and verify-rotation commands.
//
// Each check verifies one property and reports a finding, its impact and a remedy. checkTable lists
// the checks and their prerequisites in execution order. A failed check causes only its dependents
// to be skipped. Each command selects a subset of the checks and report sections.
//
// The package guarantees the following:
//
//   - It writes nothing to the node or to OpenBao, apart from logging in.
//   - It takes no locks and does not disturb a running provider.
//   - It never reports a check that could not run as passed.
//   - Reports contain no token, path, key name or key_id (see package output).
package doctor

import (
	"context"
	"slices"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/provider/backend"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/kms"
	"github.com/baokms/baokms/internal/provider/openbao"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/transit"
	"github.com/baokms/baokms/internal/version"
)

// Doctor runs all checks listed in docs/design/config-and-cli.md. Errors are reported as failed
// checks.
func Doctor(ctx context.Context, o Options) *output.Report {
	e := newCheckEnv(o)
	defer e.close()
	e.requireProvider = true
	ids := allChecks
	if o.StartupOnly {
		ids = slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return !isStartupCheck(id) })
	}
	r := &output.Report{Checks: runChecks(ctx, e, checkTable, ids)}
	r.GeneratedAt, r.Provider = report.NewTime(e.now()), e.providerInfo()
	return r.Finalize(output.KindDoctor)
}

// isStartupCheck is false for the checks of the running provider, the API server and the stored data.
// A restart does not depend on them, and may be meant to repair them.
func isStartupCheck(id string) bool {
	return !health.IsCheck(id) && !slices.Contains([]string{socketKMS, statusConsistency, apiServerUsage}, id)
}

// Options specifies the inputs of the checks.
type Options struct {
	// ConfigPath is the path of the provider's configuration file. Required.
	ConfigPath string
	// Getenv reads the environment. Required.
	Getenv func(string) string
	// EncryptionConfig is the path of the API server's EncryptionConfiguration, or "-" for standard
	// input. If it is empty, the related checks are skipped.
	EncryptionConfig string
	// APIServerMetrics is the path of a file with the local API server's metrics, or "-" for
	// standard input. If it is empty, the related checks are skipped.
	APIServerMetrics string
	// ManifestDir is the static pod directory. If it has no manifest for the configured instance,
	// Doctor assumes that the provider runs as a service.
	ManifestDir string
	// StartupOnly limits Doctor to the checks that show whether a new provider process would work.
	StartupOnly bool
	// Build is the version information of this binary.
	Build version.Info
}

// checkEnv holds the inputs of one command and the data that its checks have collected. A check
// that requires a field lists the check that sets it as a prerequisite. It is not safe for
// concurrent use.
type checkEnv struct {
	opts Options
	now  func() time.Time

	config     *config.Config   // set by config.valid
	backend    *backend.Backend // set by config.valid; nil if backendErr is set
	backendErr error
	health     *openbao.Health // set by openbao.reachable; nil if healthErr is set
	healthErr  error
	// deniedOps lists the required operations that the token may not perform. auth.policy sets it.
	deniedOps []policy.Operation

	key      *transit.Key      // set by transit.key
	metadata registry.Metadata // set by transit.key; derived from key
	// readKey reads the key metadata. config.valid sets it together with backend.
	readKey        func(context.Context) (transit.Key, error)
	upsertDisabled *bool // set by transit.upsert

	// requireProvider makes a stopped provider a failure if the node has state or an
	// EncryptionConfiguration is specified. Only Doctor sets it.
	requireProvider bool

	state *stateFiles // cached by loadState
	// registry is the content of the state file. If there is no state file, it is the registry that
	// the provider would create on start, and simulated is true.
	registry  *registry.Registry // set by registry.state
	simulated bool
	// interrupted is true if the state file is the direct successor of its checkpoint, which means
	// that a save is in progress or was interrupted.
	interrupted bool

	encryption *encryptionconfig.Config // set by encryptionconfig.provider; nil if the file is unreadable
	metrics    *metricsInput            // cached by loadMetrics

	running *providerStatus // set by socket.kms; nil if Status failed
}

// providerStatus is the running provider's Status response.
type providerStatus struct {
	healthz, keyID, version string
	kms.Activity
}

func newCheckEnv(o Options) *checkEnv { return &checkEnv{opts: o, now: time.Now} }

// close discards the token and closes the connections.
func (e *checkEnv) close() {
	if e.backend != nil {
		e.backend.Close()
	}
}

// providerInfo returns the provider's identity, or nil if the configuration is invalid.
func (e *checkEnv) providerInfo() *report.Provider {
	if e.config == nil {
		return nil
	}
	return &report.Provider{
		Name:        e.config.Transit.KeyIDScope.ProviderName,
		Version:     e.opts.Build.Version,
		Fingerprint: e.config.Fingerprint(),
	}
}

// Check IDs are stable. The node report uses the same IDs for the checks that the running provider
// evaluates from memory.
const (
	configValid        = "config.valid"
	configPermissions  = "config.permissions"
	podVolumes         = "pod.volumes"
	openbaoReachable   = "openbao.reachable"
	openbaoTLS         = "openbao.tls"
	authMaterial       = "auth.material"
	authExpiry         = report.CheckAuthExpiry
	authLogin          = "auth.login"
	authPolicy         = "auth.policy"
	transitKey         = report.CheckTransitKey
	transitProfile     = report.CheckTransitProfile
	transitUpsert      = report.CheckTransitUpsert
	transitPin         = "transit.pin"
	transitRoundTrip   = report.CheckTransitRoundTrip
	registryState      = report.CheckRegistryState
	registryCheckpoint = report.CheckRegistryCheckpoint
	registryMetadata   = report.CheckRegistryMetadata
	keyIDs             = report.CheckKeyIDDeterministic
	statusConsistency  = report.CheckStatusConsistency
	socketPath         = "socket.path"
	socketKMS          = report.CheckSocketKMS
	encryptionKMS      = "encryptionconfig.provider"
	encryptionIdentity = "encryptionconfig.identity"
	apiServerUsage     = report.CheckAPIServerUsage
	clockSkew          = "clock.skew"

	transitMinimum         = string(health.CheckTransitMinimum)
	providerDecryption     = string(health.CheckProviderDecryption)
	apiServerConfiguration = string(health.CheckAPIServerConfiguration)
	apiServerWrites        = string(health.CheckAPIServerWrites)
	apiServerReads         = string(health.CheckAPIServerReads)
	apiServerKMS           = string(health.CheckAPIServerKMS)
	apiServerReady         = string(health.CheckAPIServerReady)
	dataVersions           = string(health.CheckDataVersions)
	dataEncrypted          = string(health.CheckDataEncrypted)
)

// allChecks lists the checks of the doctor command in report order.
var allChecks = []string{
	configValid, configPermissions, podVolumes, openbaoReachable, openbaoTLS, authMaterial, authExpiry, authLogin, authPolicy,
	transitKey, transitProfile, transitUpsert, transitRoundTrip, transitPin, transitMinimum,
	registryState, registryCheckpoint, registryMetadata, keyIDs, statusConsistency,
	socketPath, socketKMS, providerDecryption, encryptionKMS, encryptionIdentity,
	apiServerUsage, apiServerConfiguration, apiServerWrites, apiServerReads, apiServerKMS, apiServerReady,
	dataVersions, dataEncrypted, clockSkew,
}

// checkTable lists all checks in execution order. Each check follows its prerequisites.
var checkTable = []check{
	{configValid, report.ImpactAvailability, nil, checkConfigValid},
	{configPermissions, report.ImpactSafety, nil, checkConfigPermissions},
	{podVolumes, report.ImpactAvailability, []string{configValid}, checkPodVolumes},

	{openbaoReachable, report.ImpactAvailability, []string{configValid}, checkReachable},
	{openbaoTLS, report.ImpactSafety, []string{configValid}, checkTLS},
	{clockSkew, report.ImpactAvailability, []string{configValid}, checkClock},
	{authMaterial, report.ImpactAvailability, []string{configValid}, checkAuthMaterial},
	{authExpiry, report.ImpactAvailability, []string{authMaterial}, checkAuthExpiry},
	{authLogin, report.ImpactAvailability, []string{openbaoReachable, openbaoTLS, authMaterial}, checkLogin},
	{authPolicy, report.ImpactSafety, []string{authLogin}, checkPolicy},
	{transitKey, report.ImpactAvailability, []string{authLogin}, checkKey},
	{transitProfile, report.ImpactSafety, []string{transitKey}, checkProfile},
	{transitUpsert, report.ImpactSafety, []string{authLogin}, checkUpsert},

	{registryState, report.ImpactSafety, []string{configValid}, checkState},
	{registryCheckpoint, report.ImpactSafety, []string{configValid}, checkCheckpoint},
	{registryMetadata, report.ImpactSafety, []string{registryState, transitKey}, checkMetadata},
	{keyIDs, report.ImpactSafety, []string{registryState}, checkKeyIDs},
	// Encrypting while upsert is allowed could create a key (docs/design/overview.md, invariant 9).
	{transitRoundTrip, report.ImpactAvailability, []string{transitKey, transitUpsert, registryState}, checkRoundTrip},

	{socketPath, report.ImpactSafety, []string{configValid}, checkSocketPath},
	{socketKMS, report.ImpactAvailability, []string{configValid}, checkSocketKMS},
	{statusConsistency, report.ImpactSafety, []string{registryState, socketKMS}, checkConsistency},
	// The values to pin are printed only for a key that agrees with everything that the node knows.
	{transitPin, report.ImpactSafety, []string{registryMetadata, keyIDs, transitRoundTrip}, checkPin},

	{encryptionKMS, report.ImpactAvailability, []string{configValid}, checkEncryptionProvider},
	{encryptionIdentity, report.ImpactSafety, []string{configValid}, checkEncryptionIdentity},

	{apiServerUsage, report.ImpactSafety, []string{socketKMS}, checkAPIServerUsage},

	{transitMinimum, report.ImpactSafety, []string{registryMetadata}, checkMinimum},
	{providerDecryption, report.ImpactAvailability, []string{socketKMS}, checkDecryptions},
	{apiServerConfiguration, report.ImpactSafety, []string{socketKMS}, checkAPIServerConfiguration},
	{apiServerWrites, report.ImpactSafety, []string{socketKMS}, checkAPIServerWrites},
	{apiServerReads, report.ImpactAvailability, []string{socketKMS}, checkAPIServerReads},
	newRemoteCheck(apiServerKMS, report.ImpactAvailability, "kubectl baokms status"),
	newRemoteCheck(apiServerReady, report.ImpactAvailability, "kubectl baokms status"),
	newRemoteCheck(dataVersions, report.ImpactAvailability, "kubectl baokms evidence"),
	newRemoteCheck(dataEncrypted, report.ImpactSafety, "kubectl baokms evidence"),
}
