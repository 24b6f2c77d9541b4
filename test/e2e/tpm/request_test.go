package tpm

import (
	"bytes"
	"encoding/asn1"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"

	"github.com/baokms/baokms/internal/testutil/certtest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/kmstest"
)

func listHandles(t *testing.T, chip transport.TPM, kind tpm2.TPMHT) []tpm2.TPMHandle {
	response, err := tpm2.GetCapability{Capability: tpm2.TPMCapHandles, Property: uint32(kind) << 24, PropertyCount: 16}.Execute(chip)
	must.Succeed(t, err)
	return must.Value(response.CapabilityData.Data.Handles()).Handle
}

func TestKeyCannotLeaveTheTPM(t *testing.T) {
	t.Parallel()
	chip, keyFile := startEmulator(t), filepath.Join(t.TempDir(), "new", "key.pem")
	if name := chip.request(t, "cp-1", keyFile).Subject.CommonName; name != "cp-1" {
		t.Errorf("common name = %q, want cp-1", name)
	}
	var file struct {
		Type            asn1.ObjectIdentifier
		EmptyAuth       bool `asn1:"explicit,tag:0"`
		Parent          int
		Public, Private []byte
	}
	block, _ := pem.Decode([]byte(kmstest.ReadFile(t, keyFile)))
	must.Value(asn1.Unmarshal(block.Bytes, &file))
	// The TPM loads the key only with the public area that it was created with.
	a := must.Value(must.Value(tpm2.Unmarshal[tpm2.TPM2BPublic](file.Public)).Contents()).ObjectAttributes
	if !a.FixedTPM || !a.FixedParent || !a.SensitiveDataOrigin {
		t.Errorf("attributes = %+v, want a key that the TPM generated and cannot duplicate", a)
	}
	chip.use(t, func(chip transport.TPM) {
		if left := append(listHandles(t, chip, tpm2.TPMHTTransient), listHandles(t, chip, tpm2.TPMHTPersistent)...); len(left) > 0 {
			t.Errorf("the TPM still holds the objects %x", left)
		}
	})
}

// swtpm locks a key with dictionary attack protection after three power losses.
func TestKeySurvivesPowerLosses(t *testing.T) {
	t.Parallel()
	chip, keyFile := startEmulator(t), filepath.Join(t.TempDir(), "key.pem")
	first := chip.request(t, "cp-1", keyFile)
	for range 6 {
		chip.Kill()
		chip.start(t)
		if !bytes.Equal(chip.request(t, "cp-1", keyFile).RawSubjectPublicKeyInfo, first.RawSubjectPublicKeyInfo) {
			t.Fatal("a repeated request has another key")
		}
	}
}

func TestObjectsOfKilledProcessAreUnloaded(t *testing.T) {
	t.Parallel()
	chip := startEmulator(t)
	chip.use(t, func(chip transport.TPM) {
		fill := tpm2.CreatePrimary{PrimaryHandle: tpm2.TPMRHOwner, InPublic: tpm2.New2B(tpm2.ECCSRKTemplate)}
		for err := error(nil); err == nil; {
			_, err = fill.Execute(chip)
		}
	})
	chip.request(t, "cp-1", filepath.Join(t.TempDir(), "key.pem"))
}

// testdata/openssl holds the state of a swtpm, and a key that `openssl genpkey -provider tpm2`
// generated in it. The test also detects a change of the parent key, which would break every node.
func TestKeyFromOpenSSLSigns(t *testing.T) {
	t.Parallel()
	chip := newEmulator(t)
	must.Succeed(t, os.CopyFS(chip.stateDir, os.DirFS("testdata/openssl")))
	chip.start(t)
	chip.request(t, "cp-1", filepath.Join(chip.stateDir, "key.pem"))
}

func TestRequestNeverReplacesKeyFile(t *testing.T) {
	t.Parallel()
	chip, keyFile := startEmulator(t), filepath.Join(t.TempDir(), "key.pem")
	assertRefused := func(facts ...string) {
		t.Helper()
		before := kmstest.ReadFile(t, keyFile)
		_, err := chip.tryRequest(t, "cp-1", keyFile)
		assertMentions(t, err, facts...)
		if kmstest.ReadFile(t, keyFile) != before {
			t.Error("the key file has changed")
		}
	}
	must.Succeed(t, os.WriteFile(keyFile, certtest.EncodeKey(certtest.NewKey()), 0o600))
	assertRefused(keyFile)
	must.Succeed(t, os.Remove(keyFile))

	chip.request(t, "cp-1", keyFile)
	chip.use(t, func(chip transport.TPM) { must.Value(tpm2.Clear{AuthHandle: tpm2.TPMRHLockout}.Execute(chip)) })
	assertRefused(chip.socket, "cleared")
	must.Succeed(t, os.Remove(keyFile))
	chip.request(t, "cp-1", keyFile)

	chip.use(t, func(chip transport.TPM) {
		must.Value(tpm2.HierarchyChangeAuth{AuthHandle: tpm2.TPMRHOwner, NewAuth: tpm2.TPM2BAuth{Buffer: []byte("password")}}.Execute(chip))
	})
	assertRefused(chip.socket, "owner hierarchy")
}
