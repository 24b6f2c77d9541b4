package setup

import (
	"crypto/tls"
	"crypto/x509"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/certtest"
	"github.com/baokms/baokms/internal/testutil/must"
)

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	must.Succeed(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must.Succeed(t, os.WriteFile(path, []byte(content), 0o600))
}

// readTree returns the content of all files under dir, by relative path.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	must.Succeed(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[name] = readFile(t, filepath.Join(dir, name))
		}
		return err
	}))
	return files
}

func readBundle(t *testing.T, dir, node string) *bundle.Bundle {
	t.Helper()
	b, err := bundle.ReadFile(filepath.Join(dir, node+".tar"))
	must.Succeed(t, err)
	return b
}

// rerunOptions returns the options of a later run without flags.
func rerunOptions(dir string, nodes ...string) Options {
	o := Defaults()
	o.Name, o.Dir, o.Nodes = "workload-a", dir, nodes
	return o
}

// minimalOptions returns the required options, with a new output directory.
func minimalOptions(t *testing.T, nodes ...string) Options {
	o := rerunOptions(filepath.Join(t.TempDir(), "output"), nodes...)
	o.Address, o.CA = "https://openbao.example.net:8200", exampleCA
	return o
}

func runInit(t *testing.T, o Options) *output.Report {
	t.Helper()
	r, err := initWithoutOpenBao(o)
	must.Succeed(t, err)
	return r
}

// verifyCertificate verifies the credential in a node's bundle against the directory's client CA.
func verifyCertificate(t *testing.T, dir, node string) *x509.Certificate {
	t.Helper()
	b := readBundle(t, dir, node)
	pair, err := tls.X509KeyPair(b.File(certFile).Content, b.File(keyFile).Content)
	must.Succeed(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(readFile(t, filepath.Join(dir, clientCAFile))))
	_, err = pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	must.Succeed(t, err)
	return pair.Leaf
}

// A different value would make data unreadable for users who regenerate a lost configuration.
func TestDefaultIdentityIsStable(t *testing.T) {
	const want = "cfg1.tiJ5laCDD3D282rtKEHs5wdnxAXInRJSv_Kpxga-me4"
	if got := runInit(t, minimalOptions(t)).Provider.Fingerprint; got != want {
		t.Errorf("fingerprint = %s, want %s", got, want)
	}
}

func TestKeysAppearOnlyInTheirOwnFiles(t *testing.T) {
	o := minimalOptions(t, "cp-1", "cp-2")
	runInit(t, o)
	files := readTree(t, o.Dir)
	for keyName, bundleName := range map[string]string{
		clientCAKeyFile: "", credentialFile("cp-1", keyFile): "cp-1.tar", credentialFile("cp-2", keyFile): "cp-2.tar",
	} {
		key, _, _ := strings.Cut(files[keyName], "-----END PRIVATE KEY")
		for name, content := range files {
			hasKey := strings.Contains(content, key)
			if hasKey != (name == keyName || name == bundleName) {
				t.Errorf("%s contains %s: %v", name, keyName, hasKey)
			}
			info, err := os.Stat(filepath.Join(o.Dir, name))
			must.Succeed(t, err)
			if hasKey && (info.Mode() != 0o600 || strings.Contains(files[gitignoreFile], name)) {
				t.Errorf("%s has mode %v or is not ignored by Git", name, info.Mode())
			}
		}
	}
}

func TestCAFileMustContainOnlyCertificates(t *testing.T) {
	ca := certtest.NewCA()
	for _, content := range []string{"", "text", string(ca.CertPEM()) + string(ca.KeyPEM())} {
		o := minimalOptions(t)
		o.CA = filepath.Join(t.TempDir(), "ca.pem")
		writeFile(t, o.CA, content)
		if _, ok := requireFlagProblems(t, o)["ca"]; !ok {
			t.Errorf("--ca accepted %q", content)
		}
	}
}

func TestRerunChangesNothing(t *testing.T) {
	cases := maps.Clone(variants)
	cases["minimal"] = minimalOptions(t, "cp-2", "cp-1")
	cases["key migration"] = forNextKey(t, minimalOptions(t), config.FirstInstance)
	combined := minimalOptions(t)
	combined.CertKeyFile = ""
	cases["key in the certificate file"] = combined
	for name, o := range cases {
		t.Run(name, func(t *testing.T) {
			o.Dir = t.TempDir()
			runInit(t, o)
			want := readTree(t, o.Dir)
			for _, again := range []Options{rerunOptions(o.Dir), o} {
				r := runInit(t, again)
				if !maps.Equal(readTree(t, o.Dir), want) || slices.ContainsFunc(r.Files, func(f output.File) bool { return f.Changed }) {
					t.Errorf("files changed: %+v", r.Files)
				}
			}
		})
	}
}

func TestRerunKeepsEditsAndAddsNodes(t *testing.T) {
	o := minimalOptions(t, "cp-1")
	runInit(t, o)
	first := verifyCertificate(t, o.Dir, "cp-1")
	edited := strings.Replace(readFile(t, filepath.Join(o.Dir, configFile)), ":8200", ":8300", 1) + "logging: {level: debug}\n"
	writeFile(t, filepath.Join(o.Dir, configFile), edited)
	writeFile(t, filepath.Join(o.Dir, planFile), "edited plan")

	runInit(t, rerunOptions(o.Dir, "cp-2"))
	for _, node := range []string{"cp-1", "cp-2"} {
		if b := readBundle(t, o.Dir, node); b.Node != node || string(b.File(configFile).Content) != edited {
			t.Errorf("%s.tar is for %q or lacks the edited configuration", node, b.Node)
		}
		if verifyCertificate(t, o.Dir, node).Equal(first) != (node == "cp-1") {
			t.Errorf("%s has the wrong certificate", node)
		}
	}
	files := readTree(t, o.Dir)
	if files[planFile] != "edited plan" {
		t.Errorf("an edit was lost:\n%s", files[planFile])
	}
}

func TestRerunRejectsConflicts(t *testing.T) {
	remove := func(o *Options, name string) { must.Succeed(t, os.RemoveAll(filepath.Join(o.Dir, name))) }
	for name, c := range map[string]struct {
		flag   string
		change func(*Options)
	}{
		"name":                  {"dir", func(o *Options) { o.Name = "workload-b" }},
		"identity":              {"cluster-id", func(o *Options) { o.ClusterID = "workload-b" }},
		"explicit default":      {"instance-id", func(o *Options) { o.ExplicitFlags = []string{"instance-id"} }},
		"address":               {"address", func(o *Options) { o.Address = "https://other:8200" }},
		"platform":              {"for", func(o *Options) { o.For = K3s }},
		"lost CA key":           {"dir", func(o *Options) { remove(o, clientCAKeyFile) }},
		"lost migration source": {"migrate-from", func(o *Options) { remove(o, migrateFromFile) }},
		"lost configuration":    {"dir", func(o *Options) { remove(o, configFile) }},
		"other migration keys":  {"migrate-from", func(o *Options) { o.MigrateFrom = "testdata/migrate/talos.yaml" }},
		"key migration":         {"dir", func(o *Options) { o.MigrateFrom = forNextKey(t, *o, config.FirstInstance).MigrateFrom }},
	} {
		o := minimalOptions(t)
		first := o
		first.InstanceID, first.MigrateFrom = "custom", "testdata/migrate/in-use.yaml"
		runInit(t, first)
		c.change(&o)
		before := readTree(t, o.Dir)
		if problems := requireFlagProblems(t, o); problems[c.flag].Text == "" {
			t.Errorf("%s: got %v, want a problem with --%s", name, problems, c.flag)
		}
		if !maps.Equal(readTree(t, o.Dir), before) {
			t.Errorf("%s: the rejected run changed files", name)
		}
	}
}

func TestInitAdoptsConfigurationFromNode(t *testing.T) {
	original, want := mustInit(t, exampleOptions())
	o := minimalOptions(t)
	writeFile(t, filepath.Join(o.Dir, configFile), readFile(t, filepath.Join(original, configFile)))
	if got := runInit(t, o); got.Provider.Fingerprint != want.Provider.Fingerprint {
		t.Errorf("provider = %+v, want %+v", got.Provider, want.Provider)
	}
}

func TestInterruptedRunCanBeRepeated(t *testing.T) {
	c, err := newCluster(minimalOptions(t, "cp-1"))
	must.Succeed(t, err)
	files, err := c.generateFiles(&directory{files: map[string][]byte{}}, time.Now())
	must.Succeed(t, err)
	for written := range files {
		o := minimalOptions(t, "cp-1")
		for _, f := range files[:written] {
			writeFile(t, filepath.Join(o.Dir, f.name), string(f.content))
		}
		runInit(t, o)
		verifyCertificate(t, o.Dir, "cp-1")
	}
}

func TestCertificateIsRenewedAtHalfLifetime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := minimalOptions(t)
		o.CertDays = 100
		certificateAfter := func(elapsed time.Duration) *x509.Certificate {
			time.Sleep(elapsed)
			runInit(t, o)
			return verifyCertificate(t, o.Dir, anyNode)
		}
		first := certificateAfter(0)
		if !certificateAfter(49 * day).Equal(first) {
			t.Error("the certificate was renewed too early")
		}
		renewed := certificateAfter(2 * day)
		if time.Until(renewed.NotAfter) != 100*day || !slices.Equal(renewed.RawSubjectPublicKeyInfo, first.RawSubjectPublicKeyInfo) {
			t.Errorf("the certificate expires at %v; want 100 more days with the same key", renewed.NotAfter)
		}
	})
}

func TestBundleIncludesSuppliedCredential(t *testing.T) {
	o := withSecretID(minimalOptions(t, "cp-1", "cp-2"))
	runInit(t, o)
	writeFile(t, filepath.Join(o.Dir, credentialFile("cp-1", secretIDFile)), "secret")
	runInit(t, o)
	if b := readBundle(t, o.Dir, "cp-1"); len(b.ExternalFiles) > 0 || string(b.File(secretIDFile).Content) != "secret" {
		t.Error("cp-1.tar lacks its SecretID")
	}
	if b := readBundle(t, o.Dir, "cp-2"); !slices.Equal(b.ExternalFiles, []string{secretPath}) || b.File(secretIDFile) != nil {
		t.Error("cp-2.tar must list its SecretID as an external file")
	}
}
