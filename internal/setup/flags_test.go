package setup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// Each option is bound to a distinct field, and each flag has a help text.
func TestOptionDefinitions(t *testing.T) {
	o := Defaults()
	names, values := map[string]bool{}, map[any]bool{}
	for _, f := range o.options() {
		if names[f.Name] || values[f.Value] {
			t.Errorf("%s duplicates the name or field of another option", f.Name)
		}
		names[f.Name], values[f.Value] = true, true
		if f.requiredIf != optional && (f.Help == "" || f.Example == "") {
			t.Errorf("%s is required, but has the help %q and the example %q", f.Name, f.Help, f.Example)
		}
		if f.Choices != nil && !slices.Contains(f.Choices, f.text()) {
			t.Errorf("%s: the default is not one of %v", f.Name, f.Choices)
		}
	}
	for _, f := range o.Flags() {
		if f.Help == "" || strings.HasSuffix(f.Help, ".") || len("  --"+f.Name+" string   "+f.Help) > 132 {
			t.Errorf("--%s: help %q, want a phrase that fits in 132 columns", f.Name, f.Help)
		}
	}
}

func TestInvalidName(t *testing.T) {
	for _, name := range []string{"", "..", "a/b", "A", "-a", "a b", strings.Repeat("a", maxNameLength+1)} {
		o := minimalOptions(t)
		o.Name = name
		if _, ok := requireFlagProblems(t, o)["NAME"]; !ok {
			t.Errorf("%q was accepted", name)
		}
	}
}

// requireFlagProblems requires Init to return a FlagError without creating files, and returns the
// problems by flag name.
func requireFlagProblems(t *testing.T, o Options) map[string]config.Problem {
	t.Helper()
	parent := t.TempDir()
	if o.Dir == "" {
		o.Dir = filepath.Join(parent, "output")
	}
	r, err := initWithoutOpenBao(o)
	var e *FlagError
	if !errors.As(err, &e) || r != nil {
		t.Fatalf("got %v, %v, want a FlagError", r, err)
	}
	if remaining, err := os.ReadDir(parent); err != nil || len(remaining) > 0 {
		t.Errorf("Init left files behind: %v (error %v)", remaining, err)
	}
	byFlag := map[string]config.Problem{}
	for _, p := range e.Problems {
		flag := strings.TrimSuffix(strings.TrimPrefix(p.Field, "--"), " in "+settingsFile)
		if _, duplicate := byFlag[flag]; duplicate {
			t.Errorf("%s has two problems", p.Field)
		}
		if p.Fix == "" {
			t.Errorf("%s %s: no fix", p.Field, p.Text)
		}
		byFlag[flag] = p
	}
	return byFlag
}

func TestAllMissingFlagsAreReported(t *testing.T) {
	jwt, pod := rerunOptions(""), rerunOptions("")
	jwt.AuthMethod, pod.For = config.MethodJWT, StaticPod
	cases := map[string]struct {
		options Options
		want    []string
	}{
		"default":    {rerunOptions(""), []string{"address", "ca"}},
		"jwt":        {jwt, []string{"address", "ca", "jwt-audience", "jwt-issuer", "jwt-subject"}},
		"static pod": {pod, []string{"address", "ca", "image"}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			byFlag := requireFlagProblems(t, c.options)
			var got []string
			for flag, p := range byFlag {
				got = append(got, flag)
				if !strings.Contains(p.Fix, "--"+flag+" ") && !strings.Contains(p.Fix, flag+": ") {
					t.Errorf("problem has no example for the missing flag: %s", p)
				}
			}
			slices.Sort(got)
			slices.Sort(c.want)
			if !slices.Equal(got, c.want) {
				t.Errorf("reported flags = %v\nwant %v", got, c.want)
			}
		})
	}
}

// Each case makes one flag invalid and expects a problem for only that flag.
func TestInvalidFlags(t *testing.T) {
	type change = func(*Options)
	systemd, cert, pod := exampleOptions(), withCertificate(exampleOptions()), asStaticPod(exampleOptions())
	cases := []struct {
		base   Options
		flag   string
		change change
	}{
		{systemd, "for", func(o *Options) { o.For = "docker" }},
		{systemd, "auth-method", func(o *Options) { o.AuthMethod = "token" }},
		{systemd, "address", func(o *Options) { o.Address = "http://127.0.0.1:8200" }},
		{systemd, "address", func(o *Options) { o.Address = "https://root:hunter2@bao" }},
		{systemd, "tls-server-name", func(o *Options) { o.TLSServerName = "bao:8200" }},
		{systemd, "ca-cert-file", func(o *Options) { o.CACertFile = "ca.pem" }},
		{systemd, "ca-cert-file", func(o *Options) { o.CACertFile = "/etc/a b" }},
		{systemd, "ca-cert-file", func(o *Options) { o.CACertFile = config.FirstInstance.StateDir() + "/ca.pem" }},
		{systemd, "jwt-file", func(o *Options) { o.JWTFile = "/root/jwt" }},
		{systemd, "jwt-file", func(o *Options) { o.JWTFile = "/tmp/jwt" }},
		{pod, "jwt-file", func(o *Options) { o.JWTFile = "/etc/jwt" }},
		{pod, "jwt-file", func(o *Options) { o.JWTFile = "/run/secrets/kubernetes.io/serviceaccount/token" }},
		{pod, "jwt-file", func(o *Options) { o.JWTFile = "/usr/local/bin/jwt" }},
		{pod, "jwt-file", func(o *Options) { o.JWTFile = "/proc/1/jwt" }},
		{pod, "jwt-file", func(o *Options) { o.JWTFile = "/sys/fs/jwt" }},
		{pod, "jwt-file", func(o *Options) { o.JWTFile = "/dev/shm/jwt" }},
		{pod, "ca-cert-file", func(o *Options) { o.CACertFile = "/lib64/ca/ca.pem" }},
		{pod, "ca-cert-file", func(o *Options) { o.CACertFile = "/bin/ca.pem" }},
		{pod, "ca-cert-file", func(o *Options) { o.CACertFile = "/sbin/x/ca.pem" }},
		{pod, "ca-cert-file", func(o *Options) { o.CACertFile = config.DefaultPath }},
		{systemd, "jwt-file", func(o *Options) { o.JWTFile = config.DefaultPath }},
		{cert, "cert-key-file", func(o *Options) { o.CertKeyFile = config.DefaultPath }},
		{systemd, "instance-id", func(o *Options) { o.InstanceID = " a" }},
		{systemd, "instance-id", func(o *Options) { o.InstanceID = "a\nb" }},
		{systemd, "instance-id", func(o *Options) { o.InstanceID = "a\xff" }},
		{systemd, "namespace", func(o *Options) { o.Namespace = "team/" }},
		{systemd, "transit-mount", func(o *Options) { o.TransitMount = "sys" }},
		{systemd, "transit-mount", func(o *Options) { o.TransitMount = "-kms/a" }},
		{systemd, "transit-key", func(o *Options) { o.TransitKey = "~a" }},
		{systemd, "transit-key", func(o *Options) { o.TransitKey = "-a" }},
		{systemd, "auth-role", func(o *Options) { o.AuthRole = "~root" }},
		{systemd, "transit-key", func(o *Options) { o.TransitKey = "a/b" }},
		{systemd, "cluster-id", func(o *Options) { o.ClusterID = "\u0085" }},
		{systemd, "transit-mount-id", func(o *Options) { o.TransitMountID = "a\x00" }},
		{systemd, "key-lineage-id", func(o *Options) { o.KeyLineage = "\u00a0a" }},
		{systemd, "provider-name", func(o *Options) { o.ProviderName = "a:b"; o.AuthRole = "a" }},
		{systemd, "auth-mount", func(o *Options) { o.AuthMount = "jwt" }},
		{systemd, "auth-role", func(o *Options) { o.AuthRole = "a b" }},
		{systemd, "jwt-audience", func(o *Options) { o.JWTAudience = "a,b" }},
		{systemd, "jwt-subject", func(o *Options) { o.JWTSubject = "@/etc/shadow" }},
		{systemd, "jwt-issuer", func(o *Options) { o.JWTIssuer = "-" }},
		{systemd, "jwt-issuer", func(o *Options) { o.JWTIssuer = "a " }},
		{cert, "cert-common-name", func(o *Options) { o.CertCommonName = "*" }},
		{cert, "cert-file", func(o *Options) { o.CertFile = "/run/openbao-kms/client.pem" }},
		{systemd, "socket-group", func(o *Options) { o.SocketGroup = "a b" }},
		{pod, "socket-group", func(o *Options) { o.SocketGroup = "kube-apiserver" }},
		{pod, "socket-group", func(o *Options) { o.SocketGroup = "2147483648" }},
		{pod, "socket-group", func(o *Options) { o.SocketGroup = "3000000000" }},
		{pod, "socket-group", func(o *Options) { o.SocketGroup = "0" }},
		{systemd, "socket-group", func(o *Options) { o.SocketGroup = "0" }},
		{systemd, "socket-group", func(o *Options) { o.SocketGroup = "root" }},
		{systemd, "socket-group", func(o *Options) { o.ReportSocket, o.SocketGroup = true, "openbao-kms-report" }},
		{pod, "socket-group", func(o *Options) { o.ReportSocket, o.SocketGroup = true, "10002" }},
		{pod, "group-id", func(o *Options) { o.ReportSocket, o.GroupID = true, 10002 }},
		{systemd, "metrics-address", func(o *Options) { o.MetricsAddress = "8081" }},
		{systemd, "health-address", func(o *Options) { o.HealthAddress = o.MetricsAddress }},
		{systemd, "image", func(o *Options) { o.Image = "a:b" }},
		{systemd, "user-id", func(o *Options) { o.UserID = 980 }},
		{systemd, "group-id", func(o *Options) { o.GroupID = 980 }},
		{systemd, "cert-file", func(o *Options) { o.CertFile = "/etc/pki/node.pem" }},
		{systemd, "cert-key-file", func(o *Options) { o.CertKeyFile = "/etc/pki/node.key" }},
		{systemd, "cert-common-name", func(o *Options) { o.CertCommonName = "a" }},
		{cert, "jwt-file", func(o *Options) { o.JWTFile = "/run/issuer/openbao/jwt" }},
		{cert, "jwt-issuer", func(o *Options) { o.JWTIssuer = "a" }},
		{cert, "jwt-audience", func(o *Options) { o.JWTAudience = "a" }},
		{cert, "jwt-subject", func(o *Options) { o.JWTSubject = "a" }},
		{pod, "image", func(o *Options) { o.Image = "registry.example.net:5000/provider" }},
		{pod, "image", func(o *Options) { o.Image = "provider:latest" }},
		{pod, "image", func(o *Options) { o.Image = "provider:1 --privileged" }},
		{pod, "user-id", func(o *Options) { o.UserID = 0 }},
		{pod, "group-id", func(o *Options) { o.GroupID = -1 }},
		{onTalos(systemd), "user-id", func(o *Options) { o.UserID = 980 }},
		{onTalos(systemd), "migrate-from", func(o *Options) { o.MigrateFrom = "" }},
		{onTalos(systemd), "new-cluster", func(o *Options) { o.NewCluster = true }},
		{onTalos(systemd), "talos-config", func(o *Options) { o.TalosConfig = "" }},
		{onTalos(systemd), "jwt-file", func(o *Options) { o.JWTFile = "/var/issuer/jwt" }},
		{minimalOptions(t), "nodes", func(o *Options) { o.Nodes = []string{"../a"} }},
		{minimalOptions(t), "nodes", func(o *Options) { o.Nodes = []string{"*"} }},
		{minimalOptions(t), "cert-days", func(o *Options) { o.CertDays = 0 }},
		{cert, "cert-key-file", func(o *Options) { o.CertKeyFile = o.CertFile }},
		{systemd, "resources", func(o *Options) { o.Resources = nil }},
		{systemd, "resources", func(o *Options) { o.Resources = []string{"Secrets"} }},
		{systemd, "resources", func(o *Options) { o.Resources = []string{"secrets", ""} }},
		{systemd, "resources", func(o *Options) { o.Resources = []string{"*"} }},
		{systemd, "resources", func(o *Options) { o.Resources = []string{"secrets.*"} }},
		{systemd, "resources", func(o *Options) { o.Resources = []string{"secrets", "events.events.k8s.io"} }},
		{systemd, "resources", func(o *Options) { o.Resources = []string{"*.extensions"} }},
		{systemd, "resources", func(o *Options) { o.Resources = []string{"serviceipallocations"} }},
		{systemd, "resources", func(o *Options) { o.Resources = []string{"secrets", "secrets"} }},
		{systemd, "resources", func(o *Options) { o.Resources = []string{"*.", "secrets"} }},
		{systemd, "resources", func(o *Options) { o.Resources = []string{"deployments.apps", "*.*"} }},
	}
	for _, c := range cases {
		o := c.base
		c.change(&o)
		flags := o.options()
		flag := flags[slices.IndexFunc(flags, func(f Option) bool { return f.Name == c.flag })]
		name := fmt.Sprintf("%s=%#v (%s, %s)", c.flag, reflect.ValueOf(flag.Value).Elem(), o.For, o.AuthMethod)
		byFlag := requireFlagProblems(t, o)
		p, ok := byFlag[c.flag]
		if !ok || len(byFlag) != 1 {
			t.Errorf("%s: got %v, want a problem with only this flag", name, byFlag)
		}
		goldentest.CheckEntry(t, name, p.String())
	}
}

// The maximum GID for a pod is accepted, and the limit does not apply to systemd.
func TestMaxSocketGroupID(t *testing.T) {
	pod, unit := asStaticPod(exampleOptions()), exampleOptions()
	pod.SocketGroup, unit.SocketGroup = "2147483647", "3000000000"
	mustInit(t, pod)
	mustInit(t, unit)
}

// A token that is pasted into the wrong flag must not appear in an error.
func TestErrorsDoNotLeakValues(t *testing.T) {
	const token = "s.CanaryCanaryCanary\x07"
	o := withAllOptions(exampleOptions())
	for i := range stringFlags(&o) {
		o := withAllOptions(exampleOptions())
		f := stringFlags(&o)[i]
		*f.Value.(*string) = token
		o.Dir = filepath.Join(t.TempDir(), "output")
		_, err := initWithoutOpenBao(o)
		if err == nil {
			t.Errorf("--%s accepted a control character", f.Name)
		}
		if err != nil && strings.Contains(err.Error(), "Canary") {
			t.Errorf("error leaks the value: %v", err)
		}
	}
}

// stringFlags returns all string flags except --dir.
func stringFlags(o *Options) []Option {
	return slices.DeleteFunc(o.options(), func(f Option) bool {
		_, isString := f.Value.(*string)
		return !isString || f.Name == "dir"
	})
}
