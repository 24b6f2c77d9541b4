// Package bundle defines the archive that `kubectl baokms init` writes for each control-plane node
// and that `kubectl baokms install` reads.
//
// A bundle is an uncompressed tar file without directories. Its first entry, bundle.json, describes
// the others. Checksums detect a damaged bundle but do not authenticate it. A bundle is confidential,
// because it contains the node's credential. This package imports only the standard library.
package bundle

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
)

// Values of Bundle.Platform. Systemd and StaticPod are the two ways to run the provider on kubeadm.
const (
	Systemd   = "systemd"
	StaticPod = "static-pod"
	K3s       = "k3s"
	RKE2      = "rke2"
	Talos     = "talos"
)

// FormatInstanceName returns the name of a cluster, followed by the number of its key after a key migration.
// instance is Bundle.Instance.
func FormatInstanceName(cluster string, instance int) string {
	if instance > 1 {
		return fmt.Sprintf("%s-key%d", cluster, instance)
	}
	return cluster
}

// Names of files in a bundle.
const (
	ConfigFile   = "config.yaml"
	SysusersFile = "sysusers.conf"
	TmpfilesFile = "tmpfiles.conf"
	// KubeadmFile holds the apiServer section of a v1beta4 ClusterConfiguration.
	KubeadmFile = "kubeadm-apiserver.yaml"
	// MarkerPrefix and FormatInstanceName form the name of a file that KubeadmFile mounts, so that the
	// API server does not start on a node with another cluster's bundle. A key migration changes the name.
	MarkerPrefix = "cluster-"
	// RancherFile is the drop-in that holds the same settings for k3s or RKE2.
	RancherFile = "rancher-apiserver.yaml"

	// PrepareFile is the EncryptionConfiguration of stage 1, in which the provider only decrypts.
	PrepareFile = "encryption-config-prepare.yaml"
	// EncryptFile is the EncryptionConfiguration of stage 2, in which older data is still readable.
	EncryptFile = "encryption-config.yaml"
	// FinalFile is the EncryptionConfiguration of stage 3 and of a new cluster.
	FinalFile = "encryption-config-final.yaml"
	// MigrateFromFile is the EncryptionConfiguration that the bundle replaces, if any. It holds the keys
	// of older data.
	MigrateFromFile = "recovery-migrate-from.yaml"
)

// SavedPath is where a node keeps the bundle that was installed last.
const SavedPath = "/var/lib/baokms-install/bundle.tar"

// TPMKeyPath is where `bao-kms-provider tpm-request` saves a node's TPM key. No provider reads this
// file, so replacing it does not affect the credential in use.
const TPMKeyPath = "/var/lib/openbao-kms/tpm-key.pem"

// Role determines when a file is installed.
type Role string

// Roles, in installation order.
const (
	// RoleSystem files define the user, groups and directories that the other files need.
	RoleSystem Role = "system"
	// RoleProvider files are the provider's configuration, CA bundle and credential.
	RoleProvider Role = "provider"
	// RoleService is the systemd unit or static pod manifest.
	RoleService Role = "service"
	// RoleEncryption files share one target, which holds the file of the current stage.
	RoleEncryption Role = "encryption"
	// RolePlatform files configure the Kubernetes distribution, and may have no target.
	RolePlatform Role = "platform"
	// RoleRecovery files are not installed. init rebuilds a lost output directory from them.
	RoleRecovery Role = "recovery"
)

// Bundle holds the installation files of one node.
type Bundle struct {
	// Cluster is the name that was passed to init.
	Cluster string `json:"cluster"`
	// Node is the name of the node, or empty if any control-plane node may use the bundle.
	Node     string `json:"node,omitempty"`
	Platform string `json:"platform"`
	// ProviderName and Fingerprint repeat the identity in ConfigFile.
	ProviderName string `json:"providerName"`
	Fingerprint  string `json:"fingerprint"`
	// Instance is 1 for the first provider on a node, and increases with each key migration.
	Instance int `json:"instance"`
	// Service is the name of the static pod, or of the systemd unit without its suffix.
	Service string `json:"service"`
	// HealthAddress is the local host:port of /ready, or empty if the provider does not serve it.
	HealthAddress string `json:"healthAddress,omitempty"`
	// Resources lists the resources that the provider encrypts, in EncryptionConfiguration syntax.
	Resources []string `json:"resources"`
	// MigrateFromSHA256 is the Checksum of the EncryptionConfiguration that the bundle replaces, if any.
	MigrateFromSHA256 string `json:"migrateFromSHA256,omitempty"`
	// ExternalFiles lists the paths of credentials that the provider needs and the bundle lacks.
	ExternalFiles []string `json:"externalFiles,omitempty"`
	Files         []File   `json:"files"`
}

// File is a file in a bundle.
type File struct {
	Name string `json:"name"`
	Role Role   `json:"role"`
	// Target is the absolute path on the node, or empty if the file is not installed as it is.
	Target string `json:"target,omitempty"`
	// Source, if set, is TPMKeyPath. That file of the node is installed instead of Content, which
	// holds the public key and therefore changes together with the key.
	Source string `json:"source,omitempty"`
	// Mode and Group apply to the installed file, which root owns. Group is a name or a numeric ID,
	// or empty for root's group.
	Mode    fs.FileMode `json:"mode"`
	Group   string      `json:"group,omitempty"`
	Content []byte      `json:"-"`
}

// File returns the file with the given name, or nil.
func (b *Bundle) File(name string) *File {
	for i := range b.Files {
		if b.Files[i].Name == name {
			return &b.Files[i]
		}
	}
	return nil
}

// FilesWithRole returns the files with the given role, in bundle order.
func (b *Bundle) FilesWithRole(role Role) (files []File) {
	for _, f := range b.Files {
		if f.Role == role {
			files = append(files, f)
		}
	}
	return files
}

var fileNameSyntax = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]*$`)

func (b *Bundle) validate() error {
	if b.ProviderName == "" || b.Fingerprint == "" {
		return errors.New("the provider identity is missing")
	}
	names := map[string]bool{manifestFile: true}
	for _, f := range b.Files {
		switch {
		case !fileNameSyntax.MatchString(f.Name) || names[f.Name]:
			return fmt.Errorf("the file name %q is invalid or not unique", f.Name)
		case f.Target != "" && (!path.IsAbs(f.Target) || path.Clean(f.Target) != f.Target):
			return fmt.Errorf("the target of %s is not a clean absolute path", f.Name)
		case f.Source != "" && f.Source != TPMKeyPath:
			return fmt.Errorf("the source of %s is not %s", f.Name, TPMKeyPath)
		case f.Mode != f.Mode.Perm():
			return fmt.Errorf("the mode of %s is invalid", f.Name)
		}
		names[f.Name] = true
	}
	for _, name := range []string{ConfigFile, PrepareFile, EncryptFile, FinalFile} {
		if !names[name] {
			return fmt.Errorf("%s is missing", name)
		}
	}
	return nil
}
