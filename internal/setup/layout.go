package setup

import "github.com/baokms/baokms/internal/bundle"

// Names and paths on a control-plane node, which the templates repeat. They are not configurable,
// so that units, mounts and documentation are consistent across nodes. config.Instance defines
// those that differ between the providers on one node.
const (
	userName = "openbao-kms" // also the name of the user's primary group

	// The group that may read the node report.
	reportGroup = "openbao-kms-report"
	reportGID   = "10002"

	configDir  = "/etc/openbao-kms"
	caPath     = configDir + "/" + caFile
	jwtPath    = configDir + "/" + jwtFile
	certPath   = configDir + "/" + certFile
	keyPath    = configDir + "/" + keyFile
	secretPath = configDir + "/" + secretIDFile

	socketDir = "/run/openbao-kms"
	reportDir = "/run/openbao-kms-report"

	encryptionDir  = "/etc/kubernetes/openbao-kms"
	encryptionPath = encryptionDir + "/encryption-config.yaml"

	unitDir      = "/etc/systemd/system"
	sysusersDir  = "/etc/sysusers.d"
	tmpfilesDir  = "/etc/tmpfiles.d"
	tpmRulesPath = "/etc/udev/rules.d/70-openbao-kms-tpm.rules"
	// rancherPath is the format of the drop-in file path. The argument is "k3s" or "rke2".
	rancherPath = "/etc/rancher/%s/config.yaml.d/openbao-kms.yaml"

	// talosGroup is the user and group ID of kube-apiserver on Talos.
	talosGroup = "65534"
	// talosEncryptionPath is the path of the active EncryptionConfiguration on Talos.
	talosEncryptionPath = "/system/secrets/kubernetes/kube-apiserver/encryptionconfig.yaml"
)

// Names in the output directory.
const (
	configFile      = bundle.ConfigFile
	settingsFile    = "init.yaml"
	planFile        = "plan.yaml"
	issuerFile      = "issuer.pem"
	caFile          = "ca.pem"
	clientCAFile    = "client-ca.pem"
	gitignoreFile   = ".gitignore"
	clientCAKeyFile = "private/client-ca-key.pem"
	migrateFromFile = "private/migrate-from.yaml"
	talosConfigFile = "private/talos-config.yaml"
	// newClientCAFile exists while a recovery has yet to add its client CA to the role.
	newClientCAFile = "private/new-client-ca"
	credentialDir   = "private/nodes"
	// intentFile exists from the first write to a new directory until its bundles are written. It holds
	// the creator mark, if any. Git ignores it, so that a clone never creates a key.
	intentFile = "private/key-intent"
)

// gitignore lists the public files, so that the files of an extracted bundle are also ignored.
const gitignore = `# Bundles and private/ contain credentials. Only the following files are public.
*
!/.gitignore
!/ca.pem
!/client-ca.pem
!/config.yaml
!/init.yaml
!/issuer.pem
!/plan.yaml
`

// Names in a bundle, in addition to those that package bundle defines.
const (
	certFile           = "client.pem"
	keyFile            = "client-key.pem"
	tpmPublicKeyFile   = "tpm-public-key.pem"
	tpmRulesFile       = "tpm.rules"
	jwtFile            = "jwt"
	secretIDFile       = "secret-id"
	listenerCertFile   = "listener.pem"
	listenerKeyFile    = "listener-key.pem"
	unitFile           = "bao-kms-provider.service"
	manifestFile       = "bao-kms-provider.yaml"
	markerFile         = "cluster"
	talosAPIServerFile = "talos-apiserver.yaml"
	talosFilesFile     = "talos-files.yaml"
	talosPodFile       = "talos-provider.yaml"
)

// anyNode is the node name of a bundle that all control-plane nodes share.
const anyNode = "control-plane"

const docsURL = "https://github.com/baokms/baokms/blob/main/docs/"

// credentialFile returns the path of a node's credential, relative to the output directory.
func credentialFile(node, name string) string { return credentialDir + "/" + node + "/" + name }
