package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"
)

const (
	// oldVersion and newVersion are the Transit key versions before and after the rotation.
	oldVersion = 1
	newVersion = 2

	// activationDelay is shortened for the demo. The default is two minutes.
	activationDelay = 5 * time.Second
	pollInterval    = 50 * time.Millisecond
)

// keySnapshot is a registry entry in the provider's state file, which contains no secrets.
type keySnapshot struct {
	Version      int    `json:"transitVersion"`
	KeyID        string `json:"kubernetesKeyId"`
	State        string `json:"state"`
	Observations int    `json:"stableObservations"`
	StableAt     int64  `json:"stableAtUnix"`
}

// readKeySnapshot returns the zero value if the provider has not observed the version.
func (d *demo) readKeySnapshot(version int) (keySnapshot, error) {
	content, err := os.ReadFile(d.providerFiles.State)
	if err != nil {
		return keySnapshot{}, err
	}
	var state struct {
		Snapshots []keySnapshot `json:"snapshots"`
	}
	if err := json.Unmarshal(content, &state); err != nil {
		return keySnapshot{}, err
	}
	for _, snapshot := range state.Snapshots {
		if snapshot.Version == version {
			return snapshot, nil
		}
	}
	return keySnapshot{}, nil
}

// waitForNewVersion polls the registry until the snapshot of the new version satisfies condition.
func (d *demo) waitForNewVersion(ctx context.Context, description string, condition func(keySnapshot) bool) error {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		snapshot, err := d.readKeySnapshot(newVersion)
		if err != nil {
			return err
		}
		if condition(snapshot) {
			d.addDetail("Version %d (%s) is %s", newVersion, snapshot.KeyID, description)
			return nil
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return fmt.Errorf("waiting until version %d is %s (state %q, %d observations): %w",
				newVersion, description, snapshot.State, snapshot.Observations, ctx.Err())
		}
	}
}

// waitForPendingVersion waits until the provider can decrypt, but not yet encrypt, with the new version.
func (d *demo) waitForPendingVersion(ctx context.Context) error {
	return d.waitForNewVersion(ctx, "pending", func(s keySnapshot) bool { return s.State == "pending" })
}

// waitForPromotion waits until the provider encrypts with the new version. The provider saves the
// version as active first, and publishes its key_id after a successful round trip.
func (d *demo) waitForPromotion(ctx context.Context) error {
	if err := d.waitForNewVersion(ctx, "stable", func(s keySnapshot) bool { return s.StableAt != 0 }); err != nil {
		return err
	}
	return d.waitForNewVersion(ctx, "active and published", func(s keySnapshot) bool {
		status, err := d.kms.Status(ctx)
		return s.State == "active" && err == nil && status.KeyId == s.KeyID
	})
}
