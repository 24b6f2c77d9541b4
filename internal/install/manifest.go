package install

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/yaml"
)

const (
	apiServerName = "kube-apiserver"
	manifestPath  = "/etc/kubernetes/manifests/kube-apiserver.yaml"
	configFlag    = "encryption-provider-config"
)

var errNoContainer = errors.New("the pod has no kube-apiserver container")

// manifest is the static pod manifest of kube-apiserver or etcd.
type manifest struct {
	content   []byte
	container corev1.Container
	pod       corev1.PodSpec
}

func readManifest(path string) (*manifest, error) { return readComponent(path, apiServerName) }

func parseManifest(content []byte) (*manifest, error) { return parseComponent(content, apiServerName) }

// readComponent reads the manifest of the control-plane component whose container has the given name.
func readComponent(path, name string) (*manifest, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	m, err := parseComponent(content, name)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return m, nil
}

func parseComponent(content []byte, name string) (*manifest, error) {
	var pod corev1.Pod
	if err := yaml.Unmarshal(content, &pod); err != nil {
		return nil, err
	}
	for _, container := range pod.Spec.Containers {
		if container.Name != name {
			continue
		}
		// A flag's value in a separate argument would be overlooked.
		for index, arg := range slices.Concat(container.Command, container.Args) {
			if index > 0 && !strings.HasPrefix(arg, "-") {
				return nil, refuse("the argument %q is not a flag; write each flag as --name=value", arg)
			}
		}
		return &manifest{content: content, container: container, pod: pod.Spec}, nil
	}
	return nil, errNoContainer
}

// checkManifestCopies rejects other definitions of the API server's pod next to path. The kubelet
// loads every file that is not hidden, and can switch to a copy without the encryption flags.
func checkManifestCopies(path string) error {
	files, err := filepath.Glob(filepath.Join(filepath.Dir(path), "[^.]*"))
	if err != nil {
		return err
	}
	for _, file := range files {
		var pod corev1.Pod
		content, err := os.ReadFile(file)
		if err == nil && file != path && yaml.Unmarshal(content, &pod) == nil && pod.Name == apiServerName {
			return refuse("%s also defines the API server, and the kubelet can start it instead of %s; move it to another directory",
				file, filepath.Base(path))
		}
	}
	return nil
}

// flagValues returns the value of each occurrence of a flag.
func (m *manifest) flagValues(name string) (values []string) {
	for _, arg := range slices.Concat(m.container.Command, m.container.Args) {
		if value, ok := strings.CutPrefix(arg, "--"+name+"="); ok {
			values = append(values, value)
		} else if arg == "--"+name {
			values = append(values, "true")
		}
	}
	return values
}

// flag returns the last value of a flag, or "" if it is not set.
func (m *manifest) flag(name string) string {
	if values := m.flagValues(name); len(values) > 0 {
		return values[len(values)-1]
	}
	return ""
}

// hostPath returns the location on the node of the file that a flag refers to, or "" if the flag is
// not set.
func (m *manifest) hostPath(flag string) string {
	path := m.flag(flag)
	resolved, longest := path, 0
	for _, mount := range m.container.VolumeMounts {
		relative, err := filepath.Rel(mount.MountPath, path)
		if err != nil || !filepath.IsLocal(relative) || len(mount.MountPath) < longest {
			continue
		}
		if source := m.volumePath(mount.Name); source != "" {
			resolved, longest = filepath.Join(source, mount.SubPath, relative), len(mount.MountPath)
		}
	}
	return resolved
}

// volumePath returns the host path of a volume, or "" if there is none.
func (m *manifest) volumePath(name string) string {
	for _, v := range m.pod.Volumes {
		if v.Name == name && v.HostPath != nil {
			return v.HostPath.Path
		}
	}
	return ""
}

func (m *manifest) port() string { return cmp.Or(m.flag("secure-port"), "6443") }

func (m *manifest) advertiseAddress() string {
	return net.JoinHostPort(m.flag("advertise-address"), m.port())
}

// localAddress returns a host:port that cannot lead to another node, as an advertised virtual IP can.
func (m *manifest) localAddress() string {
	host := "127.0.0.1"
	if ip := net.ParseIP(m.flag("bind-address")); ip != nil && !ip.IsUnspecified() {
		host = ip.String()
	}
	return net.JoinHostPort(host, m.port())
}

// listGroups returns the group IDs of a container that does not run as root, or nil.
func (m *manifest) listGroups() []int64 {
	pod := ptr.Deref(m.pod.SecurityContext, corev1.PodSecurityContext{})
	container := ptr.Deref(m.container.SecurityContext, corev1.SecurityContext{})
	if ptr.Deref(cmp.Or(container.RunAsUser, pod.RunAsUser), 0) == 0 {
		return nil
	}
	groups := append([]int64{ptr.Deref(cmp.Or(container.RunAsGroup, pod.RunAsGroup), 0)}, pod.SupplementalGroups...)
	if pod.FSGroup != nil {
		groups = append(groups, *pod.FSGroup)
	}
	return groups
}

// hasOtherImage reports whether both files are manifests of the API server, with different images.
func hasOtherImage(path, otherPath string) bool {
	m, err := readManifest(path)
	other, otherErr := readManifest(otherPath)
	return err == nil && otherErr == nil && m.container.Image != other.container.Image
}
