package install

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/install/transition"
)

// configFile is an EncryptionConfiguration. The zero value stands for an API server without one.
type configFile struct {
	content []byte
	config  *encryptionconfig.Config
}

func parseConfigFile(content []byte) (configFile, error) {
	config, err := encryptionconfig.Parse(content)
	return configFile{content, config}, err
}

func (f configFile) layout() transition.Layout { return transition.NewLayout(f.config) }

// checksum returns the value that an API server reports once it has loaded the file.
func (f configFile) checksum() string {
	if f.config == nil {
		return ""
	}
	return f.config.SHA256
}

// spec is a bundle with the values that the installer derives from its files.
type spec struct {
	*bundle.Bundle
	// final is the goal of an installation. replaced is the file that the bundle migrates from, if any.
	final, replaced configFile
	// configFiles holds all of the bundle's EncryptionConfigurations, starting with final.
	configFiles            []configFile
	socketPath, configPath string // configPath is where the installer writes the EncryptionConfiguration
}

func newSpec(b *bundle.Bundle) (*spec, error) {
	if b.Platform == bundle.Talos {
		return nil, refuse("the bundle is for Talos, which install cannot change; follow docs/install/talos.md")
	}
	s := &spec{Bundle: b, configPath: b.File(bundle.FinalFile).Target}
	for _, name := range []string{bundle.FinalFile, bundle.EncryptFile, bundle.PrepareFile, bundle.MigrateFromFile} {
		if b.File(name) == nil {
			continue
		}
		file, err := parseConfigFile(b.File(name).Content)
		if err != nil {
			return nil, fmt.Errorf("%w: %s: %w", bundle.ErrInvalid, name, err)
		}
		if s.configFiles = append(s.configFiles, file); name == bundle.MigrateFromFile {
			s.replaced = file
		}
	}
	s.final = s.configFiles[0]
	for _, rule := range s.final.config.Rules {
		if writer := rule.Providers[0]; writer.IsKMS() {
			s.socketPath = writer.SocketPath
		}
	}
	hasSystemFiles := b.File(bundle.SysusersFile) != nil && b.File(bundle.TmpfilesFile) != nil
	if s.socketPath == "" || !hasSystemFiles || len(b.FilesWithRole(bundle.RoleService)) != 1 {
		return nil, fmt.Errorf("%w: it does not define a provider", bundle.ErrInvalid)
	}
	return s, nil
}

func (s *spec) serviceFile() bundle.File { return s.FilesWithRole(bundle.RoleService)[0] }

// listProviderNames returns the names by which the resource groups refer to this provider.
func (s *spec) listProviderNames() (names []string) {
	for _, p := range s.final.config.Providers() {
		if p.IsKMS() {
			names = append(names, p.Name)
		}
	}
	return names
}

// newFacts returns the part of the facts that the bundle and the operator determine.
func (s *spec) newFacts(goal configFile, allowed []transition.Request) transition.Facts {
	return transition.Facts{Goal: goal.layout(), Spare: []transition.Layout{s.final.layout(), s.replaced.layout()}, Allowed: allowed}
}

// checkSuccessor refuses a bundle that is older than the installed one, or that belongs to another
// cluster. It runs before any change, because the new bundle replaces the node's copy of the keys.
func (s *spec) checkSuccessor(installed *spec, allowed []transition.Request) error {
	if s.Instance == installed.Instance && s.Fingerprint != installed.Fingerprint {
		return refuse("the bundle has another identity than this node's provider (cluster %s); use a bundle from that cluster's "+
			"directory, or follow docs/migrate-key.md to move to another key; if the node has the wrong cluster's provider, "+
			"see the troubleshooting section of docs/install/kubeadm.md", installed.Cluster)
	}
	facts := s.newFacts(s.final, allowed)
	facts.Current = installed.final.layout()
	// An earlier KMS provider keeps its own files, but a local key may exist only in the bundle.
	localKeys := slices.DeleteFunc(installed.replaced.layout().ListKeys(), encryptionconfig.Key.IsKMS)
	if err := errors.Join(facts.CheckRequests(), facts.CheckKeysKept(localKeys)); err != nil {
		return refusal{err}
	}
	return nil
}

// renderLayout returns a file with the given layout. It prefers the bundle's files, which every node
// recognizes by their checksums. others supply the providers that the bundle lacks.
func (s *spec) renderLayout(layout transition.Layout, others ...configFile) ([]byte, error) {
	var sources []*encryptionconfig.Config
	for _, file := range s.configFiles {
		if file.layout().Equal(layout) {
			return file.content, nil
		}
		sources = append(sources, file.config)
	}
	for _, file := range others {
		if file.config != nil {
			sources = append(sources, file.config)
		}
	}
	content, err := layout.Render(sources...)
	if err != nil {
		return nil, refuse("cannot write the next EncryptionConfiguration: %w; follow %s", err, manualGuide)
	}
	return content, nil
}

// checkEtcdOverrides rejects a value of --etcd-servers-overrides that moves an encrypted resource to
// an etcd that the installer does not scan.
func checkEtcdOverrides(overrides string, files ...configFile) error {
	for override := range strings.SplitSeq(overrides, ",") {
		path, _, _ := strings.Cut(override, "#")
		group, name, ok := strings.Cut(path, "/")
		covers := func(f configFile) bool {
			return f.config != nil && f.config.Covers(encryptionconfig.Resource{Group: group, Name: name})
		}
		if ok && slices.ContainsFunc(files, covers) {
			return refuse("--etcd-servers-overrides stores %s in a separate etcd, which install cannot verify; follow %s", name, manualGuide)
		}
	}
	return nil
}
