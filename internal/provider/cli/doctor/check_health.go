package doctor

import (
	"context"
	"strings"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/status"
)

// The checks in this file take their results from health.Assess. They come last in checkTable,
// because the other checks collect the facts. provider.startup and provider.ready are not among
// them: those other checks answer the same questions in more detail.

// assess returns the assessment of this node.
func (e *checkEnv) assess(ctx context.Context) health.Assessment {
	facts := health.Facts{Nodes: []health.Node{{Provider: e.providerFacts(), Metrics: e.apiServerFacts(ctx)}}}
	if e.encryption != nil {
		facts.ConfigurationHash = e.encryption.Hash()
	}
	return health.Assess(facts)
}

// providerFacts combines the running provider's Status response with the registry and with the key
// metadata that this command has read.
func (e *checkEnv) providerFacts() *health.Provider {
	p := &health.Provider{IsInMemory: e.config.State.InMemory(), Versions: status.Snapshots(e.registry)}
	if md := e.metadata; e.key != nil {
		p.Key = &report.KeyMetadata{
			LatestVersion:        md.Latest,
			MinDecryptionVersion: md.MinDecryption, MinEncryptionVersion: md.MinEncryption, MinAvailableVersion: md.MinAvailable,
		}
	}
	if e.running == nil || e.running.healthz != healthzOK {
		return p
	}
	p.IsReady, p.IsUnused, p.FailedDecryptions = true, e.isProviderUnused(), e.running.FailedDecryptions
	served := identity.Hash(e.running.keyID)
	if e.servedEntry() == nil { // registry.state or status.consistency reports this
		p.Versions, p.Key = []report.Snapshot{{Key: report.Key{KeyIDHash: served}}}, nil
	}
	// During a rotation, the registry's active version can differ from the served one.
	for i, s := range p.Versions {
		switch {
		case s.KeyIDHash == served:
			p.Versions[i].State = report.SnapshotActive
		case s.State == report.SnapshotActive:
			p.Versions[i].State = report.SnapshotRetired
		}
	}
	return p
}

// assessCheck returns the result of one check of the assessment.
func (e *checkEnv) assessCheck(ctx context.Context, id health.CheckID) report.Check {
	// A report contains no OpenBao path, so its commands take the key's location from the environment.
	var key health.TransitKey
	if e.config.OpenBao.Namespace != "" {
		key.Namespace = "(omitted)"
	}
	result := e.assess(ctx).Only(id).Checks(key)[0]
	result.NextStep = strings.TrimSuffix(result.NextStep, ": "+health.DoctorCommand)
	return result
}

func checkDecryptions(ctx context.Context, e *checkEnv) report.Check {
	if e.running.FailedDecryptions == nil {
		return newSkip("the running provider is an older version that does not report failed decryptions")
	}
	return e.assessCheck(ctx, health.CheckProviderDecryption)
}

func checkMinimum(ctx context.Context, e *checkEnv) report.Check {
	return e.assessCheck(ctx, health.CheckTransitMinimum)
}

// checkAPIServerWrites checks how the API server has stored objects. Only its metrics show this,
// because a KMS v2 provider is not called for individual writes.
func checkAPIServerWrites(ctx context.Context, e *checkEnv) report.Check {
	if snapshot, unavailable := e.loadMetrics(); snapshot == nil {
		return unavailable
	}
	result := e.assessCheck(ctx, health.CheckAPIServerWrites)
	if result.Reason == string(health.ReasonProviderNotPolled) {
		return newSkipBlockedBy(apiServerUsage)
	}
	return result
}

func checkAPIServerConfiguration(ctx context.Context, e *checkEnv) report.Check {
	switch snapshot, unavailable := e.loadMetrics(); {
	case snapshot == nil:
		return skipWithoutMetrics(unavailable)
	case snapshot.Facts().IsReloadFailing: // this needs no file
	case e.opts.EncryptionConfig == "":
		return newSkip(messageNotRequested)
	case e.encryption == nil:
		return newSkipBlockedBy(encryptionKMS)
	}
	return e.assessCheck(ctx, health.CheckAPIServerConfiguration)
}

func checkAPIServerReads(ctx context.Context, e *checkEnv) report.Check {
	if snapshot, unavailable := e.loadMetrics(); snapshot == nil {
		return skipWithoutMetrics(unavailable)
	}
	if len(e.running.FailedDecryptions) > 0 {
		return newSkipBlockedBy(providerDecryption)
	}
	return e.assessCheck(ctx, health.CheckAPIServerReads)
}

// skipWithoutMetrics leaves it to apiserver.writes to report unreadable metrics.
func skipWithoutMetrics(unavailable report.Check) report.Check {
	if unavailable.Result == report.Fail {
		return newSkipBlockedBy(apiServerWrites)
	}
	return unavailable
}

// newRemoteCheck returns a check whose facts doctor cannot obtain. Its result is a skip that names
// those facts and the command that has them.
func newRemoteCheck(id string, impact report.Impact, command string) check {
	return check{id, impact, []string{configValid}, func(context.Context, *checkEnv) report.Check {
		result := health.Assess(health.Facts{}).Only(health.CheckID(id)).Checks(health.TransitKey{})[0]
		result.Message += "; use '" + command + "'"
		return result
	}}
}
