package framework

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"sigs.k8s.io/yaml"
)

// User describes the credentials and namespace of a kubeconfig.
type User struct {
	// Token is a bearer token. If empty, the cluster administrator's client certificate is used.
	Token string
	// Namespace is the namespace of the context and defaults to "default".
	Namespace string
}

// WriteKubeconfig writes a kubeconfig for u to file with mode 0600.
func (a *APIServer) WriteKubeconfig(file string, u User) error {
	type object = map[string]any
	user := object{"client-certificate": a.adminCert.CertFile, "client-key": a.adminCert.KeyFile}
	if u.Token != "" {
		user = object{"token": u.Token}
	}
	const name = "test"
	raw, err := yaml.Marshal(object{
		"apiVersion":      "v1",
		"kind":            "Config",
		"clusters":        []object{{"name": name, "cluster": object{"server": a.URL(), "certificate-authority": a.CAFile()}}},
		"users":           []object{{"name": name, "user": user}},
		"contexts":        []object{{"name": name, "context": object{"cluster": name, "user": name, "namespace": cmp.Or(u.Namespace, "default")}}},
		"current-context": name,
	})
	if err != nil {
		return fmt.Errorf("encoding a kubeconfig: %w", err)
	}
	return writeFile(file, raw)
}

// Kubectl runs kubectl as a user of an API server. It is safe for concurrent use.
type Kubectl struct {
	binary, home, kubeconfig string
}

// NewKubectl writes a kubeconfig for u to dir, which is created if necessary and serves as
// kubectl's home directory.
func NewKubectl(a *APIServer, dir string, u User) (*Kubectl, error) {
	bins, err := FindBinaries()
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("creating kubectl's directory: %w", err)
	}
	k := &Kubectl{binary: bins.Kubectl, home: dir, kubeconfig: filepath.Join(dir, "kubeconfig")}
	return k, a.WriteKubeconfig(k.kubeconfig, u)
}

// Kubeconfig returns the path of the user's kubeconfig.
func (k *Kubectl) Kubeconfig() string { return k.kubeconfig }

// Run runs kubectl and returns its standard output. An error includes the last lines of standard
// error.
func (k *Kubectl) Run(ctx context.Context, args ...string) (string, error) {
	return k.RunWithInput(ctx, "", args...)
}

// RunWithInput is like Run, but passes input on standard input, for use with `-f -`.
func (k *Kubectl) RunWithInput(ctx context.Context, input string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, k.binary, args...)
	// Isolate kubectl from the developer's own configuration.
	cmd.Env = append(os.Environ(), "HOME="+k.home, "KUBECONFIG="+k.kubeconfig, "KUBECACHEDIR=", "KUBERC=off")
	cmd.Stdin = strings.NewReader(input)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("kubectl %s: %w\n%s", strings.Join(args, " "), err, LastLines(stderr.String(), 10))
	}
	return stdout.String(), nil
}
