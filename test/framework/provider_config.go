package framework

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"sigs.k8s.io/yaml"
)

// socketPathLimit is the longest path of a Unix socket, in bytes.
const socketPathLimit = 107

// ProviderConfig customizes the files that WriteProviderConfig writes. The zero value is valid.
type ProviderConfig struct {
	// Fields sets configuration fields by dotted path, such as "status.probeInterval". A nil value
	// removes the field. See docs/configuration.md.
	Fields map[string]any
	// Claims overrides JWT claims. See [Issuer.Mint].
	Claims map[string]any
}

// ProviderFiles contains the absolute paths and listen addresses of one provider.
type ProviderFiles struct {
	Dir    string
	Config string
	// Socket serves the KMS API and ReportSocket serves the node report. They are in separate
	// directories.
	Socket       string
	ReportSocket string
	State        string
	JWT          string
	// Log receives the provider's output.
	Log string
	// MetricsAddress and HealthAddress are loopback addresses reserved for this provider.
	MetricsAddress string
	HealthAddress  string
}

// Default identity fields. All providers of one cluster use the same values.
const (
	ProviderName = "openbao-kms-local"
	ClusterID    = "local-cluster"
)

// WriteProviderConfig writes the configuration and JWT of a provider that uses bao. Files have mode
// 0600 and directories 0700. The probe and rotation settings are shortened to speed up tests. It
// fails if dir is too long for a Unix socket path.
func WriteProviderConfig(dir string, bao *OpenBao, c ProviderConfig) (ProviderFiles, error) {
	f, err := prepareProviderDir(dir)
	if err != nil {
		return ProviderFiles{}, err
	}
	if err := bao.WriteJWT(f.JWT, c.Claims); err != nil {
		return ProviderFiles{}, err
	}
	return f, f.WriteConfig(bao, c.Fields)
}

// WriteConfig replaces the configuration file, applying fields to the test defaults.
func (f ProviderFiles) WriteConfig(bao *OpenBao, fields map[string]any) error {
	all := f.defaultFields(bao)
	maps.Copy(all, fields)
	tree := map[string]any{}
	for path, value := range all {
		if value != nil {
			setNestedField(tree, strings.Split(path, "."), value)
		}
	}
	raw, err := yaml.Marshal(tree)
	if err != nil {
		return fmt.Errorf("encoding the provider's configuration: %w", err)
	}
	return writeFile(f.Config, raw)
}

func prepareProviderDir(dir string) (ProviderFiles, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return ProviderFiles{}, fmt.Errorf("finding the provider's directory: %w", err)
	}
	f := ProviderFiles{
		Dir:          dir,
		Config:       filepath.Join(dir, "config.yaml"),
		Socket:       filepath.Join(dir, "run", "kms.sock"),
		ReportSocket: filepath.Join(dir, "report", "report.sock"),
		State:        filepath.Join(dir, "state", "key-registry.json"),
		JWT:          filepath.Join(dir, "jwt"),
		Log:          filepath.Join(dir, "provider.log"),
	}
	if n := len(f.ReportSocket); n > socketPathLimit {
		return ProviderFiles{}, fmt.Errorf("the provider directory is too long: the socket path has %d bytes, the limit is %d",
			n, socketPathLimit)
	}
	for _, d := range []string{dir, filepath.Dir(f.Socket), filepath.Dir(f.ReportSocket), filepath.Dir(f.State)} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			return ProviderFiles{}, fmt.Errorf("creating a provider directory: %w", err)
		}
	}
	free, err := processPorts.allocate(2)
	if err != nil {
		return ProviderFiles{}, err
	}
	f.MetricsAddress, f.HealthAddress = loopbackAddress(free[0]), loopbackAddress(free[1])
	return f, nil
}

// defaultFields returns the test configuration of a provider that uses bao.
func (f ProviderFiles) defaultFields(bao *OpenBao) map[string]any {
	return map[string]any{
		"configVersion":                          "v1alpha1",
		"server.socketPath":                      f.Socket,
		"server.socketGroup":                     strconv.Itoa(os.Getgid()),
		"server.metricsAddress":                  f.MetricsAddress,
		"server.healthAddress":                   f.HealthAddress,
		"server.reportSocketPath":                f.ReportSocket,
		"openbao.address":                        bao.Address(),
		"openbao.caCertFile":                     bao.CAFile(),
		"openbao.tlsServerName":                  bao.ServerName(),
		"openbao.timeout":                        "10s", // The default is too short for a busy test machine.
		"openbao.instanceId":                     "local-openbao",
		"auth.method":                            "jwt",
		"auth.jwt.mountPath":                     JWTMount,
		"auth.jwt.role":                          JWTRole,
		"auth.jwt.jwtFile":                       f.JWT,
		"transit.mountPath":                      bao.Mount(),
		"transit.keyName":                        bao.Key(),
		"transit.keyIdScope.providerName":        ProviderName,
		"transit.keyIdScope.clusterId":           ClusterID,
		"transit.keyIdScope.transitMountId":      "local-mount",
		"transit.keyIdScope.keyLineageId":        "local-lineage",
		"state.path":                             f.State,
		"status.probeInterval":                   "1s",
		"rotation.activationDelay":               "2s",
		"rotation.requireStableObservationCount": 2,
	}
}

// setNestedField sets the value at path and creates intermediate maps as needed.
func setNestedField(tree map[string]any, path []string, value any) {
	for len(path) > 1 {
		next, ok := tree[path[0]].(map[string]any)
		if !ok {
			next = map[string]any{}
			tree[path[0]] = next
		}
		tree, path = next, path[1:]
	}
	tree[path[0]] = value
}
