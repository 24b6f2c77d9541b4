package setup

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup/provision"
	"github.com/baokms/baokms/internal/version"
)

// Values of Options.For. K3s, RKE2 and Talos each configure the API server differently. The
// provider runs as a systemd service on k3s and RKE2, and as a static pod on Talos.
const (
	Systemd   = bundle.Systemd
	StaticPod = bundle.StaticPod
	K3s       = bundle.K3s
	RKE2      = bundle.RKE2
	Talos     = bundle.Talos
)

// Options holds the flags and settings of init (docs/reference/init.md). Start from Defaults. A field
// that differs from its default takes precedence over init.yaml, as a flag does. Fields are used
// verbatim, and an empty field is treated as unset.
type Options struct {
	// Name is the cluster name, from which the identity is derived.
	Name string

	Dir, For, CA string
	Nodes        []string

	Address, TLSServerName, CACertFile string
	ClientCertFile, ClientKeyFile      string
	InstanceID, Namespace              string

	AuthMethod, AuthMount, AuthRole             string
	JWTFile, JWTIssuer, JWTAudience, JWTSubject string
	CertFile, CertKeyFile, CertCommonName       string
	CertDays                                    int
	SecretIDFile                                string
	BoundCIDRs                                  []string

	TransitMount, TransitKey                            string
	ProviderName, ClusterID, TransitMountID, KeyLineage string

	SocketGroup                   string
	Resources, StagedResources    []string
	MigrateFrom                   string
	ReportSocket                  bool
	MetricsAddress, HealthAddress string

	Image           string
	UserID, GroupID int

	// Enroll is the path of a certificate request from `bao-kms-provider tpm-request`.
	Enroll string

	TalosConfig string
	NewCluster  bool

	DryRun, UseExistingKey, Repin bool
	Remove                        []string
	RecoverFrom                   string

	// Environment supplies the administrator's token and, in the first run, the default server.
	Environment provision.Environment
	// ExplicitFlags lists the flags on the command line. Other options that have their default value
	// take the value in the output directory.
	ExplicitFlags []string
	// Build is the build information for the report. It has no flag.
	Build version.Info

	// source is the content of the MigrateFrom file, and instance is the provider to generate.
	// withMigrationSource sets both.
	source   migrationSource
	instance config.Instance
	// saved holds the files that the output directory contributed. withSavedOptions sets it.
	saved savedFiles
	// recovery is the content of the RecoverFrom file, or nil. openDirectory sets it.
	recovery *recoverySource
	// siblings holds the cluster's directories next to Dir. openDirectory sets it.
	siblings []sibling
	// unbindsRole is true if BoundCIDRs contained provision.AnyAddress. withRemovals sets it.
	unbindsRole bool
	// removedResources and dropsOldKeys hold the entries of Remove that do not concern the role.
	// withRemovals moves them here.
	removedResources []string
	dropsOldKeys     bool
	// savedEntries holds the nodes and addresses that come from an earlier run, and not from this run's
	// flags. withSavedOptions sets it.
	savedEntries []string
}

// Defaults returns the options of a command line without flags.
func Defaults() Options {
	defaultValues := config.Default().Server
	return Options{
		For:            Systemd,
		CACertFile:     caPath,
		InstanceID:     "openbao",
		TransitMount:   policy.DefaultMount,
		ReportSocket:   true,
		CertDays:       1825,
		AuthMethod:     config.MethodCert,
		JWTFile:        jwtPath,
		CertFile:       certPath,
		CertKeyFile:    keyPath,
		SecretIDFile:   secretPath,
		Resources:      []string{"secrets"},
		MetricsAddress: defaultValues.MetricsAddress,
		HealthAddress:  defaultValues.HealthAddress,
		UserID:         10001,
		GroupID:        10001,
	}
}

// Option describes a flag of init, a key of init.yaml, or both.
type Option struct {
	// Name is the key, and the flag without its leading dashes.
	Name string
	// Value points to the Options field, which holds the default. It is a *string, *bool, *int or
	// *[]string.
	Value any
	// Help is a one-line description of a flag or a required setting.
	Help string
	// Example is a sample value of a required option.
	Example string
	// Choices lists the allowed values, or is nil if the option is not an enum.
	Choices []string

	requiredIf flagCondition
	// onlyIf restricts the option to an auth method or deployment type. It defaults to requiredIf for
	// conditionally required options. The zero value means no restriction.
	onlyIf flagCondition
	// field is the path of the configuration field that holds the value after the first run. Other
	// values stay in settingsFile.
	field string
	// savedAs is the name under which init keeps a copy of the file that the option refers to.
	savedAs string
	// immutable is true if a later run must not change the value.
	immutable bool
	// commaSeparated is true for a string that settingsFile may give as a list.
	commaSeparated bool
	// perRun is true for a flag that is never saved.
	perRun bool
	// label names the option in errors, in the place where the user can change it.
	label string
}

func (f Option) value() reflect.Value { return reflect.ValueOf(f.Value).Elem() }

// appliesTo reports whether the option has an effect with the auth method and deployment type of o.
func (f Option) appliesTo(o *Options) bool { return f.onlyIf == optional || f.onlyIf.isMet(o) }

// text returns the value in the syntax of a flag.
func (f Option) text() string {
	if list, ok := f.Value.(*[]string); ok {
		return strings.Join(*list, ",")
	}
	return fmt.Sprint(f.value())
}

// flagCondition specifies when a flag is required or applicable.
type flagCondition int

const (
	optional flagCondition = iota
	always
	withJWT
	withCert
	withAppRole
	withStaticPod
	withPod
	withTalos
)

// selector returns the flag and value that satisfy the condition, or empty strings if the condition
// does not depend on a flag.
func (n flagCondition) selector() (flag, value string) {
	switch n {
	case withJWT:
		return "auth-method", config.MethodJWT
	case withCert:
		return "auth-method", config.MethodCert
	case withAppRole:
		return "auth-method", config.MethodAppRole
	case withStaticPod:
		return "for", StaticPod
	case withPod:
		return "for", StaticPod + " or " + Talos
	case withTalos:
		return "for", Talos
	}
	return "", ""
}

// helpSuffix returns the note to append to the help of a required flag.
func (n flagCondition) helpSuffix() string {
	flag, value := n.selector()
	switch {
	case n == always:
		return " (required in the first run)"
	case flag != "":
		return " (required with --" + flag + " " + value + ")"
	}
	return ""
}

// isMet reports whether o satisfies the condition.
func (n flagCondition) isMet(o *Options) bool {
	switch n {
	case always:
		return true
	case withJWT:
		return o.AuthMethod == config.MethodJWT
	case withCert:
		return o.AuthMethod == config.MethodCert
	case withAppRole:
		return o.AuthMethod == config.MethodAppRole
	case withStaticPod:
		return o.For == StaticPod
	case withPod:
		return o.isStaticPod()
	case withTalos:
		return o.For == Talos
	}
	return false
}

// Flags returns the init flags, bound to o, in help order.
func (o *Options) Flags() []Option {
	flags := []Option{
		{Name: "address", Value: &o.Address, requiredIf: always, field: "openbao.address", commaSeparated: true,
			Example: "https://openbao.example.net:8200",
			Help:    "OpenBao address as https://host:port, or a comma-separated list"},
		{Name: "ca", Value: &o.CA, requiredIf: always, savedAs: caFile, Example: "ca.pem",
			Help: "PEM file of the CA that verifies OpenBao's certificate"},
		{Name: "nodes", Value: &o.Nodes,
			Help: "Names of the control-plane nodes to add; by default, all nodes share one bundle"},
		{Name: "enroll", Value: &o.Enroll, perRun: true,
			Help: "File with a node's request from 'bao-kms-provider tpm-request'; signs it and revokes the node's previous key"},
		{Name: "dir", Value: &o.Dir, perRun: true,
			Help: "Output directory; defaults to NAME, and is required after a key migration"},
		{Name: "for", Value: &o.For, immutable: true, Choices: []string{Systemd, StaticPod, K3s, RKE2, Talos},
			Help: "Deployment type: systemd or static-pod (both for kubeadm), k3s, rke2 or talos"},
		{Name: "image", Value: &o.Image, requiredIf: withPod, Example: "registry.example.net/bao-kms-provider:v1.0.0",
			Help: "Image whose entry point is bao-kms-provider, with a tag or digest"},
		{Name: "resources", Value: &o.Resources,
			Help: "Resources to encrypt, in addition to those of earlier runs and of --migrate-from"},
		{Name: "migrate-from", Value: &o.MigrateFrom, savedAs: migrateFromFile,
			Help: "Path of the existing EncryptionConfiguration, whose providers (including this one) are kept for decryption"},
		{Name: "auth-method", Value: &o.AuthMethod, field: "auth.method",
			Choices: []string{config.MethodJWT, config.MethodCert, config.MethodAppRole},
			Help:    "OpenBao auth method: jwt, cert or approle"},
		{Name: "bound-cidrs", Value: &o.BoundCIDRs,
			Help: "Source addresses or CIDR blocks of the nodes to add; OpenBao rejects the credential from all others"},
		{Name: "transit-mount", Value: &o.TransitMount, immutable: true, field: "transit.mountPath",
			Help: "Mount path of the Transit engine"},
		{Name: "transit-key", Value: &o.TransitKey, immutable: true, field: "transit.keyName",
			Help: "Name of the cluster's dedicated Transit key; defaults to NAME"},
		{Name: "talos-config", Value: &o.TalosConfig, requiredIf: withTalos, savedAs: talosConfigFile, Example: "controlplane.yaml",
			Help: "Machine configuration whose API server settings the patches preserve"},
		{Name: "new-cluster", Value: &o.NewCluster, onlyIf: withTalos,
			Help: "Confirm that the Talos cluster has no data yet, so that its own encryption key can be removed"},
		{Name: "remove", Value: &o.Remove, perRun: true,
			Help: "Nodes, certificate names, addresses or resources to remove; also " + provision.OtherCAs + ", or " + oldKeysEntry + " for its keys"},
		{Name: "dry-run", Value: &o.DryRun, perRun: true,
			Help: "Print the commands that configure OpenBao instead of changing it; needs no token"},
		{Name: "use-existing-key", Value: &o.UseExistingKey, perRun: true,
			Help: "Pin a key that init did not create, such as one that Terraform manages"},
		{Name: "repin", Value: &o.Repin, perRun: true,
			Help: "Replace the pin after the pinned key was restored into a new mount"},
		{Name: "recover-from", Value: &o.RecoverFrom, perRun: true,
			Help: "Rebuild a lost directory from this bundle of a node and from the role in OpenBao"},
	}
	for i := range flags {
		flags[i].label = "--" + flags[i].Name
		flags[i].Help += flags[i].requiredIf.helpSuffix()
	}
	return flags
}

// settings returns the options that have no flag, bound to o.
func (o *Options) settings() []Option {
	return []Option{
		{Name: "tls-server-name", Value: &o.TLSServerName, field: "openbao.tlsServerName"},
		{Name: "ca-cert-file", Value: &o.CACertFile, field: "openbao.caCertFile"},
		{Name: "client-cert-file", Value: &o.ClientCertFile, field: "openbao.clientCertFile"},
		{Name: "client-key-file", Value: &o.ClientKeyFile, field: "openbao.clientKeyFile"},

		{Name: "namespace", Value: &o.Namespace, immutable: true, field: "openbao.namespace"},
		{Name: "provider-name", Value: &o.ProviderName, immutable: true, field: "transit.keyIdScope.providerName"},
		{Name: "cluster-id", Value: &o.ClusterID, immutable: true, field: "transit.keyIdScope.clusterId"},
		{Name: "instance-id", Value: &o.InstanceID, immutable: true, field: "openbao.instanceId"},
		{Name: "transit-mount-id", Value: &o.TransitMountID, immutable: true, field: "transit.keyIdScope.transitMountId"},
		{Name: "key-lineage-id", Value: &o.KeyLineage, immutable: true, field: "transit.keyIdScope.keyLineageId"},

		{Name: "auth-mount", Value: &o.AuthMount, field: o.authField("mountPath")},
		{Name: "auth-role", Value: &o.AuthRole, field: o.roleField()},
		{Name: "jwt-file", Value: &o.JWTFile, onlyIf: withJWT, field: "auth.jwt.jwtFile"},
		{Name: "jwt-issuer", Value: &o.JWTIssuer, requiredIf: withJWT, field: "auth.jwt.expectedIssuer",
			Example: "https://issuer.example.net", Help: "Expected iss claim of the JWT"},
		{Name: "jwt-audience", Value: &o.JWTAudience, requiredIf: withJWT, field: "auth.jwt.expectedAudience",
			Example: "openbao", Help: "Expected aud claim of the JWT"},
		{Name: "jwt-subject", Value: &o.JWTSubject, requiredIf: withJWT, field: "auth.jwt.expectedSubject",
			Example: "control-plane-node", Help: "Expected sub claim of the JWT"},
		{Name: "cert-file", Value: &o.CertFile, onlyIf: withCert, field: "auth.cert.certificateFile"},
		{Name: "cert-key-file", Value: &o.CertKeyFile, onlyIf: withCert, field: "auth.cert.keyFile"},
		{Name: "cert-common-name", Value: &o.CertCommonName, onlyIf: withCert, commaSeparated: true},
		{Name: "cert-days", Value: &o.CertDays, onlyIf: withCert},
		{Name: "secret-id-file", Value: &o.SecretIDFile, onlyIf: withAppRole, field: "auth.approle.secretIdFile"},

		{Name: "staged-resources", Value: &o.StagedResources},
		{Name: "socket-group", Value: &o.SocketGroup, field: "server.socketGroup"},
		{Name: "serve-report", Value: &o.ReportSocket, field: "server.reportSocketPath"},
		{Name: "metrics-address", Value: &o.MetricsAddress, field: "server.metricsAddress"},
		{Name: "health-address", Value: &o.HealthAddress, field: "server.healthAddress"},
		{Name: "user-id", Value: &o.UserID, immutable: true, onlyIf: withStaticPod},
		{Name: "group-id", Value: &o.GroupID, immutable: true, onlyIf: withStaticPod},
	}
}

// options returns the flags and the settings, bound to o.
func (o *Options) options() []Option {
	options := slices.Concat(o.Flags(), o.settings())
	for i := range options {
		f := &options[i]
		if f.onlyIf == optional && f.requiredIf != always {
			f.onlyIf = f.requiredIf
		}
		f.label = cmp.Or(o.saved.labels[f.Name], f.label, settingLabel(f.Name))
	}
	return options
}

// authField returns the path of a field in the section of the selected auth method.
func (o *Options) authField(name string) string { return "auth." + o.AuthMethod + "." + name }

// roleField returns the path of the role field, whose name depends on the auth method.
func (o *Options) roleField() string {
	switch o.AuthMethod {
	case config.MethodCert:
		return o.authField("name")
	case config.MethodAppRole:
		return o.authField("roleId")
	}
	return o.authField("role")
}

// withDerivedDefaults returns a copy of o with the defaults that depend on other fields.
// The identity defaults must never change, because users rely on them to recover a lost config.yaml.
func (o Options) withDerivedDefaults() Options {
	o.ClusterID = cmp.Or(o.ClusterID, o.Name)
	o.ProviderName = cmp.Or(o.ProviderName, o.instanceName())
	o.TransitKey = cmp.Or(o.TransitKey, o.instanceName())
	o.TransitMountID = cmp.Or(o.TransitMountID, o.TransitMount)
	o.KeyLineage = cmp.Or(o.KeyLineage, o.TransitKey)
	if len(o.Nodes) == 0 {
		o.Nodes = []string{anyNode}
	}
	// A JWT mount holds the issuer's keys, which a key migration may have to replace.
	o.AuthMount = cmp.Or(o.AuthMount, "auth/"+o.AuthMethod+"-kms"+o.instance.Suffix())
	o.AuthRole = cmp.Or(o.AuthRole, o.ProviderName)
	if o.SocketGroup == "" {
		// A container cannot resolve the node's group names.
		switch o.For {
		case StaticPod:
			o.SocketGroup = strconv.Itoa(o.GroupID)
		case Talos:
			o.SocketGroup = talosGroup
		default:
			o.SocketGroup = userName
		}
	}
	return o
}

func (o *Options) addresses() config.StringList { return strings.Split(o.Address, ",") }

// instanceName returns the default name of the provider, its key and the output directory. A plain
// number would conflict with the provider's names in additional resource groups.
func (o *Options) instanceName() string {
	return bundle.FormatInstanceName(o.Name, int(o.instance))
}

// issuesCertificates reports whether init acts as the nodes' CA.
func (o *Options) issuesCertificates() bool {
	return o.AuthMethod == config.MethodCert && o.CertCommonName == ""
}

// isStaticPod reports whether the provider runs as a static pod.
func (o *Options) isStaticPod() bool { return o.For == StaticPod || o.For == Talos }

// usesPrimaryGroup reports whether the socket group is the provider's primary group.
func (o *Options) usesPrimaryGroup() bool {
	if o.For == StaticPod {
		return o.SocketGroup == strconv.Itoa(o.GroupID)
	}
	return o.SocketGroup == userName
}
