package install

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"

	utilnet "k8s.io/apimachinery/pkg/util/net"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/evidence"
	"github.com/baokms/baokms/internal/install/rancherconfig"
)

const rancherGuide = "docs/install/k3s.md"

// rancher is the platform of k3s and RKE2. Their service merges a drop-in with the operator's files
// when it starts, so the installer changes no other file.
type rancher struct {
	*installer
	distribution rancherconfig.Distribution
	dropIn       rancherconfig.DropIn
	// unit holds the properties of the service, and config the result of the last reload.
	unit   string
	config *rancherconfig.Config
}

func newRancher(ctx context.Context, i *installer) (r *rancher, err error) {
	file := i.spec.File(bundle.RancherFile)
	if file == nil {
		return nil, fmt.Errorf("%w: %s is missing", bundle.ErrInvalid, bundle.RancherFile)
	}
	r = &rancher{installer: i, distribution: rancherconfig.Distribution(i.spec.Platform)}
	if r.dropIn, err = rancherconfig.ParseDropIn(file.Content); err != nil {
		return nil, fmt.Errorf("%w: %w", bundle.ErrInvalid, err)
	}
	unit, err := exec.CommandContext(ctx, "systemctl", "show", "--property="+rancherconfig.ServiceProperties, r.distribution.Service()).Output()
	if err != nil {
		return nil, fmt.Errorf("reading the service %s with systemctl: %w; install requires systemd", r.distribution.Service(), err)
	}
	r.unit = string(unit)
	return r, r.reload()
}

func (r *rancher) reload() error {
	config, err := rancherconfig.Load(os.DirFS("/"), r.distribution, r.unit)
	if err != nil {
		return refusal{err}
	}
	r.config = config
	return nil
}

func (r *rancher) defaultKubeconfig() string { return r.config.AdminKubeconfig() }

func (r *rancher) kubeletKubeconfig() string { return r.config.KubeletKubeconfig() }

func (r *rancher) settingsPath() string { return r.config.DropInPath() }

func (r *rancher) readAPIServer() (*apiServer, error) {
	switch err := r.reload(); {
	case err != nil:
		return nil, err
	case !r.config.HasAPIServer():
		return nil, refuse("this server runs no API server and needs no provider; use a control-plane node")
	case !r.config.HasStarted():
		return nil, r.checkNewNode()
	case !r.config.IsInstalled():
		return nil, refuse("%s contains a cluster, but the service %s does not exist; install supports only that name, "+
			"so reinstall the service or follow %s", r.config.DataDir(), r.distribution.Service(), manualGuide)
	}
	host := r.config.AdvertiseIP()
	if host == "" {
		ip, err := utilnet.ChooseHostInterface()
		if err != nil {
			return nil, fmt.Errorf("finding the server's address: %w; set node-ip in its configuration", err)
		}
		host = ip.String()
	}
	return &apiServer{
		configPath: r.config.HostPath(configFlag), hasSettings: r.config.HasSettings(r.dropIn),
		localAddress: r.config.LocalAddress(), advertiseAddress: net.JoinHostPort(host, r.config.Port()),
		etcdOverrides: strings.Join(r.config.FlagValues("etcd-servers-overrides"), ","),
	}, nil
}

// checkNewNode refuses a node that only seems to be new. The configuration for a first start would make
// its data unreadable.
func (r *rancher) checkNewNode() error {
	if r.Rollback {
		return nil
	}
	for _, path := range []string{"/etc/rancher/k3s/k3s.yaml", "/etc/rancher/rke2/rke2.yaml", manifestPath} {
		if exists(path) {
			return refuse("%s shows that this node has an API server, but the service %s has no data in %s; use a bundle for "+
				"this node's platform, or delete that file if the node was reset", path, r.distribution.Service(), r.config.DataDir())
		}
	}
	return r.checkNode()
}

func (r *rancher) openDatastore() (datastore, error) {
	d := r.config.Datastore()
	credentials := evidence.Credentials{CAFile: d.CAFile, CertFile: d.CertFile, KeyFile: d.KeyFile}
	prefix := r.config.Flag("etcd-prefix")
	if d.EtcdEndpoints != nil {
		return newEtcdClient(etcdSettings{endpoints: d.EtcdEndpoints, credentials: credentials, prefix: prefix, dataDir: d.EtcdDataDir})
	}
	if d.SQLitePath != "" {
		return &kineDatabase{sqliteFile(d.SQLitePath), prefix}, nil
	}
	server, err := evidence.NewServer(d.SQLAddress, credentials)
	if err != nil {
		return nil, refuse("install cannot scan the server's datastore-endpoint: %w", err)
	}
	return &kineDatabase{server, prefix}, nil
}

func (r *rancher) prepareFirstBoot() (string, error) {
	file := *r.spec.File(bundle.RancherFile)
	file.Target = r.settingsPath()
	return "Start " + r.distribution.Service() + ". Run the command again afterward to verify the stored data.", r.installFile(file, writeFile)
}

func (r *rancher) cancelFirstBoot() error {
	if !exists(r.settingsPath()) {
		return nil
	}
	return r.applyChange("Remove "+r.settingsPath(), func() error { return removeFile(r.settingsPath()) })
}

func (r *rancher) addSettings() ([]byte, error) {
	return r.spec.File(bundle.RancherFile).Content, r.checkDropIn()
}

func (r *rancher) removeSettings() (content []byte, configPath string, err error) {
	return nil, r.config.WithoutDropIn().HostPath(configFlag), nil
}

// restart does not wait for the service, which would block without a limit if the API server fails.
// RKE2's API server is a static pod that keeps running until the new process replaces it.
func (r *rancher) restart(ctx context.Context) error {
	return runCommand(ctx, "systemctl", "restart", "--no-block", r.distribution.Service())
}

func (r *rancher) checkNode() error {
	if r.Rollback && !exists(r.settingsPath()) {
		return nil
	}
	return r.checkDropIn()
}

func (r *rancher) checkDropIn() error {
	if err := r.config.CheckDropIn(r.dropIn); err != nil {
		return refuse("%w; see %s", err, rancherGuide)
	}
	return nil
}

// checkCluster has nothing to check, because upgrades and Rancher leave the drop-in in place.
func (*rancher) checkCluster(context.Context) error { return nil }

// shareSettings does nothing, because each server has only its own configuration.
func (*rancher) shareSettings(context.Context, bool) error { return nil }
