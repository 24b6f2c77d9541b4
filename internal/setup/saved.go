package setup

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/baokms/baokms/internal/provider/config"
)

// settings is the content of settingsFile.
type settings struct {
	Name string `yaml:"name"`
	// Fingerprint detects a config.yaml that was replaced or regenerated with another identity.
	Fingerprint string               `yaml:"fingerprint"`
	Flags       map[string]yaml.Node `yaml:"flags"`
	// Inputs lists the flags whose files were copied to the output directory.
	Inputs []string `yaml:"inputs"`
}

// marshalSettings returns the content of settingsFile.
func (o *Options) marshalSettings(c *config.Config) ([]byte, error) {
	s := settings{Name: o.Name, Fingerprint: c.Fingerprint(), Flags: map[string]yaml.Node{}}
	for _, f := range o.Flags() {
		if f.isSetting() {
			var value yaml.Node
			if err := value.Encode(f.Value); err != nil {
				return nil, err
			}
			s.Flags[f.Name] = value
		}
		if f.savedAs != "" && !f.value().IsZero() {
			s.Inputs = append(s.Inputs, f.Name)
		}
	}
	content, err := marshalYAML(s)
	return append([]byte("# Flags that 'kubectl baokms init' reuses in later runs. The others are in config.yaml.\n"), content...), err
}

// withSavedOptions returns the options of the previous run, if any, updated with the flags of o.
func (o Options) withSavedOptions(dir *directory) (Options, error) {
	saved := Defaults()
	hasSettings, hasConfig := dir.has(settingsFile), dir.has(configFile)
	if hasSettings {
		if err := saved.loadSettings(dir); err != nil {
			return o, fmt.Errorf("%s is invalid: %w; correct or restore the file", dir.join(settingsFile), err)
		}
		if saved.Name != o.Name {
			return o, newFlagError("dir", "belongs to the cluster "+saved.Name, "use that name, or another directory")
		}
	}
	if hasConfig {
		c, err := config.Parse(dir.files[configFile])
		if err != nil {
			return o, fmt.Errorf("%s: %w", dir.join(configFile), err)
		}
		saved.loadConfig(c)
	}
	o.savedConfig, o.savedFingerprint = dir.files[configFile], saved.savedFingerprint
	o.Nodes = slices.Compact(slices.Sorted(slices.Values(slices.Concat(saved.Nodes, o.Nodes))))

	p := flagProblems{}
	defaults := Defaults()
	flags, savedFlags, defaultFlags := o.Flags(), saved.Flags(), defaults.Flags()
	for i, f := range flags {
		switch previous := savedFlags[i]; {
		case !slices.Contains(o.ExplicitFlags, f.Name) && reflect.DeepEqual(f.Value, defaultFlags[i].Value):
			f.value().Set(previous.value())
		case reflect.DeepEqual(f.Value, previous.Value):
		case f.immutable && (f.isSetting() && hasSettings || f.field != "" && hasConfig):
			p.add(f.Name, "differs from the first run and cannot change",
				"omit the flag; if no node uses these files yet, delete the output directory and start over")
		case f.field != "" && hasConfig:
			p.add(f.Name, "differs from the existing "+configFile+", which init never overwrites",
				"edit "+f.field+" in that file, and run init again")
		}
	}
	return o, p.err(flags)
}

func (o *Options) loadSettings(dir *directory) error {
	var s settings
	if err := yaml.Unmarshal(dir.files[settingsFile], &s); err != nil {
		return err
	}
	if s.Name == "" {
		return errors.New("the name is missing")
	}
	o.Name, o.savedFingerprint = s.Name, s.Fingerprint
	for _, f := range o.Flags() {
		if value, ok := s.Flags[f.Name]; ok && f.isSetting() {
			if err := value.Decode(f.Value); err != nil {
				return err
			}
			delete(s.Flags, f.Name)
		}
		if f.savedAs != "" && slices.Contains(s.Inputs, f.Name) {
			f.value().SetString(dir.join(f.savedAs))
		}
	}
	for name := range s.Flags {
		return fmt.Errorf("the flag %q is unknown", name)
	}
	return nil
}

// loadConfig sets the options that correspond to configuration fields.
func (o *Options) loadConfig(c *config.Config) {
	o.Address, o.TLSServerName, o.CACertFile = c.OpenBao.Address.String(), c.OpenBao.TLSServerName, c.OpenBao.CACertFile
	o.InstanceID, o.Namespace = c.OpenBao.InstanceID, c.OpenBao.Namespace
	o.TransitMount, o.TransitKey = c.Transit.MountPath, c.Transit.KeyName
	scope := c.Transit.KeyIDScope
	o.ProviderName, o.ClusterID, o.TransitMountID, o.KeyLineage = scope.ProviderName, scope.ClusterID, scope.TransitMountID, scope.KeyLineageID
	o.SocketGroup, o.ReportSocket = string(c.Server.SocketGroup), c.Server.ReportSocketPath != ""
	o.MetricsAddress, o.HealthAddress = c.Server.MetricsAddress, c.Server.HealthAddress
	o.AuthMethod = c.Auth.Method
	if a := c.Auth.JWT; a != nil {
		o.AuthMount, o.AuthRole, o.JWTFile = a.MountPath, a.Role, a.JWTFile
		o.JWTIssuer, o.JWTAudience, o.JWTSubject = a.ExpectedIssuer, a.ExpectedAudience.String(), a.ExpectedSubject
	}
	if a := c.Auth.Cert; a != nil {
		o.AuthMount, o.AuthRole, o.CertFile, o.CertKeyFile = a.MountPath, a.Name, a.CertificateFile, a.KeyFile
	}
	if a := c.Auth.AppRole; a != nil {
		o.AuthMount, o.AuthRole, o.SecretIDFile = a.MountPath, a.RoleID, a.SecretIDFile
	}
}

// checkSavedIdentity rejects a configuration that does not belong to the rest of the directory.
func (o *Options) checkSavedIdentity(c *config.Config) error {
	switch {
	case o.savedFingerprint != "" && o.savedFingerprint != c.Fingerprint():
		return newFlagError("dir", "was created with another identity", "restore its "+configFile+" from version control or from a node")
	case c.Server.SocketPath != o.instance.SocketPath():
		return newFlagError("dir", "belongs to a provider whose socket is not "+o.instance.SocketPath(),
			"use a new directory for a key migration, and do not change server.socketPath")
	}
	return nil
}
