package provider

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestLoggingDoesNotBlock verifies that the provider serves requests and shuts down when its log
// pipe is closed or full.
func TestLoggingDoesNotBlock(t *testing.T) {
	t.Parallel()
	bao := testenv.SharedOpenBao(t, framework.OpenBaoOptions{})
	start := func(t *testing.T, log *os.File) (*exec.Cmd, kmsapi.KeyManagementServiceClient) {
		t.Helper()
		files := testenv.ProviderFiles(t, bao, framework.ProviderConfig{Fields: map[string]any{"logging.level": "debug"}})
		cmd := exec.Command(testenv.Binaries(t).Provider, "serve", "--config", files.Config)
		cmd.Stderr = log
		must.Succeed(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Process.Kill() })
		p := &framework.Provider{Files: files}
		kmstest.WaitForReady(t, p)
		return cmd, kmstest.NewClient(t, p)
	}
	stop := func(t *testing.T, cmd *exec.Cmd) {
		t.Helper()
		must.Succeed(t, cmd.Process.Signal(syscall.SIGTERM))
		exited := make(chan error, 1)
		go func() { exited <- cmd.Wait() }()
		select {
		case err := <-exited:
			must.Succeed(t, err)
		case <-time.After(poll.Timeout):
			t.Error("the provider did not exit after SIGTERM")
		}
	}

	t.Run("closed pipe", func(t *testing.T) {
		reader, log, err := os.Pipe()
		must.Succeed(t, err)
		must.Succeed(t, reader.Close())
		cmd, kms := start(t, log)
		must.Succeed(t, log.Close())
		if _, err := kms.Encrypt(t.Context(), &kmsapi.EncryptRequest{Plaintext: []byte("a seed")}); err != nil {
			t.Errorf("Encrypt: %v", err)
		}
		stop(t, cmd)
	})

	t.Run("full pipe", func(t *testing.T) {
		reader, log, err := os.Pipe()
		must.Succeed(t, err)
		defer reader.Close()
		// Fill the pipe so that the first log write blocks.
		size, err := unix.FcntlInt(log.Fd(), unix.F_SETPIPE_SZ, 4096)
		must.Succeed(t, err)
		_, err = log.Write(append(bytes.Repeat([]byte("x"), size-1), '\n'))
		must.Succeed(t, err)
		cmd, kms := start(t, log)
		must.Succeed(t, log.Close())
		for range 1500 {
			if _, err := kms.Status(t.Context(), &kmsapi.StatusRequest{}); err != nil {
				t.Fatalf("Status: %v", err)
			}
		}
		var mu sync.Mutex
		var text bytes.Buffer
		readErr := make(chan error, 1)
		go func() {
			buffer := make([]byte, 4096)
			for {
				n, err := reader.Read(buffer)
				mu.Lock()
				text.Write(buffer[:n])
				mu.Unlock()
				if err != nil {
					readErr <- err
					return
				}
			}
		}()
		poll.UntilSuccess(t, "the number of dropped lines to be logged", func() error {
			mu.Lock()
			defer mu.Unlock()
			for l := range bytes.Lines(text.Bytes()) {
				var record struct {
					Message string
					Lines   int
				}
				if json.Unmarshal(l, &record) == nil && record.Message == "log.dropped" && record.Lines > 0 {
					return nil
				}
			}
			return errors.New("no log.dropped")
		})
		stop(t, cmd)
		if err := <-readErr; !errors.Is(err, io.EOF) {
			t.Error(err)
		}
		if lines := bytes.Split(bytes.TrimSpace(text.Bytes()), []byte("\n")); !bytes.Contains(lines[len(lines)-1], []byte(`"serve.shutdown"`)) {
			t.Errorf("last log line = %s, want serve.shutdown", lines[len(lines)-1])
		}
	})
}
