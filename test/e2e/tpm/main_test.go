// Package tpm tests client keys in a TPM with the built binaries, OpenBao and the emulator swtpm.
package tpm

import (
	"testing"

	"github.com/baokms/baokms/test/framework/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m, 6) }
