package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

const (
	encryptionHeader = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n"
	// localKey is a valid AES key. It starts with the text that no problem may contain.
	localKey = "CanaryCanaryCanaryCanaryCanary00"
)

// TestMigrate checks the files generated from an existing configuration. test/integration/setup
// tests migration and rollback with a real API server.
func TestMigrate(t *testing.T) {
	o := exampleOptions()
	o.MigrateFrom = "testdata/migrate/in-use.yaml"
	dir, _ := mustInit(t, o)
	for _, f := range readBundle(t, dir, anyNode).Files {
		if f.Target != encryptionPath {
			continue
		}
		goldentest.Check(t, filepath.Join("testdata/migrate", f.Name), readFile(t, filepath.Join(dir, f.Name)))
		hasKeys := strings.Contains(readFile(t, filepath.Join(dir, f.Name)), "MDEyMzQ1")
		if hasKeys == (f.Name == bundle.FinalFile) {
			t.Errorf("%s: contains keys = %v; want keys in all but the final file", f.Name, hasKeys)
		}
	}
}

// RKE2 writes its EncryptionConfiguration as single-line JSON.
func TestMigrateFromRKE2(t *testing.T) {
	o := exampleOptions()
	o.MigrateFrom = filepath.Join(t.TempDir(), "encryption-config.json")
	if err := os.WriteFile(o.MigrateFrom,
		[]byte(`{"kind":"EncryptionConfiguration","apiVersion":"apiserver.config.k8s.io/v1","resources":[{"resources":["secrets"],"providers":[`+
			`{"aescbc":{"keys":[{"name":"aescbckey","secret":"`+localKey+`"}]}},{"identity":{}}]}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	dir, _ := mustInit(t, o)
	const want = "\n          timeout: 3s\n" +
		`      - {"aescbc": {"keys": [{"name": "aescbckey", "secret": "` + localKey + `"}]}}` + "\n" +
		"      - identity: {}\n"
	if got := readFile(t, filepath.Join(dir, bundle.EncryptFile)); !strings.HasSuffix(got, want) {
		t.Errorf("got:\n%s\nwant suffix:%s", got, want)
	}
}

// Each problem includes a remedy and never quotes the file.
func TestMigrateRejectsInvalidFiles(t *testing.T) {
	const (
		key          = "{aescbc: {keys: [{name: Canary, secret: " + localKey + "}]}}"
		thisProvider = "{kms: {apiVersion: v2, name: x, endpoint: 'unix:///run/openbao-kms/kms.sock'}}"
		v1           = "{kms: {name: Canary, endpoint: 'unix:///run/other.sock'}}"
	)
	group := func(resources, providers string) string {
		return "- {resources: [" + resources + "], providers: [" + providers + "]}\n"
	}
	for name, c := range map[string]struct{ flag, groups string }{
		"invalid YAML":                {"migrate-from", "\tCanary"},
		"unknown field":               {"migrate-from", "- {resources: [a], providers: [" + key + "], Canary: 1}\n"},
		"recursive alias":             {"migrate-from", group("a", "&a {aescbc: *a}")},
		"unknown field in kms":        {"migrate-from", group("a", strings.Replace(v1, "name:", "Canary: 1, name:", 1))},
		"events after *.*":            {"migrate-from", group("'*.*'", key) + group("events", "{identity: {}}")},
		"capital letters":             {"migrate-from", group("Canary", key)},
		"two spellings of a resource": {"migrate-from", group("a", key) + group("a.", v1)},
		"no providers":                {"migrate-from", group("a", "")},
		"no resources":                {"migrate-from", ""},
		"misspelled resource":         {"migrate-from", group("secrets, cm", key)},
		"rolled back":                 {"migrate-from", group("secrets", "{identity: {}}, "+thisProvider)},
		"already migrated":            {"migrate-from", group("a", key+", "+thisProvider)},
		"provider name conflict":      {"provider-name", group("secrets", strings.Replace(v1, "Canary", exampleOptions().ProviderName, 1))},
		"resource in two groups":      {"migrate-from", group("a, b", key) + group("b", v1)},
		"KMS v1 in two groups":        {"migrate-from", group("a", v1) + group("b", v1)},
	} {
		o := exampleOptions()
		o.MigrateFrom = filepath.Join(t.TempDir(), "in-use.yaml")
		if err := os.WriteFile(o.MigrateFrom, []byte(encryptionHeader+c.groups), 0o600); err != nil {
			t.Fatal(err)
		}
		byFlag := requireFlagProblems(t, o)
		p, ok := byFlag[c.flag]
		goldentest.CheckEntry(t, name, p.String())
		if !ok || len(byFlag) != 1 || strings.Contains(p.String(), "Canary") {
			t.Errorf("%s: got %v, want one problem with --%s that does not quote the file", name, byFlag, c.flag)
		}
	}
	o := exampleOptions()
	o.MigrateFrom = "/Canary"
	goldentest.CheckEntry(t, "missing file", requireFlagProblems(t, o)["migrate-from"].String())
}

// forNextKey returns options that migrate from the given instance of this provider.
func forNextKey(t *testing.T, o Options, from config.Instance) Options {
	t.Helper()
	o.MigrateFrom = filepath.Join(t.TempDir(), "in-use.yaml")
	current := encryptionHeader + "- resources: [secrets]\n" +
		"  providers: [{kms: {apiVersion: v2, name: old, endpoint: 'unix://" + from.SocketPath() + "'}}]\n"
	if err := os.WriteFile(o.MigrateFrom, []byte(current), 0o600); err != nil {
		t.Fatal(err)
	}
	o.ProviderName, o.TransitKey = "", ""
	return o
}

func TestKeyMigrationsDoNotCollide(t *testing.T) {
	base := exampleOptions()
	base.ReportSocket = true
	k3s, rke2 := base, base
	k3s.For, rke2.For = K3s, RKE2
	for _, o := range []Options{base, k3s, rke2, asStaticPod(base), onTalos(base)} {
		t.Run(o.For, func(t *testing.T) {
			used := map[string]bool{}
			for instance := config.FirstInstance; instance <= 3; instance++ {
				_, c, files, err := generateBundle(o)
				if err != nil {
					t.Fatal(err)
				}
				if c.Instance() != instance {
					t.Errorf("generated instance %d, want %d", c.Instance(), instance)
				}
				for _, name := range exclusiveNames(c, files) {
					if name != "" && used[name] {
						t.Errorf("instance %d reuses %s", instance, name)
					}
					used[name] = true
				}
				o = forNextKey(t, o, instance)
			}
		})
	}
}

// exclusiveNames returns the paths, addresses and names that two providers must not share.
func exclusiveNames(c *config.Config, files []bundle.File) []string {
	names := []string{
		c.Server.SocketPath, c.Server.ReportSocketPath, c.Server.MetricsAddress, c.Server.HealthAddress,
		c.State.Path, c.Auth.JWT.JWTFile, c.Auth.JWT.Role, c.Fingerprint(),
	}
	for _, f := range files {
		if f.Role != bundle.RoleEncryption && f.Role != bundle.RolePlatform {
			names = append(names, f.Target)
		}
	}
	return names
}

func TestKeyMigrationFiles(t *testing.T) {
	for name, o := range map[string]Options{
		"bao-kms-provider-3.service": exampleOptions(),
		"bao-kms-provider-3.yaml":    asStaticPod(exampleOptions()),
		talosPodFile:                 onTalos(exampleOptions()),
		bundle.TmpfilesFile:          exampleOptions(),
	} {
		dir, _ := mustInit(t, forNextKey(t, o, 2))
		goldentest.Check(t, filepath.Join("testdata/migrate-key", name), readFile(t, filepath.Join(dir, name)))
	}
}

func TestKeyMigrationRequiresNewRole(t *testing.T) {
	o := forNextKey(t, exampleOptions(), config.FirstInstance)
	o.AuthRole = "nodes"
	if _, ok := requireFlagProblems(t, o)["auth-role"]; !ok {
		t.Error("init accepted a role that the running provider may use")
	}
	o.AuthRole = "nodes-2"
	mustInit(t, o)
}
