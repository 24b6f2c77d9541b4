package install

import (
	"errors"
	"maps"
	"reflect"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/internal/apiserver/probe"
	"github.com/baokms/baokms/internal/install/transition"
)

const endpointAnnotation = "kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint"

func TestDescribePeersResolvesChecksums(t *testing.T) {
	final := newTestSpec().final
	published := transition.Layout{"secrets": final.layout().Keys("secrets")}
	c := clusterState{
		peers: []serverState{
			{name: "final", checksum: final.checksum()}, {name: "no flags"}, {name: "edited", checksum: "a"},
			{name: "unknown", checksum: "b"}, {name: "down", err: errors.New("refused")},
		},
		layouts: map[string]transition.Layout{layoutAnnotation("a"): published},
	}
	want := []transition.Peer{
		{Name: "final", Layout: final.layout()}, {Name: "no flags", Layout: transition.Layout{}}, {Name: "edited", Layout: published},
		{Name: "unknown"}, {Name: "down"},
	}
	if got := c.describePeers([]configFile{{}, final}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := (clusterState{err: errors.New("refused")}).describePeers(nil); len(got) != 1 || got[0].Layout != nil {
		t.Errorf("without a list: got %v, want one unknown peer", got)
	}
}

func TestUnreachablePeerNamesTheCommandThatRemovesItsNode(t *testing.T) {
	for name, want := range map[string]bool{"cp-2": true, "10.0.0.2:6443": false} {
		o := observation{cluster: clusterState{peers: []serverState{{name: name, err: errors.New("refused")}}}}
		err := o.explainWait(transition.Step{WaitingFor: []string{name}})
		if blocked, ok := errors.AsType[peerError](err); !ok || blocked.isLagging || strings.Contains(err.Error(), "kubectl delete node "+name) != want {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestFindPeersCombinesAllSources(t *testing.T) {
	var c probe.ControlPlane
	for name, ip := range map[string]string{"local": "10.0.0.1", "running": "10.0.0.2", "stopped": "fd00::3"} {
		c.Nodes = append(c.Nodes, corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: ip}}},
		})
	}
	c.Pods = []corev1.Pod{{
		ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{endpointAnnotation: "10.1.0.2:443"}},
		Spec:       corev1.PodSpec{NodeName: "running"},
	}}
	c.Endpoints = []discoveryv1.EndpointSlice{{
		Ports:     []discoveryv1.EndpointPort{{Port: new(int32(443))}},
		Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"10.1.0.1", "10.1.0.2", "10.1.0.4"}}},
	}}
	want := map[string]string{"running": "10.1.0.2:443", "stopped": "[fd00::3]:443", "10.1.0.4:443": "10.1.0.4:443"}
	if got, err := findPeers(c, "local", "10.1.0.1:443"); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	if _, err := findPeers(c, "local", "10.1.0.2:443"); !IsRefusal(err) {
		t.Errorf("shared address: got %v", err)
	}
}
