package provider

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestListenerRecovery(t *testing.T) {
	t.Parallel()
	testListenerRecovery(t, os.Getgid())
}

func TestListenerRecoveryWithSeparateReportGroupAsRoot(t *testing.T) {
	t.Parallel()
	prereq.RequireRoot(t, "assign the report socket to an arbitrary group")
	testListenerRecovery(t, 4242)
}

// testListenerRecovery starts the provider while its metrics and health ports are in use and the
// report socket's directory is missing. The provider must serve KMS requests, open each listener
// once it can, and re-create a deleted KMS socket.
func testListenerRecovery(t *testing.T, reportGID int) {
	bao := testenv.SharedOpenBao(t, framework.OpenBaoOptions{})
	files := testenv.ProviderFiles(t, bao, framework.ProviderConfig{Fields: map[string]any{"server.reportSocketGroup": reportGID}})
	var blockers []net.Listener
	for _, address := range []string{files.MetricsAddress, files.HealthAddress} {
		blocker, err := net.Listen("tcp", address)
		must.Succeed(t, err)
		defer blocker.Close()
		blockers = append(blockers, blocker)
	}
	must.Succeed(t, os.Remove(filepath.Dir(files.ReportSocket)))
	p := testenv.StartProvider(t, framework.ProviderOptions{Files: files})
	if _, err := kmstest.NewClient(t, p).Encrypt(t.Context(), &kmsapi.EncryptRequest{Plaintext: []byte("a seed")}); err != nil {
		t.Errorf("Encrypt: %v", err)
	}

	for _, blocker := range blockers {
		must.Succeed(t, blocker.Close())
	}
	must.Succeed(t, os.Mkdir(filepath.Dir(files.ReportSocket), 0o700))
	kmstest.WaitForReady(t, p)
	poll.UntilSuccess(t, "the report socket to be created", func() error {
		var report, kms unix.Stat_t
		err := errors.Join(unix.Lstat(files.ReportSocket, &report), unix.Lstat(files.Socket, &kms))
		if err == nil && (int(report.Gid) != reportGID || int(kms.Gid) != os.Getgid()) {
			t.Fatalf("the report socket has group %d, the KMS socket %d; want %d and %d", report.Gid, kms.Gid, reportGID, os.Getgid())
		}
		return err
	})
	if kmstest.CheckMetric(t, p, `openbao_kms_listener_failures_total{listener="health"} 0`) == nil {
		t.Error("the failure counter of the health listener is 0")
	}

	must.Succeed(t, os.Remove(files.Socket))
	poll.UntilSuccess(t, "the KMS socket to be re-created", func() error {
		if _, err := kmstest.NewClient(t, p).Status(t.Context(), &kmsapi.StatusRequest{}); err != nil {
			return err
		}
		return errors.Join(kmstest.CheckMetric(t, p, `openbao_kms_socket_restarts_total 1`),
			kmstest.CheckMetric(t, p, `openbao_kms_listener_failures_total{listener="kms"} 1`))
	})
}
