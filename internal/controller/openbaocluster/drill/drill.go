// Package drill verifies that a backup can be unsealed and used. It runs in restore drill Jobs. See
// docs/design/openbao-seal.md.
//
// The temporary OpenBao server never receives leases, audit devices, credentials or the providers'
// keys. It listens only on loopback, and cannot open connections unless its seal requires them.
package drill

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/openbao/openbao/api/v2"

	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
)

// These errors identify the step at which a restored backup turned out to be unusable.
var (
	ErrSealed = errors.New("the current seal did not unseal the backup")
	ErrCanary = errors.New("the restored server did not decrypt the canary")
)

// Options configures a drill.
type Options struct {
	// Dir contains the output of Prepare and receives the server's data.
	Dir string
	// Binary is the name or path of the OpenBao executable.
	Binary string
	// Address and ClusterAddress are unused loopback addresses, as HOST:PORT.
	Address, ClusterAddress string
	// SealConfig is the HCL of the seal and its plugins.
	SealConfig string
	// AllowConnections lets the server open connections, which every seal except static requires.
	AllowConnections bool
	// Canary is the result of EncryptCanary.
	Canary string
	// StepTimeout limits each wait for the server.
	StepTimeout time.Duration
	// Log receives the server's output.
	Log io.Writer
}

// Run restores the prepared backup, restarts the server and decrypts the canary. The result describes
// the backup, and is valid only if the error is nil.
func Run(ctx context.Context, o Options) (snapshot.Result, error) {
	var result snapshot.Result
	description, err := os.ReadFile(filepath.Join(o.Dir, resultFile))
	if err == nil {
		err = json.Unmarshal(description, &result)
	}
	if err != nil {
		return snapshot.Result{}, fmt.Errorf("reading the prepared backup: %w", err)
	}
	clusterID := path.Dir(result.File)
	if err = restoreBackup(ctx, o, clusterID); err == nil {
		err = verifyRestoredData(ctx, o, clusterID)
	}
	if err != nil {
		return snapshot.Result{}, fmt.Errorf("backup %s with seal key %q: %w", result.File, result.SealKeyID, err)
	}
	return result, nil
}

// restoreBackup initializes an empty server, because only an active server accepts a snapshot.
func restoreBackup(ctx context.Context, o Options, clusterID string) error {
	archive, err := os.Open(filepath.Join(o.Dir, snapshotFile))
	if err != nil {
		return err
	}
	defer archive.Close()
	s, err := startServer(o)
	if err != nil {
		return err
	}
	defer s.stop()
	if err := s.initialize(ctx); err != nil {
		return fmt.Errorf("initializing the temporary server: %w", err)
	}
	if err := s.client.Sys().RaftSnapshotRestoreWithContext(ctx, archive, true); err != nil {
		return fmt.Errorf("restoring the snapshot: %w", err)
	}
	// The restore is asynchronous. The server seals itself if it cannot decrypt the restored root key.
	health, err := s.waitForHealth(ctx, func(h *api.HealthResponse) bool { return h.Sealed || h.ClusterID == clusterID })
	if err != nil {
		return fmt.Errorf("waiting for the restore: %w", err)
	}
	if health.Sealed {
		return ErrSealed
	}
	return nil
}

// verifyRestoredData uses a new process, which has no keys in memory.
func verifyRestoredData(ctx context.Context, o Options, clusterID string) error {
	s, err := startServer(o)
	if err != nil {
		return err
	}
	defer s.stop()
	if _, err := s.waitForHealth(ctx, isActive); err != nil {
		return fmt.Errorf("%w: %w", ErrSealed, err)
	}
	if err := verifyCanary(ctx, s.client, o.Canary, clusterID); err != nil {
		return fmt.Errorf("%w: %w", ErrCanary, err)
	}
	return nil
}
