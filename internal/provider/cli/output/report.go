// Package output defines the report model of the provider's CLI commands, which is printed as text
// or JSON. See docs/design/config-and-cli.md.
//
// A Report contains a list of checks and optional command-specific sections. The doctor, retire,
// setup and benchmark packages fill in the values, this package formats them, and only cmd/provider
// prints them.
//
// Reports are pasted into tickets and chats, so they must never contain a token, JWT, key_id,
// Transit path, key name or file path. Files are identified by their configuration field, and keys
// by hash and version. The only exception is the init report, which lists the installation path of
// each generated file.
//
// The package performs no I/O other than writing to the given io.Writer, and imports no other
// provider package.
package output

import "github.com/baokms/baokms/api/report"

// APIVersion is the apiVersion of every JSON report that the provider's commands print.
const APIVersion = "provider.kms.baokms.io/v1alpha1"

// Report kinds.
const (
	KindDoctor          = "DoctorReport"
	KindProbe           = "ProbeReport"
	KindRotation        = "RotationVerification"
	KindRetirementPlan  = "RetirementPlan"
	KindRetirement      = "Retirement" // an applied plan
	KindRestorationPlan = "RestorationPlan"
	KindRestoration     = "Restoration"
	KindInit            = "InitReport"
	KindBenchmark       = "BenchmarkReport"
)

// Report is the result of one command. Sections that do not apply to the command are nil.
type Report struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	// GeneratedAt is the time at which the checks finished. Retirement and restoration plans omit
	// it so that the reviewed output is reproducible.
	GeneratedAt report.Time `json:"generatedAt,omitempty"`
	// Result is the worst result among Checks, or pass if there are none. Finalize sets it.
	Result report.Result `json:"result"`
	// Provider identifies the configuration. It is nil if the configuration could not be loaded.
	Provider *report.Provider `json:"provider,omitempty"`
	Checks   []report.Check   `json:"checks,omitempty"`
	Registry *Registry        `json:"registry,omitempty"`
	Transit  *Transit         `json:"transit,omitempty"`
	Rotation *Rotation        `json:"rotation,omitempty"`
	// Change is a planned or applied retirement or restoration. Its fields are inlined in JSON to
	// match the plan served on the report socket.
	*Change
	OpenBao   *OpenBao   `json:"openbao,omitempty"`
	Files     []File     `json:"files,omitempty"`
	Benchmark *Benchmark `json:"benchmark,omitempty"`
	// Confidence is "limited" if the report could be mistaken for a cluster-wide statement.
	// Limitations then lists the facts that a single node cannot verify.
	Confidence  string   `json:"confidence,omitempty"`
	Limitations []string `json:"cannotKnow,omitempty"`
	// Warnings are sentences from init, without a trailing period.
	Warnings []string `json:"warnings,omitempty"`
	// Next lists the recommended next steps in order.
	Next []Step `json:"next,omitempty"`
}

// Finalize sets APIVersion, Kind and Result, and returns r.
func (r *Report) Finalize(kind string) *Report {
	r.APIVersion, r.Kind, r.Result = APIVersion, kind, report.Pass
	if len(r.Checks) > 0 {
		r.Result = report.WorstResult(r.Checks)
	}
	return r
}

// Registry describes the registry in this node's state file.
type Registry struct {
	Generation uint64 `json:"generation"`
	// StateHash is "sha256:" followed by 64 hex digits.
	StateHash string `json:"stateHash"`
	// ComparedWithTransit is false if the key metadata could not be read from OpenBao. The section
	// then shows only local state.
	ComparedWithTransit bool `json:"comparedWithTransit"`
	// Snapshots lists all versions in the registry in ascending order. It is never null.
	Snapshots []Snapshot `json:"snapshots"`
}

// Snapshot is a key snapshot together with the status of its version in OpenBao.
type Snapshot struct {
	report.Snapshot
	// InTransit is "agrees", "differs" (different creation time), "missing" or "blocked" (a minimum
	// version prevents decryption). It is empty if the registry was not compared with OpenBao.
	InTransit string `json:"inTransit,omitempty"`
}

// Values of Snapshot.InTransit.
const (
	Agrees  = "agrees"
	Differs = "differs"
	Missing = "missing"
	Blocked = "blocked"
)

// Transit describes the Transit key as reported by OpenBao.
type Transit struct {
	Type          string `json:"type"`
	LatestVersion int    `json:"latestVersion"`
	// A minimum of 0 or 1 sets no limit.
	MinDecryptionVersion int `json:"minDecryptionVersion"`
	MinEncryptionVersion int `json:"minEncryptionVersion"`
	MinAvailableVersion  int `json:"minAvailableVersion"`
	// UpsertDisabled is the mount's disable_upsert setting, or null if it was not read.
	UpsertDisabled *bool `json:"upsertDisabled"`
	// AutoRotateSeconds is auto_rotate_period in seconds, or 0 if automatic rotation is disabled.
	AutoRotateSeconds int64 `json:"autoRotateSeconds"`
	// Versions contains the versions that OpenBao lists, in ascending order. It is never null.
	Versions []TransitVersion `json:"versions"`
}

// TransitVersion is a key version listed by OpenBao.
type TransitVersion struct {
	Version   int         `json:"version"`
	CreatedAt report.Time `json:"createdAt"`
	// Known is true if the node's registry contains the version.
	Known bool `json:"known"`
}

// Rotation describes the node's rotation state.
type Rotation struct {
	// State is "active" (no pending version), "pending", or "unknown" (there is no registry, or it
	// was not compared with OpenBao).
	State           report.RotationState `json:"state"`
	ActiveVersion   int                  `json:"activeVersion,omitempty"`
	ActiveKeyIDHash string               `json:"activeKeyIdHash,omitempty"`
	// Pending is the version awaiting promotion. Its estimated promotion time comes from the
	// running provider.
	Pending *report.Pending `json:"pending,omitempty"`
}

// Change is a retirement or restoration. Planned and applied changes use the same type so that an
// applied change can be compared with the reviewed plan.
type Change struct {
	// Applied is true if the change was saved durably.
	Applied bool `json:"applied"`
	// BeforeVersion is the exclusive upper bound of a retirement.
	BeforeVersion int `json:"beforeVersion,omitempty"`
	// RemovedVersions is set for a retirement and RestoredVersions for a restoration, in ascending
	// order. The other field is nil.
	RemovedVersions  []int `json:"removedVersions,omitzero"`
	RestoredVersions []int `json:"restoredVersions,omitzero"`
	// ActiveKeyIDHash is the hash of the active key_id, which the change does not affect.
	ActiveKeyIDHash string `json:"activeKeyIdHash"`
	// StateHash and NextStateHash are the registry hashes before and after the change. For a no-op
	// they are equal and NextGeneration is the current generation.
	StateHash      string `json:"stateHash"`
	NextGeneration uint64 `json:"nextGeneration"`
	NextStateHash  string `json:"nextStateHash"`
	// Recovery is true if a minimum version in OpenBao already blocks all of RemovedVersions.
	Recovery bool `json:"recovery,omitempty"`
}

// OpenBao describes what the init command changed in OpenBao, or would change.
type OpenBao struct {
	// Address is the server that answered. It is empty if a dry run did not contact one.
	Address   string `json:"address,omitempty"`
	Namespace string `json:"namespace,omitempty"`
	// Changes is in the order of the requests. It is never null.
	Changes []OpenBaoChange `json:"changes"`
	// Script holds the shell commands that make the changes. Only a dry run sets it.
	Script string `json:"script,omitempty"`
}

// OpenBaoChange is one write to OpenBao.
type OpenBaoChange struct {
	// Summary is an imperative phrase, such as "create the role".
	Summary string `json:"summary"`
	// Path is the API path.
	Path string `json:"path"`
	// Applied is true if OpenBao confirmed the write.
	Applied bool `json:"applied"`
}

// File describes a file generated by the init command.
type File struct {
	// Name is relative to the output directory.
	Name string `json:"name"`
	// Changed reports whether this run created or updated the file.
	Changed bool `json:"changed"`
	// Purpose is a short description of the file.
	Purpose string `json:"purpose"`
}

// Step is an action for the administrator.
type Step struct {
	// Text is a sentence without a trailing period.
	Text string `json:"text"`
	// Commands are single-line commands that can be pasted into a shell.
	Commands []string `json:"commands,omitempty"`
}

// Benchmark contains the results of the benchmark command.
type Benchmark struct {
	// PayloadBytes is the plaintext size, or 0 if several sizes were measured.
	PayloadBytes int `json:"payloadBytes"`
	// CPUs is the number of CPUs available to the benchmark process.
	CPUs int `json:"cpus"`
	// Rows has one entry per combination of operation, payload size and number of callers.
	Rows []BenchmarkRow `json:"rows"`
}

// BenchmarkRow compares an operation through the socket with the equivalent direct Transit call.
type BenchmarkRow struct {
	// Operation is status, encrypt or decrypt.
	Operation string `json:"operation"`
	// PayloadBytes is the plaintext size. It is omitted for status.
	PayloadBytes int    `json:"payloadBytes,omitempty"`
	Callers      int    `json:"callers"`
	Socket       Stats  `json:"socket"`
	Direct       *Stats `json:"bare,omitempty"` // nil for status
	// Ratio is the socket throughput divided by the direct throughput, or 0 if Direct is nil.
	Ratio float64 `json:"ratio,omitempty"`
}

// Stats contains the throughput and latency of a series of calls. Latencies are in microseconds.
type Stats struct {
	Calls         int     `json:"calls"`
	CallsPerSec   float64 `json:"callsPerSecond"`
	P50Micros     int64   `json:"p50Micros"`
	P95Micros     int64   `json:"p95Micros"`
	P99Micros     int64   `json:"p99Micros"`
	SlowestMicros int64   `json:"slowestMicros"`
}
