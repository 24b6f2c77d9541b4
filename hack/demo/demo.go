package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/provider/kms"
	"github.com/baokms/baokms/test/framework"
)

// demo holds the servers and the state that the steps share.
type demo struct {
	*console
	// dir is the temporary directory that contains all files.
	dir      string
	binaries framework.Binaries
	build    *backgroundBuild

	providerFiles    framework.ProviderFiles
	encryptionConfig string

	openbao   *framework.OpenBao
	etcd      *framework.Etcd
	provider  *framework.Provider
	kms       *kms.Client
	apiServer *framework.APIServer
	kubectl   *framework.Kubectl
	// servers lists the running servers in startup order.
	servers []namedServer
}

type server interface {
	Stop() error
	Logs() string
}

type namedServer struct {
	server
	name string
}

func newDemo(out *console) (*demo, error) {
	binaries, err := framework.FindBinaries()
	if err != nil {
		return nil, err
	}
	// The path must be short enough for Unix sockets.
	dir, err := os.MkdirTemp("", "baokms")
	if err != nil {
		return nil, err
	}
	build, err := startBackgroundBuild(binaries.Root, dir)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return &demo{console: out, dir: dir, binaries: binaries, build: build}, nil
}

func (d *demo) path(name string) string { return filepath.Join(d.dir, name) }

func (d *demo) startOpenBao(ctx context.Context) (err error) {
	d.openbao, err = framework.StartOpenBao(ctx, framework.OpenBaoOptions{Dir: d.path("openbao")})
	return d.trackServer("OpenBao", d.openbao, err)
}

func (d *demo) startEtcd(ctx context.Context) (err error) {
	d.etcd, err = framework.StartEtcd(ctx, framework.EtcdOptions{Dir: d.path("etcd")})
	return d.trackServer("etcd", d.etcd, err)
}

// writeConfigs writes the provider configuration and the EncryptionConfiguration.
func (d *demo) writeConfigs(context.Context) (err error) {
	d.providerFiles, err = framework.WriteProviderConfig(d.path("node"), d.openbao, framework.ProviderConfig{
		Fields: map[string]any{"rotation.activationDelay": activationDelay.String()},
	})
	if err != nil {
		return err
	}
	d.encryptionConfig = d.path("encryption.yaml")
	return framework.EncryptionConfig{{
		Resources: []string{"secrets", "configmaps"},
		Providers: []framework.EncryptionProvider{framework.KMS(framework.ProviderName, d.providerFiles.Socket)},
	}}.Write(d.encryptionConfig)
}

func (d *demo) startProvider(ctx context.Context) (err error) {
	d.provider, err = framework.StartProvider(ctx, framework.ProviderOptions{Files: d.providerFiles})
	if err := d.trackServer("bao-kms-provider", d.provider, err); err != nil {
		return err
	}
	d.kms, err = kms.NewClient(d.providerFiles.Socket)
	return err
}

func (d *demo) startAPIServer(ctx context.Context) (err error) {
	d.apiServer, err = framework.StartAPIServer(ctx, framework.APIServerOptions{
		Etcd: d.etcd, Dir: d.path("apiserver"), EncryptionConfig: d.encryptionConfig,
		// By default, open watches delay a shutdown by one minute.
		Flags: []string{"--shutdown-watch-termination-grace-period=1s"},
	})
	if err := d.trackServer("kube-apiserver", d.apiServer, err); err != nil {
		return err
	}
	d.kubectl, err = framework.NewKubectl(d.apiServer, d.path("kubectl"), framework.User{})
	return err
}

// disableMigrationAPI turns off StorageVersionMigrations from the next restart, so that the plan
// advises the rewrite command on every Kubernetes version. An automatic rewrite would require
// kube-controller-manager. Versions before 1.37 do not have the API, and reject the flag.
func (d *demo) disableMigrationAPI(ctx context.Context) error {
	const groupVersion = "storagemigration.k8s.io/v1"
	status, _, err := d.apiServer.Check(ctx, "/apis/"+groupVersion)
	if status == http.StatusOK {
		d.apiServer.AddFlags("--runtime-config=" + groupVersion + "=false")
	}
	return err
}

func (d *demo) restartProvider(ctx context.Context) error {
	d.addDetail("Restarting bao-kms-provider")
	return d.provider.Restart(ctx)
}

// restartAPIServer clears the API server's key cache, so that subsequent reads call the provider.
func (d *demo) restartAPIServer(ctx context.Context) error {
	d.addDetail("Restarting kube-apiserver")
	return d.apiServer.Restart(ctx)
}

// trackServer registers s for cleanup, or returns startErr if the server failed to start.
func (d *demo) trackServer(name string, s server, startErr error) error {
	if startErr != nil {
		return fmt.Errorf("starting %s: %w", name, startErr)
	}
	d.addDetail("Started %s", name)
	d.servers = append(d.servers, namedServer{s, name})
	return nil
}

// runKubectl runs kubectl and records the command and its output as details.
func (d *demo) runKubectl(ctx context.Context, args ...string) (string, error) {
	out, err := d.kubectl.Run(ctx, args...)
	d.addDetail("$ kubectl %s\n%s", strings.Join(args, " "), out)
	return out, err
}

func (d *demo) runProviderCLI(ctx context.Context, args ...string) (string, error) {
	return d.runCommand(ctx, d.binaries.Provider, append(args, "--config", d.providerFiles.Config)...)
}

func (d *demo) runManagerCLI(ctx context.Context, args ...string) (string, error) {
	return d.runCommand(ctx, d.binaries.Manager, args...)
}

// runCommand returns a command's standard output, and records the command and all its output as
// details.
func (d *demo) runCommand(ctx context.Context, binary string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	commandLine := filepath.Base(binary) + " " + strings.Join(args, " ")
	d.addDetail("$ %s\n%s%s", commandLine, out, stderr.String())
	if err != nil {
		return "", fmt.Errorf("%s: %w", commandLine, err)
	}
	return string(out), nil
}

// close stops the servers in reverse order and removes the temporary directory.
func (d *demo) close() error {
	errs := []error{d.build.stop()}
	if d.kms != nil {
		errs = append(errs, d.kms.Close())
	}
	for _, s := range slices.Backward(d.servers) {
		if err := s.Stop(); err != nil {
			errs = append(errs, fmt.Errorf("stopping %s: %w", s.name, err))
		}
	}
	return errors.Join(append(errs, os.RemoveAll(d.dir))...)
}

func (d *demo) printServerLogs() {
	for _, s := range d.servers {
		fmt.Fprintf(d.w, "\n--- last log lines of %s\n%s\n", s.name, framework.LastLines(s.Logs(), 8))
	}
}

func (d *demo) printConnectionInfo() {
	d.printHeading("The servers are still running. Press Ctrl-C to stop them and remove " + d.dir)
	d.printValue("API server", d.apiServer.URL())
	d.printValue("OpenBao", d.openbao.Address())
	d.printValue("etcd", d.etcd.Endpoint())
	d.printValue("KMS socket", d.providerFiles.Socket)
	d.printValue("configuration", d.providerFiles.Config)
	d.printValue("log", d.providerFiles.Log)
	d.printHeading("Example commands")
	d.printLine("KUBECONFIG=%s PATH=%s kubectl baokms status", d.kubectl.Kubeconfig(), d.path("bin"))
	d.printLine("BAO_ADDR=%s BAO_CACERT=%s BAO_TOKEN=%s %s read %s/keys/%s",
		d.openbao.Address(), d.openbao.CAFile(), d.openbao.Root().Token(), d.binaries.OpenBao, d.openbao.Mount(), d.openbao.Key())
	d.printLine("curl http://%s/ready", d.providerFiles.HealthAddress)
	d.printLine("curl http://%s/metrics", d.providerFiles.MetricsAddress)
}
