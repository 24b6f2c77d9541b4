package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/provider/config"
)

// resourceGroup is an element of an EncryptionConfiguration's resources list.
type resourceGroup struct {
	Resources []string
	// Name is the name of this provider in the group, or empty if the group is not encrypted.
	Name string
	// SocketPath is the path of this provider's KMS socket.
	SocketPath string
	// OtherProviders holds the remaining providers as indented YAML.
	OtherProviders string
}

// formatProviders returns providers as indented YAML. It preserves the original scalars, so that a
// key named 2026-01-01 is not converted to a timestamp.
func formatProviders(providers []encryptionconfig.Provider) (string, error) {
	var result string
	for _, provider := range providers {
		text, err := yaml.Marshal([]*yaml.Node{expandAliases(provider.Source())})
		if err != nil {
			return "", err
		}
		result += strings.ReplaceAll("\n"+strings.TrimSpace(string(text)), "\n", "\n      ")
	}
	return result, nil
}

// expandAliases returns a copy of n with aliases resolved, because a generated file may omit their
// anchors. It drops comments, which could otherwise be misplaced.
func expandAliases(n *yaml.Node) *yaml.Node {
	for n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	expanded := &yaml.Node{Kind: n.Kind, Style: n.Style, Tag: n.Tag, Value: n.Value}
	for _, child := range n.Content {
		expanded.Content = append(expanded.Content, expandAliases(child))
	}
	return expanded
}

// encryptionPathFix explains how to locate the existing file.
const encryptionPathFix = "use a copy of the file in kube-apiserver's --encryption-provider-config flag"

// readInput reads a file that a flag refers to. A problem omits the path, which is a flag value.
func (o *Options) readInput(path string) (content []byte, problem string) {
	if content, ok := o.saved.inputs[path]; ok {
		return content, ""
	}
	content, err := os.ReadFile(path)
	if pathError, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathError.Err
	}
	if err != nil {
		return nil, "cannot be read: " + err.Error()
	}
	return content, ""
}

func (o *Options) readMigrationSource() (s migrationSource) {
	if s.content, s.problem = o.readInput(o.MigrateFrom); s.problem != "" {
		s.fix = encryptionPathFix
		return s
	}
	parsed, err := encryptionconfig.Parse(s.content)
	if invalid, ok := errors.AsType[*encryptionconfig.Error](err); ok {
		s.problem, s.fix = "is not a valid EncryptionConfiguration: "+invalid.Cause(), invalid.Fix
		return s
	}
	s.config = *parsed
	s.problem, s.fix = checkMigratable(parsed)
	return s
}

// checkMigratable returns the reason why this provider cannot be added to a valid file, and the
// remedy. Both are empty if it can be added.
func checkMigratable(c *encryptionconfig.Config) (text, fix string) {
	if !c.SupportsReload() {
		return "uses a KMS v1 provider in two groups, which the API server rejects with " +
			"--encryption-provider-config-automatic-reload", "merge the groups"
	}
	listed := map[encryptionconfig.Resource]bool{}
	for _, rule := range c.Rules {
		for _, name := range rule.Resources {
			resource := encryptionconfig.ParseResource(name)
			if listed[resource] {
				return "lists a resource in two groups, which may conflict", "merge the groups, keeping the current first provider first"
			}
			listed[resource] = true
		}
		switch {
		case len(rule.Providers) > 1 && rule.Providers[0].Type == encryptionconfig.Identity:
			return "lists identity before another provider, which indicates an unfinished migration",
				"finish enabling or disabling encryption on every API server, so that identity is the last or only provider"
		case newestInstance(rule.Providers) > newestInstance(rule.Providers[:1]):
			return "already includes this provider for decryption only, which indicates an unfinished migration",
				"continue with the previously generated files"
		}
	}
	return "", ""
}

// newestInstance returns the highest instance of this provider in the list, or 0 if there is none.
func newestInstance(providers []encryptionconfig.Provider) (newest config.Instance) {
	for _, provider := range providers {
		if instance, ok := config.InstanceForSocket(provider.Endpoint); ok {
			newest = max(newest, instance)
		}
	}
	return newest
}

// migrationSource is the --migrate-from file, or the problem with it.
type migrationSource struct {
	content      []byte
	config       encryptionconfig.Config
	problem, fix string
}

// portStride is the distance between the default ports of consecutive instances.
const portStride = 10

// withMigrationSource reads the --migrate-from file, if any, and returns a copy of o for the next
// instance. Paths and ports that have their default values move to that instance. A lower number is
// never reused, because its state may still be on the nodes.
func (o Options) withMigrationSource() Options {
	o.instance = config.FirstInstance
	if o.MigrateFrom == "" {
		return o
	}
	if o.source.content == nil { // a pipe can be read only once
		o.source = o.readMigrationSource()
	}
	o.instance = max(o.instance, newestInstance(o.source.config.Providers())+1)
	for field, defaultPath := range map[*string]string{
		&o.CACertFile: caPath, &o.JWTFile: jwtPath, &o.CertFile: certPath, &o.CertKeyFile: keyPath, &o.SecretIDFile: secretPath,
		&o.ClientCertFile: certPath, &o.ClientKeyFile: keyPath,
	} {
		if *field == defaultPath {
			*field = filepath.Join(o.instance.ConfigDir(), filepath.Base(defaultPath))
		}
	}
	defaults := Defaults()
	for field, defaultAddress := range map[*string]string{
		&o.MetricsAddress: defaults.MetricsAddress, &o.HealthAddress: defaults.HealthAddress,
	} {
		if *field == defaultAddress {
			first := netip.MustParseAddrPort(defaultAddress)
			*field = netip.AddrPortFrom(first.Addr(), first.Port()+portStride*uint16(o.instance-1)).String()
		}
	}
	return o
}

// isKeyMigration reports whether the generated provider runs next to an earlier instance.
func (o *Options) isKeyMigration() bool { return o.instance > config.FirstInstance }

// migrateResourceGroups returns the groups of the existing EncryptionConfiguration, with this
// provider added to each encrypted group. Problems never quote the file, because it contains keys.
func (p flagProblems) migrateResourceGroups(o *Options) (groups []resourceGroup) {
	if !slices.Equal(o.Resources, Defaults().Resources) {
		p.add("resources", "cannot be combined with --migrate-from", "remove it; the existing file determines the resources")
	}
	if o.source.problem != "" {
		p.add("migrate-from", "refers to a file that "+o.source.problem, o.source.fix)
		return nil
	}
	// init would change an existing role, and the old role's name is unknown.
	if suffix := o.instance.Suffix(); o.AuthRole != o.ProviderName && !strings.HasSuffix(o.AuthRole, suffix) {
		p.add("auth-role", "may be the role of the running provider, which would lose access to its key",
			"omit it, or use a new name that ends in "+suffix)
	}
	encrypted := 0
	for _, rule := range o.source.config.Rules {
		otherProviders, err := formatProviders(rule.Providers)
		if err != nil { // Omit the error, which may quote a key.
			p.add("migrate-from", "refers to a file whose providers cannot be copied", "remove YAML tags from a copy of the file")
		}
		added := resourceGroup{Resources: rule.Resources, SocketPath: o.instance.SocketPath(), OtherProviders: otherProviders}
		if rule.Providers[0].Type != encryptionconfig.Identity {
			encrypted++
			added.Name = o.ProviderName
			if encrypted > 1 { // the API server requires unique KMS provider names
				added.Name += fmt.Sprintf("-%d", encrypted)
			}
		}
		groups = append(groups, added)
	}
	for _, provider := range o.source.config.Providers() {
		if provider.IsKMS() && slices.ContainsFunc(groups, func(g resourceGroup) bool { return g.Name == provider.Name }) {
			p.add("provider-name", "conflicts with a KMS provider in the --migrate-from file", "use a different name")
		}
	}
	if encrypted == 0 {
		p.add("migrate-from", "refers to a file that does not enable encryption",
			"omit the flag and replace that file with the generated ones")
	}
	return groups
}
