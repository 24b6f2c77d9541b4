package setup

import (
	"fmt"
	"net"

	"github.com/baokms/baokms/internal/bundle"
)

// bundleBuilder adds files to a bundle and records the first error.
type bundleBuilder struct {
	*bundle.Bundle
	data templateData
	err  error
}

// buildBundle returns the bundle of a node. files holds the output directory's files by name.
func (c *cluster) buildBundle(node string, files map[string][]byte) (*bundle.Bundle, error) {
	b := &bundleBuilder{Bundle: c.describeBundle(node), data: c.newTemplateData()}
	b.data.Fingerprint, b.data.Talos, b.data.Bundle = b.Fingerprint, c.talos, b.Bundle

	b.addProviderFile(configFile, c.instance.ConfigPath(), c.configText)
	b.addProviderFile(caFile, c.CACertFile, c.serverCA)
	for _, credential := range c.credentials() {
		switch content := files[credentialFile(node, credential.name)]; {
		case findPublicKey(content) != nil:
			b.addTPMKey(credential.path, content)
		case len(content) > 0:
			b.addProviderFile(credential.name, credential.path, content)
		default:
			b.ExternalFiles = append(b.ExternalFiles, credential.path)
		}
	}
	b.addEncryptionConfigs(c.encrypted)
	if err := c.addRecoveryFiles(b.Bundle); err != nil {
		return nil, err
	}
	switch c.For {
	case Talos:
		b.addTalosPatches()
	case K3s, RKE2:
		b.addHostFiles()
		b.addPlatformFile(bundle.RancherFile, fmt.Sprintf(rancherPath, c.For))
	default:
		b.addHostFiles()
		marker := bundle.MarkerPrefix + b.data.InstanceName
		b.addTemplate(markerFile, bundle.File{Name: marker, Role: bundle.RoleSystem, Target: encryptionDir + "/" + marker, Mode: 0o644})
		b.addPlatformFile(bundle.KubeadmFile, "")
	}
	return b.Bundle, b.err
}

// describeBundle returns a bundle without files.
func (c *cluster) describeBundle(node string) *bundle.Bundle {
	b := &bundle.Bundle{
		Cluster: c.Name, Platform: c.For, ProviderName: c.ProviderName, Fingerprint: c.config.Fingerprint(),
		Instance: int(c.instance), Service: c.instance.Name(), Resources: c.Resources,
	}
	if node != anyNode {
		b.Node = node
	}
	if probe := probeAddress(c.HealthAddress); probe != nil {
		b.HealthAddress = net.JoinHostPort(probe.Host, probe.Port)
	}
	if c.MigrateFrom != "" {
		b.MigrateFromSHA256 = bundle.Checksum(c.source.content)
	}
	return b
}

func (b *bundleBuilder) render(template string) (content []byte) {
	if b.err == nil {
		content, b.err = renderTemplate(template, b.data)
	}
	return content
}

func (b *bundleBuilder) addTemplate(template string, f bundle.File) {
	f.Content = b.render(template)
	b.Files = append(b.Files, f)
}

func (b *bundleBuilder) addProviderFile(name, target string, content []byte) {
	b.Files = append(b.Files, bundle.File{Name: name, Role: bundle.RoleProvider, Target: target, Mode: 0o640, Group: userName, Content: content})
}

func (b *bundleBuilder) addPlatformFile(name, target string) {
	b.addTemplate(name, bundle.File{Name: name, Role: bundle.RolePlatform, Target: target, Mode: 0o600})
}

func (b *bundleBuilder) addEncryptionConfigs(e encryptedResources) {
	f := bundle.File{Role: bundle.RoleEncryption, Mode: 0o640}
	if b.Platform != Talos {
		f.Target, f.Group = encryptionPath, b.data.SocketDirGroup
	}
	b.data.IsRemoval = len(withoutResources(b.data.StagedResources, b.Resources...)) > 0
	for i, name := range encryptionFiles {
		f.Name, b.data.Stage, b.data.Rules = name, i+1, e.rules[name]
		b.addTemplate(bundle.EncryptFile, f)
	}
}

// addHostFiles adds the user, the directories and the service or static pod.
func (b *bundleBuilder) addHostFiles() {
	instance := b.data.Instance
	sysusers := "sysusers.conf.systemd"
	if b.Platform == StaticPod {
		sysusers = "sysusers.conf.static-pod"
		b.addTemplate(manifestFile, bundle.File{
			Name: instance.ManifestName(), Role: bundle.RoleService, Target: instance.ManifestPath(), Mode: 0o640, Group: userName,
		})
	} else {
		unit := instance.Name() + ".service"
		b.addTemplate(unitFile, bundle.File{Name: unit, Role: bundle.RoleService, Target: unitDir + "/" + unit, Mode: 0o644})
	}
	dropIn := "/openbao-kms" + instance.Suffix() + ".conf"
	b.addTemplate(sysusers, bundle.File{Name: bundle.SysusersFile, Role: bundle.RoleSystem, Target: sysusersDir + dropIn, Mode: 0o644})
	b.addTemplate(bundle.TmpfilesFile, bundle.File{Name: bundle.TmpfilesFile, Role: bundle.RoleSystem, Target: tmpfilesDir + dropIn, Mode: 0o644})
}

func (b *bundleBuilder) addTalosPatches() {
	b.data.Pod = string(b.render(manifestFile))
	b.addPlatformFile(talosFilesFile, "")
	b.addPlatformFile(talosPodFile, "")
	if !b.data.KeyMigration { // a second mount would prevent the API server from starting
		b.addPlatformFile(talosAPIServerFile, "")
	}
}
