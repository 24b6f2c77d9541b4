package install

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/internal/apiserver/metrics"
)

const (
	requestTimeout = 30 * time.Second
	leaseName      = "baokms-install"
	// endpointAnnotation holds the host:port of a kube-apiserver pod that kubeadm generated.
	endpointAnnotation = "kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint"
)

// minVersion is the first Kubernetes version that reports its loaded EncryptionConfiguration.
var minVersion = version.MajorMinor(1, 34)

// server is a direct connection to one API server, which bypasses load balancers and proxies.
type server struct {
	*kubernetes.Clientset
	name   string
	config *rest.Config
}

// serverState is the encryption state that an API server reports.
type serverState struct {
	name string
	// checksum is that of the loaded EncryptionConfiguration, or empty if there is none.
	checksum    string
	keyIDHashes []string
}

func newServer(base *rest.Config, name, address string) (*server, error) {
	config := rest.CopyConfig(base)
	config.Host, config.ServerName = "https://"+address, "kubernetes"
	config.Proxy = func(*http.Request) (*url.URL, error) { return nil, nil }
	config.Timeout, config.QPS = requestTimeout, -1
	client, err := kubernetes.NewForConfig(config)
	return &server{Clientset: client, name: name, config: config}, err
}

func (s *server) readState(ctx context.Context) (serverState, error) {
	info, err := s.ServerVersionWithContext(ctx)
	if err != nil {
		return serverState{}, err
	}
	if v, err := version.ParseGeneric(info.GitVersion); err != nil || v.LessThan(minVersion) {
		return serverState{}, refuse("%s runs Kubernetes %s, but install requires %s or later; follow %s",
			s.name, info.GitVersion, minVersion, manualGuide)
	}
	request := s.RESTClient().Get().AbsPath("/metrics").SetHeader("Accept", "text/plain")
	for _, family := range metrics.Families {
		request = request.Param("name[]", family)
	}
	response := request.Do(ctx)
	body, err := response.Raw()
	if err != nil { // only Error decodes the server's message
		return serverState{}, fmt.Errorf("reading /metrics: %w", response.Error())
	}
	snapshot, err := metrics.Parse(bytes.NewReader(body))
	if err != nil {
		return serverState{}, err
	}
	return serverState{name: s.name, checksum: strings.TrimPrefix(snapshot.ConfigurationHash, "sha256:"), keyIDHashes: snapshot.KeyIDHashes}, nil
}

func (s *server) checkReady(ctx context.Context) error {
	body, err := s.RESTClient().Get().AbsPath("/readyz").DoRaw(ctx)
	for line := range strings.Lines(string(body)) {
		if check, failed := strings.CutPrefix(line, "[-]"); failed {
			return fmt.Errorf("/readyz reports: %s", strings.TrimSpace(check))
		}
	}
	return err
}

// controlPlane holds the objects that reveal API servers. Nodes include stopped API servers, and
// endpoints include those without a Node.
type controlPlane struct {
	nodes     []corev1.Node
	pods      []corev1.Pod
	endpoints []discoveryv1.EndpointSlice
}

func (s *server) listControlPlane(ctx context.Context) (controlPlane, error) {
	nodes, err := s.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: "node-role.kubernetes.io/control-plane"})
	if err != nil {
		return controlPlane{}, fmt.Errorf("listing the control-plane nodes: %w", err)
	}
	pods, err := s.CoreV1().Pods(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{LabelSelector: "component=" + apiServerName})
	if err != nil {
		return controlPlane{}, fmt.Errorf("listing the API server pods: %w", err)
	}
	endpoints, err := s.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).
		List(ctx, metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=kubernetes"})
	if err != nil {
		return controlPlane{}, fmt.Errorf("listing the API server endpoints: %w", err)
	}
	return controlPlane{nodes.Items, pods.Items, endpoints.Items}, nil
}

// findPeers returns the host:port of every other API server, by name.
func (c controlPlane) findPeers(localName, localAddress string) (map[string]string, error) {
	_, port, _ := net.SplitHostPort(localAddress)
	addresses := map[string]string{}
	for _, node := range c.nodes {
		addresses[node.Name] = net.JoinHostPort(findInternalIP(node), port)
	}
	for _, pod := range c.pods {
		if address := pod.Annotations[endpointAnnotation]; address != "" {
			addresses[pod.Spec.NodeName] = address
		}
	}
	addresses[localName] = localAddress
	names := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(addresses)) {
		address := addresses[name]
		if other, isShared := names[address]; isShared {
			return nil, refuse("%s and %s both advertise %s, so their API servers cannot be checked separately; follow %s",
				other, name, address, manualGuide)
		}
		names[address] = name
	}
	for _, address := range c.listEndpointAddresses() {
		if _, isKnown := names[address]; !isKnown {
			addresses[address] = address
		}
	}
	delete(addresses, localName)
	return addresses, nil
}

// findInternalIP falls back to the node's name.
func findInternalIP(node corev1.Node) string {
	for _, address := range node.Status.Addresses {
		if address.Type == corev1.NodeInternalIP {
			return address.Address
		}
	}
	return node.Name
}

func (c controlPlane) listEndpointAddresses() (addresses []string) {
	for _, slice := range c.endpoints {
		if len(slice.Ports) == 0 || slice.Ports[0].Port == nil {
			continue
		}
		for _, endpoint := range slice.Endpoints {
			for _, ip := range endpoint.Addresses {
				addresses = append(addresses, net.JoinHostPort(ip, strconv.Itoa(int(*slice.Ports[0].Port))))
			}
		}
	}
	return addresses
}

// unreachablePeerError identifies an API server whose state could not be read.
type unreachablePeerError struct {
	error
	name string
}

func (e unreachablePeerError) Unwrap() error { return e.error }

// readPeers returns the state of every other API server, sorted by name.
func (i *installer) readPeers(ctx context.Context) (peers []serverState, err error) {
	objects, err := i.local.listControlPlane(ctx)
	if err != nil {
		return nil, err
	}
	addresses, err := objects.findPeers(i.local.name, i.manifest.advertiseAddress())
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(addresses)) {
		peer, err := newServer(i.local.config, name, addresses[name])
		if err != nil {
			return nil, err
		}
		state, err := peer.readState(ctx)
		if IsRefusal(err) {
			return nil, err
		}
		if err != nil {
			err = refuse("cannot reach the API server on %s: %w; repair it, or delete its Node if it was permanently removed", name, err)
			return nil, unreachablePeerError{err, name}
		}
		peers = append(peers, state)
	}
	return peers, nil
}

// acquireLease excludes other nodes. The Lease does not expire, because an interrupted run can leave
// a file that its API server loads at any later time. If another node holds the Lease, acquireLease
// returns that node's name.
func (s *server) acquireLease(ctx context.Context) (otherHolder string, err error) {
	leases := s.CoordinationV1().Leases(metav1.NamespaceSystem)
	lease, err := leases.Create(ctx, &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{Name: leaseName},
		Spec:       coordinationv1.LeaseSpec{HolderIdentity: &s.name, AcquireTime: new(metav1.NowMicro())},
	}, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		lease, err = leases.Get(ctx, leaseName, metav1.GetOptions{})
	}
	if err != nil {
		return "", fmt.Errorf("acquiring the Lease %s: %w", leaseName, err)
	}
	if holder := lease.Spec.HolderIdentity; holder != nil && *holder != s.name {
		return *holder, nil
	}
	return "", nil
}

// releaseLease also works after ctx is canceled.
func (s *server) releaseLease(ctx context.Context) error {
	err := s.CoordinationV1().Leases(metav1.NamespaceSystem).Delete(context.WithoutCancel(ctx), leaseName, metav1.DeleteOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("releasing the Lease %s: %w; run the command again on this node", leaseName, err)
	}
	return nil
}
