package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/evidence"
)

const (
	kubeadmConfigMap = "kubeadm-config"
	kubeadmConfigKey = "ClusterConfiguration"
	etcdManifestPath = "/etc/kubernetes/manifests/etcd.yaml"
)

// kubeadm is the platform whose API server is a static pod. The installer edits the manifest instead of
// regenerating it, which would discard patches and manual edits.
type kubeadm struct {
	*installer
	settings settings
}

func newKubeadm(i *installer) (*kubeadm, error) {
	file := i.spec.File(bundle.KubeadmFile)
	if file == nil {
		return nil, fmt.Errorf("%w: %s is missing", bundle.ErrInvalid, bundle.KubeadmFile)
	}
	s, err := parseSettings(file.Content)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", bundle.ErrInvalid, err)
	}
	return &kubeadm{i, s}, nil
}

func (*kubeadm) defaultKubeconfig() string { return "/etc/kubernetes/admin.conf" }

func (*kubeadm) kubeletKubeconfig() string { return "/etc/kubernetes/kubelet.conf" }

func (*kubeadm) settingsPath() string { return manifestPath }

// restart does nothing, because the kubelet watches the manifest.
func (*kubeadm) restart(context.Context) error { return nil }

func (*kubeadm) checkNode() error { return checkManifestCopies(manifestPath) }

func (k *kubeadm) readAPIServer() (*apiServer, error) {
	m, err := readManifest(manifestPath)
	switch {
	case err == nil:
		return &apiServer{
			configPath: m.hostPath(configFlag), hasSettings: k.settings.isAppliedTo(m), markerPath: m.volumePath(markerVolume),
			localAddress: m.localAddress(), advertiseAddress: m.advertiseAddress(),
			etcdOverrides: strings.Join(m.flagValues("etcd-servers-overrides"), ","), groups: m.listGroups(),
		}, nil
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case exists("/var/lib/rancher/k3s/server") || exists("/var/lib/rancher/rke2/server"):
		return nil, refuse("k3s or RKE2 manages this node's API server, but the bundle is for kubeadm; follow " + rancherGuide)
	case exists(k.kubeletKubeconfig()):
		return nil, refuse("this node belongs to a cluster, but %s is missing; use a control-plane node, or restore the manifest", manifestPath)
	}
	return nil, nil //nolint:nilnil // The node has no API server yet.
}

func (*kubeadm) openDatastore() (datastore, error) {
	m, err := readManifest(manifestPath)
	if err != nil {
		return nil, err
	}
	return newEtcdClient(etcdSettings{
		endpoints: strings.Split(strings.Join(m.flagValues("etcd-servers"), ","), ","),
		credentials: evidence.Credentials{
			CAFile: m.hostPath("etcd-cafile"), CertFile: m.hostPath("etcd-certfile"), KeyFile: m.hostPath("etcd-keyfile"),
		},
		prefix: m.flag("etcd-prefix"), dataDir: findEtcdDataDir(etcdManifestPath),
	})
}

// findEtcdDataDir falls back to the usual directory, for an etcd that does not run as a static pod.
func findEtcdDataDir(manifestPath string) string {
	if m, err := readComponent(manifestPath, "etcd"); err == nil && m.flag("data-dir") != "" {
		return m.hostPath("data-dir")
	}
	return "/var/lib/etcd"
}

func (*kubeadm) prepareFirstBoot() (string, error) {
	return "Run 'kubeadm join --control-plane' to add the node to an encrypted cluster. " +
		"For a new cluster, add " + bundle.KubeadmFile + " from the bundle to the ClusterConfiguration, then run 'kubeadm init'.", nil
}

// cancelFirstBoot does nothing, because kubeadm takes the settings from the operator or the cluster.
func (*kubeadm) cancelFirstBoot() error { return nil }

// addSettings also saves the flags that the settings replace.
func (k *kubeadm) addSettings() ([]byte, error) {
	m, err := readManifest(manifestPath)
	if err != nil {
		return nil, err
	}
	if path := m.hostPath(configFlag); path != "" && path != k.spec.configPath {
		flags, err := json.Marshal(k.readFlags(m))
		if err != nil {
			return nil, err
		}
		if err := k.installFile(bundle.File{Target: originalFlagsPath, Mode: 0o600, Content: flags}, writeFile); err != nil {
			return nil, err
		}
	}
	return k.settings.applyToManifest(m.content)
}

// readFlags returns a manifest's values for the flags in the settings.
func (k *kubeadm) readFlags(m *manifest) (flags []argument) {
	for _, arg := range k.settings.Args {
		flags = append(flags, argument{Name: arg.Name, Value: m.flag(arg.Name)})
	}
	return flags
}

// findOriginalSettings returns the change that undoes the settings in a manifest.
func (k *kubeadm) findOriginalSettings(m *manifest) (original settings, err error) {
	for _, v := range k.settings.Volumes {
		original.removedVolumes = append(original.removedVolumes, v.Name)
	}
	saved, err := os.ReadFile(originalFlagsPath)
	switch {
	case err == nil:
		err = json.Unmarshal(saved, &original.Args)
	case !errors.Is(err, fs.ErrNotExist):
	case m.hostPath(configFlag) != k.spec.configPath:
		original.Args, err = k.readFlags(m), nil
	case k.spec.replaced.config != nil:
		err = refuse("the API server's flags from before the migration are unknown; copy %s, and the file that it names, "+
			"from a node that took part in the migration", originalFlagsPath)
	default:
		original.Args, err = k.readFlags(&manifest{}), nil
	}
	return original, err
}

func (k *kubeadm) removeSettings() (content []byte, configPath string, err error) {
	m, err := readManifest(manifestPath)
	if err != nil {
		return nil, "", err
	}
	original, err := k.findOriginalSettings(m)
	if err != nil {
		return nil, "", err
	}
	if content, err = original.applyToManifest(m.content); err != nil {
		return nil, "", err
	}
	if m, err = parseManifest(content); err != nil {
		return nil, "", err
	}
	return content, m.hostPath(configFlag), nil
}

func (k *kubeadm) readKubeadmConfig(ctx context.Context) (*corev1.ConfigMap, error) {
	config, err := k.local.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, kubeadmConfigMap, metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("reading kubeadm's configuration: %w; if kubeadm did not create this cluster, follow %s", err, manualGuide)
	}
	return config, nil
}

// mergeKubeadmConfig applies the settings to kubeadm's ConfigMap, without storing it.
func mergeKubeadmConfig(config *corev1.ConfigMap, s settings) (changed bool, err error) {
	before := config.Data[kubeadmConfigKey]
	after, err := s.applyToKubeadmConfig([]byte(before))
	if err != nil {
		return false, refuse("cannot update the ConfigMap %s: %w", kubeadmConfigMap, err)
	}
	config.Data[kubeadmConfigKey] = string(after)
	return before != string(after), nil
}

// shareSettings stores the settings for kubeadm upgrade and kubeadm join.
func (k *kubeadm) shareSettings(ctx context.Context, isEnabled bool) error {
	s := k.settings
	if !isEnabled {
		m, err := readManifest(manifestPath)
		if err != nil {
			return err
		}
		if s, err = k.findOriginalSettings(m); err != nil {
			return err
		}
	}
	config, err := k.readKubeadmConfig(ctx)
	if err != nil {
		return err
	}
	if changed, err := mergeKubeadmConfig(config, s); err != nil || !changed {
		return err
	}
	return k.applyChange("Update the API server settings in the ConfigMap "+kubeadmConfigMap, func() error {
		_, err := k.local.CoreV1().ConfigMaps(metav1.NamespaceSystem).Update(ctx, config, metav1.UpdateOptions{})
		if apierrors.IsConflict(err) { // another node has probably made the same change
			return k.shareSettings(ctx, isEnabled)
		}
		return err
	})
}

func (k *kubeadm) checkCluster(ctx context.Context) error {
	config, err := k.readKubeadmConfig(ctx)
	if err != nil {
		return err
	}
	if path := k.apiServer.configPath; path != "" && path != k.spec.configPath && !k.Rollback &&
		!strings.Contains(config.Data[kubeadmConfigKey], configFlag) {
		k.logOnce("Warning: the API server has --" + configFlag + ", but the ConfigMap " + kubeadmConfigMap + " does not. If a kubeadm " +
			"patch adds the flag, remove it from that patch, or the next upgrade will make the encrypted data unreadable")
	}
	k.warnAboutUnfinishedJoin(ctx)
	lacksSettings, err := mergeKubeadmConfig(config, k.settings)
	if needsChange := lacksSettings != k.Rollback; err != nil || !needsChange || k.IgnoreOwner {
		return err
	}
	return k.checkOwner(ctx)
}

// warnAboutUnfinishedJoin covers a node that joined before it had a bundle. kubeadm then gives up before
// it labels and taints the Node.
func (k *kubeadm) warnAboutUnfinishedJoin(ctx context.Context) {
	objects, err := k.local.ListControlPlane(ctx)
	if err == nil && !slices.ContainsFunc(objects.Nodes, func(n corev1.Node) bool { return n.Name == k.result.Node }) {
		k.logOnce("Warning: " + k.result.Node + " is not marked as a control-plane node, so any pod can run next to the provider's credential. " +
			"If 'kubeadm join' has failed, finish it with 'kubeadm join phase control-plane-join mark-control-plane --control-plane'")
	}
}

// checkOwner refuses to change a kubeadm configuration that another tool would overwrite.
func (k *kubeadm) checkOwner(ctx context.Context) error {
	const message = "%s manages this cluster's kubeadm configuration and would undo this change at the next upgrade; " +
		"follow %s, or make the same change there and pass --ignore-owner"
	if exists("/etc/kubernetes/kubelet.env") && exists("/etc/kubernetes/kubeadm-config.yaml") {
		return refuse(message, "Kubespray", "docs/install/ansible.md")
	}
	objects, err := k.local.ListControlPlane(ctx)
	if slices.ContainsFunc(objects.Nodes, func(n corev1.Node) bool { return metav1.HasAnnotation(n.ObjectMeta, "cluster.x-k8s.io/machine") }) {
		return refuse(message, "Cluster API", "docs/install/cluster-api.md")
	}
	return err
}
