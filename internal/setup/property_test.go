package setup

import (
	"errors"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/provider/config"
)

// specialStrings have a special meaning in YAML or a shell, or are otherwise easy to misinterpret.
var specialStrings = []string{
	"", "no", "yes", "null", "~", "true", "1", "007", "0x1f", "1e3", ".5", "1_000", "0o17", "12:30", "2001-01-01", "=", "<<", "-",
	"--", "?", ":", ": a", "a: b", "a #b", "#", "&a", "*a", "!a", "!!str a",
	"|", ">", "%", "@", "`", `"`, `'`, `\`, `\n`, `a"b`, "a'b", `a\b`, "{}", "[]", "[a]", "{a: b}", ",", "a, b", "---", "...",
	"{{.}}", "$(id)", "`id`", "$HOME", "a;b", "ä", "日本", "😀", "\u2028", "\u2029",
	"\ufeff", "\ufffd", "\ufffe", "\uffff", "\U0001ffff", "\u200b", "\u00ad", "\u00a0", "a\u00a0b", "a\tb", "a\nb", "a\x00",
	"a\x7fb", "a\u0085b", "\xff", "a ", " a",
}

func arbitraryString() *rapid.Generator[string] {
	return rapid.OneOf(
		rapid.SampledFrom(specialStrings),
		rapid.String(),
		rapid.StringMatching(`[a-z0-9][a-z0-9._-]{0,12}[a-z0-9]`),
		rapid.Map(rapid.SliceOfN(rapid.SampledFrom(specialStrings), 2, 4), func(parts []string) string { return strings.Join(parts, "x") }),
	)
}

// randomizeFlags changes up to three flags. With more changes, almost every input would be invalid.
func randomizeFlags(t *rapid.T, o *Options) {
	flags := stringFlags(o)
	for range rapid.IntRange(0, 3).Draw(t, "changes") {
		if f := rapid.SampledFrom(flags).Draw(t, "flag"); f.Choices == nil {
			*f.Value.(*string) = arbitraryString().Draw(t, f.Name)
		}
	}
	if rapid.Bool().Draw(t, "other resources") {
		o.Resources = rapid.SliceOfN(rapid.SampledFrom([]string{
			"secrets", "configmaps", "*.", "*.*", "no.example.net", "*.null", "events", "007",
		}), 1, 3).Draw(t, "resources")
	}
}

// For any flag values, Init either rejects them or generates files that parse to the same values.
func TestGeneratedFilesRoundTrip(t *testing.T) {
	accepted := 0
	rapid.Check(t, func(t *rapid.T) {
		o := rapid.SampledFrom([]Options{
			exampleOptions(), withCertificate(exampleOptions()), asStaticPod(exampleOptions()), withAllOptions(exampleOptions()),
			withAllOptions(asStaticPod(withCertificate(exampleOptions()))), withAllOptions(withSecretID(exampleOptions())),
		}).Draw(t, "base")
		randomizeFlags(t, &o)
		defaulted, _, list, err := generateBundle(o)
		var flagErr *FlagError
		if errors.As(err, &flagErr) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		accepted++
		checkGeneratedFiles(t, defaulted, list)
	})
	if accepted < 10 {
		t.Errorf("%d inputs were accepted, want at least 10", accepted)
	}
}

// Each special string is tested in one identity field at a time.
func TestSpecialIdentityValuesRoundTrip(t *testing.T) {
	accepted := 0
	for _, v := range specialStrings {
		for _, field := range []func(*Options) *string{
			func(o *Options) *string { return &o.InstanceID }, func(o *Options) *string { return &o.Namespace },
			func(o *Options) *string { return &o.ProviderName }, func(o *Options) *string { return &o.KeyLineage },
			func(o *Options) *string { return &o.JWTSubject },
		} {
			o := exampleOptions()
			o.AuthRole = "role"
			*field(&o) = v
			defaulted, _, list, err := generateBundle(o)
			var flagErr *FlagError
			if err != nil && !errors.As(err, &flagErr) {
				t.Errorf("%q: %v", v, err)
			}
			if err == nil {
				accepted++
				checkGeneratedFiles(t, defaulted, list)
			}
		}
	}
	if accepted < 100 {
		t.Errorf("%d inputs were accepted, want at least 100", accepted)
	}
}

type testingT interface {
	Helper()
	Fatalf(string, ...any)
}

// checkGeneratedFiles parses the files as their consumers would and compares the values with o.
func checkGeneratedFiles(t testingT, o Options, list []bundle.File) {
	t.Helper()
	load := func(name string) []byte {
		for _, f := range list {
			if f.Name == name {
				return f.Content
			}
		}
		t.Fatalf("%s was not generated", name)
		return nil
	}
	c, err := config.Parse(load(configFile))
	if err != nil {
		t.Fatalf("%v", err)
	}
	got := map[string]string{
		"address": c.OpenBao.Address.String(), "server name": c.OpenBao.TLSServerName, "ca": c.OpenBao.CACertFile,
		"instance": c.OpenBao.InstanceID, "namespace": c.OpenBao.Namespace, "mount": c.Transit.MountPath, "key": c.Transit.KeyName,
		"provider": c.Transit.KeyIDScope.ProviderName, "cluster": c.Transit.KeyIDScope.ClusterID,
		"mount id": c.Transit.KeyIDScope.TransitMountID, "lineage": c.Transit.KeyIDScope.KeyLineageID,
		"group": string(c.Server.SocketGroup), "bind": c.Server.BindSocket, "metrics": c.Server.MetricsAddress,
		"health": c.Server.HealthAddress,
	}
	want := map[string]string{
		"address": o.Address, "server name": o.TLSServerName, "ca": o.CACertFile,
		"instance": o.InstanceID, "namespace": o.Namespace, "mount": o.TransitMount, "key": o.TransitKey,
		"provider": o.ProviderName, "cluster": o.ClusterID, "mount id": o.TransitMountID, "lineage": o.KeyLineage,
		"group": o.SocketGroup, "bind": config.AtStart, "metrics": o.MetricsAddress, "health": o.HealthAddress,
	}
	if j := c.Auth.JWT; j != nil {
		got["auth"] = strings.Join([]string{
			j.MountPath, j.Role, j.JWTFile, j.ExpectedIssuer, j.ExpectedAudience.String(), j.ExpectedSubject,
		}, "\n")
		want["auth"] = strings.Join([]string{o.AuthMount, o.AuthRole, o.JWTFile, o.JWTIssuer, o.JWTAudience, o.JWTSubject}, "\n")
	}
	if x := c.Auth.Cert; x != nil {
		got["auth"] = strings.Join([]string{x.MountPath, x.Name, x.CertificateFile, x.KeyFile}, "\n")
		want["auth"] = strings.Join([]string{o.AuthMount, o.AuthRole, o.CertFile, o.CertKeyFile}, "\n")
	}
	if a := c.Auth.AppRole; a != nil {
		got["auth"] = strings.Join([]string{a.MountPath, a.RoleID, a.SecretIDFile}, "\n")
		want["auth"] = strings.Join([]string{o.AuthMount, o.AuthRole, o.SecretIDFile}, "\n")
	}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("configuration values = %q\nwant %q", got, want)
	}
	for _, name := range []string{bundle.EncryptFile, bundle.PrepareFile} {
		checkEncryptionConfig(t, load(name), o)
	}
	if o.For == StaticPod {
		checkStaticPod(t, load(manifestFile), o)
	}
}

func checkEncryptionConfig(t testingT, raw []byte, o Options) {
	t.Helper()
	var e struct {
		APIVersion, Kind string
		Resources        []struct {
			Resources []string
			Providers []struct {
				KMS      *struct{ APIVersion, Name, Endpoint, Timeout string }
				Identity *struct{}
			}
		}
	}
	if err := yaml.UnmarshalStrict(raw, &e); err != nil {
		t.Fatalf("%v in\n%s", err, raw)
	}
	if len(e.Resources) != 1 || !slices.Equal(e.Resources[0].Resources, slices.Sorted(slices.Values(o.Resources))) || len(e.Resources[0].Providers) != 2 {
		t.Fatalf("EncryptionConfiguration resources = %+v, want %q", e.Resources, o.Resources)
	}
	found := 0
	for _, p := range e.Resources[0].Providers {
		if p.KMS != nil && p.KMS.Name == o.ProviderName && p.KMS.APIVersion == "v2" &&
			p.KMS.Endpoint == "unix:///run/openbao-kms/kms.sock" && p.KMS.Timeout == "3s" {
			found++
		}
	}
	if found != 1 {
		t.Fatalf("the EncryptionConfiguration has no valid provider named %q:\n%s", o.ProviderName, raw)
	}
}

func checkStaticPod(t testingT, raw []byte, o Options) {
	t.Helper()
	var p struct {
		Spec struct {
			Containers []struct{ Image string }
			Volumes    []struct{ HostPath struct{ Path string } }
		}
	}
	if err := yaml.Unmarshal(raw, &p); err != nil {
		t.Fatalf("%v in\n%s", err, raw)
	}
	if len(p.Spec.Containers) != 1 || p.Spec.Containers[0].Image != o.Image {
		t.Fatalf("the pod runs %q, want %q", p.Spec.Containers, o.Image)
	}
	mounted := map[string]bool{}
	for _, v := range p.Spec.Volumes {
		mounted[v.HostPath.Path] = true
	}
	for _, path := range o.credentialPaths() {
		if !mounted[filepath.Dir(path)] {
			t.Fatalf("the pod does not mount the directory of %q", path)
		}
	}
}
