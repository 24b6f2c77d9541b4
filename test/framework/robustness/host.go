package robustness

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/internal/testutil/must"
)

const (
	manifestPath         = "/etc/kubernetes/manifests/kube-apiserver.yaml"
	encryptionConfigPath = "/etc/kubernetes/openbao-kms/encryption-config.yaml"
	managerNamespace     = "baokms-system"
	kubeletInterval      = time.Second
)

// host is a control-plane node, or a machine that is going to be one.
type host struct {
	*machine
	// client connects to the host's own API server.
	client kubernetes.Interface
	// stopKubelet is nil until the host has joined the cluster.
	stopKubelet func()
	// bundles lists what init has written for the host, oldest first.
	bundles [][]byte
	// oldDisk is an archive of diskFiles from before the latest key migration, or nil.
	oldDisk []byte
}

func (h *host) hasJoined() bool { return h.stopKubelet != nil }

// bootHost adds a machine whose /etc and /var/lib are on a disk that a fault can fill.
func (c *cluster) bootHost(number int) *host {
	c.t.Helper()
	m := c.bootOnNetwork(fmt.Sprintf("cp-%d", number), fmt.Sprintf("10.88.1.%d", number))
	m.mustRun(`mount --mkdir -t tmpfs -o size=` + diskSize + ` tmpfs /disk
		cp -a /etc /var/lib /disk
		mount --bind /disk/etc /etc
		mount --bind /disk/lib /var/lib`)
	h := &host{machine: m, client: c.newClient(m.address)}
	c.hosts = append(c.hosts, h)
	c.writeHostsFiles()
	return h
}

// join does what `kubeadm join` does for the API server, given kubeadm's ClusterConfiguration.
func (c *cluster) join(h *host, configuration string) {
	c.t.Helper()
	h.writeFile("/run/pki.tar", []byte(c.workstation.mustRun("tar -c -C /etc/kubernetes pki")))
	h.writeFile("/run/kubeadm.yaml", []byte(configuration))
	h.mustRun(`mkdir -p /etc/kubernetes
		tar -xf /run/pki.tar -C /etc/kubernetes
		for phase in 'certs all' 'kubeconfig all' 'control-plane apiserver'; do kubeadm init phase $phase --config /run/kubeadm.yaml; done`)
	ctx, cancel := context.WithCancel(c.t.Context())
	var group wait.Group
	k := &kubelet{host: h, cluster: c}
	group.Start(func() { wait.UntilWithContext(ctx, k.syncAPIServer, kubeletInterval) })
	group.Start(func() { wait.UntilWithContext(ctx, k.register, 2*kubeletInterval) })
	h.stopKubelet = func() { cancel(); group.Wait() }
	c.t.Cleanup(h.stopKubelet)
	c.updateMembers()
}

// kubelet stands in for the real one, which would need a container runtime and images on each host. It
// runs the API server's static pod and the node reporter as services.
type kubelet struct {
	*host
	cluster *cluster
	// manifest is that of the running API server.
	manifest []byte
	// reporter identifies the Node and the socket of the running node reporter.
	reporter string
}

func (k *kubelet) syncAPIServer(ctx context.Context) {
	if manifest := k.readFile(manifestPath); !bytes.Equal(manifest, k.manifest) {
		k.manifest = manifest
		if err := k.startPod(ctx, manifest); err != nil { // systemd keeps trying.
			k.transcript.Print(err)
		}
	}
	// The readiness probe also makes the API server ask its providers for their status.
	ctx, cancel := context.WithTimeout(ctx, kubeletInterval)
	defer cancel()
	k.client.Discovery().RESTClient().Get().AbsPath("/readyz").Do(ctx)
}

// startPod runs the container of a static pod with flags that replace its own. It sees the providers' and
// kubeadm's files only through its volumes, and does not start while a required one is missing.
func (m *machine) startPod(ctx context.Context, manifest []byte, flags ...string) error {
	var pod corev1.Pod
	if err := yaml.Unmarshal(manifest, &pod); err != nil || len(pod.Spec.Containers) == 0 {
		m.execute(ctx, nil, "systemctl stop kube-apiserver")
		return fmt.Errorf("the manifest on %s is invalid", m.name)
	}
	container := pod.Spec.Containers[0]
	settings := []string{serverEnvironment, "Environment=BAOKMS_TEST_RELOAD_INTERVAL=2s", "TemporaryFileSystem=/etc/kubernetes /run"}
	for _, volume := range pod.Spec.Volumes {
		source := volume.HostPath
		if source.Type != nil && *source.Type == corev1.HostPathDirectoryOrCreate {
			settings = append(settings, "ExecStartPre=+mkdir -p "+source.Path)
		}
		for _, mount := range container.VolumeMounts {
			if mount.Name == volume.Name {
				settings = append(settings, "BindPaths="+source.Path+":"+mount.MountPath)
			}
		}
	}
	command := append([]string{"/opt/servers/" + container.Command[0]}, container.Command[1:]...)
	for _, flag := range flags {
		name, _, _ := strings.Cut(flag, "=")
		command = slices.DeleteFunc(command, func(arg string) bool { return strings.HasPrefix(arg, name+"=") })
	}
	return m.startService(ctx, "kube-apiserver", append(command, flags...), settings...)
}

// register creates the objects that a restore of etcd can remove. It tries again later after any error.
func (k *kubelet) register(ctx context.Context) {
	_ = k.cluster.tryAPIServers(ctx, func(ctx context.Context, client kubernetes.Interface) error {
		node, err := client.CoreV1().Nodes().Get(ctx, k.name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			node, err = client.CoreV1().Nodes().Create(ctx, &corev1.Node{
				ObjectMeta: metav1.ObjectMeta{Name: k.name, Labels: map[string]string{"node-role.kubernetes.io/control-plane": ""}},
			}, metav1.CreateOptions{})
		}
		if err != nil {
			return err
		}
		if err := k.syncMirrorPod(ctx, client); err != nil {
			return err
		}
		return k.syncReporter(ctx, client, node.UID)
	})
}

func (k *kubelet) syncMirrorPod(ctx context.Context, client kubernetes.Interface) error {
	var pod corev1.Pod
	manifest := k.readFile(manifestPath)
	if err := yaml.Unmarshal(manifest, &pod); err != nil {
		return err
	}
	pod.Name, pod.Spec.NodeName = pod.Name+"-"+k.name, k.name
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, corev1.MirrorPodAnnotationKey, digest(manifest))
	pods := client.CoreV1().Pods(metav1.NamespaceSystem)
	existing, err := pods.Get(ctx, pod.Name, metav1.GetOptions{})
	if err == nil && existing.Annotations[corev1.MirrorPodAnnotationKey] == digest(manifest) {
		return nil
	}
	if err == nil {
		err = pods.Delete(ctx, pod.Name, *metav1.NewDeleteOptions(0))
	}
	if err == nil || apierrors.IsNotFound(err) {
		_, err = pods.Create(ctx, &pod, metav1.CreateOptions{})
	}
	return err
}

// syncReporter runs the node reporter with a token that, like a pod's, names the node.
func (k *kubelet) syncReporter(ctx context.Context, client kubernetes.Interface, nodeUID types.UID) error {
	socket := "/run/openbao-kms-report/report" + k.cluster.monitored.Load().suffix() + ".sock"
	if k.reporter == string(nodeUID)+socket {
		return nil
	}
	kubeconfig, err := k.cluster.newKubeconfig(ctx, client, "bao-kms-node-reporter",
		&authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Node", Name: k.name, UID: nodeUID})
	if err != nil {
		return err
	}
	k.execute(ctx, kubeconfig, "cat > /run/reporter.conf")
	err = k.startService(ctx, "reporter", strings.Fields("bao-kms-manager node-reporter --kubeconfig=/run/reporter.conf --interval=2s "+
		"--heartbeat=10s --node-name="+k.name+" --report-socket="+socket+" --api-server-metrics="+k.address+":6443"))
	if err == nil {
		k.reporter = string(nodeUID) + socket
	}
	return err
}

// editManifest changes the API server's static pod.
func (h *host) editManifest(edit func(*corev1.Pod)) {
	h.t.Helper()
	var pod corev1.Pod
	must.Succeed(h.t, yaml.Unmarshal(h.readFile(manifestPath), &pod))
	edit(&pod)
	manifest, err := yaml.Marshal(pod)
	must.Succeed(h.t, err)
	h.writeFile("/etc/kubernetes/edited.yaml", manifest)
	h.mustRun("mv /etc/kubernetes/edited.yaml " + manifestPath)
}
