package snapshot

import (
	"errors"
	"strings"
	"time"
)

// These errors have their own remedies, so a Report identifies them to the controller.
var (
	ErrStoreUnavailable  = errors.New("the backup store is unavailable")
	ErrStoreAccessDenied = errors.New("the backup store denied access")
	ErrStoreFull         = errors.New("the backup store is full")
	ErrCorrupt           = errors.New("corrupt backup")
	ErrBackupsExist      = errors.New("existing backups would be ignored")
	ErrDiverged          = errors.New("the backups have diverged")
	ErrSealKeyMissing    = errors.New("a seal key is missing")
	ErrNotFound          = errors.New("backup not found")
)

var errorCodes = []struct {
	code string
	err  error
}{
	{"StoreFull", ErrStoreFull},
	{"StoreAccessDenied", ErrStoreAccessDenied},
	{"StoreUnavailable", ErrStoreUnavailable},
	{"Corrupt", ErrCorrupt},
	{"BackupsExist", ErrBackupsExist},
	{"Diverged", ErrDiverged},
	{"SealKeyMissing", ErrSealKeyMissing},
	{"NotFound", ErrNotFound},
}

// These limits keep a Report for MaxTrackedKeys keys within the 4096 bytes of a termination message, and
// leave room for a remedy in the 1024 bytes of an Event.
const (
	maxErrorBytes      = 500
	maxOtherClusterIDs = 5
)

// Result describes a snapshot that was saved or restored.
type Result struct {
	// File is the name in the store.
	File string `json:"file,omitempty"`
	// Size is in bytes.
	Size int64     `json:"size,omitempty"`
	Time time.Time `json:"time,omitzero"`
	// SealKeyID identifies the seal key that is needed to unseal the snapshot, if it is known.
	SealKeyID string `json:"sealKeyID,omitempty"`
	// AdditionalSealKeyID identifies a second key that a snapshot from the middle of a rotation needs.
	AdditionalSealKeyID string `json:"additionalSealKeyID,omitempty"`
	// KeyDigests contains the Digest of the latest version of up to MaxTrackedKeys keys in the snapshot.
	KeyDigests []string `json:"keyDigests,omitempty"`
	// KeyLoss is nil if the snapshot has every key version that is expected from the earlier backups.
	KeyLoss *KeyLoss `json:"keyLoss,omitempty"`
	// OtherClusterIDs lists other clusters with backups in the store, most recent first.
	OtherClusterIDs []string `json:"otherClusterIDs,omitempty"`
}

// Report is the outcome of a Job, which the Job passes to the controller as JSON in its termination
// message. It has both a result and an error if a snapshot was saved but retention failed.
type Report struct {
	Result
	Error string `json:"error,omitempty"`
	Code  string `json:"code,omitempty"`
}

// NewReport combines a result with an error, which may be nil.
func NewReport(result Result, err error) Report {
	report := Report{Result: result}
	if err == nil {
		return report
	}
	text := err.Error()
	report.Error = strings.ToValidUTF8(text[:min(len(text), maxErrorBytes)], "")
	for _, known := range errorCodes {
		if errors.Is(err, known.err) {
			report.Code = known.code
			break
		}
	}
	return report
}

// Cause returns the exported error of this package that the Job's error wrapped, or nil.
func (r Report) Cause() error {
	for _, known := range errorCodes {
		if known.code == r.Code {
			return known.err
		}
	}
	return nil
}
