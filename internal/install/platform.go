package install

import (
	"context"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/evidence"
)

// platform adapts the installer to the software that runs a node's API server. The settings are the
// flags and volumes that make the API server use the installer's EncryptionConfiguration.
type platform interface {
	// defaultKubeconfig returns the path of the administrator's kubeconfig.
	defaultKubeconfig() string
	// kubeletKubeconfig returns the path of the kubelet's kubeconfig, which identifies the Node.
	kubeletKubeconfig() string
	// readAPIServer returns how the API server starts next, or nil if the node has none yet.
	readAPIServer() (*apiServer, error)
	// openDatastore returns the API server's datastore without connecting to it.
	openDatastore() (datastore, error)
	// prepareFirstBoot arranges for a node without an API server to start one with the settings. It
	// returns the operator's next step.
	prepareFirstBoot() (next string, err error)
	// cancelFirstBoot undoes prepareFirstBoot.
	cancelFirstBoot() error

	// settingsPath returns the file that holds the settings.
	settingsPath() string
	// addSettings returns the content of that file with the settings.
	addSettings() ([]byte, error)
	// removeSettings returns the content of that file without the settings, and the path of the
	// EncryptionConfiguration that then applies. Empty content removes the file, and an empty path
	// means no encryption.
	removeSettings() (content []byte, configPath string, err error)
	// restart makes the API server start with the changed file. It need not wait for that.
	restart(ctx context.Context) error

	// checkNode refuses a node whose API server might start without the settings.
	checkNode() error
	// checkCluster refuses a cluster in which another tool would undo the change.
	checkCluster(ctx context.Context) error
	// shareSettings adds the settings to, or removes them from, the configuration that later joins and
	// upgrades use.
	shareSettings(ctx context.Context, isEnabled bool) error
}

func (i *installer) newPlatform(ctx context.Context) (platform, error) {
	switch i.spec.Platform {
	case bundle.Systemd, bundle.StaticPod:
		return newKubeadm(i)
	case bundle.K3s, bundle.RKE2:
		return newRancher(ctx, i)
	default:
		return nil, refuse("the bundle is for %s, which install does not support; follow that platform's guide in docs/install", i.spec.Platform)
	}
}

// apiServer describes how this node's API server is configured to start.
type apiServer struct {
	// configPath is the path on the node of the EncryptionConfiguration, or empty if there is none.
	configPath string
	// hasSettings is true if the API server reloads the installer's file and can reach the socket.
	hasSettings bool
	// markerPath is the file of markerVolume, or empty if the API server has no such volume.
	markerPath string
	// localAddress is a host:port that cannot lead to another node, as advertiseAddress can.
	localAddress, advertiseAddress string
	// etcdOverrides is the value of --etcd-servers-overrides.
	etcdOverrides string
	// groups lists the group IDs of an API server that does not run as root, and is otherwise nil.
	groups []int64
}

// datastore is the etcd cluster or kine database of this node's API server. Only an *etcdClient has a
// quota and can be cleaned.
type datastore interface {
	// listMembers returns the names of the copies that this API server uses. There is at least one, and
	// no name contains a password.
	listMembers() []string
	// scanMember reads one copy. It sets options.Prefix.
	scanMember(ctx context.Context, member string, options evidence.Options) (evidence.Evidence, error)
	Close() error
}
