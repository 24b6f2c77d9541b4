package tpm

import (
	"context"
	"encoding/pem"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/testutil/must"
)

// test/e2e/tpm covers the behavior that an emulator can show.

func TestUnresponsiveTPMReceivesOneOperation(t *testing.T) {
	dir := must.Value(os.MkdirTemp("", "tpm")) // short enough for a socket
	defer os.RemoveAll(dir)
	listener := must.Value(net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(dir, "tpm")}))
	defer listener.Close()
	device := NewDevice(listener.Addr().String())

	ctx, cancel := context.WithCancel(t.Context())
	first := make(chan error)
	go func() {
		_, err := device.GenerateKey(ctx)
		first <- err
	}()
	defer must.Value(listener.Accept()).Close()
	cancel()
	if err := <-first; fault.CauseOf(err) != fault.TPMFailed {
		t.Errorf("error = %v, want a failure of the TPM", err)
	}
	for range 10 {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
		if _, err := device.GenerateKey(ctx); fault.CauseOf(err) != fault.TPMFailed {
			t.Errorf("error = %v, want a failure of the TPM", err)
		}
		cancel()
	}
	must.Succeed(t, listener.SetDeadline(time.Now().Add(50*time.Millisecond)))
	if _, err := listener.Accept(); err == nil {
		t.Error("a second operation started before the first one ended")
	}
}

func TestRegularFileIsNotWritten(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	must.Succeed(t, os.WriteFile(path, []byte("content"), 0o600))
	if _, err := NewDevice(path).GenerateKey(t.Context()); fault.CauseOf(err) != fault.TPMFailed || !strings.Contains(err.Error(), path) {
		t.Errorf("error = %v, want a failure of the TPM %s", err, path)
	}
	if content := must.Value(os.ReadFile(path)); string(content) != "content" {
		t.Errorf("the file contains %q", content)
	}
}

// The device's mode causes EACCES, and the unit's device policy causes EPERM.
func TestDeniedAccessNamesGroupAndUnit(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.EACCES, syscall.EPERM} {
		_, nextStep := diagnose(&fs.PathError{Op: "open", Path: "/dev/tpmrm0", Err: errno})
		if !strings.Contains(nextStep, "group") || !strings.Contains(nextStep, "unit") {
			t.Errorf("remedy for %v = %q", errno, nextStep)
		}
	}
}

func FuzzParseKey(f *testing.F) {
	block, _ := pem.Decode(must.Value(os.ReadFile("../../../test/e2e/tpm/testdata/openssl/key.pem")))
	for i := range block.Bytes {
		damaged := append([]byte(nil), block.Bytes...)
		damaged[i] ^= 0xff
		f.Add(damaged)
	}
	f.Fuzz(func(t *testing.T, der []byte) {
		device := NewDevice("")
		key, err := device.ParseKey(der)
		if err != nil {
			if !errors.Is(err, ErrUnsupportedKey) {
				t.Errorf("error = %v, want ErrUnsupportedKey", err)
			}
			return
		}
		block, _ := pem.Decode(must.Value(key.MarshalPEM()))
		if again, err := device.ParseKey(block.Bytes); err != nil || !again.publicKey.Equal(key.publicKey) {
			t.Errorf("the key changed when it was saved: %v", err)
		}
	})
}
