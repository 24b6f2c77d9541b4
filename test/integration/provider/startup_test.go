package provider

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestSocketBindsAfterKeyVerification starts the provider while OpenBao is sealed. /ready must
// report the cause, and the socket must not exist until the key has been verified.
func TestSocketBindsAfterKeyVerification(t *testing.T) {
	t.Parallel()
	bao := kmstest.StartOpenBao(t)
	if err := bao.Seal(t.Context()); err != nil {
		t.Fatal(err)
	}
	files := testenv.ProviderFiles(t, bao, framework.ProviderConfig{Fields: map[string]any{"bootstrap.retryInterval": "200ms"}})
	p := testenv.StartProvider(t, framework.ProviderOptions{Files: files, NoWait: true})
	poll.UntilSuccess(t, "the provider to report openbao_sealed", func() error {
		r, err := p.Readiness(t.Context())
		if err == nil && r.MetadataErrorClass != "openbao_sealed" {
			err = errors.New("metadata_error_class " + r.MetadataErrorClass)
		}
		return err
	})
	if r := kmstest.WaitForHealthz(t, p, "metadata_read_failed"); !slices.Contains(r.Reasons, "starting") {
		t.Errorf("the reasons %q do not include starting", r.Reasons)
	}
	if _, err := os.Lstat(files.Socket); !os.IsNotExist(err) {
		t.Errorf("the socket exists before the key was verified: %v", err)
	}
	if err := bao.Unseal(t.Context()); err != nil {
		t.Fatal(err)
	}
	kmstest.WaitForReady(t, p)
	if _, err := kmstest.NewClient(t, p).Encrypt(t.Context(), &kmsapi.EncryptRequest{Plaintext: []byte("a seed")}); err != nil {
		t.Errorf("Encrypt() on a ready provider: %v", err)
	}
}

// TestSocketBindsAtStart sets server.bindSocket to atStart while OpenBao is down. The provider must
// respond on its socket, keep retrying beyond bootstrap.graceTimeout, and become ready when OpenBao
// returns.
func TestSocketBindsAtStart(t *testing.T) {
	t.Parallel()
	bao := kmstest.StartOpenBao(t)
	request := kmstest.EncryptSeed(t, testenv.Provider(t, bao, framework.ProviderConfig{}))
	if err := bao.Stop(); err != nil {
		t.Fatal(err)
	}
	files := testenv.ProviderFiles(t, bao, framework.ProviderConfig{Fields: map[string]any{
		"server.bindSocket": "atStart", "bootstrap.graceTimeout": "100ms", "bootstrap.retryInterval": "200ms",
	}})
	p := testenv.StartProvider(t, framework.ProviderOptions{Files: files, NoWait: true})
	kms := kmstest.NewClient(t, p)
	var response *kmsapi.StatusResponse
	// The reason can alternate with circuit_breaker_open.
	poll.Until(t, "Status to report the failed read", func() bool {
		response, _ = kms.Status(t.Context(), &kmsapi.StatusRequest{})
		return response.GetHealthz() == "metadata_read_failed"
	})
	if response.Version != "v2" || response.KeyId != "" {
		t.Errorf("Status() = %v, want version v2 and no key ID", response)
	}
	failedLogins := regexp.MustCompile(`openbao_kms_auth_login_total\{status="openbao_connection_failed"\} ([3-9]|\d{2,})\n`)
	poll.UntilSuccess(t, "login retries beyond the grace timeout", func() error {
		metrics, err := p.Metrics(t.Context())
		if err == nil && !failedLogins.MatchString(metrics) {
			err = errors.New("fewer than 3 failed logins")
		}
		return err
	})
	if _, err := kms.Encrypt(t.Context(), &kmsapi.EncryptRequest{Plaintext: []byte("a seed")}); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("Encrypt: %v, want FailedPrecondition", err)
	}
	if _, err := kms.Decrypt(t.Context(), request); status.Code(err) != codes.Unavailable {
		t.Errorf("Decrypt: %v, want Unavailable", err)
	}
	if err := bao.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	kmstest.WaitForReady(t, p)
	if got, err := kms.Decrypt(t.Context(), request); err != nil || string(got.Plaintext) != "a seed" {
		t.Errorf("Decrypt() on a ready provider = %v, %v; want the seed", got, err)
	}
}

// TestShutdownDrainsInFlightRequests sends SIGTERM while a Decrypt request waits for OpenBao. The
// provider must reject new requests, complete the pending one and exit with code 0.
func TestShutdownDrainsInFlightRequests(t *testing.T) {
	t.Parallel()
	bao := kmstest.StartOpenBao(t)
	p := testenv.Provider(t, bao, framework.ProviderConfig{Fields: map[string]any{
		"openbao.timeout": "20s", "status.probeInterval": "10m", "status.statusMaxStaleness": "1h",
	}})
	kms := kmstest.NewClient(t, p)
	request := kmstest.EncryptSeed(t, p)

	// Suspend OpenBao to keep the request in flight.
	must.Succeed(t, bao.Suspend())
	resume := sync.OnceFunc(func() { must.Succeed(t, bao.Resume()) })
	t.Cleanup(resume)

	decryptErr := make(chan error, 1)
	go func() {
		r, err := kms.Decrypt(t.Context(), request)
		if err == nil && string(r.Plaintext) != "a seed" {
			err = errors.New("unexpected plaintext")
		}
		decryptErr <- err
	}()
	poll.UntilSuccess(t, "the request to be in flight", func() error {
		return kmstest.CheckMetric(t, p, `openbao_kms_grpc_in_flight{method="Decrypt"} 1`)
	})
	if err := p.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	poll.UntilSuccess(t, "the provider to reject new requests", func() error {
		if _, err := kmstest.NewClient(t, p).Status(t.Context(), &kmsapi.StatusRequest{}); status.Code(err) != codes.Unavailable {
			return errors.New("Status did not return Unavailable")
		}
		return nil
	})
	resume()
	if err := <-decryptErr; err != nil {
		t.Errorf("in-flight Decrypt failed: %v", err)
	}
	if code, err := p.Wait(t.Context()); err != nil || code != 0 {
		t.Errorf("exit code %d, error %v", code, err)
	}
}
