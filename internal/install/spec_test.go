package install

import (
	"errors"
	"slices"
	"testing"

	"github.com/baokms/baokms/api/retirement"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/evidence"
	"github.com/baokms/baokms/internal/install/transition"
	"github.com/baokms/baokms/internal/testutil/must"
)

const (
	configHeader = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n"
	newProvider  = `kms: {apiVersion: v2, name: new, endpoint: "unix:///kms.sock"}`
	localKeys    = "- {resources: [secrets], providers: [aescbc: {keys: [{name: old, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}]}"
)

// newTestSpec encrypts the core group except for events. edits change the bundle first.
func newTestSpec(edits ...func(*bundle.Bundle)) *spec {
	config := func(providers string) []byte {
		return []byte(configHeader + "- {resources: [events], providers: [identity: {}]}\n- {resources: ['*.'], providers: [" + providers + "]}")
	}
	b := &bundle.Bundle{Platform: bundle.Systemd, Instance: 1, Files: []bundle.File{
		{Name: bundle.SysusersFile},
		{Name: bundle.TmpfilesFile},
		{Name: "unit", Role: bundle.RoleService},
		{Name: bundle.PrepareFile, Content: config("identity: {}, " + newProvider)},
		{Name: bundle.EncryptFile, Content: config(newProvider + ", identity: {}")},
		{Name: bundle.FinalFile, Content: config(newProvider)},
		{Name: bundle.KubeadmFile, Content: []byte(`
apiServer:
  extraArgs: [{name: config, value: /kms/file}, {name: config-reload, value: "true"}]
  extraVolumes: [{name: kms, hostPath: /kms, mountPath: /kms, readOnly: true, pathType: Directory}]`)},
	}}
	for _, edit := range edits {
		edit(b)
	}
	return must.Value(newSpec(b))
}

func withResources(list string) func(*bundle.Bundle) {
	return func(b *bundle.Bundle) {
		b.File(bundle.FinalFile).Content = []byte(configHeader + "- {resources: [" + list + "], providers: [" + newProvider + "]}")
	}
}

func withOldKey(b *bundle.Bundle) {
	b.Files = append(b.Files, bundle.File{Name: bundle.MigrateFromFile, Content: []byte(configHeader + localKeys)})
}

func TestBundleThatLosesSomethingNeedsARequest(t *testing.T) {
	for _, c := range []struct {
		name              string
		installed, bundle *spec
		request           transition.Request
	}{
		{"same bundle", newTestSpec(withOldKey), newTestSpec(withOldKey), ""},
		{"more resources", newTestSpec(withResources("secrets")), newTestSpec(), ""},
		{"fewer resources", newTestSpec(), newTestSpec(withResources("secrets")), transition.ResourceRemoval},
		{"without the old key", newTestSpec(withOldKey), newTestSpec(), transition.KeyRemoval},
	} {
		err := c.bundle.checkSuccessor(c.installed, nil)
		if request, ok := errors.AsType[*transition.RequestError](err); (err != nil) != (c.request != "") || ok && request.Request != c.request {
			t.Errorf("%s: checkSuccessor() = %v, want the request %q", c.name, err, c.request)
		}
		must.Succeed(t, c.bundle.checkSuccessor(c.installed, []transition.Request{c.request}))
	}
	foreign := newTestSpec(func(b *bundle.Bundle) { b.Fingerprint = "other" })
	if err := foreign.checkSuccessor(newTestSpec(), transition.Requests); !IsRefusal(err) {
		t.Errorf("another identity: checkSuccessor() = %v, want a refusal", err)
	}
}

func TestMisspelledResourceIsRefused(t *testing.T) {
	for list, want := range map[string]bool{"secret": true, "secrets, configmap": true, "secrets, things.example.org": false} {
		if err := newTestSpec(withResources(list)).checkResourceNames(); IsRefusal(err) != want {
			t.Errorf("%s: got %v", list, err)
		}
	}
}

func TestStoredDataUsesAPINames(t *testing.T) {
	scan := evidence.Evidence{KeyUsage: []evidence.KeyUsage{
		{ScanNeed: retirement.ScanNeed{ProviderName: "new", Resource: "secrets", Live: 1, TransitVersion: 3}},
		{ScanNeed: retirement.ScanNeed{ProviderName: "new", Resource: "secrets", Retained: 1, TransitVersion: 2}},
		{ScanNeed: retirement.ScanNeed{ProviderName: "old", Resource: "secrets", Live: 2, TransitVersion: 1}},
	}}
	data := newTestSpec().newStoredData(scan, map[storedFormat]int64{
		{"minions", ""}: 3, {"deployments", ""}: 1, {"example.org/things", ""}: 2, {"masterleases", ""}: 1, {"secrets", "k8s:enc:kms:v2:new:"}: 1,
	})
	const want = "deployments.apps (1), nodes (3), secrets (1 with k8s:enc:kms:v2:new:), things.example.org (2)"
	if got := transition.Describe(data.objects); got != want {
		t.Errorf("objects = %s, want %s", got, want)
	}
	if got := data.findPaths(data.objects); !slices.Equal(got, []string{"deployments", "minions", "secrets", "example.org/things"}) {
		t.Errorf("paths = %v", got)
	}
	if len(data.keys) != 1 || data.keys[0].TransitVersion != 3 {
		t.Errorf("keys = %+v, want only version 3", data.keys)
	}
}

func TestEncryptedResourceInAnotherEtcdIsRefused(t *testing.T) {
	for overrides, want := range map[string]bool{
		"": false, "/events#https://a;https://b,apps/deployments#https://a": false, "/events#https://a,/secrets#https://b": true,
	} {
		if err := checkEtcdOverrides(overrides, configFile{}, newTestSpec().final); IsRefusal(err) != want {
			t.Errorf("%q: got %v", overrides, err)
		}
	}
}
