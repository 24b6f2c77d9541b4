package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/apiserver/probe"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/install/transition"
	"github.com/baokms/baokms/internal/rewrite"
)

const (
	manualGuide  = "docs/install/manual.md"
	pollInterval = time.Second
)

// Options configures a run. The callbacks are required.
type Options struct {
	// Bundle is the node's bundle, or nil to use the one that an earlier run saved.
	Bundle *bundle.Bundle
	// Kubeconfig is the path of an administrator's kubeconfig, or empty for the platform's. Its server
	// address is used only to find the peers while this node's API server is down.
	Kubeconfig string
	// NodeName is an additional name by which the bundle may refer to this node.
	NodeName string
	// Timeout limits each wait for the provider, the API server or etcd, and for progress on other nodes.
	Timeout time.Duration
	// Wait continues as the other nodes catch up, instead of returning Result.WaitingFor at once.
	Wait bool
	// Allowed lists the operator's explicit requests.
	Allowed []transition.Request
	// DryRun logs the steps without performing them.
	DryRun bool
	// Rollback returns to the encryption from before the installation.
	Rollback bool
	// IgnoreOwner allows changes to a kubeadm configuration that another tool manages.
	IgnoreOwner bool

	// Log receives a line before each step.
	Log func(line string)
	// Confirm asks for permission to defragment etcd or to roll back.
	Confirm func(question string) bool
	// OnRewriteProgress is passed to the rewriter as rewrite.Options.OnProgress.
	OnRewriteProgress func(rewrite.Progress, error)
}

// Result is the outcome of a run. In a dry run, Stage and Changed are predictions.
type Result struct {
	Node string `json:"node"`
	// Stage is the lowest one among the bundle's resources.
	Stage   transition.Stage `json:"stage"`
	Changed bool             `json:"changed"`
	// Complete is true if this node needs no further run.
	Complete bool `json:"complete"`
	// FirstBoot is true if the node was prepared for the first start of its API server.
	FirstBoot bool `json:"firstBoot,omitempty"`
	// WaitingFor lists the nodes whose stage or unfinished run prevented this run from proceeding.
	WaitingFor []string `json:"waitingFor"`
	// Verdict is the result of the final etcd scan, ignoring fragments. It is skip if the cluster
	// has no objects to encrypt, and empty if there was no such scan. It is fail only if kine's
	// database awaits its manual cleanup.
	Verdict report.Result `json:"verdict,omitempty"`
	// Next tells the operator how to continue.
	Next string `json:"next,omitempty"`
}

// ErrVerdictUnknown marks a refusal because the final etcd scan or health check neither passed nor failed.
var ErrVerdictUnknown = errors.New("the verdict is unknown")

// refusal is the error of a failed safety check.
type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

func refuse(format string, values ...any) error { return refusal{fmt.Errorf(format, values...)} }

// IsRefusal reports whether err comes from a safety check instead of a failed operation.
func IsRefusal(err error) bool { return errors.As(err, &refusal{}) }

// installer is the state of one run.
type installer struct {
	Options
	spec         *spec
	saved        *bundle.Bundle // the bundle of the last successful provider installation, or nil
	platform     platform
	providerPath string
	result       Result
	logged       []string // the warnings, and the steps of a dry run, which are logged only once
	hasAdvanced  bool     // whether the run has applied or resumed a step

	// These fields are unset on a node without an API server.
	apiServer *apiServer
	goal      configFile
	goalPath  string // where the API server reads goal
	local     *server
	endpoint  *probe.Server // the server in the kubeconfig
	lease     *lease
	datastore datastore
	// hasPredictedSettings is true once a dry run has skipped adding the settings.
	hasPredictedSettings bool
	// hasPredictedRepair is true once a dry run has skipped a repair.
	hasPredictedRepair bool
	// lastSeen is the summary of the peers on which the last decision was based.
	lastSeen string
}

// Run moves this node toward its goal as far as is safe. It requires root on Linux. Waiting for other
// nodes is not an error; see Result.WaitingFor.
func Run(ctx context.Context, o Options) (Result, error) {
	if runtime.GOOS != "linux" || os.Geteuid() != 0 {
		return Result{}, refuse("install changes the machine that it runs on; run it as root on a control-plane node")
	}
	lock, err := lockNode()
	if err != nil {
		return Result{}, err
	}
	defer lock.Close()
	i := &installer{Options: o, result: Result{WaitingFor: []string{}}}
	if err = i.reconcileNode(ctx); err != nil && ctx.Err() != nil {
		err = errors.New("interrupted; run the same command again to resume")
	}
	return i.result, err
}

func (i *installer) reconcileNode(ctx context.Context) (err error) {
	if err := i.loadBundle(); err != nil {
		return err
	}
	if i.platform, err = i.newPlatform(ctx); err != nil {
		return err
	}
	if err := i.identifyNode(); err != nil {
		return err
	}
	if i.providerPath, err = findProvider(); err != nil {
		return err
	}
	if i.Rollback && !i.DryRun && !i.Confirm("Roll back? Data will be stored as before the installation, possibly in plaintext.") {
		return refuse("the rollback was not confirmed; pass --yes to confirm it without a terminal")
	}
	if i.apiServer, err = i.platform.readAPIServer(); err != nil {
		return err
	}
	if i.apiServer == nil {
		return i.prepareNewNode(ctx)
	}
	// An API server that depends on the provider may be unavailable until the provider is repaired.
	if i.isProviderNeeded() {
		if err := i.installProvider(ctx); err != nil {
			return err
		}
	}
	if err := i.selectGoal(); err != nil {
		return err
	}
	if err := i.connect(); err != nil {
		return err
	}
	defer i.datastore.Close()
	return i.convergeOrWait(ctx)
}

// isProviderNeeded reports whether the node already runs the provider, or its API server lists it.
// Otherwise, the first step installs it, so that a refusal leaves the node unchanged.
func (i *installer) isProviderNeeded() bool {
	file, _ := readConfigFile(i.apiServer.configPath)
	return file.layout().Uses(i.spec.socketPath) || !i.Rollback && i.saved != nil && exists(i.spec.serviceFile().Target)
}

func (i *installer) connect() error {
	config, err := clientcmd.BuildConfigFromFlags("", cmp.Or(i.Kubeconfig, i.platform.defaultKubeconfig()))
	if err != nil {
		return fmt.Errorf("loading the kubeconfig: %w; set --kubeconfig", err)
	}
	if i.local, err = newServer(config, i.result.Node, i.apiServer.localAddress); err != nil {
		return err
	}
	if i.endpoint, err = probe.Connect(config); err != nil {
		return err
	}
	i.lease = &lease{server: i.local}
	i.datastore, err = i.platform.openDatastore()
	return err
}

// convergeOrWait runs converge, and reports or awaits the other nodes that block it.
func (i *installer) convergeOrWait(ctx context.Context) error {
	for {
		err := i.converge(ctx)
		// The Lease stays while the API server might still load a change.
		if !i.DryRun && !i.hasUnconfirmedChange() {
			if releaseErr := i.lease.release(ctx); releaseErr != nil {
				return errors.Join(err, releaseErr)
			}
		}
		blocked, isBlocked := errors.AsType[peerError](err)
		if !isBlocked {
			return err
		}
		if i.Wait && !i.DryRun {
			if i.waitForChange(ctx, blocked) {
				continue
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
		i.result.Next = health.FormatSentence(blocked.Error())
		// Without --wait, a run that has reached the next stage has done its part.
		if i.Wait && !i.DryRun || !i.hasAdvanced || !blocked.isLagging {
			i.result.WaitingFor = blocked.names
		}
		return nil
	}
}

// converge applies steps until the node has reached its goal, or returns a peerError.
func (i *installer) converge(ctx context.Context) error {
	if err := i.resume(ctx); err != nil {
		return err
	}
	o, err := i.observe(ctx)
	for previous := (transition.Step{}); err == nil; {
		var step transition.Step
		if step, err = transition.Decide(o.Facts); err != nil {
			return i.explainDecision(err)
		}
		var isFresh bool
		if isFresh, err = i.prepareStep(ctx, o, step); err != nil {
			return err
		}
		switch {
		case !isFresh:
			o, err = i.observe(ctx)
			continue
		case step.Action == transition.Wait:
			return o.explainWait(step)
		case step.Action == transition.Done && i.Rollback:
			i.deleteLayouts(ctx, o)
			return i.finishRollback(ctx)
		case step.Action == transition.Done:
			i.deleteLayouts(ctx, o)
			return i.finishInstallation(ctx, o)
		case step.Repeats(previous):
			return i.explainRepetition(o, step)
		}
		if err := i.applyStep(ctx, o, step); err != nil {
			return err
		}
		previous, i.hasAdvanced = step, true
		if i.DryRun {
			o.Facts, i.result.Stage = o.Predict(step), step.Layout.Stage(i.spec.final.layout())
			i.hasPredictedRepair = i.hasPredictedRepair || step.Action == transition.Repair
		} else {
			o, err = i.observe(ctx)
		}
	}
	return err
}

// finishRollback removes the provider from a node whose API server does not use it.
func (i *installer) finishRollback(ctx context.Context) error {
	if err := i.removeProvider(ctx); err != nil {
		return err
	}
	if i.goalPath != i.spec.configPath {
		if err := i.removeFiles(append(i.spec.listMarkers(), i.spec.configPath, originalFlagsPath)...); err != nil {
			return err
		}
	}
	i.result.Complete = !i.isPredicting()
	i.result.Next = describeRollback(i.goal.layout())
	return nil
}

// describeRollback returns the next steps after a rollback to a layout. The rollback of a key migration
// leaves the data encrypted by the earlier provider, which an uninstallation would then remove.
func describeRollback(goal transition.Layout) string {
	next := "Keep the Transit key and the provider's configuration and state for as long as an etcd backup needs them."
	for _, key := range goal.ListKeys() {
		if instance, isProvider := findInstance(key); isProvider && goal.WritesWith(key.Material) {
			return fmt.Sprintf("The data is still encrypted, with %s, so keep %s running. Install that provider's bundles again "+
				"on all nodes; a rollback with those bundles undoes the earlier installation. %s", key, instance.Name(), next)
		}
	}
	return next
}

// removeFiles removes those of the paths that exist.
func (i *installer) removeFiles(paths ...string) error {
	for _, path := range paths {
		if !exists(path) {
			continue
		}
		if err := i.applyChange("Remove "+path, func() error { return removeFile(path) }); err != nil {
			return err
		}
	}
	return nil
}

// isPredicting reports whether a dry run has skipped a change, on which later checks would depend.
func (i *installer) isPredicting() bool { return i.DryRun && i.result.Changed }

// applyChange logs a step and performs it, unless this is a dry run. An error names the step.
func (i *installer) applyChange(description string, apply func() error) error {
	i.result.Changed = true
	if i.DryRun {
		// Later steps find the same work to do, because a dry run does not perform it.
		i.logOnce("[dry run] " + description)
		return nil
	}
	i.Log(description)
	if err := apply(); err != nil {
		return fmt.Errorf("step %q failed: %w", description, err)
	}
	return nil
}

func (i *installer) logOnce(line string) {
	if !slices.Contains(i.logged, line) {
		i.logged = append(i.logged, line)
		i.Log(line)
	}
}

// waitFor repeats check until it succeeds. After the timeout, it returns the last error.
func (i *installer) waitFor(ctx context.Context, check func() error) error {
	timeout := time.After(i.Timeout)
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timeout:
			return fmt.Errorf("timed out after %s: %w", i.Timeout, err)
		case <-time.After(pollInterval):
		}
	}
}
