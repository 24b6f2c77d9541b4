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
	"github.com/baokms/baokms/internal/apiserver/resources"
	"github.com/baokms/baokms/internal/provider/config"
)

// formatProvider returns a provider as indented YAML. It preserves the original scalars, so that a
// key named 2026-01-01 is not converted to a timestamp.
func formatProvider(provider encryptionconfig.Provider) (string, error) {
	text, err := yaml.Marshal([]*yaml.Node{provider.Source()})
	return strings.ReplaceAll("\n"+strings.TrimSpace(string(text)), "\n", "\n      "), err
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
		if newestInstance(rule.Providers) > newestInstance(rule.Providers[:1]) {
			return "already includes this provider for decryption only, which indicates an unfinished migration",
				"continue with the previously generated files"
		}
	}
	return checkSourceNames(c)
}

// checkSourceNames rejects a misspelled resource. Correcting it would not be safe, because the objects of
// the intended resource are not encrypted with the rule's providers. Resources that only other
// Kubernetes versions have are accepted.
func checkSourceNames(c *encryptionconfig.Config) (text, fix string) {
	for i, rule := range c.Rules {
		for j, name := range rule.Resources {
			if misspelled, ok := errors.AsType[*resources.NameError](resources.CheckName(name)); ok {
				return fmt.Sprintf("has a name that matches no resource in resources[%d].resources[%d]", i, j),
					"delete that name from a copy of the file, and do not correct it there; in --resources, " + misspelled.Fix()
			}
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
// never reused, because its state may still be on the nodes. Without the file, the instance is the
// recorded one.
func (o Options) withMigrationSource() Options {
	if o.MigrateFrom == "" {
		o.instance, o.source = max(config.FirstInstance, o.saved.settings.recorded.Instance), migrationSource{}
		return o
	}
	if o.source.content == nil { // a pipe can be read only once
		o.source = o.readMigrationSource()
	}
	o.instance = max(config.FirstInstance, newestInstance(o.source.config.Providers())+1)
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

// checkMigrationSource reports whether this provider can be added to the --migrate-from file. Problems
// never quote the file, because it contains keys.
func (p flagProblems) checkMigrationSource(o *Options) bool {
	if o.source.problem != "" {
		p.add("migrate-from", "refers to a file that "+o.source.problem, o.source.fix)
		return false
	}
	// init would change an existing role, and the old role's name is unknown.
	if suffix := o.instance.Suffix(); o.AuthRole != o.ProviderName && !strings.HasSuffix(o.AuthRole, suffix) {
		p.add("auth-role", "may be the role of the running provider, which would lose access to its key",
			"omit it, or use a new name that ends in "+suffix)
	}
	isTaken := func(g resourceGroup) bool { return hasKMSName(&o.source.config, g.Name) }
	if hasKMSName(&o.source.config, o.ProviderName) || slices.ContainsFunc(o.saved.groups, isTaken) {
		p.add("provider-name", "conflicts with a KMS provider in the --migrate-from file", "use a different name")
	}
	return true
}

// oldKeysEntry is the entry of --remove that drops the --migrate-from file.
const oldKeysEntry = "migrate-from"

// withoutOldKeys returns o without the --migrate-from file. given holds the options before the saved
// ones were added.
func (o Options) withoutOldKeys(given Options) (Options, error) {
	switch {
	case given.MigrateFrom != "":
		return o, newFlagError("remove", "contains "+oldKeysEntry+", but that flag is also set", "omit --migrate-from")
	case o.MigrateFrom != "" && o.saved.ungroupedResources != nil:
		return o, newFlagError("remove", "contains "+oldKeysEntry+", but "+settingsFile+" does not record the file's resources yet",
			"run init once without --remove")
	}
	o.MigrateFrom, o.dropsOldKeys = "", true
	return o, nil
}

// checkSavedSource rejects a run that would replace or omit the saved keys without a request.
func (c *cluster) checkSavedSource(dir *directory) error {
	const differs = "the saved " + migrateFromFile + ", whose keys older etcd backups may need"
	switch {
	case !dir.has(migrateFromFile) || c.dropsOldKeys || slices.Equal(dir.files[migrateFromFile], c.source.content):
		return nil
	case c.MigrateFrom == "":
		return newFlagError("migrate-from", "is not set, so the bundles would lack "+differs,
			"pass that file, or delete it with --remove "+oldKeysEntry)
	}
	return newFlagError("migrate-from", "differs from "+differs,
		"omit the flag; if no node uses the bundles yet, move the saved file away and run init again")
}
