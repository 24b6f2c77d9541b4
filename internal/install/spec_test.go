package install

import (
	"maps"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/apiserver/probe"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/evidence"
)

const endpointAnnotation = "kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint"

func newTestSpec(t *testing.T) *spec {
	t.Helper()
	s, err := newSpec(&bundle.Bundle{Platform: bundle.Systemd, Files: []bundle.File{
		{Name: bundle.SysusersFile},
		{Name: bundle.TmpfilesFile},
		{Name: "unit", Role: bundle.RoleService},
		{Name: bundle.PrepareFile, Content: []byte("prepare")},
		{Name: bundle.EncryptFile, Content: []byte("encrypt")},
		{Name: bundle.FinalFile, Content: []byte(`
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- {resources: [events], providers: [identity: {}]}
- {resources: ["*."], providers: [kms: {apiVersion: v2, name: new, endpoint: "unix:///kms.sock"}]}`)},
		{Name: bundle.KubeadmFile, Content: []byte(`
apiServer:
  extraArgs: [{name: config, value: /kms/file}, {name: config-reload, value: "true"}]
  extraVolumes: [{name: kms, hostPath: /kms, mountPath: /kms, readOnly: true, pathType: Directory}]`)},
	}})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// The test explores every order of installations and rollbacks on three nodes.
func TestNodesNeverGetTwoStagesApart(t *testing.T) {
	s := newTestSpec(t)
	states := map[Stage]serverState{}
	for stage, name := range stageFiles {
		states[stage] = serverState{checksum: bundle.Checksum(s.File(name).Content)}
	}
	for _, start := range []Stage{StageOriginal, StageFinal} {
		visited := map[[3]Stage]bool{}
		for queue := [][3]Stage{{start, start, start}}; len(queue) > 0; queue = queue[1:] {
			c := queue[0]
			if max(c[0], c[1], c[2])-min(c[0], c[1], c[2]) > 1 {
				t.Fatalf("reached stages %v", c)
			}
			for node, from := range c {
				for _, to := range []Stage{max(from-1, StageOriginal), min(from+1, StageFinal)} {
					lagging, err := s.findLaggingPeers(from, to, []serverState{states[c[(node+1)%3]], states[c[(node+2)%3]]})
					next := c
					next[node] = to
					if err == nil && len(lagging) == 0 && !visited[next] {
						visited[next], queue = true, append(queue, next)
					}
				}
			}
		}
		if goal := StageFinal - start; !visited[[3]Stage{goal, goal, goal}] {
			t.Errorf("stage %d is unreachable from stage %d", goal, start)
		}
	}
}

func TestPeerWithAnotherConfigurationOrKeyIsRefused(t *testing.T) {
	s := newTestSpec(t)
	s.MigrateFromSHA256 = "old"
	for checksum, want := range map[string]bool{"old": false, "other": true, "": true} {
		if _, err := s.findLaggingPeers(StageOriginal, StageDecrypt, []serverState{{checksum: checksum}}); IsRefusal(err) != want {
			t.Errorf("checksum %q: got %v", checksum, err)
		}
	}
	local := serverState{keyIDHashes: []string{"a", "b"}}
	for _, keys := range [][]string{nil, {"a"}, {"a", "c"}} {
		if err := checkSameKeys(local, []serverState{local, {keyIDHashes: keys}}); !IsRefusal(err) {
			t.Errorf("keys %v: got %v", keys, err)
		}
	}
	if err := checkSameKeys(local, []serverState{local}); err != nil {
		t.Error(err)
	}
}

func TestCountUnreadable(t *testing.T) {
	s := newTestSpec(t)
	scan := evidence.Evidence{
		KeyUsage: []evidence.KeyUsage{
			{ScanNeed: retirement.ScanNeed{ProviderName: "new", Resource: "secrets", Live: 1}},
			{ScanNeed: retirement.ScanNeed{ProviderName: "old", Resource: "secrets", Live: 2}},
		},
		OtherUsage: []evidence.OtherUsage{
			{Encryption: "aescbc", Resource: "secrets", Live: 4},
			{Encryption: evidence.Unknown, Resource: "secrets", Live: 8},
			{Encryption: evidence.Identity, Resource: "minions", Live: 3},
			{Encryption: evidence.Identity, Resource: "pods", Retained: 1},
			{Encryption: evidence.Identity, Resource: "events", Live: 1},
			{Encryption: evidence.Identity, Resource: "deployments", Live: 1},
		},
	}
	scan.Verify(s.finalConfig, nil)
	for stage, want := range map[Stage]map[string]int64{StageFinal: {"secrets": 14, "minions": 3}, StageOriginal: {"secrets": 1}} {
		if got := s.countUnreadable(scan, stage); !maps.Equal(got, want) {
			t.Errorf("stage %d: got %v, want %v", stage, got, want)
		}
	}
}

func TestEncryptedResourceInAnotherEtcdIsRefused(t *testing.T) {
	for overrides, want := range map[string]bool{
		"": false, "/events#https://a;https://b,apps/deployments#https://a": false, "/events#https://a,/secrets#https://b": true,
	} {
		if err := newTestSpec(t).checkEtcdOverrides(overrides); IsRefusal(err) != want {
			t.Errorf("%q: got %v", overrides, err)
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
