package rancherconfig

import (
	"cmp"
	"errors"
	"io/fs"
	"net"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// Keys of the settings that pass flags and, on RKE2, volumes to the API server.
const (
	apiServerArgs   = "kube-apiserver-arg"
	apiServerMounts = "kube-apiserver-extra-mount"
)

// DataDir returns the directory with the server's certificates and database.
func (c *Config) DataDir() string {
	return cmp.Or(c.valueOrVariable("data-dir"), "/var/lib/rancher/"+string(c.distribution))
}

func (c *Config) serverPath(name string) string { return path.Join(c.DataDir(), "server", name) }

func (c *Config) exists(file string) bool {
	_, err := fs.Stat(c.root, toFSPath(file))
	return !errors.Is(err, fs.ErrNotExist)
}

// IsInstalled reports whether the node has the server's systemd unit.
func (c *Config) IsInstalled() bool { return c.service.args != nil }

// HasStarted reports whether the server has ever run with this data directory. Certificates and a
// database are no sign of that, because an operator can provide them.
func (c *Config) HasStarted() bool { return c.exists(c.AdminKubeconfig()) }

// HasAPIServer is false for a server that runs only etcd.
func (c *Config) HasAPIServer() bool { return !c.isEnabled("disable-apiserver") }

// AdminKubeconfig returns the path of the administrator's credentials. Unlike the copy in
// /etc/rancher, this file cannot be moved.
func (c *Config) AdminKubeconfig() string { return c.serverPath("cred/admin.kubeconfig") }

// KubeletKubeconfig returns the path of the kubelet's credentials, which contain the Node's name.
func (c *Config) KubeletKubeconfig() string {
	return path.Join(c.DataDir(), "agent/kubelet.kubeconfig")
}

// Port returns the port on which other nodes reach the API. On k3s, it belongs to the supervisor,
// which passes the requests to the API server in the same process.
func (c *Config) Port() string {
	if c.distribution == RKE2 {
		return cmp.Or(c.Flag("secure-port"), "6443")
	}
	return cmp.Or(c.value("https-listen-port"), "6443")
}

// LocalAddress returns a host:port of the API that cannot lead to another node.
func (c *Config) LocalAddress() string {
	bound := c.value("bind-address")
	if c.distribution == RKE2 {
		bound = c.Flag("bind-address")
	}
	host := c.loopback()
	if ip := net.ParseIP(bound); ip != nil && !ip.IsUnspecified() {
		host = ip.String()
	}
	return net.JoinHostPort(host, c.Port())
}

// loopback returns the loopback address of the cluster's primary IP family.
func (c *Config) loopback() string {
	if strings.Contains(c.firstItem("service-cidr"), ":") {
		return "::1"
	}
	return "127.0.0.1"
}

// AdvertiseIP returns the address that the server publishes in the kubernetes Service, or "" for
// that of the default route.
func (c *Config) AdvertiseIP() string {
	return cmp.Or(c.Flag("advertise-address"), c.value("advertise-address"), c.firstItem("node-external-ip"), c.firstItem("node-ip"))
}

// firstItem returns the first item of a list whose values can also be separated by commas.
func (c *Config) firstItem(key string) string {
	item, _, _ := strings.Cut(strings.Join(c.values(key), ","), ",")
	return item
}

// FlagValues returns the value of each occurrence of an API server flag. It knows the flags that the
// operator passes, and those that the server itself sets for encryption.
func (c *Config) FlagValues(name string) []string {
	defaults := map[string][]string{}
	// RKE2 cannot turn this setting off.
	if c.distribution == RKE2 || c.isEnabled("secrets-encryption") {
		defaults["encryption-provider-config"] = []string{c.serverPath("cred/encryption-config.json")}
		defaults["encryption-provider-config-automatic-reload"] = []string{"true"}
	}
	return mergeFlags(defaults, c.values(apiServerArgs))[name]
}

// Flag returns the value that the API server uses for a flag, or "" if it is not set.
func (c *Config) Flag(name string) string { return last(c.FlagValues(name)) }

// mergeFlags applies arguments in the form NAME=VALUE. An argument replaces the default, unless its
// name ends with + to append to the values so far, or with - to precede them.
func mergeFlags(defaults map[string][]string, arguments []string) map[string][]string {
	flags := map[string][]string{}
	for _, argument := range arguments {
		key, value, hasValue := strings.Cut(strings.TrimPrefix(argument, "--"), "=")
		if !hasValue {
			value = "true"
		}
		name := strings.TrimRight(key, "+-")
		if flags[name] == nil && name != key {
			flags[name] = defaults[name]
		}
		if strings.HasSuffix(key, "-") {
			flags[name] = slices.Concat([]string{value}, flags[name])
		} else {
			flags[name] = slices.Concat(flags[name], []string{value})
		}
	}
	for name, values := range defaults {
		if flags[name] == nil {
			flags[name] = values
		}
	}
	return flags
}

// HostPath returns the location on the node of the file that an API server flag refers to, or "" if
// the flag is not set.
func (c *Config) HostPath(flag string) string {
	file := c.Flag(flag)
	if c.distribution != RKE2 {
		return file
	}
	resolved, longest := file, 0
	for _, mount := range c.values(apiServerMounts) {
		source, target, _ := strings.Cut(mount, ":")
		target, _, _ = strings.Cut(target, ":")
		if relative, err := filepath.Rel(target, file); err == nil && filepath.IsLocal(relative) && len(target) > longest {
			resolved, longest = path.Join(source, relative), len(target)
		}
	}
	return resolved
}

// Datastore locates the API server's data. Exactly one of EtcdEndpoints, SQLAddress and SQLitePath
// is set.
type Datastore struct {
	EtcdEndpoints []string
	// EtcdDataDir is the directory of the embedded etcd member, or empty if etcd runs elsewhere.
	EtcdDataDir string
	// SQLAddress is the address of kine's database server. It can contain a password.
	SQLAddress string
	SQLitePath string
	// CAFile, CertFile and KeyFile are the TLS files for etcd or the database server, if any.
	CAFile, CertFile, KeyFile string
}

// Datastore returns the datastore of a server that has started.
func (c *Config) Datastore() Datastore {
	endpoint := c.valueOrVariable("datastore-endpoint")
	// An existing member takes precedence over the settings. A server without a member of its own
	// forwards the same port to the other servers.
	if hasMember := c.exists(c.serverPath("db/etcd/member/wal")); hasMember || c.isEnabled("disable-etcd") {
		d := Datastore{
			EtcdEndpoints: []string{"https://" + net.JoinHostPort(c.loopback(), "2379")}, CAFile: c.serverPath("tls/etcd/server-ca.crt"),
			CertFile: c.serverPath("tls/etcd/client.crt"), KeyFile: c.serverPath("tls/etcd/client.key"),
		}
		if hasMember {
			d.EtcdDataDir = c.serverPath("db/etcd")
		}
		return d
	}
	d := Datastore{
		CAFile: c.valueOrVariable("datastore-cafile"), CertFile: c.valueOrVariable("datastore-certfile"),
		KeyFile: c.valueOrVariable("datastore-keyfile"),
	}
	switch scheme, rest, _ := strings.Cut(endpoint, "://"); scheme {
	case "", "sqlite":
		// The server's working directory is DATA_DIR/server.
		file, _, _ := strings.Cut(rest, "?")
		if file = cmp.Or(file, "db/state.db"); !path.IsAbs(file) {
			file = c.serverPath(file)
		}
		return Datastore{SQLitePath: file}
	case "http", "https":
		d.EtcdEndpoints = strings.Split(endpoint, ",")
	default:
		d.SQLAddress = endpoint
	}
	return d
}
