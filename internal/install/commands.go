package install

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/provider/cli/output"
)

const (
	providerProgram = "bao-kms-provider"
	providerUser    = "openbao-kms"
)

// runCommand returns an error that includes the command's output if it fails.
func runCommand(ctx context.Context, name string, args ...string) error {
	if combined, err := exec.CommandContext(ctx, name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", name, err, bytes.TrimSpace(combined))
	}
	return nil
}

// readChecks runs a diagnostic command as the provider's user and returns its checks.
func (i *installer) readChecks(ctx context.Context, args ...string) ([]report.Check, error) {
	cmd := exec.CommandContext(ctx, "runuser", slices.Concat([]string{"-u", providerUser, "--", i.providerPath}, args, []string{"--output=json"})...)
	// The provider's variables would override the configuration that the service uses.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "BAO_KMS_") })
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	var r output.Report
	if json.Unmarshal(stdout, &r) != nil || len(r.Checks) == 0 {
		err = cmp.Or(err, errors.New("its output contains no checks"))
		return nil, fmt.Errorf("running %s as %s: %w\n%s", i.providerPath, providerUser, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return r.Checks, nil
}

// refuseFailures returns a refusal that lists a command's failed checks, if there are any.
func refuseFailures(command string, checks []report.Check) error {
	var failures []string
	for _, check := range checks {
		if check.Result == report.Fail {
			failures = append(failures, fmt.Sprintf("  %s: %s\n    %s", check.ID, check.Message, check.NextStep))
		}
	}
	if len(failures) > 0 {
		return refuse("%s %s reports:\n%s", providerProgram, command, strings.Join(failures, "\n"))
	}
	return nil
}

// readStartupChecks shows whether a provider could start with the installed files. It ignores the
// running provider, which those files may be meant to repair. It also omits the checks without an
// answer, such as that of a manifest which the provider's user may not read. A login or a round trip
// without an answer is a failure.
func (i *installer) readStartupChecks(ctx context.Context) ([]report.Check, error) {
	checks, err := i.readChecks(ctx, "doctor", "--startup", "--config", i.spec.File(bundle.ConfigFile).Target)
	return slices.DeleteFunc(checks, func(c report.Check) bool { return c.Result == report.Unknown }), err
}

func (i *installer) runDoctor(ctx context.Context) error {
	checks, err := i.readStartupChecks(ctx)
	return cmp.Or(err, i.refuseStartupFailures(checks))
}

// refuseStartupFailures also names the provider's edited files, which the installer does not replace.
func (i *installer) refuseStartupFailures(checks []report.Check) error {
	err := refuseFailures("doctor", checks)
	var edited []string
	for _, f := range i.spec.FilesWithRole(bundle.RoleProvider) {
		if f.Source == "" && exists(f.Target) && !isInstalled(f) {
			edited = append(edited, f.Target)
		}
	}
	if err == nil || len(edited) == 0 {
		return err
	}
	return fmt.Errorf("%w\nThese files differ from the bundle: %s. To install the bundle's version, move a file away and run the command again",
		err, strings.Join(edited, ", "))
}

// probeProvider encrypts and decrypts through a running provider and OpenBao.
func (i *installer) probeProvider(ctx context.Context, socket string) error {
	checks, err := i.readChecks(ctx, "probe", "--socket", socket)
	return cmp.Or(err, refuseFailures("probe", checks))
}

// checkProvider verifies that the API server can rely on a provider. If diagnose finds no cause for
// a failure, the provider is starting or recovering, and checkProvider waits for it.
func (i *installer) checkProvider(ctx context.Context, socket string, diagnose func(context.Context) error) error {
	if i.isPredicting() || i.probeProvider(ctx, socket) == nil {
		return nil
	}
	if err := diagnose(ctx); err != nil {
		return fmt.Errorf("the provider is not working: %w", err)
	}
	i.Log("Wait for the provider to become ready")
	return i.waitFor(ctx, func() error { return i.probeProvider(ctx, socket) })
}
