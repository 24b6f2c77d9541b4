package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// condaProgram is a self-contained program from conda-forge that has a "version" command.
type condaProgram struct {
	packageName, version, binary string
}

var (
	// seaweedFS is the S3 server in the backup tests.
	seaweedFS = condaProgram{packageName: "seaweedfs", version: "4.18", binary: "weed"}
	// cosign and helm publish releases.
	cosign = condaProgram{packageName: "cosign", version: "3.0.4", binary: "cosign"}
	helm   = condaProgram{packageName: "kubernetes-helm", version: "4.2.0", binary: "helm"}
)

// fetch installs the program in bin/servers. It succeeds without a conda client, because the tests
// report a missing binary themselves.
func (p condaProgram) fetch(ctx context.Context, console *console) error {
	path := filepath.Join(outputDir, p.binary)
	out, err := exec.CommandContext(ctx, path, "version").Output()
	if err == nil && strings.Contains(string(out), p.version) {
		return nil
	}
	dir, err := createCondaEnvironment(ctx, "conda-"+p.packageName, p.packageName+"="+p.version)
	switch {
	case errors.Is(err, errNoConda):
		console.printLine("Skipping %s; to run its tests, install micromamba or copy version %s to %s", p.packageName, p.version, path)
		return nil
	case err != nil:
		return fmt.Errorf("downloading %s: %w; check the network connection", p.packageName, err)
	}
	if err := os.Rename(filepath.Join(dir, p.binary), path); err != nil {
		return fmt.Errorf("installing %s: %w", p.packageName, err)
	}
	console.printLine("Installed %s %s from conda-forge", p.packageName, p.version)
	return os.RemoveAll(filepath.Dir(dir))
}
