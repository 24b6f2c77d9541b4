package setup

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/goldentest"
	"github.com/baokms/baokms/internal/text"
	"github.com/baokms/baokms/internal/version"
)

// exampleCA is absolute because some tests change the working directory.
var exampleCA, _ = filepath.Abs("testdata/ca.pem")

// exampleOptions returns the options used in deploy/. Their output contains no random values.
func exampleOptions() Options {
	o := Defaults()
	o.Name, o.CA, o.AuthMethod, o.ReportSocket = "workload-a", exampleCA, config.MethodJWT, false
	o.Address = "https://openbao.example.net:8200"
	o.InstanceID = "bao-prod-a"
	o.TransitMount, o.TransitKey = "transit-kms", "workload-a"
	o.ProviderName, o.ClusterID = "openbao-kms-workload-a", "workload-a"
	o.TransitMountID, o.KeyLineage = "transit-kms-prod", "workload-a-2026"
	o.JWTIssuer, o.JWTAudience, o.JWTSubject = "https://issuer.example.net", "openbao", "control-plane-node"
	o.Build = version.Info{Version: "v1.2.3"}
	return o
}

func withCertificate(o Options) Options {
	o.AuthMethod = config.MethodCert
	o.JWTIssuer, o.JWTAudience, o.JWTSubject = "", "", ""
	o.CertCommonName = "control-plane-node"
	return o
}

func withSecretID(o Options) Options {
	o.AuthMethod = config.MethodAppRole
	o.JWTIssuer, o.JWTAudience, o.JWTSubject = "", "", ""
	return o
}

func asStaticPod(o Options) Options {
	o.For, o.Image = StaticPod, "registry.example.net/bao-kms-provider:v1.2.3"
	return o
}

// onTalos selects Talos and migrates from the EncryptionConfiguration that Talos generates.
func onTalos(o Options) Options {
	o = asStaticPod(o)
	o.For, o.MigrateFrom = Talos, "testdata/migrate/talos.yaml"
	o.TalosConfig = "testdata/talos-controlplane.yaml"
	return o
}

// withAllOptions sets the optional flags to non-default values.
func withAllOptions(o Options) Options {
	o.Address = "https://bao-1.example.net:8200,https://bao-2.example.net:8200"
	o.TLSServerName, o.Namespace = "bao.internal.example.net", "team/project"
	o.AuthMount, o.AuthRole = "auth/logins/nodes", "kms-nodes"
	o.CACertFile = "/etc/pki/openbao/ca.pem"
	switch o.AuthMethod {
	case config.MethodCert:
		o.CertFile, o.CertKeyFile = "/etc/pki/openbao/node.pem", "/etc/pki/openbao/node-key.pem"
	case config.MethodAppRole:
		o.SecretIDFile = "/run/openbao-login/secret-id"
	default:
		o.JWTFile = "/run/spire/openbao/jwt"
	}
	o.SocketGroup = "kube-apiserver"
	o.Resources = []string{"secrets", "configmaps", "*.example.net"}
	o.ReportSocket = true
	o.MetricsAddress, o.HealthAddress = "", ":9082"
	if o.For == StaticPod {
		o.SocketGroup, o.UserID, o.GroupID = "970", 980, 981
	}
	return o
}

// variants are the option sets that have golden files in testdata.
var variants = map[string]Options{
	"systemd-jwt":         exampleOptions(),
	"static-pod-cert":     asStaticPod(withCertificate(exampleOptions())),
	"talos-approle":       onTalos(withSecretID(exampleOptions())),
	"systemd-approle-all": withAllOptions(withSecretID(exampleOptions())),
	"static-pod-cert-all": withAllOptions(asStaticPod(withCertificate(exampleOptions()))),
}

var examplePin = identity.Pin{MountAccessor: "transit_0a1b2c3d", Version: 1, CreatedAt: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}

// initWithoutOpenBao is Init with examplePin in place of the step that talks to OpenBao, which
// test/integration/setup covers.
func initWithoutOpenBao(o Options) (*output.Report, error) {
	r, err := newRun(context.Background(), o)
	if err != nil {
		return nil, err
	}
	if err := r.finish(context.Background(), examplePin); err != nil {
		return nil, err
	}
	return r.report, nil
}

// mustInit runs Init with a new output directory, and extracts the bundle into it.
func mustInit(t *testing.T, o Options) (dir string, r *output.Report) {
	t.Helper()
	o.Dir = filepath.Join(t.TempDir(), "output")
	r, err := initWithoutOpenBao(o)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range readBundle(t, o.Dir, anyNode).Files {
		writeFile(t, filepath.Join(o.Dir, f.Name), string(f.Content))
	}
	return o.Dir, r
}

// generateBundle returns the defaulted options, the configuration and the files of a bundle without
// credentials. It does not write to disk.
func generateBundle(o Options) (Options, *config.Config, []bundle.File, error) {
	if err := o.validateEncoding(); err != nil {
		return o, nil, nil, err
	}
	c, err := newCluster(o)
	if err != nil {
		return o, nil, nil, err
	}
	b, err := c.buildBundle(anyNode, nil)
	return c.Options, c.config, b.Files, err
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestGolden(t *testing.T) {
	for name, o := range variants {
		t.Run(name, func(t *testing.T) {
			dir, r := mustInit(t, o)
			entries, err := os.ReadDir(dir)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range entries {
				if e.IsDir() || strings.HasPrefix(e.Name(), "recovery-") || slices.Contains([]string{anyNode + ".tar", caFile, gitignoreFile}, e.Name()) {
					continue
				}
				goldentest.Check(t, filepath.Join("testdata", name, e.Name()), readFile(t, filepath.Join(dir, e.Name())))
			}
			var page strings.Builder
			if err := output.WriteText(&page, r, text.Style{}); err != nil {
				t.Fatal(err)
			}
			// Replace the temporary directory with a stable path.
			goldentest.Check(t, filepath.Join("testdata", name, "report.txt"), strings.ReplaceAll(page.String(), dir, "/srv/openbao-kms"))
		})
	}
}

// k3s and RKE2 use the systemd files, except that the API server flags go in a drop-in directory.
func TestDistributions(t *testing.T) {
	systemdDir, _ := mustInit(t, exampleOptions())
	for _, name := range []string{K3s, RKE2} {
		o := exampleOptions()
		o.For = name
		dir, _ := mustInit(t, o)
		for _, f := range readBundle(t, dir, anyNode).Files {
			got := readFile(t, filepath.Join(dir, f.Name))
			if f.Name != bundle.RancherFile {
				if f.Role != bundle.RoleRecovery && got != readFile(t, filepath.Join(systemdDir, f.Name)) {
					t.Errorf("%s: %s differs from the systemd variant", name, f.Name)
				}
				continue
			}
			goldentest.Check(t, filepath.Join("testdata", name+".yaml"), got)
			if want := "/etc/rancher/" + name + "/config.yaml.d/openbao-kms.yaml"; f.Target != want {
				t.Errorf("target = %s, want %s", f.Target, want)
			}
			var lists map[string][]string
			if err := yaml.UnmarshalStrict([]byte(got), &lists); err != nil ||
				!slices.Contains(lists["kube-apiserver-arg+"], "encryption-provider-config="+encryptionPath) {
				t.Errorf("%s: got %q, error %v; want an encryption-provider-config argument", name, lists, err)
			}
		}
		if _, err := os.Stat(filepath.Join(dir, bundle.RancherFile)); err != nil {
			t.Error(err)
		}
	}
}

// The files in deploy/ are the output of init for the example options.
func TestDeployFilesAreUpToDate(t *testing.T) {
	const deploy = "../../deploy"
	for path, from := range map[string]struct {
		options Options
		file    string
	}{
		"systemd/bao-kms-provider.service":       {exampleOptions(), unitFile},
		"static-pod/bao-kms-provider.yaml":       {asStaticPod(exampleOptions()), manifestFile},
		"tmpfiles.d/openbao-kms.conf":            {exampleOptions(), bundle.TmpfilesFile},
		"sysusers.d/openbao-kms.conf":            {exampleOptions(), bundle.SysusersFile},
		"sysusers.d/openbao-kms-static-pod.conf": {asStaticPod(exampleOptions()), bundle.SysusersFile},
	} {
		dir, _ := mustInit(t, from.options)
		goldentest.Check(t, filepath.Join(deploy, path), readFile(t, filepath.Join(dir, from.file)))
	}
	systemdDir, _ := mustInit(t, exampleOptions())
	pod, _ := mustInit(t, asStaticPod(exampleOptions()))
	if readFile(t, filepath.Join(systemdDir, bundle.TmpfilesFile)) != readFile(t, filepath.Join(pod, bundle.TmpfilesFile)) {
		t.Error("the systemd and static pod tmpfiles.d files differ, but deploy/ has only one")
	}
}
