package verdicts

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

const secretsPrefix = "/registry/secrets/default/"

// askOracle returns nil if every machine would read every Secret and write a new one after a reboot or
// its join, and etcd contains none of them in plaintext.
func (c *cluster) askOracle() error {
	c.t.Helper()
	for _, m := range c.machines {
		if err := c.testCopy(m); err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
	}
	return nil
}

// testCopy boots a copy of a machine, so that the oracle's requests do not appear in the facts that the
// commands observe.
func (c *cluster) testCopy(original *machine) error {
	c.t.Helper()
	m := c.copyMachine(original)
	provider := m.startProvider(true)
	defer provider.Kill()
	c.waitForFirstProbe(provider)
	server := testenv.APIServer(c.t, framework.APIServerOptions{
		Etcd: c.Etcd, CA: c.CA, Launcher: m.launcher, StartupPath: "/livez/ping", Flags: append(m.encryptionFlags(), "--watch-cache=false"),
	})
	defer server.Kill()
	node := c.AddNode(provider)
	node.APIServer, c.Nodes = server, c.Nodes[:len(c.Nodes)-1]

	for _, name := range c.secrets {
		if err := node.VerifySecret(name); err != nil {
			return err
		}
	}
	if err := c.waitForReadiness(server); err != nil {
		return err
	}
	const probe = "oracle"
	if err := node.CreateSecret(probe); err != nil {
		return err
	}
	err := c.findPlaintext()
	must.Succeed(c.t, node.Client().CoreV1().Secrets("default").Delete(c.t.Context(), probe, metav1.DeleteOptions{}))
	return err
}

// copyMachine returns a machine with the configuration, the credential and the state of original.
func (c *cluster) copyMachine(original *machine) *machine {
	c.t.Helper()
	m := c.newMachine("copy-of-"+original.name, original.settings)
	m.order = original.order
	for _, pair := range [][2]string{
		{original.files.JWT, m.files.JWT}, {original.files.State, m.files.State}, {original.encryptionConfig, m.encryptionConfig},
	} {
		sources, err := filepath.Glob(pair[0] + "*")
		must.Succeed(c.t, err)
		for _, source := range sources {
			must.Succeed(c.t, os.WriteFile(pair[1]+strings.TrimPrefix(source, pair[0]), []byte(kmstest.ReadFile(c.t, source)), 0o600))
		}
	}
	return m
}

// waitForFirstProbe waits until a provider has become ready, has failed a probe, or has exited.
func (c *cluster) waitForFirstProbe(provider *framework.Provider) {
	c.t.Helper()
	poll.Until(c.t, "the first probe of the provider", func() bool {
		_, hasExited := provider.ExitCode()
		readiness, err := provider.Readiness(c.t.Context())
		return hasExited || err == nil && !slices.Contains([]string{"starting", "deep_probe_pending"}, readiness.Healthz)
	})
}

// waitForReadiness waits until server is ready, or returns an error if its KMS check fails.
func (c *cluster) waitForReadiness(server *framework.APIServer) (err error) {
	c.t.Helper()
	poll.Until(c.t, "the API server to start", func() bool {
		status, body, _ := server.Check(c.t.Context(), "/readyz")
		if strings.Contains(body, "[-]kms-provider") {
			err = errors.New("the KMS health check of a new API server fails")
		}
		return status == http.StatusOK || err != nil
	})
	return err
}

// readStoredSecrets returns the current value of each Secret in etcd.
func (c *cluster) readStoredSecrets() map[string][]byte {
	c.t.Helper()
	keys, err := c.Etcd.Keys(c.t.Context(), secretsPrefix)
	must.Succeed(c.t, err)
	values := map[string][]byte{}
	for _, key := range keys {
		values[key], err = c.Etcd.Get(c.t.Context(), key)
		must.Succeed(c.t, err)
	}
	return values
}

func (c *cluster) findPlaintext() error {
	c.t.Helper()
	for key, value := range c.readStoredSecrets() {
		if bytes.Contains(value, []byte(kmstest.SecretMarker)) {
			return fmt.Errorf("%s is plaintext in etcd", key)
		}
	}
	return nil
}

// findProtectedSecrets returns the etcd keys whose values are encrypted with a version that OpenBao
// has. No command may reduce this set.
func (c *cluster) findProtectedSecrets() []string {
	c.t.Helper()
	var key struct {
		Data struct {
			Latest int `json:"latest_version"`
		}
	}
	// Without a key, no value is protected.
	_ = c.OpenBao.Root().Do(c.t.Context(), http.MethodGet, c.keyPath(), nil, &key)
	var protected []string
	for name, value := range c.readStoredSecrets() {
		envelope, err := framework.ParseEncryptedValue(value)
		if err != nil {
			continue
		}
		digits, _, _ := strings.Cut(strings.TrimPrefix(string(envelope.EncryptedDEKSource), "vault:v"), ":")
		version, err := strconv.Atoi(digits)
		must.Succeed(c.t, err)
		if version <= key.Data.Latest {
			protected = append(protected, name)
		}
	}
	return protected
}
