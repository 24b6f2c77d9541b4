package install

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/internal/apiserver/probe"
	"github.com/baokms/baokms/internal/install/transition"
)

const requestTimeout = 30 * time.Second

// minVersion is the first Kubernetes version that reports its loaded EncryptionConfiguration.
var minVersion = version.MajorMinor(1, 34)

// server is a direct connection to one API server, which bypasses load balancers and proxies.
type server struct{ *probe.Server }

// serverState is the encryption state that an API server reports.
type serverState struct {
	name string
	// err is set instead of the other fields if the API server did not answer. It is a refusal if its
	// version is not supported.
	err error
	// checksum is that of the loaded EncryptionConfiguration, or empty if there is none.
	checksum    string
	keyIDHashes []string
}

func newServer(base *rest.Config, name, address string) (*server, error) {
	connection, err := probe.ConnectDirectly(base, name, address)
	if errors.Is(err, probe.ErrUnverified) {
		err = refuse("%w; pass a kubeconfig with the cluster's CA as --kubeconfig", err)
	}
	return &server{connection}, err
}

func (s *server) readState(ctx context.Context) serverState {
	info, err := s.Discovery().ServerVersionWithContext(ctx)
	if err != nil {
		return serverState{name: s.Name, err: err}
	}
	if v, err := version.ParseGeneric(info.GitVersion); err != nil || v.LessThan(minVersion) {
		return serverState{name: s.Name, err: refuse("%s runs Kubernetes %s, but install requires %s or later; follow %s",
			s.Name, info.GitVersion, minVersion, manualGuide)}
	}
	snapshot, err := s.ReadMetrics(ctx)
	if err != nil {
		return serverState{name: s.Name, err: err}
	}
	return serverState{name: s.Name, checksum: strings.TrimPrefix(snapshot.ConfigurationHash, "sha256:"), keyIDHashes: snapshot.KeyIDHashes}
}

func (s *server) checkReady(ctx context.Context) error {
	readiness, err := s.ReadReadiness(ctx)
	if err == nil && len(readiness.FailedChecks) > 0 {
		err = fmt.Errorf("/readyz reports: %s failed", strings.Join(readiness.FailedChecks, ", "))
	}
	return err
}

// findPeers returns the host:port of every other API server, by name.
func findPeers(c probe.ControlPlane, localName, localAddress string) (map[string]string, error) {
	addresses, names := c.FindAddresses(map[string]string{localName: localAddress}), map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(addresses)) {
		address := addresses[name]
		if other, isShared := names[address]; isShared {
			return nil, refuse("%s and %s both advertise %s, so their API servers cannot be checked separately; follow %s",
				other, name, address, manualGuide)
		}
		names[address] = name
	}
	delete(addresses, localName)
	return addresses, nil
}

// peerError identifies other nodes that must go first, or whose API servers are unreachable or unhealthy.
type peerError struct {
	error
	names []string
	// isLagging is true if the nodes only have to take their turn.
	isLagging bool
	// holdsLease is true if the node blocks this one only until it releases the Lease.
	holdsLease bool
}

func (e peerError) Unwrap() error { return e.error }

func newUnreachableError(name string, err error) error {
	remedy := "repair it, or wait until it has left the endpoints of the kubernetes Service"
	if _, _, notAddress := net.SplitHostPort(name); notAddress != nil {
		remedy = "repair it or, if the node no longer exists, run 'kubectl delete node " + name + "' and wait until its pods are gone"
	}
	return peerError{error: fmt.Errorf("the installer cannot reach the API server on %s: %w; %s", name, err, remedy), names: []string{name}}
}

// connectPeers returns a connection to every other API server that source lists, sorted by name.
func (i *installer) connectPeers(ctx context.Context, source *probe.Server) (peers []*server, err error) {
	objects, err := source.ListControlPlane(ctx)
	if err != nil {
		return nil, err
	}
	addresses, err := findPeers(objects, i.local.Name, i.apiServer.advertiseAddress)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(addresses)) {
		peer, err := newServer(i.local.Config, name, addresses[name])
		if err != nil {
			return nil, err
		}
		peers = append(peers, peer)
	}
	return peers, nil
}

// clusterState is what the other API servers report.
type clusterState struct {
	// err is set instead of the other fields if the API servers could not be listed.
	err   error
	peers []serverState
	// layouts is the result of readLayouts.
	layouts map[string]transition.Layout
}

// readCluster also sets i.lastSeen. It returns only refusals; the result holds the other errors.
func (i *installer) readCluster(ctx context.Context, local serverState) (c clusterState, err error) {
	source := i.local.Server
	if local.err != nil {
		source = i.endpoint
	}
	var servers []*server
	if servers, c.err = i.connectPeers(ctx, source); IsRefusal(c.err) {
		return c, c.err
	}
	if c.err == nil {
		c.layouts = readLayouts(ctx, source)
	}
	i.lastSeen = ""
	for _, s := range servers {
		peer := s.readState(ctx)
		if IsRefusal(peer.err) {
			return c, peer.err
		}
		c.peers = append(c.peers, peer)
		i.lastSeen += fmt.Sprintln(peer.name, peer.err == nil, peer.checksum, peer.keyIDHashes, c.layouts[layoutAnnotation(peer.checksum)] != nil)
	}
	return c, nil
}

// hasLoaded reports whether a peer had loaded the file with a hash such as "sha256:<hex>".
func (c clusterState) hasLoaded(name, hash string) bool {
	return slices.ContainsFunc(c.peers, func(p serverState) bool { return p.name == name && "sha256:"+p.checksum == hash })
}

// describePeers resolves the peers' checksums with the given files and the published layouts.
func (c clusterState) describePeers(files []configFile) (peers []transition.Peer) {
	if c.err != nil {
		return []transition.Peer{{}}
	}
	for _, state := range c.peers {
		peer := transition.Peer{Name: state.name}
		switch index := slices.IndexFunc(files, func(f configFile) bool { return f.checksum() == state.checksum }); {
		case state.err != nil:
		case index >= 0:
			peer.Layout = files[index].layout()
		default:
			peer.Layout = c.layouts[layoutAnnotation(state.checksum)]
		}
		peers = append(peers, peer)
	}
	return peers
}
