package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/kms"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
)

// Reason codes of socket.kms and status.consistency, in addition to the reasons in package status.
const (
	reasonNotRunning         = "provider_not_running"
	reasonSocketDenied       = "socket_access_denied"
	reasonNoResponse         = "status_no_response"
	reasonNotKMSv2           = "not_kms_v2"
	reasonStatusRefused      = "status_refused"
	reasonUnhealthy          = "provider_unhealthy"
	reasonStatusInconsistent = "status_inconsistent"
)

const (
	// statusTimeout is the timeout of a Status call, which the provider serves from memory.
	statusTimeout = 3 * time.Second
	// settleTimeout is how long Status and the state file may disagree. A promotion is saved before
	// the new version is verified and served.
	settleTimeout = 5 * time.Second

	kmsVersion = "v2"
	healthzOK  = "ok"
)

// checkSocketKMS calls Status on the provider's socket, as the API server does.
func checkSocketKMS(ctx context.Context, e *checkEnv) report.Check {
	path := e.config.Server.SocketPath
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() != fs.ModeSocket {
		return newSkipBlockedBy(socketPath)
	}
	response, err := fetchStatus(ctx, path)
	if err != nil {
		return e.diagnoseStatusError(err)
	}
	e.running = response
	switch {
	case response.version != kmsVersion:
		return newFailure(reasonNotKMSv2, "the server at server.socketPath reports a KMS API version other than v2", wrongListenerAdvice)
	case response.healthz != healthzOK:
		return diagnoseUnhealthy(response.healthz)
	case !identity.IsKeyID(response.keyID):
		return newFailure(reasonNotKMSv2,
			"the server at server.socketPath reports an unrecognized key_id format, so it is another KMS plugin", wrongListenerAdvice)
	}
	return newPass("the running provider is healthy")
}

const (
	wrongListenerAdvice = "identify the process (ss -xlp), stop it, and start the provider"
	unresponsiveAdvice  = "identify the process (ss -xlp) and check its log, then restart the provider"
)

// diagnoseNotRunning returns the result when no provider is listening. This is not a failure before
// the first start, or for verify-rotation, which reports it separately.
func (e *checkEnv) diagnoseNotRunning(detail string) report.Check {
	message := "no provider is listening on server.socketPath (" + detail + "): the provider is stopped or still starting"
	if !e.requireProvider {
		return newSkip(message)
	}
	if e.opts.EncryptionConfig == "" || e.isAwaitingJoin() {
		switch e.detectState() {
		case stateAbsent:
			return newSkip(message)
		case stateInaccessible:
			return newSkipBlockedBy(registryState)
		}
	}
	service := e.config.Instance().Name()
	return newFailure(reasonNotRunning, message,
		"check the provider log (journalctl -u "+service+", or crictl logs) for the cause; if "+
			"the provider is stopped, start it (systemctl start "+service+") or inspect the static "+
			"pod (crictl ps -a)")
}

// fetchStatus calls Status once, without retries.
func fetchStatus(ctx context.Context, path string) (*providerStatus, error) {
	client, err := kms.NewClient(path)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	response, activity, err := client.StatusWithActivity(ctx)
	if err != nil {
		return nil, err
	}
	return &providerStatus{healthz: response.GetHealthz(), keyID: response.GetKeyId(), version: response.GetVersion(), Activity: activity}, nil
}

// diagnoseStatusError converts an error from fetchStatus into a check result.
func (e *checkEnv) diagnoseStatusError(err error) report.Check {
	if _, unreachable := errors.AsType[*kms.UnreachableError](err); unreachable {
		switch {
		case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENOTDIR):
			return e.diagnoseNotRunning("the socket does not exist")
		case errors.Is(err, unix.ECONNREFUSED):
			return e.diagnoseNotRunning("connection refused")
		case isPermissionError(err):
			return newFailure(reasonSocketDenied, currentUser()+" is not permitted to connect to server.socketPath",
				runAsProvider+", or as a member of server.socketGroup")
		case errors.Is(err, unix.EAGAIN):
			return newFailure(reasonNoResponse,
				"the process listening on server.socketPath is not accepting connections", unresponsiveAdvice)
		}
		return newFailure(reasonNoResponse, "cannot connect to server.socketPath", wrongListenerAdvice)
	}
	switch code := grpcstatus.Code(err); code {
	case codes.DeadlineExceeded, codes.Canceled:
		return newFailure(reasonNoResponse,
			fmt.Sprintf("the process listening on server.socketPath did not respond to Status within %v", statusTimeout),
			unresponsiveAdvice)
	case codes.Unimplemented, codes.Unavailable:
		return newFailure(reasonNotKMSv2, "the server at server.socketPath does not implement KMS v2", wrongListenerAdvice)
	case codes.ResourceExhausted:
		return newFailure(reasonStatusRefused, "the running provider has reached the server.maxConcurrentStatus limit",
			"check for a client that calls Status excessively, then run this command again")
	default:
		return newFailure(reasonStatusRefused, "Status failed with the gRPC code "+code.String(), "see kms.request in the provider's log")
	}
}

// diagnoseUnhealthy converts a healthz value into a failed check. Unknown values are not echoed,
// because they may come from another program.
func diagnoseUnhealthy(healthz string) report.Check {
	reason := status.Reason(healthz)
	p := status.Problem(reason, "")
	if !status.IsKnownReason(reason) {
		return newFailure(reasonUnhealthy,
			"the running provider is not healthy, and this version does not recognize the reported reason", p.NextStep)
	}
	return newFailure(healthz, "the running provider is not healthy: "+p.Summary, p.NextStep)
}

// checkConsistency compares the key_id from Status with the state file. A promotion may be in
// progress, so it polls both for up to settleTimeout before reporting a mismatch.
func checkConsistency(ctx context.Context, e *checkEnv) report.Check {
	if e.config.State.InMemory() {
		return e.checkInMemoryConsistency()
	}
	current, r := e.running, e.registry
	if e.simulated {
		r = nil
	}
	for deadline := time.Now().Add(settleTimeout); ; sleepContext(ctx, retryDelay) {
		if r != nil && current.healthz == healthzOK && current.keyID == r.Active().KeyID {
			return report.Check{}
		}
		if time.Now().After(deadline) || ctx.Err() != nil {
			return diagnoseInconsistency(current, r)
		}
		state := inspectState(e.config.State.Path)
		refreshed, err := fetchStatus(ctx, e.config.Server.SocketPath)
		if err != nil {
			return newFailure(reasonStatusInconsistent, "the provider stopped responding during the check", "run this command again")
		}
		r, current = state.Registry, refreshed
	}
}

// checkInMemoryConsistency checks that a provider with in-memory state serves a version of the
// configured Transit key. During a rotation, that version may be older or newer than the one that a
// restart would activate.
func (e *checkEnv) checkInMemoryConsistency() report.Check {
	served := e.servedEntry()
	if served == nil {
		return newFailure(reasonStatusInconsistent,
			"the running provider's key_id does not match any version of the configured Transit key",
			"read the key from the active OpenBao node: if the newest version is missing, restore the "+
				"key before restarting the provider; otherwise restart the provider with this configuration file"+identity.RestoreHint)
	}
	return newPass(fmt.Sprintf("the running provider serves Transit version %d", served.TransitVersion))
}

// servedEntry returns the registry entry for the running provider's key_id, or nil if there is no
// such entry or no provider is running.
func (e *checkEnv) servedEntry() *registry.Entry {
	if e.running == nil || e.registry == nil {
		return nil
	}
	entry, _ := e.registry.Lookup(e.running.keyID)
	return entry
}

// diagnoseInconsistency describes the mismatch between Status and the state file.
func diagnoseInconsistency(current *providerStatus, r *registry.Registry) report.Check {
	const next = "verify that the provider was started with this configuration file; keep both state files, and restart it"
	if r == nil {
		return newFailure(reasonStatusInconsistent, "a provider serves a key, but there is no usable state file at state.path",
			"verify that the provider was started with this configuration file; do not restart it until "+
				"the state file is restored from a backup or a peer")
	}
	if current.healthz != healthzOK { // The provider also monitors its files and may have detected the problem.
		return diagnoseUnhealthy(current.healthz)
	}
	served, known := r.Lookup(current.keyID)
	if !known {
		return newFailure(reasonStatusInconsistent, "the running provider serves a key that is not in the state file", next)
	}
	return newFailure(reasonStatusInconsistent,
		fmt.Sprintf("the running provider serves Transit version %d, but version %d is active in the state file",
			served.TransitVersion, r.Active().TransitVersion), next)
}
