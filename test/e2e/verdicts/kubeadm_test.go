package verdicts

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// runInit returns the bundle for the identity of the test's providers. Its EncryptionConfigurations are
// replaced with the test's, whose timeout suits a busy machine.
func (c *cluster) runInit() *bundle.Bundle {
	c.t.Helper()
	provider, err := config.Parse([]byte(kmstest.ReadFile(c.t, testenv.ProviderFiles(c.t, c.OpenBao, framework.ProviderConfig{}).Config)))
	must.Succeed(c.t, err)
	scope := provider.Transit.KeyIDScope
	settings, err := yaml.Marshal(map[string]string{
		"transit-mount": c.OpenBao.Mount(), "transit-key": c.OpenBao.Key(), "instance-id": provider.OpenBao.InstanceID,
		"provider-name": scope.ProviderName, "cluster-id": scope.ClusterID, "transit-mount-id": scope.TransitMountID,
		"key-lineage-id": scope.KeyLineageID,
	})
	must.Succeed(c.t, err)
	dir := filepath.Join(c.home, scope.ClusterID)
	must.Succeed(c.t, os.Mkdir(dir, 0o700))
	must.Succeed(c.t, os.WriteFile(filepath.Join(dir, "init.yaml"), settings, 0o600))
	if r := c.runClient("init", scope.ClusterID, "--use-existing-key"); r.exitCode != 0 {
		c.t.Fatalf("init exited with code %d:\n%s", r.exitCode, r.output)
	}
	b, err := bundle.ReadFile(filepath.Join(dir, "control-plane.tar"))
	must.Succeed(c.t, err)
	for name, order := range map[string]providerOrder{bundle.PrepareFile: identityFirst, bundle.EncryptFile: kmsFirst, bundle.FinalFile: kmsOnly} {
		b.File(name).Content = order.marshal(c.t)
	}
	return b
}

// installBundle writes the files that install leaves on a node, with the given provider configuration.
// The provider's user is another name for root, which owns the test's files.
func (m *machine) installBundle(providerConfig []byte) {
	t := m.cluster.t
	t.Helper()
	b := *m.cluster.bundle
	b.Files = slices.Clone(b.Files)
	b.File(bundle.ConfigFile).Content = providerConfig
	for _, f := range b.Files {
		if f.Target != "" && (f.Role != bundle.RoleEncryption || f.Name == bundle.FinalFile) {
			m.writeFile(f.Target, f.Mode, f.Content)
		}
	}
	unit := b.FilesWithRole(bundle.RoleService)[0].Target
	enabled := m.hostPath(filepath.Join(filepath.Dir(unit), "multi-user.target.wants"))
	must.Succeed(t, os.MkdirAll(enabled, 0o750))
	must.Succeed(t, os.Symlink(unit, filepath.Join(enabled, filepath.Base(unit))))
	archive, err := b.Marshal()
	must.Succeed(t, err)
	m.writeFile(bundle.SavedPath, 0o600, archive)
	for _, path := range []string{socketPath, providerPath} {
		must.Succeed(t, os.MkdirAll(m.hostPath(filepath.Dir(path)), 0o750))
	}
	must.Succeed(t, os.Symlink(testenv.Binaries(t).Provider, m.hostPath(providerPath)))
	for path, entry := range map[string]string{"/etc/passwd": "openbao-kms:x:0:0::/:/usr/sbin/nologin", "/etc/group": "openbao-kms:x:0:"} {
		lines := slices.DeleteFunc(slices.Collect(strings.Lines(kmstest.ReadFile(t, path))), func(line string) bool {
			return strings.HasPrefix(line, "openbao-kms:")
		})
		m.writeFile(path, 0o644, []byte(strings.Join(lines, "")+entry+"\n"))
	}
}

// describePod returns the static pod of the running API server.
func (m *machine) describePod() *corev1.Pod {
	t := m.cluster.t
	t.Helper()
	container := corev1.Container{Name: "kube-apiserver", Image: "kube-apiserver", Command: append([]string{"kube-apiserver"}, m.readFlags()...)}
	var settings struct {
		APIServer struct {
			ExtraVolumes []struct {
				Name, HostPath, MountPath string
				ReadOnly                  bool
				PathType                  corev1.HostPathType
			}
		}
	}
	if len(m.order) > 0 {
		must.Succeed(t, yaml.Unmarshal(m.cluster.bundle.File(bundle.KubeadmFile).Content, &settings))
	}
	var volumes []corev1.Volume
	for _, v := range settings.APIServer.ExtraVolumes {
		container.VolumeMounts = append(container.VolumeMounts, corev1.VolumeMount{Name: v.Name, MountPath: v.MountPath, ReadOnly: v.ReadOnly})
		volumes = append(volumes, corev1.Volume{
			Name: v.Name, VolumeSource: corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: v.HostPath, Type: &v.PathType}},
		})
	}
	return &corev1.Pod{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"},
		ObjectMeta: metav1.ObjectMeta{
			Name: "kube-apiserver", Namespace: metav1.NamespaceSystem, Labels: map[string]string{"component": "kube-apiserver"},
			Annotations: map[string]string{"kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint": m.apiServerAddress()},
		},
		Spec: corev1.PodSpec{Containers: []corev1.Container{container}, Volumes: volumes},
	}
}

// readFlags returns the flags that are in effect in the API server's process.
func (m *machine) readFlags() (flags []string) {
	t := m.cluster.t
	t.Helper()
	commandLine := kmstest.ReadFile(t, fmt.Sprintf("/proc/%d/cmdline", m.node.APIServer.Pid()))
	values := map[string]string{}
	for _, arg := range strings.Split(commandLine, "\x00")[1:] {
		name, value, _ := strings.Cut(arg, "=")
		values[name] = value
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if values[name] != "" {
			flags = append(flags, name+"="+values[name])
		}
	}
	return flags
}

func (m *machine) writePod(path string, pod *corev1.Pod) {
	t := m.cluster.t
	t.Helper()
	manifest, err := yaml.Marshal(pod)
	must.Succeed(t, err)
	m.writeFile(path, 0o600, manifest)
}

// registerMembers creates the missing objects that kubeadm and the kubelets maintain: kubeadm's
// configuration, and a Node and a mirror pod for each API server.
func (c *cluster) registerMembers() {
	c.t.Helper()
	ctx, core := c.t.Context(), c.node.Client().CoreV1()
	mustExist := func(_ any, err error) {
		c.t.Helper()
		if !apierrors.IsAlreadyExists(err) {
			must.Succeed(c.t, err)
		}
	}
	configuration := "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\n" + string(c.bundle.File(bundle.KubeadmFile).Content)
	mustExist(core.ConfigMaps(metav1.NamespaceSystem).Create(ctx, &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "kubeadm-config"}, Data: map[string]string{"ClusterConfiguration": configuration},
	}, metav1.CreateOptions{}))
	for _, m := range c.listMembers() {
		mustExist(core.Nodes().Create(ctx, &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: m.name, Labels: map[string]string{"node-role.kubernetes.io/control-plane": ""}},
		}, metav1.CreateOptions{}))
		pod := m.describePod()
		pod.Name, pod.Spec.NodeName = pod.Name+"-"+m.name, m.name
		mustExist(core.Pods(metav1.NamespaceSystem).Create(ctx, pod, metav1.CreateOptions{}))
	}
}
