// Command demo implements `make demo`. It encrypts a Secret, rotates the Transit key and retires the
// old key version, using real servers that listen on loopback and store their files in a temporary
// directory. It requires neither root nor a container runtime. The manager is built in the
// background, and is not needed before the rotation.
//
// The demo stops its servers when it finishes, fails or is interrupted. DEMO_KEEP=1 keeps them
// running until Ctrl-C. VERBOSE=1 prints the commands of each step and their output.
//
// With the argument "openbao", the command instead demonstrates an OpenBaoCluster on a local
// Kubernetes node, which requires root.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/baokms/baokms/test/framework"
)

const (
	// stepTimeout detects a hung step. It is long enough for a busy machine with a cold disk cache.
	stepTimeout = 3 * time.Minute

	interruptedMessage = "Interrupted. All demo processes have been stopped."
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	out := newConsole(os.Stdout, os.Getenv("VERBOSE") == "1")
	var runErr, cleanupErr error
	if slices.Contains(os.Args[1:], "openbao") {
		runErr, cleanupErr = runClusterDemo(ctx, out)
	} else {
		runErr, cleanupErr = runDemo(ctx, out, os.Getenv("DEMO_KEEP") == "1")
	}
	switch {
	case cleanupErr != nil:
		fmt.Fprintf(os.Stderr, "\nCleanup failed: %v\n", cleanupErr)
	case ctx.Err() != nil:
		fmt.Fprintln(os.Stderr, "\n"+interruptedMessage)
	}
	switch {
	case ctx.Err() != nil:
		os.Exit(130)
	case runErr != nil:
		fmt.Fprintf(os.Stderr, "\nThe demo failed: %v\n", runErr)
		os.Exit(1)
	case cleanupErr != nil:
		os.Exit(1)
	}
}

// runDemo returns the errors of the demo and of its cleanup separately.
func runDemo(ctx context.Context, out *console, keepRunning bool) (runErr, cleanupErr error) {
	d, err := newDemo(out)
	if err != nil {
		return err, nil
	}
	defer func() {
		if runErr != nil && ctx.Err() == nil && !errors.Is(runErr, errManagerBuild) {
			d.printServerLogs()
		}
		cleanupErr = errors.Join(d.close(), framework.ReleasePorts())
	}()
	if err := d.run(ctx); err != nil {
		return err, nil
	}
	if keepRunning {
		d.printConnectionInfo()
		<-ctx.Done()
		return nil, nil
	}
	d.printHeading("Done. VERBOSE=1 shows details; DEMO_KEEP=1 keeps the servers running. Next: docs/quick-start.md")
	return nil, nil
}

// action is one operation or check within a step.
type action func(context.Context) error

func (d *demo) run(ctx context.Context) error {
	type step struct {
		title string
		run   func() error
	}
	newStep := func(title string, actions ...action) step {
		return step{title, func() error { return runActions(ctx, actions) }}
	}
	sections := []struct {
		heading string
		steps   []step
	}{
		{"Encrypt a Secret", []step{
			newStep("Start OpenBao with a Transit key and check the configuration with doctor",
				d.startOpenBao, d.writeConfigs, d.checkProviderConfig),
			newStep("Start the provider, then encrypt and decrypt a seed over KMS v2", d.startProvider, d.verifyRoundTrip),
			newStep("Start etcd and kube-apiserver with KMS encryption",
				d.startEtcd, d.startAPIServer, d.checkEncryptionConfig),
			newStep("Create a Secret and a ConfigMap, and read the raw Secret from etcd",
				d.createObjects, d.showStoredSecret),
			newStep("Restart kube-apiserver and read both objects", d.disableMigrationAPI, d.restartAPIServer, d.verifyObjects),
		}},
		{"Rotate the key", []step{
			// The build has no timeout, because a first build downloads and compiles many modules.
			{"Finish building the optional manager", func() error { return d.build.wait(ctx, d.console) }},
			newStep("Start the manager and create a KMSRotationPlan",
				d.installCommands, d.installManifests, d.startReporter, d.startManager, d.createPlan),
			// The restart saves time. A running API server detects the new key_id within a minute.
			newStep("Rotate the Transit key and wait until the provider promotes version 2",
				d.followAdvice("None"), d.waitForPendingVersion, d.waitForPromotion, d.restartAPIServer),
			newStep("Rewrite all objects, which is automatic from Kubernetes 1.37", d.rewriteObjects, d.showRewrittenSecret),
		}},
		{"Retire the old key version", []step{
			newStep("Stop encryption with version 1, then generate and approve its retirement",
				d.followAdvice("RaiseMinEncryptionVersion"), d.planRetirement),
			newStep("Retire version 1 on the node, then block it in OpenBao",
				d.applyRetirement, d.followAdvice("RaiseMinDecryptionVersion")),
			newStep("Restart the provider and kube-apiserver, and read both objects",
				d.restartProvider, d.restartAPIServer, d.verifyObjects),
		}},
	}
	for _, section := range sections {
		d.printHeading(section.heading)
		for _, s := range section.steps {
			if err := d.runStep(s.title, s.run); err != nil {
				return err
			}
		}
	}
	return d.printStatus(ctx)
}

// runActions runs the actions of one step in order and stops at the first error.
func runActions(ctx context.Context, actions []action) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for _, run := range actions {
		if err := run(ctx); err != nil {
			// A command that was killed because of ctx reports only the signal.
			return errors.Join(err, ctx.Err())
		}
	}
	return nil
}
