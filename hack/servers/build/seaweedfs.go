package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// seaweedFSVersion is the version of the S3 server in the backup tests.
const seaweedFSVersion = "4.18"

// fetchSeaweedFS installs bin/servers/weed from conda-forge. It succeeds without a conda client,
// because the backup tests report a missing binary themselves.
func fetchSeaweedFS(ctx context.Context, console *console) error {
	weed := filepath.Join(outputDir, "weed")
	out, err := exec.CommandContext(ctx, weed, "version").Output()
	if err == nil && slices.Contains(strings.Fields(string(out)), seaweedFSVersion) {
		return nil
	}
	dir, err := createCondaEnvironment(ctx, "conda-seaweedfs", "seaweedfs="+seaweedFSVersion)
	switch {
	case errors.Is(err, errNoConda):
		console.printLine("Skipping SeaweedFS; to run the S3 tests, install micromamba or copy SeaweedFS %s to %s", seaweedFSVersion, weed)
		return nil
	case err != nil:
		return fmt.Errorf("downloading SeaweedFS: %w; check the network connection", err)
	}
	// The binary is statically linked and does not need its environment.
	if err := os.Rename(filepath.Join(dir, "weed"), weed); err != nil {
		return fmt.Errorf("installing SeaweedFS: %w", err)
	}
	console.printLine("Installed SeaweedFS %s from conda-forge", seaweedFSVersion)
	return os.RemoveAll(filepath.Dir(dir))
}
