package provider

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestStateDirectoryFailuresAsRoot makes the state file system read-only and then full. The
// provider must not lose a key or publish an unsaved one, must keep decrypting, and must recover
// after each repair.
func TestStateDirectoryFailuresAsRoot(t *testing.T) {
	t.Parallel()
	prereq.RequireRoot(t, "mount a tmpfs")
	bao := kmstest.StartOpenBao(t)
	state := testenv.Dir(t)
	if err := syscall.Mount("tmpfs", state, "tmpfs", 0, "size=64k,mode=0700"); err != nil {
		t.Fatalf("mount tmpfs: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(state, 0); err != nil {
			t.Error(err)
		}
	})
	path := filepath.Join(state, "key-registry.json")
	p := testenv.Provider(t, bao, framework.ProviderConfig{Fields: map[string]any{"state.path": path}})
	p.Files.State = path
	kms, encrypted := kmstest.NewClient(t, p), kmstest.EncryptSeed(t, p)
	// While a new key version cannot be saved, Encrypt fails and existing data remains readable.
	assertDecryptOnly := func() {
		t.Helper()
		_, err := kms.Encrypt(t.Context(), &kmsapi.EncryptRequest{Plaintext: []byte("new seed")})
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("Encrypt: %v, want FailedPrecondition", err)
		}
		if decrypted, err := kms.Decrypt(t.Context(), encrypted); err != nil || string(decrypted.Plaintext) != "a seed" {
			t.Errorf("Decrypt of known data: %v", err)
		}
	}

	mount := func(flags uintptr) {
		t.Helper()
		if err := syscall.Mount(state, state, "", syscall.MS_BIND|flags, ""); err != nil {
			t.Fatal(err)
		}
	}
	rotate := func() {
		t.Helper()
		if _, err := bao.Rotate(t.Context(), bao.Key()); err != nil {
			t.Fatal(err)
		}
	}

	// Cover the directory with a read-only bind mount of itself.
	mount(0)
	mount(syscall.MS_REMOUNT | syscall.MS_RDONLY)
	rotate()
	if r := kmstest.WaitForHealthz(t, p, "state_save_failed"); !r.PersistenceDegraded {
		t.Error("persistence_degraded = false, want true")
	}
	assertDecryptOnly()
	// Decryption also works after a restart.
	if err := p.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	kmstest.WaitForHealthz(t, p, "state_save_failed")
	assertDecryptOnly()
	// Unmount lazily, because the provider has its lock file open.
	if err := syscall.Unmount(state, syscall.MNT_DETACH); err != nil {
		t.Fatal(err)
	}
	kmstest.WaitForActiveVersion(t, p, 2)

	// Fill the file system so that the next state file does not fit.
	filler := filepath.Join(state, "filler")
	if err := fillFileSystem(filler); err != nil {
		t.Fatal(err)
	}
	rotate()
	kmstest.WaitForHealthz(t, p, "state_save_failed")
	assertDecryptOnly()
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	kmstest.WaitForActiveVersion(t, p, 3)

	// Fail between the state and checkpoint writes by occupying the checkpoint's temporary path.
	obstacle := p.Files.State + ".checkpoint.tmp"
	if err := os.Mkdir(obstacle, 0o700); err != nil {
		t.Fatal(err)
	}
	rotate()
	kmstest.WaitForHealthz(t, p, "state_save_failed")
	assertDecryptOnly()
	if err := os.Remove(obstacle); err != nil {
		t.Fatal(err)
	}
	kmstest.WaitForActiveVersion(t, p, 4)
	kmstest.AssertDecrypt(t, p, encrypted, codes.OK)
	if got := kmstest.EncryptSeed(t, p).KeyId; got != kmstest.ReadRegistry(t, p).Active().KeyID {
		t.Errorf("Encrypt() after recovery returned key ID %s, want the active key", got)
	}
}

// fillFileSystem writes to the named file until the file system is full.
func fillFileSystem(name string) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	for {
		if _, err := f.Write(make([]byte, 4096)); errors.Is(err, syscall.ENOSPC) {
			return nil
		} else if err != nil {
			return err
		}
	}
}
