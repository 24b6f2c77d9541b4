package install

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/health"
	"github.com/baokms/baokms/internal/install/transition"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/must"
)

func TestPeerWithAnotherKeyBlocksEncryption(t *testing.T) {
	local := serverState{keyIDHashes: []string{"a", "b"}}
	for _, keys := range [][]string{nil, {"a"}, {"a", "c"}} {
		if checkSameKeys(local, []serverState{local, {keyIDHashes: keys}}) == nil {
			t.Errorf("keys %v were accepted", keys)
		}
	}
	must.Succeed(t, checkSameKeys(local, []serverState{local}))
}

func TestRepairRequiresAKeyOfTheCluster(t *testing.T) {
	provider := &health.Provider{Versions: []report.Snapshot{{Key: report.Key{KeyIDHash: "a"}}}}
	for _, c := range []struct {
		name        string
		observation observation
		isRefused   bool
	}{
		{"nothing to compare", observation{}, false},
		{"stored key", observation{data: storedData{keys: []report.Key{{KeyIDHash: "lost"}, {KeyIDHash: "a"}}}}, false},
		{"other stored key", observation{data: storedData{keys: []report.Key{{KeyIDHash: "b"}}}}, true},
		{"other key on a peer", observation{cluster: clusterState{peers: []serverState{{keyIDHashes: []string{"b"}}}}}, true},
	} {
		if err := checkKnownKey(provider, c.observation); IsRefusal(err) != c.isRefused {
			t.Errorf("%s: got %v", c.name, err)
		}
	}
}

func TestAPIServerWithoutTheGroupIsRefused(t *testing.T) {
	for _, c := range []struct {
		pod, container, group string
		isRefused             bool
	}{
		{"", "", "missing-group", false},
		{"runAsUser: 999, runAsGroup: 998", "", "missing-group", true},
		{"runAsUser: 999, runAsGroup: 998", "", "998", false},
		{"runAsUser: 999, runAsGroup: 998", "runAsGroup: 997", "998", true},
		{"supplementalGroups: [998]", "runAsUser: 999", "998", false},
		{"runAsUser: 999", "runAsUser: 0", "998", false},
	} {
		m := must.Value(parseManifest([]byte("spec: {securityContext: {" + c.pod + "}, " +
			"containers: [{name: kube-apiserver, securityContext: {" + c.container + "}}]}")))
		if err := checkAccess(m.listGroups(), c.group); IsRefusal(err) != c.isRefused {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestEtcdDataDirectoryComesFromItsManifest(t *testing.T) {
	path := filepath.Join(t.TempDir(), "etcd.yaml")
	if got := findEtcdDataDir(path); got != "/var/lib/etcd" {
		t.Errorf("without a manifest: got %s", got)
	}
	must.Succeed(t, os.WriteFile(path, []byte(`spec:
  containers: [{name: etcd, command: [etcd, --data-dir=/data/db], volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, hostPath: {path: /srv/etcd}}]`), 0o600))
	if got := findEtcdDataDir(path); got != "/srv/etcd/db" {
		t.Errorf("got %s, want /srv/etcd/db", got)
	}
}

func newKMSKey(name, socket string) encryptionconfig.Key {
	return encryptionconfig.Key{Type: encryptionconfig.KMSv2, Name: name, Material: socket}
}

func TestListEarlierProvidersOmitsOtherPlugins(t *testing.T) {
	own, earlier := newKMSKey("key3", "/run/openbao-kms/kms-3.sock"), newKMSKey("key2", "/run/openbao-kms/kms-2.sock")
	layout := transition.Layout{"secrets": {earlier, own, newKMSKey("other", "/kms/plugin.sock")}, "configmaps": {earlier}}
	if got := listEarlierProviders(layout, own.Material); !slices.Equal(got, []config.Instance{2}) {
		t.Errorf("listEarlierProviders() = %v, want only instance 2", got)
	}
}

func TestFileWithStoppedProviderIsDiscardedOnlyIfNothingNeedsIt(t *testing.T) {
	own, stopped := newKMSKey("own", "/run/openbao-kms/kms-999.sock"), newKMSKey("stopped", "/run/openbao-kms/kms-998.sock")
	before, both, after := transition.Layout{"secrets": {stopped}}, transition.Layout{"secrets": {stopped, own}}, transition.Layout{"secrets": {own}}
	finished := []transition.Peer{{Layout: after}}
	storedWith := func(key encryptionconfig.Key) []transition.Objects {
		return []transition.Objects{{Resource: "secrets", Prefix: key.Prefix(), Count: 1}}
	}
	const discard, start = "move that file away", "systemctl enable --now bao-kms-provider-998"
	for _, test := range []struct {
		name  string
		facts transition.Facts
		want  string
	}{
		{"the node missed the migration", transition.Facts{Current: before, Peers: finished, Data: storedWith(own)}, discard},
		{"an object needs it", transition.Facts{Current: before, Peers: finished, Data: storedWith(stopped)}, start},
		{"a peer lists it", transition.Facts{Current: before, Peers: []transition.Peer{{Layout: both}}, Data: storedWith(own)}, start},
		{"a peer is unknown", transition.Facts{Current: before, Peers: []transition.Peer{{}}, Data: storedWith(own)}, start},
		{"no peer was found", transition.Facts{Current: before, Data: storedWith(own)}, start},
		{"the step adds it", transition.Facts{Current: after, Peers: finished, Data: storedWith(stopped)}, start},
	} {
		i := &installer{spec: &spec{socketPath: own.Material}, apiServer: &apiServer{}}
		err := i.checkEarlierProviders(t.Context(), observation{Facts: test.facts}, both)
		if !IsRefusal(err) || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want a refusal with %q", test.name, err, test.want)
		}
	}
}

func TestRollbackNamesTheProviderThatStillEncrypts(t *testing.T) {
	earlier := encryptionconfig.Key{Type: encryptionconfig.KMSv2, Name: "prod", Material: "/run/openbao-kms/kms.sock"}
	if next := describeRollback(transition.Layout{"secrets": {earlier}}); !strings.Contains(next, "keep bao-kms-provider running") {
		t.Errorf("the next step after the rollback of a key migration is %q", next)
	}
	if next := describeRollback(configFile{}.layout()); strings.Contains(next, "still encrypted") {
		t.Errorf("the next step after a rollback to plaintext is %q", next)
	}
}
