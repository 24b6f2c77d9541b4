package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// vaultProviderVersion is the version of OpenTofu's Vault provider that docs/support.md states.
const vaultProviderVersion = "5.9.0"

var openTofu = condaProgram{packageName: "opentofu", version: "1.11.5", binary: "tofu"}

// fetchOpenTofu installs OpenTofu and its Vault provider in bin/servers. It succeeds without a conda
// client, because the test reports a missing binary itself.
func fetchOpenTofu(ctx context.Context, console *console) error {
	if err := openTofu.fetch(ctx, console); err != nil {
		return err
	}
	const packageName = "terraform-provider-vault"
	path := filepath.Join(outputDir, packageName+"_v"+vaultProviderVersion)
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	dir, err := createCondaEnvironment(ctx, "conda-"+packageName, packageName+"="+vaultProviderVersion)
	switch {
	case errors.Is(err, errNoConda):
		console.printLine("Skipping %s; to run its test, install micromamba or copy the provider to %s", packageName, path)
		return nil
	case err != nil:
		return fmt.Errorf("downloading %s: %w; check the network connection", packageName, err)
	}
	prefix := filepath.Dir(dir)
	matches, err := filepath.Glob(filepath.Join(prefix, "plugins/*/hashicorp/vault/*/*", filepath.Base(path)))
	if err != nil || len(matches) != 1 {
		return fmt.Errorf("%s does not contain exactly one %s; copy the provider to %s", prefix, filepath.Base(path), path)
	}
	if err := os.Rename(matches[0], path); err != nil {
		return fmt.Errorf("installing %s: %w", packageName, err)
	}
	console.printLine("Installed %s %s from conda-forge", packageName, vaultProviderVersion)
	return os.RemoveAll(prefix)
}
