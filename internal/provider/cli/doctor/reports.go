package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/transit"
	"github.com/baokms/baokms/internal/text"
)

// hasMetadata reports whether the key metadata was read from OpenBao.
func (e *checkEnv) hasMetadata() bool { return e.key != nil }

// savedRegistry returns the registry from the state file, or nil if there is no usable state file.
// It never returns a simulated registry.
func (e *checkEnv) savedRegistry() *registry.Registry {
	if e.simulated {
		return nil
	}
	return e.registry
}

// registrySection describes the saved registry and, if the metadata was read, the status of each
// version in OpenBao. It returns nil if there is no saved registry.
func (e *checkEnv) registrySection() *output.Registry {
	r := e.savedRegistry()
	if r == nil {
		return nil
	}
	section := &output.Registry{
		Generation:          r.Generation(),
		StateHash:           r.Hash(),
		ComparedWithTransit: e.hasMetadata(),
		Snapshots:           make([]output.Snapshot, 0, len(r.Entries())),
	}
	for i, s := range status.Snapshots(r) {
		snapshot := output.Snapshot{Snapshot: s}
		if e.hasMetadata() {
			snapshot.InTransit = compareWithTransit(r.Entries()[i].Snapshot, e.metadata)
		}
		section.Snapshots = append(section.Snapshots, snapshot)
	}
	return section
}

// compareWithTransit returns the status of a version in OpenBao. OpenBao does not list versions
// below the minimum, so Blocked takes precedence over Missing.
func compareWithTransit(s registry.Snapshot, md registry.Metadata) string {
	created, listed := md.CreatedAtUnix[s.TransitVersion]
	switch {
	case md.BlocksDecryption(s.TransitVersion):
		return output.Blocked
	case !listed:
		return output.Missing
	case created != s.VersionCreatedAtUnix:
		return output.Differs
	}
	return output.Agrees
}

// transitSection describes the Transit key and marks the versions that are in this node's registry.
// It returns nil if the metadata was not read.
func (e *checkEnv) transitSection() *output.Transit {
	if !e.hasMetadata() {
		return nil
	}
	known := map[int]bool{}
	r := e.savedRegistry()
	if e.config.State.InMemory() {
		r = e.registry // the versions that the provider adopts on each start
	}
	if r != nil {
		for _, s := range r.Entries() {
			known[s.TransitVersion] = true
		}
	}
	k := e.key
	section := &output.Transit{
		Type:                 sanitizeKeyType(k),
		LatestVersion:        k.Latest,
		MinDecryptionVersion: k.MinDecryption,
		MinEncryptionVersion: k.MinEncryption,
		MinAvailableVersion:  k.MinAvailable,
		UpsertDisabled:       e.upsertDisabled,
		AutoRotateSeconds:    int64(k.AutoRotatePeriod / time.Second),
		Versions:             make([]output.TransitVersion, 0, len(k.CreatedAtUnix)),
	}
	for _, v := range slices.Sorted(maps.Keys(k.CreatedAtUnix)) {
		section.Versions = append(section.Versions, output.TransitVersion{
			Version: v, CreatedAt: report.NewTime(time.Unix(k.CreatedAtUnix[v], 0)), Known: known[v],
		})
	}
	return section
}

// sanitizeKeyType returns the key type, or a placeholder if OpenBao returned an unknown type.
func sanitizeKeyType(k *transit.Key) string {
	for _, v := range k.CheckProfile() {
		if v.Field == "type" {
			return v.Got
		}
	}
	return k.Type
}

// reasonMetadataReadFailed means that the key metadata could not be read. See
// docs/troubleshoot.md.
const reasonMetadataReadFailed = "metadata_read_failed"

// buildKeyReport builds the sections that describe the registry and the Transit key.
func (e *checkEnv) buildKeyReport(checks []report.Check) *output.Report {
	return &output.Report{
		GeneratedAt: report.NewTime(e.now()),
		Provider:    e.providerInfo(),
		Checks:      e.failIfNotCompared(checks),
		Registry:    e.registrySection(),
		Transit:     e.transitSection(),
	}
}

// failIfNotCompared prevents a report from passing if the local state was not compared with
// OpenBao. It covers the case in which transit.key was skipped although no check failed.
func (e *checkEnv) failIfNotCompared(checks []report.Check) []report.Check {
	if e.hasMetadata() || report.WorstResult(checks) == report.Fail {
		return checks
	}
	checks = slices.Clone(checks)
	for i, c := range checks {
		if c.ID == transitKey {
			c.Result, c.Reason = report.Fail, reasonMetadataReadFailed
			c.Message = "the key metadata was not read, so the local state was not compared with OpenBao"
			c.NextStep = "run 'bao-kms-provider doctor' to find the blocking check"
			checks[i] = c
		}
	}
	return checks
}

// reasonNotEvaluated means that verify-rotation could not run a check.
const reasonNotEvaluated = "not_evaluated"

// VerifyRotation reruns the preflight checks of the node report, including a round trip with random
// data, and adds the rotation state. It changes nothing in OpenBao.
//
// Administrators use the report to approve the next step of a rotation. Every check is therefore
// required: one that cannot run prevents a pass. The report also lists the facts that a single node
// cannot verify. See docs/design/config-and-cli.md.
func VerifyRotation(ctx context.Context, o Options) *output.Report {
	e := newCheckEnv(o)
	defer e.close()
	return e.buildVerificationReport(ctx, runChecks(ctx, e, checkTable, report.CheckIDs)).Finalize(output.KindRotation)
}

// buildVerificationReport builds the verify-rotation report. The caller must finalize it.
func (e *checkEnv) buildVerificationReport(ctx context.Context, checks []report.Check) *output.Report {
	r := e.buildRotationReport(ctx, checks)
	r.Checks = e.markUnevaluated(r.Checks)
	r.Confidence, r.Limitations = report.ConfidenceLimited, slices.Clone(report.Limitations)
	r.Next = e.nextSteps(r)
	return r
}

// markUnevaluated makes skipped checks unknown, unless a failed check already explains them. On a
// node whose state file does not exist yet, because the provider has never started, they become
// warnings instead.
func (e *checkEnv) markUnevaluated(checks []report.Check) []report.Check {
	checks = slices.Clone(checks)
	if report.WorstResult(checks) == report.Fail {
		for i, c := range checks {
			if c.ID == statusConsistency && c.Result == report.Skip && e.running == nil {
				checks[i].Message = "no provider responded, so the key_id that this node serves is unknown"
			}
		}
		return checks
	}
	for i, c := range checks {
		if c.Result != report.Skip {
			continue
		}
		message := "the check was not evaluated"
		if c.Message != "" {
			message += ": " + c.Message
		}
		next := "run 'bao-kms-provider doctor' to find the blocking check"
		if e.simulated || c.ID == statusConsistency && e.running == nil {
			next = "start the provider, and verify again before continuing"
		}
		if c.ID == statusConsistency && e.running == nil {
			message = "no provider is listening on server.socketPath, so the key_id that this node serves was not checked"
		}
		c.Result, c.Reason, c.Message, c.NextStep = report.Unknown, reasonNotEvaluated, message, next
		if e.simulated && !e.config.State.InMemory() {
			c.Result = report.Warn
		}
		checks[i] = c
	}
	return checks
}

// nextSteps returns the recommended actions after verify-rotation.
func (e *checkEnv) nextSteps(r *output.Report) []output.Step {
	if report.WorstResult(r.Checks) == report.Fail {
		return []output.Step{{Text: "Fix the failed checks, and verify again before rewriting data or retiring a version"}}
	}
	local := e.savedRegistry()
	if local == nil {
		return nil
	}
	if latest := e.metadata.Latest; latest > local.Active().TransitVersion {
		return []output.Step{{Text: fmt.Sprintf(
			"Wait until version %d is active on this node, and verify again before rewriting data or retiring a version", latest)}}
	}
	steps := []output.Step{{Text: "Verify that all nodes report the same active key_id hash"}}
	if old := local.VersionsInState(registry.Retired); len(old) > 0 {
		steps = append(steps, output.Step{
			Text: fmt.Sprintf("Rewrite the data; once no object or backup needs %s, plan the retirement on every node",
				formatVersions(old)),
			Commands: []string{fmt.Sprintf("%sbao-kms-provider retire-versions --before-version %d",
				RunAsPrefix(), local.Active().TransitVersion)},
		})
	}
	return steps
}

// formatVersions returns a phrase such as "version 2" or "versions 2, 3".
func formatVersions(list []int) string {
	noun := "version "
	if len(list) > 1 {
		noun = "versions "
	}
	return noun + text.FormatList(list)
}
