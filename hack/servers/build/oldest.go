package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
)

// oldestKubeVersion is a release of the oldest supported Kubernetes minor version. test/e2e/rewrite
// uses it.
const oldestKubeVersion = "1.29.4"

// fetchOldestKubernetes installs a control plane in bin/servers/kubernetes-VERSION/bin. It succeeds
// without a conda client, because the tests report the missing binaries themselves.
func fetchOldestKubernetes(ctx context.Context, console *console) error {
	const name = "kubernetes-" + oldestKubeVersion
	if controlPlane.isInstalledIn(filepath.Join(outputDir, name, "bin")) {
		return nil
	}
	_, err := createCondaEnvironment(ctx, name, "kubernetes-server="+oldestKubeVersion, "kubernetes-client="+oldestKubeVersion, "etcd")
	switch {
	case errors.Is(err, errNoConda):
		console.printLine("Skipping Kubernetes %s; to run its tests, install micromamba", oldestKubeVersion)
	case err != nil:
		return fmt.Errorf("downloading Kubernetes %s: %w", oldestKubeVersion, err)
	default:
		console.printLine("Installed Kubernetes %s from conda-forge", oldestKubeVersion)
	}
	return nil
}
