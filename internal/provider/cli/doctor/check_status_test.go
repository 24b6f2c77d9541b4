package doctor

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/provider/kms"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
	"github.com/baokms/baokms/internal/provider/store"
	"github.com/baokms/baokms/internal/testutil/prereq"
)

// runUnprivileged runs f with an unprivileged effective UID on a dedicated thread. It requires
// root.
func runUnprivileged(t *testing.T, f func()) {
	t.Helper()
	const uid, unchanged = 12345, ^uintptr(0)
	done := make(chan error, 1)
	go func() {
		// If the UID cannot be restored, the thread stays locked and exits with the goroutine.
		runtime.LockOSThread()
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, unchanged, uid, unchanged); errno != 0 {
			done <- errno
			return
		}
		f()
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, unchanged, 0, unchanged); errno != 0 {
			done <- errno
			return
		}
		runtime.UnlockOSThread()
		done <- nil
	}()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// createSocketDir creates a temporary directory whose path is short enough for a Unix socket.
func createSocketDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "dg")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// Permission errors name the current user and explain how to switch to the provider's user.
func TestPermissionErrorsForWrongUserAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "the test changes its effective UID")
	dir := createSocketDir(t)
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	secret, sock := filepath.Join(dir, "file.yaml"), filepath.Join(dir, "kms.sock")
	l, err := net.Listen("unix", sock)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := errors.Join(os.WriteFile(secret, []byte("configVersion: v1alpha1\n"), 0o600), os.Chmod(sock, 0o600)); err != nil {
		t.Fatal(err)
	}
	e := newCheckEnv(Options{ConfigPath: secret, EncryptionConfig: secret, Getenv: func(string) string { return "" }})
	e.opts.ManifestDir = filepath.Join(dir, "manifests")
	if err := os.Mkdir(e.opts.ManifestDir, 0o700); err != nil {
		t.Fatal(err)
	}
	var valid, permissions, encrypted, denied, path, group, volumes report.Check
	runUnprivileged(t, func() {
		valid, permissions = checkConfigValid(t.Context(), e), checkConfigPermissions(t.Context(), e)
		e.config = config.Default()
		e.config.Server.SocketPath = sock
		encrypted, denied = checkEncryptionProvider(t.Context(), e), e.diagnoseStatusError(&kms.UnreachableError{Err: unix.EACCES})
		volumes = checkPodVolumes(t.Context(), e)
		e.config.Server.SocketGroup = "12347"
		group = checkSocketPath(t.Context(), e)
		e.config.Server.SocketGroup = config.Group(strconv.Itoa(os.Getegid()))
		path = checkSocketPath(t.Context(), e)
	})
	wantSkip("as root").assert(t, podVolumes, volumes)
	wantSkip(configPermissions).assert(t, configValid, valid)
	wantFail("config_unsafe", "12345", runAsProvider, "0640 and 0750").assert(t, configPermissions, permissions)
	wantFail("encryption_config_unreadable", "12345", "--encryption-config - < FILE").assert(t, encryptionKMS, encrypted)
	wantFail("socket_access_denied", "12345", "server.socketPath", "runuser").assert(t, socketKMS, denied)
	wantFail("socket_group_invalid", "12345", "server.socketGroup", "usermod").assert(t, socketPath, group)
	wantFail("socket_path_unsafe", "12345", runAsProvider).assert(t, socketPath, path)
}

// fakeKMSServer is a KMS v2 server with a configurable Status response.
type fakeKMSServer struct {
	kmsapi.UnimplementedKeyManagementServiceServer
	status func() (*kmsapi.StatusResponse, error)
}

func (s fakeKMSServer) Status(context.Context, *kmsapi.StatusRequest) (*kmsapi.StatusResponse, error) {
	return s.status()
}

// newEnvWithFakeServer returns a checkEnv whose socket is served by a fakeKMSServer.
func newEnvWithFakeServer(t *testing.T, status func() (*kmsapi.StatusResponse, error)) *checkEnv {
	t.Helper()
	e := newCheckEnv(Options{})
	e.config = config.Default()
	e.config.Server.SocketPath = filepath.Join(createSocketDir(t), "kms.sock")
	l, err := net.Listen("unix", e.config.Server.SocketPath)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	kmsapi.RegisterKeyManagementServiceServer(s, fakeKMSServer{status: status})
	done := make(chan struct{})
	go func() { defer close(done); _ = s.Serve(l) }() // returns after Stop
	t.Cleanup(func() { s.Stop(); <-done })
	return e
}

var testScope = identity.Scope{ProviderName: testName, ClusterID: "c", OpenBaoInstanceID: "b", TransitMountID: "m", KeyLineageID: "l"}

func TestSocketKMSClassifiesStatusResponses(t *testing.T) {
	validKeyID := testScope.KeyID(1, 1)
	response := func(version, healthz, keyID string) func() (*kmsapi.StatusResponse, error) {
		return func() (*kmsapi.StatusResponse, error) {
			return &kmsapi.StatusResponse{Version: version, Healthz: healthz, KeyId: keyID}, nil
		}
	}
	errorResponse := func(code codes.Code) func() (*kmsapi.StatusResponse, error) {
		return func() (*kmsapi.StatusResponse, error) { return nil, grpcstatus.Error(code, testSecret) }
	}
	blocked := status.Problem("versions_blocked", "")
	for name, c := range map[string]struct {
		status func() (*kmsapi.StatusResponse, error)
		want   expectation
	}{
		"healthy":           {response("v2", "ok", validKeyID), wantPass("healthy")},
		"wrong API version": {response("v2beta1", "ok", validKeyID), wantFail("not_kms_v2", "API version", "ss -xlp")},
		"another plugin":    {response("v2", "ok", testSecret), wantFail("not_kms_v2", "key_id")},
		"no key_id":         {response("v2", "ok", ""), wantFail("not_kms_v2")},
		"versions blocked":  {response("v2", "versions_blocked", ""), wantFail("versions_blocked", blocked.Summary, blocked.NextStep)},
		"upsert allowed":    {response("v2", "upsert_allowed", ""), wantFail("upsert_allowed", "disable_upsert")},
		"unknown reason":    {response("v2", testSecret, ""), wantFail("provider_unhealthy", status.Problem(testSecret, "").NextStep)},
		"another service":   {errorResponse(codes.Unimplemented), wantFail("not_kms_v2", "KMS v2")},
		"no gRPC":           {errorResponse(codes.Unavailable), wantFail("not_kms_v2", "KMS v2")},
		"timeout":           {errorResponse(codes.DeadlineExceeded), wantFail("status_no_response", "3s")},
		"too many calls":    {errorResponse(codes.ResourceExhausted), wantFail("status_refused", "server.maxConcurrentStatus")},
		"other gRPC error":  {errorResponse(codes.Internal), wantFail("status_refused", "Internal", "kms.request")},
	} {
		t.Run(name, func(t *testing.T) {
			c.want.assert(t, socketKMS, checkSocketKMS(t.Context(), newEnvWithFakeServer(t, c.status)))
		})
	}
}

// A promotion is saved before the new key is served, so a temporary mismatch is not a failure.
func TestConsistencyWaitsForPromotion(t *testing.T) {
	path := filepath.Join(t.TempDir(), "registry.json")
	if err := os.Chmod(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	fingerprint := testScope.Fingerprint("m", "k")
	rules := registry.Rules{StableObservations: 1, RejectRollback: true}
	md := registry.Metadata{Latest: 1, CreatedAtUnix: map[int]int64{1: 100}}
	first, err := registry.Bootstrap(testScope, fingerprint, md, rules, 200)
	if err != nil {
		t.Fatal(err)
	}
	md = registry.Metadata{Latest: 2, CreatedAtUnix: map[int]int64{1: 100, 2: 300}}
	pending, _, err := first.Observe(md, rules, 400)
	if err != nil {
		t.Fatal(err)
	}
	promoted, _, err := pending.Promote(md, rules, true, 500)
	if err != nil {
		t.Fatal(err)
	}
	s, err := store.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range []*registry.Registry{first, pending, promoted} {
		if err := s.Save(r); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	var calls atomic.Int32
	e := newEnvWithFakeServer(t, func() (*kmsapi.StatusResponse, error) {
		r := first
		if calls.Add(1) > 2 { // The provider has verified the new version.
			r = promoted
		}
		return &kmsapi.StatusResponse{Version: "v2", Healthz: "ok", KeyId: r.Active().KeyID}, nil
	})
	e.config.State.Path = path
	e.registry = promoted
	wantPass().assert(t, socketKMS, checkSocketKMS(t.Context(), e))
	wantPass().assert(t, statusConsistency, checkConsistency(t.Context(), e))
	if n := calls.Load(); n != 3 {
		t.Errorf("Status was called %d times, want 3", n)
	}

	calls.Store(-1000) // The provider never serves the new key.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	e.running.keyID = first.Active().KeyID
	e.registry = promoted
	wantFail("status_inconsistent", "Transit version 1", "version 2 is active", "keep both state files").
		assert(t, statusConsistency, checkConsistency(ctx, e))
	e.simulated = true
	wantFail("status_inconsistent", "state.path", "do not restart").assert(t, statusConsistency, checkConsistency(ctx, e))
}
