// Command build installs the servers for the tests and the demo in bin/servers. It uses prebuilt
// binaries where possible and otherwise compiles the modules in hack/servers. It prints
// nothing for servers that are up to date.
//
//	go run ./hack/servers/build [NAME ...]
//
// The command imports only the standard library, so that it starts quickly in a fresh clone. It
// never modifies go.mod or go.sum; a missing checksum is an error.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// components is ordered by installation time, so that network and toolchain problems surface early.
var components = []component{
	{name: "openbao", fetch: fetchOpenBao},
	{name: "openbao-2.6", fetch: fetchOldOpenBao},
	{name: "vault", fetch: fetchVault},
	{name: "seaweedfs", fetch: seaweedFS.fetch},
	{name: "cosign", fetch: cosign.fetch},
	{name: "helm", fetch: helm.fetch},
	{name: "envtest", fetch: installEnvtest},
	{name: "kine", source: "kine"},
	{name: "kubernetes-oldest", fetch: fetchOldestKubernetes},
	controlPlane,
	{name: "node", source: "kubernetes/node", links: []string{
		"kubelet", "kube-controller-manager", "kube-scheduler", "kube-proxy", "coredns", "kubeadm", "etcdutl",
	}},
	{name: "kube-state-metrics", source: "kubernetes/kube-state-metrics"},
}

// nightlyComponents are installed only by name, because only the nightly tests need them.
var nightlyComponents = []component{
	{name: "kube-router", source: "kube-router"},
	{name: "seal-plugin", source: "seal-plugin"},
	{name: "opentofu", fetch: fetchOpenTofu},
}

// controlPlane is the newest supported control plane, which the end-to-end tests use.
var controlPlane = component{name: "api", source: "kubernetes/api", links: []string{"etcd", "kube-apiserver", "kubectl"}}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], newConsole(os.Stdout)); err != nil {
		fmt.Fprintf(os.Stderr, "servers: %v\n", err)
		os.Exit(1)
	}
}

// run installs the named components, or all except the nightly ones if names is empty. It stops at
// the first error.
func run(ctx context.Context, names []string, console *console) error {
	root, err := findRepositoryRoot()
	if err != nil {
		return err
	}
	if err := os.Chdir(root); err != nil {
		return err
	}
	if err := os.MkdirAll(outputDir, 0o755); err != nil {
		return fmt.Errorf("creating the output directory: %w", err)
	}
	selected, err := selectComponents(names)
	if err != nil {
		return err
	}
	for _, c := range selected {
		if err := installComponent(ctx, c, console); err != nil {
			return err
		}
	}
	return nil
}

func selectComponents(names []string) ([]component, error) {
	if len(names) == 0 {
		return components, nil
	}
	var known []string
	byName := map[string]component{}
	for _, c := range slices.Concat(components, nightlyComponents) {
		known = append(known, c.name)
		byName[c.name] = c
	}
	var selected []component
	for _, name := range names {
		c, ok := byName[name]
		if !ok {
			return nil, fmt.Errorf("unknown component %q; choose from %s", name, strings.Join(known, ", "))
		}
		selected = append(selected, c)
	}
	return selected, nil
}

// installComponent downloads or compiles a component unless it is up to date.
func installComponent(ctx context.Context, c component, console *console) error {
	if c.fetch != nil {
		return c.fetch(ctx, console)
	}
	toolchain, err := goVersion(ctx)
	if err != nil {
		return err
	}
	want, err := c.fingerprint(toolchain)
	if err != nil {
		return fmt.Errorf("reading the source of %s: %w", c.name, err)
	}
	if c.isUpToDate(want) {
		return nil
	}

	start := time.Now()
	var progress progress
	stop := console.startProgress(c.name, start, &progress)
	err = c.build(ctx, &progress)
	stop()
	seconds := time.Since(start).Seconds()
	if ctx.Err() != nil {
		return fmt.Errorf("building %s was interrupted after %.0f s; the next run reuses the compiled packages", c.name, seconds)
	}
	if err != nil {
		console.printLine("Building %s failed after %.0f s. Last output:", c.name, seconds)
		for _, l := range progress.diagnostics() {
			console.printLine("    %s", l)
		}
		return fmt.Errorf("building %s: %w", c.name, err)
	}
	console.printLine("Built %s in %.0f s", c.name, seconds)
	return c.createLinks(want)
}

// findRepositoryRoot searches the working directory and its parents for hack/servers.
func findRepositoryRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", fmt.Errorf("finding the working directory: %w", err)
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "hack", "servers", "build")); err == nil {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", errors.New("repository root not found; run the command inside the repository")
		}
		dir = parent
	}
}
