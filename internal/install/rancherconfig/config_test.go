package rancherconfig

import (
	"reflect"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/baokms/baokms/internal/testutil/must"
)

const (
	configFlag = "encryption-provider-config"
	mainFile   = "/etc/rancher/k3s/config.yaml"
	dropInDir  = mainFile + ".d/"
	credFile   = "/var/lib/rancher/k3s/server/cred/encryption-config.json"
	dropIn     = "kube-apiserver-arg+:\n- encryption-provider-config=/ours\n- encryption-provider-config-automatic-reload=true\n"
)

type files map[string]string

func (f files) toFS() fstest.MapFS {
	root := fstest.MapFS{}
	for name, content := range f {
		root[name[1:]] = &fstest.MapFile{Data: []byte(content)}
	}
	return root
}

// showUnit returns the output of systemctl for a unit that passes args to the server.
func showUnit(args string) string {
	return "ExecStart={ path=/usr/local/bin/k3s ; argv[]=/usr/local/bin/k3s server " + args +
		" ; ignore_errors=no ; start_time=[n/a] ; stop_time=[n/a] ; pid=0 ; code=(null) ; status=0/0 }\n" +
		"EnvironmentFiles=/etc/default/k3s (ignore_errors=yes)\nEnvironmentFiles=/etc/systemd/system/k3s.service.env (ignore_errors=yes)\n"
}

func selectFile(path string) string { return "kube-apiserver-arg: [" + configFlag + "=" + path + "]\n" }

func TestEffectiveEncryptionConfiguration(t *testing.T) {
	for name, c := range map[string]struct {
		files                     files
		args, want, withoutDropIn string
	}{
		"no files":           {},
		"secrets-encryption": {files: files{mainFile: "secrets-encryption: true"}, want: credFile, withoutDropIn: credFile},
		"unused cred file":   {files: files{credFile: "{}"}},
		"flag without value": {args: "--secrets-encryption --disable traefik", want: credFile, withoutDropIn: credFile},
		"flag over file":     {files: files{mainFile: "secrets-encryption: true"}, args: "--secrets-encryption=false"},
		"own file":           {files: files{mainFile: "secrets-encryption: true\n" + selectFile("/own")}, want: "/own", withoutDropIn: "/own"},
		"scalar with dashes": {files: files{mainFile: "kube-apiserver-arg: --" + configFlag + "=/own"}, want: "/own", withoutDropIn: "/own"},
		"drop-in appends to a scalar": {
			files: files{mainFile: "kube-apiserver-arg: " + configFlag + "=/own", dropInDir + dropInName: dropIn}, want: "/ours", withoutDropIn: "/own",
		},
		"drop-in without a main file": {files: files{dropInDir + dropInName: dropIn}, want: "/ours"},
		"earlier JSON file replaces the list": {
			files: files{mainFile: selectFile("/own"), dropInDir + "50-rancher.yaml": `{"kube-apiserver-arg": ["v=2"]}`, dropInDir + dropInName: dropIn},
			want:  "/ours",
		},
		"later file replaces the list": {files: files{dropInDir + dropInName: dropIn, dropInDir + "site.YML": "kube-apiserver-arg: [v=2]"}},
		"later file appends":           {files: files{dropInDir + dropInName: dropIn, dropInDir + "site.yaml": "kube-apiserver-arg+: v=2"}, want: "/ours"},
		"hidden file is read":          {files: files{dropInDir + ".a.yaml": selectFile("/own")}, want: "/own", withoutDropIn: "/own"},
		"other files are ignored":      {files: files{dropInDir + "a.yaml.bak": selectFile("/own"), dropInDir + "b.yaml/c.yaml": "["}},
		"prepended value loses to the default": {
			files: files{mainFile: "secrets-encryption: true\nkube-apiserver-arg: [" + configFlag + "-=/own]"}, want: credFile, withoutDropIn: credFile,
		},
		"command line is last": {
			files: files{dropInDir + dropInName: dropIn}, args: "--kube-apiserver-arg --" + configFlag + "=/own", want: "/own", withoutDropIn: "/own",
		},
		"other configuration file": {
			files: files{mainFile: selectFile("/unused"), "/site.yaml": selectFile("/own"), "/site.yaml.d/" + dropInName: dropIn},
			args:  "-c /site.yaml", want: "/ours", withoutDropIn: "/own",
		},
		"variable over --config": {
			files: files{"/etc/default/k3s": "K3S_CONFIG_FILE=/a.yaml", "/a.yaml": selectFile("/a"), "/b.yaml": selectFile("/b")},
			args:  "--config=/b.yaml", want: "/a", withoutDropIn: "/a",
		},
		"arguments from a variable": {
			files: files{"/etc/default/k3s": "# EXTRA=--debug\nEXTRA=\"--secrets-encryption \\\n-d /data\"\n"}, args: "$EXTRA",
			want: "/data/server/cred/encryption-config.json", withoutDropIn: "/data/server/cred/encryption-config.json",
		},
	} {
		t.Run(name, func(t *testing.T) {
			config, err := Load(c.files.toFS(), K3s, showUnit(c.args))
			must.Succeed(t, err)
			if got := config.WithoutDropIn().HostPath(configFlag); got != c.withoutDropIn {
				t.Errorf("the file without the drop-in is %q, want %q", got, c.withoutDropIn)
			}
			if got := config.HostPath(configFlag); got != c.want {
				t.Errorf("the file is %q, want %q", got, c.want)
			}
			if got := config.HasSettings(must.Value(ParseDropIn([]byte(dropIn)))); got != (c.want == "/ours") {
				t.Errorf("HasSettings = %t", got)
			}
		})
	}
}

func TestRKE2AlwaysEncryptsAndMountsFiles(t *testing.T) {
	for content, want := range map[string]string{
		"secrets-encryption: false": "/var/lib/rancher/rke2/server/cred/encryption-config.json",
		selectFile("/etc/own.yaml"): "/etc/own.yaml",
		selectFile("/pod/keys/own.yaml") + "kube-apiserver-extra-mount: [/srv/keys:/pod/keys:ro, /srv/pod:/pod, /srv/key:/pod/key]": "/srv/keys/own.yaml",
	} {
		config := must.Value(Load(files{"/etc/rancher/rke2/config.yaml": content}.toFS(), RKE2, showUnit("")))
		if got := config.HostPath(configFlag); got != want {
			t.Errorf("the file for %q is %q, want %q", content, got, want)
		}
	}
}

func TestSettingsIncludeMounts(t *testing.T) {
	const mounts, file = "kube-apiserver-extra-mount+: [/run/kms:/run/kms:ro]\n", "/etc/rancher/rke2/config.yaml"
	settings := must.Value(ParseDropIn([]byte(dropIn + mounts)))
	for content, want := range map[string]bool{dropIn: false, dropIn + mounts: true} {
		if got := must.Value(Load(files{file: content}.toFS(), RKE2, "")).HasSettings(settings); got != want {
			t.Errorf("HasSettings = %t for %q", got, content)
		}
	}
}

func TestCheckDropIn(t *testing.T) {
	for name, c := range map[string]struct {
		files      files
		args, want string
	}{
		"no files":          {},
		"installed":         {files: files{dropInDir + dropInName: dropIn}},
		"earlier files":     {files: files{mainFile: selectFile("/own"), dropInDir + "10-site.yaml": selectFile("/own")}},
		"later other key":   {files: files{dropInDir + "site.yaml": "kubelet-arg: [v=2]"}, args: "--kubelet-arg --kube-apiserver-arg"},
		"later addition":    {files: files{dropInDir + "site.yaml": "kube-apiserver-arg+: [v=2, " + configFlag + "-automatic-reload]"}},
		"later replacement": {files: files{dropInDir + "site.yaml": "kube-apiserver-arg: [v=2]"}, want: dropInDir + "site.yaml"},
		"later flag":        {files: files{dropInDir + "site.yaml": "kube-apiserver-arg+: " + configFlag + "=/own"}, want: configFlag},
		"command line":      {args: "--kube-apiserver-arg=v=2", want: "--kube-apiserver-arg"},
	} {
		err := must.Value(Load(c.files.toFS(), K3s, showUnit(c.args))).CheckDropIn(must.Value(ParseDropIn([]byte(dropIn))))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error only if it can mention %q", name, err, c.want)
		}
	}
}

func TestDatastore(t *testing.T) {
	const server = "/var/lib/rancher/k3s/server/"
	embedded := func(endpoint, dataDir string) Datastore {
		return Datastore{
			EtcdEndpoints: []string{endpoint}, EtcdDataDir: dataDir,
			CAFile: server + "tls/etcd/server-ca.crt", CertFile: server + "tls/etcd/client.crt", KeyFile: server + "tls/etcd/client.key",
		}
	}
	for name, c := range map[string]struct {
		files      files
		properties string
		want       Datastore
	}{
		"default":        {want: Datastore{SQLitePath: server + "db/state.db"}},
		"data directory": {properties: "Environment=A=1 \"K3S_DATA_DIR=/my data\"\n", want: Datastore{SQLitePath: "/my data/server/db/state.db"}},
		"other SQLite":   {files: files{mainFile: "datastore-endpoint: sqlite:///srv/k3s.db?cache=shared"}, want: Datastore{SQLitePath: "/srv/k3s.db"}},
		"member over settings": {
			files: files{mainFile: "datastore-endpoint: postgres://db", server + "db/etcd/member/wal/0.wal": "", server + "db/state.db": ""},
			want:  embedded("https://127.0.0.1:2379", server+"db/etcd"),
		},
		"IPv6 without a member": {
			files: files{mainFile: "disable-etcd: true\nservice-cidr: fd00::/112,10.43.0.0/16"}, want: embedded("https://[::1]:2379", ""),
		},
		"external etcd": {
			files: files{mainFile: "datastore-endpoint: https://a:2379,https://b:2379\ndatastore-cafile: /ca.pem"},
			want:  Datastore{EtcdEndpoints: []string{"https://a:2379", "https://b:2379"}, CAFile: "/ca.pem"},
		},
		"last environment file": {
			properties: "Environment=K3S_DATASTORE_ENDPOINT=postgres://unit\n",
			files: files{
				"/etc/default/k3s":                    "K3S_DATASTORE_ENDPOINT=postgres://first",
				"/etc/systemd/system/k3s.service.env": `K3S_DATASTORE_ENDPOINT="mysql://u:a\$b'c@tcp(db:3306)/k3s?a=b"` + "\nK3S_DATASTORE_CAFILE='/c\\a'\n",
			},
			want: Datastore{SQLAddress: "mysql://u:a$b'c@tcp(db:3306)/k3s?a=b", CAFile: `/c\a`},
		},
		"file over variable": {
			properties: "Environment=K3S_DATASTORE_ENDPOINT=postgres://unit\n", files: files{mainFile: "datastore-endpoint: postgres://file"},
			want: Datastore{SQLAddress: "postgres://file"},
		},
	} {
		if got := must.Value(Load(c.files.toFS(), K3s, showUnit("")+c.properties)).Datastore(); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestAddresses(t *testing.T) {
	for _, c := range []struct {
		distribution               Distribution
		content, local, advertised string
	}{
		{K3s, "", "127.0.0.1:6443", ""},
		{K3s, "bind-address: 0.0.0.0\nhttps-listen-port: 8443\nnode-ip: 10.0.0.1,fd00::1", "127.0.0.1:8443", "10.0.0.1"},
		{K3s, "bind-address: 10.0.0.1\nnode-ip: 10.0.0.1\nnode-external-ip: [192.0.2.1]", "10.0.0.1:6443", "192.0.2.1"},
		{RKE2, "bind-address: 10.0.0.1\nadvertise-address: 10.0.0.2\nnode-ip: 10.0.0.1", "127.0.0.1:6443", "10.0.0.2"},
		{RKE2, "kube-apiserver-arg: [bind-address=fd00::1, advertise-address=fd00::1]", "[fd00::1]:6443", "fd00::1"},
	} {
		config := must.Value(Load(files{"/etc/rancher/" + string(c.distribution) + "/config.yaml": c.content}.toFS(), c.distribution, ""))
		if config.LocalAddress() != c.local || config.AdvertiseIP() != c.advertised {
			t.Errorf("%+v: got %s and %q", c, config.LocalAddress(), config.AdvertiseIP())
		}
	}
}

func TestLoadRejectsWhatItCannotInterpret(t *testing.T) {
	for want, c := range map[string]struct {
		files      files
		properties string
	}{
		dropInDir + "a.yaml": {files: files{dropInDir + "a.yaml": "canary"}},
		"--config":           {properties: showUnit("--config https://canary/config.yaml")},
		"data-dir":           {files: files{mainFile: "data-dir: canary"}},
		"ExecStart":          {properties: strings.Replace(showUnit("--token canary"), " server ", " agent ", 1)},
	} {
		if _, err := Load(c.files.toFS(), K3s, c.properties); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "canary") {
			t.Errorf("got %v, want an error that mentions %q and no value", err, want)
		}
	}
}
