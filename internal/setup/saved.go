package setup

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/provider/config"
)

// savedFiles is the output directory's part of the options.
type savedFiles struct {
	settings settingsDocument
	// config is the content of configFile, or nil before the first run.
	config []byte
	// inputs holds the content of the directory's copies of input files, by path. During a recovery,
	// they may not be on disk yet.
	inputs map[string][]byte
	// labels holds the Option.label of each option whose value came from one of the files.
	labels map[string]string
	// groups holds the recorded groups, or nil until the first run has finished. ungroupedResources takes
	// its place if that run recorded only its --resources.
	groups             resourceGroups
	ungroupedResources []string
}

// hasResources reports whether an earlier run has determined the resources.
func (s savedFiles) hasResources() bool { return s.groups != nil || s.ungroupedResources != nil }

// openDirectory reads the output directory, and adds its content to the options.
func (o Options) openDirectory() (_ Options, dir *directory, err error) {
	if o.RecoverFrom != "" {
		if o.recovery, err = o.readRecoverySource(); err != nil {
			return o, nil, err
		}
	}
	o.siblings = o.findSiblings()
	if o.Dir == "" {
		migration := o.withMigrationSource()
		if o.recovery != nil {
			migration.instance = o.recovery.config.Instance()
		}
		o.Dir, o.source = migration.instanceName(), migration.source
		if err := o.checkDefaultDirectory(migration.instance); err != nil {
			return o, nil, err
		}
	}
	if dir, err = readDirectory(o.Dir); err != nil {
		return o, nil, err
	}
	if o.recovery != nil {
		if err := o.recovery.restoreFiles(dir); err != nil {
			return o, nil, err
		}
	}
	o, err = o.withSavedOptions(dir)
	return o, dir, err
}

// withSavedOptions returns the options in the output directory, if any, updated with those of o.
func (o Options) withSavedOptions(dir *directory) (Options, error) {
	saved := Defaults()
	document, err := saved.loadSettings(dir)
	if err != nil {
		return o, err
	}
	if name := document.recorded.Name; name != "" && name != o.Name {
		return o, newFlagError("dir", "belongs to the cluster "+name, "use that name, or another directory")
	}
	written, hasConfig := saved, dir.has(configFile)
	if hasConfig {
		c, err := config.Parse(dir.files[configFile])
		if err != nil {
			return o, fmt.Errorf("%s: %w", dir.join(configFile), err)
		}
		saved.loadConfig(c)
	}
	o.saved = savedFiles{settings: document, config: dir.files[configFile], labels: map[string]string{}, inputs: map[string][]byte{}}

	requested := slices.Concat(o.Nodes, o.BoundCIDRs)
	p := flagProblems{}
	defaults := Defaults()
	savedOptions, writtenOptions, defaultOptions := saved.options(), written.options(), defaults.options()
	for i, f := range o.options() {
		if dir.has(f.savedAs) {
			o.saved.inputs[dir.join(f.savedAs)] = dir.files[f.savedAs]
		}
		previous := savedOptions[i]
		isInConfig := hasConfig && f.field != "" && f.appliesTo(&saved)
		isGiven := slices.Contains(o.ExplicitFlags, f.Name) || !reflect.DeepEqual(f.Value, defaultOptions[i].Value)
		switch {
		case isInConfig && document.has(f.Name) && writtenOptions[i].text() != previous.text():
			o.saved.labels[f.Name] = settingLabel(f.Name)
			p.addConfigConflict(previous, "remove the key")
			continue
		case isInConfig && isGiven && f.text() != previous.text():
			p.addConfigConflict(previous, "omit it")
			continue
		case isInConfig:
			o.saved.labels[f.Name] = previous.field + " in " + configFile
		case !isGiven && document.has(f.Name):
			o.saved.labels[f.Name] = settingLabel(f.Name)
		}
		if !isGiven {
			f.value().Set(previous.value())
		}
		if first, ok := document.recorded.Permanent[f.Name]; ok && f.immutable && first != f.text() {
			p.add(f.Name, "differs from the first run and cannot change", "use "+first+"; "+startOverFix)
		}
	}
	// Adding a node must not lock out the others. Until the first run has finished, the flags replace
	// the lists instead, so that a typo in a dry run can be corrected.
	if dir.readIntent() == nil {
		// A recovery takes the lists from the role instead.
		if document.recorded.Name != "" && o.recovery == nil {
			o.savedEntries = slices.DeleteFunc(slices.Concat(saved.Nodes, saved.BoundCIDRs),
				func(entry string) bool { return containsEntry(requested, entry) })
		}
		o.Nodes, o.BoundCIDRs = slices.Concat(saved.Nodes, o.Nodes), slices.Concat(saved.BoundCIDRs, o.BoundCIDRs)
		p.addSavedResources(&o, saved.Resources)
	}
	o.Nodes, o.BoundCIDRs = union(o.Nodes), union(o.BoundCIDRs)
	return o, p.err(o.options())
}

// addSavedResources adds the resources of earlier runs to o. saved is the value in settingsFile.
func (p flagProblems) addSavedResources(o *Options, saved []string) {
	recorded := o.saved.settings.recorded
	o.saved.groups = recorded.Groups
	if first, ok := recorded.Permanent["resources"]; ok && recorded.Groups == nil {
		o.saved.ungroupedResources = strings.Split(first, ",")
	}
	if !o.saved.hasResources() {
		return
	}
	o.Resources = slices.Concat(saved, withoutResources(o.Resources, saved...))
	encrypted := slices.Concat(o.saved.groups.listEncrypted(), o.saved.ungroupedResources)
	if omitted := withoutResources(encrypted, slices.Concat(saved, o.Remove)...); len(omitted) > 0 {
		o.saved.labels["resources"] = settingLabel("resources")
		p.add("resources", "omits "+omitted[0]+", which the bundles encrypt", "restore the entry, or stop encrypting it with --remove")
	}
}

const startOverFix = "if no node uses these files yet, delete the output directory and start over"

// addConfigConflict reports a value that differs from its field in an existing configuration.
func (p flagProblems) addConfigConflict(f Option, undo string) {
	if f.immutable {
		p.add(f.Name, "differs from "+f.field+" in "+configFile+", which is part of the identity and cannot change", undo+"; "+startOverFix)
		return
	}
	p.add(f.Name, "differs from the existing "+configFile+", which holds the value after the first run",
		undo+", and edit "+f.field+" in that file")
}

// union returns the distinct entries of the lists in sorted order.
func union(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

// loadConfig sets the options that correspond to configuration fields.
func (o *Options) loadConfig(c *config.Config) {
	o.Address, o.TLSServerName, o.CACertFile = c.OpenBao.Address.String(), c.OpenBao.TLSServerName, c.OpenBao.CACertFile
	o.ClientCertFile, o.ClientKeyFile = c.OpenBao.ClientCertFile, c.OpenBao.ClientKeyFile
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
	switch recorded := o.saved.settings.recorded.Fingerprint; {
	case recorded != "" && recorded != c.Fingerprint():
		return newFlagError("dir", "was created with another identity", "restore its "+configFile+" from version control or from a node")
	case c.Server.SocketPath != o.instance.SocketPath():
		return newFlagError("dir", "belongs to a provider whose socket is not "+o.instance.SocketPath(),
			"use a new directory for a key migration, and do not change server.socketPath")
	}
	return nil
}
