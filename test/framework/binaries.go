package framework

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// OpenBaoEnv is the environment variable that overrides the path of the bao binary.
const OpenBaoEnv = "OPENBAO_BIN"

// VaultEnv is the environment variable that overrides the path of the vault binary.
const VaultEnv = "VAULT_BIN"

// ControlPlaneEnv is the environment variable that names the directory of etcd, kube-apiserver and
// kubectl.
const ControlPlaneEnv = "KUBEBUILDER_ASSETS"

// UsesVault reports whether BAOKMS_TEST_BACKEND selects HashiCorp Vault, which then replaces every
// OpenBao server.
func UsesVault() bool { return os.Getenv("BAOKMS_TEST_BACKEND") == "vault" }

// Binaries contains the absolute paths of the test servers and the project's binaries.
type Binaries struct {
	// Root is the root of the module.
	Root string
	// OpenBao is the value of OPENBAO_BIN, if set. If UsesVault is true, it is the vault binary.
	OpenBao   string
	Etcd      string
	APIServer string
	Kubectl   string
	Provider  string
	Manager   string
}

// FindBinaries returns the binary paths for the repository that contains the working directory. It
// does not check that the binaries exist.
func FindBinaries() (Binaries, error) {
	root, err := Root()
	if err != nil {
		return Binaries{}, err
	}
	bin := filepath.Join(root, "bin")
	controlPlane := cmp.Or(os.Getenv(ControlPlaneEnv), filepath.Join(bin, "servers", "envtest"))
	if !filepath.IsAbs(controlPlane) {
		controlPlane = filepath.Join(root, controlPlane)
	}
	b := Binaries{
		Root:      root,
		OpenBao:   filepath.Join(bin, "servers", "bao"),
		Etcd:      filepath.Join(controlPlane, "etcd"),
		APIServer: filepath.Join(controlPlane, "kube-apiserver"),
		Kubectl:   filepath.Join(controlPlane, "kubectl"),
		Provider:  filepath.Join(bin, "bao-kms-provider"),
		Manager:   filepath.Join(bin, "bao-kms-manager"),
	}
	overrideEnv := OpenBaoEnv
	if UsesVault() {
		b.OpenBao, overrideEnv = filepath.Join(bin, "servers", "vault"), VaultEnv
	}
	// Resolve a relative path against the repository root, because go test runs each test in its
	// package directory.
	if bao := os.Getenv(overrideEnv); filepath.IsAbs(bao) {
		b.OpenBao = bao
	} else if bao != "" {
		b.OpenBao = filepath.Join(root, bao)
	}
	return b, nil
}

// Root returns the repository root: the nearest directory, starting at the working directory, that
// contains go.mod and hack/servers.
func Root() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", fmt.Errorf("finding the working directory: %w", err)
	}
	for {
		_, modErr := os.Stat(filepath.Join(dir, "go.mod"))
		_, serversErr := os.Stat(filepath.Join(dir, "hack", "servers"))
		if modErr == nil && serversErr == nil {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", errors.New("repository root not found; run the command inside the repository")
		}
		dir = parent
	}
}
