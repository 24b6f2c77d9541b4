package config

// DefaultPath is the default location of the configuration file.
const DefaultPath = "/etc/openbao-kms/config.yaml"

// Version is the only accepted configVersion.
const Version = "v1alpha1"

// Allowed values of server.bindSocket, auth.method, auth.jwt.source, auth.jwt.oauth2.authMethod,
// state.mode, rotation.mode and logging.format.
const (
	AfterProbes   = "afterProbes"
	AtStart       = "atStart"
	MethodJWT     = "jwt"
	MethodCert    = "cert"
	MethodAppRole = "approle"
	SourceFile    = "file"
	SourceOAuth2  = "oauth2"
	SecretBasic   = "client_secret_basic"
	SecretPost    = "client_secret_post"
	OnDisk        = "file"
	InMemory      = "memory"
	ModeObserved  = "observed"
	FormatJSON    = "json"
	FormatText    = "text"
)

// Config is the provider configuration. The JSON tags are the keys in the file. schema.json
// describes each field, and Default provides the default values.
//
// A Config returned by Load or Parse is valid and must not be modified.
type Config struct {
	ConfigVersion string    `json:"configVersion"`
	Server        Server    `json:"server"`
	OpenBao       OpenBao   `json:"openbao"`
	Auth          Auth      `json:"auth"`
	TPM           TPM       `json:"tpm"`
	Transit       Transit   `json:"transit"`
	State         State     `json:"state"`
	Bootstrap     Bootstrap `json:"bootstrap"`
	Status        Status    `json:"status"`
	Rotation      Rotation  `json:"rotation"`
	Logging       Logging   `json:"logging"`
	Migration     Migration `json:"migration,omitzero"`
}

// Server configures the sockets and listeners.
type Server struct {
	SocketPath           string `json:"socketPath"`
	SocketMode           Mode   `json:"socketMode"`
	SocketGroup          Group  `json:"socketGroup"`
	BindSocket           string `json:"bindSocket"`
	MetricsAddress       string `json:"metricsAddress"`
	HealthAddress        string `json:"healthAddress"`
	ReportSocketPath     string `json:"reportSocketPath"`
	ReportSocketGroup    Group  `json:"reportSocketGroup"`
	MaxConcurrentStatus  int    `json:"maxConcurrentStatus"`
	MaxConcurrentEncrypt int    `json:"maxConcurrentEncrypt"`
	MaxConcurrentDecrypt int    `json:"maxConcurrentDecrypt"`
}

// OpenBao configures the connection to OpenBao.
type OpenBao struct {
	Address        StringList `json:"address"`
	CACertFile     string     `json:"caCertFile"`
	TLSServerName  string     `json:"tlsServerName"`
	ClientCertFile string     `json:"clientCertFile"`
	ClientKeyFile  string     `json:"clientKeyFile"`
	InstanceID     string     `json:"instanceId"`
	Namespace      string     `json:"namespace"`
	Timeout        Duration   `json:"timeout"`
}

// Auth configures authentication to OpenBao. Only the section selected by Method is non-nil.
type Auth struct {
	Method                string       `json:"method"`
	Namespace             string       `json:"namespace"`
	LoginBeforeExpiry     Duration     `json:"loginBeforeTokenExpiry"`
	TokenRenewalIncrement Duration     `json:"tokenRenewalIncrement"`
	LoginTimeout          Duration     `json:"loginTimeout"`
	JWT                   *JWTAuth     `json:"jwt,omitempty"`
	Cert                  *CertAuth    `json:"cert,omitempty"`
	AppRole               *AppRoleAuth `json:"approle,omitempty"`
}

// JWTAuth configures the JWT auth method.
type JWTAuth struct {
	MountPath        string     `json:"mountPath"`
	Role             string     `json:"role"`
	Source           string     `json:"source"`
	JWTFile          string     `json:"jwtFile,omitempty"`
	OAuth2           *OAuth2    `json:"oauth2,omitempty"`
	MinRemainingTTL  Duration   `json:"minRemainingTtl"`
	ClockSkewLeeway  Duration   `json:"clockSkewLeeway"`
	ExpectedIssuer   string     `json:"expectedIssuer"`
	ExpectedAudience StringList `json:"expectedAudience"`
	ExpectedSubject  string     `json:"expectedSubject"`
}

// OAuth2 configures the OAuth 2.0 client credentials grant that obtains a JWT.
type OAuth2 struct {
	TokenURL         string     `json:"tokenUrl"`
	ClientID         string     `json:"clientId"`
	ClientSecretFile string     `json:"clientSecretFile"`
	AuthMethod       string     `json:"authMethod"`
	Scopes           StringList `json:"scopes"`
	Audience         string     `json:"audience"`
	Resources        StringList `json:"resources"`
	CACertFile       string     `json:"caCertFile"`
}

// CertAuth configures the TLS certificate auth method.
type CertAuth struct {
	MountPath       string `json:"mountPath"`
	Name            string `json:"name"`
	CertificateFile string `json:"certificateFile"`
	KeyFile         string `json:"keyFile"`
}

// AppRoleAuth configures the AppRole auth method.
type AppRoleAuth struct {
	MountPath    string `json:"mountPath"`
	RoleID       string `json:"roleId"`
	SecretIDFile string `json:"secretIdFile"`
}

// TPM configures the TPM that signs for every key file in the TSS2 PRIVATE KEY format.
type TPM struct {
	Device string `json:"device"`
}

// Transit identifies the Transit key.
type Transit struct {
	MountPath  string     `json:"mountPath"`
	KeyName    string     `json:"keyName"`
	KeyIDScope KeyIDScope `json:"keyIdScope"`
	// Fingerprint, if set, must equal Config.Fingerprint. It detects a changed identity without state.
	Fingerprint string `json:"fingerprint,omitempty"`
	// MountAccessor and PinnedVersion are optional and not part of the fingerprint. See Config.Pin.
	MountAccessor string        `json:"mountAccessor,omitempty"`
	PinnedVersion PinnedVersion `json:"pinnedVersion,omitzero"`
}

// PinnedVersion identifies the Transit key by the creation time of one version. Either both fields
// are set, or neither.
type PinnedVersion struct {
	Number int `json:"number"`
	// CreatedAt is an RFC 3339 time in whole seconds.
	CreatedAt string `json:"createdAt"`
}

// KeyIDScope holds the key-related identity fields from which a key_id is derived
// (docs/design/identity.md).
type KeyIDScope struct {
	ProviderName   string `json:"providerName"`
	ClusterID      string `json:"clusterId"`
	TransitMountID string `json:"transitMountId"`
	KeyLineageID   string `json:"keyLineageId"`
}

// State configures storage of the key registry. Path applies only to file mode, and RetiredBefore
// only to memory mode.
type State struct {
	Mode          string `json:"mode"`
	Path          string `json:"path,omitempty"`
	RetiredBefore int    `json:"retiredBefore,omitempty"`
}

// InMemory reports whether the registry is kept only in memory.
func (s State) InMemory() bool { return s.Mode == InMemory }

// Bootstrap configures startup behavior.
type Bootstrap struct {
	GraceTimeout  Duration `json:"graceTimeout"`
	RetryInterval Duration `json:"retryInterval"`
	RequireState  bool     `json:"requireState"`
}

// Status configures the probe intervals and the staleness limit.
type Status struct {
	ProbeInterval      Duration `json:"probeInterval"`
	DeepProbeInterval  Duration `json:"deepProbeInterval"`
	StatusMaxStaleness Duration `json:"statusMaxStaleness"`
}

// Migration holds temporary settings that keep the old provider healthy during a key migration
// (docs/migrate-key.md). The API server does not read through a provider that cannot encrypt.
type Migration struct {
	// AllowExportableKey accepts a key with exportable enabled.
	AllowExportableKey bool          `json:"allowExportableKey,omitempty"`
	OtherIdentity      OtherIdentity `json:"otherIdentity,omitzero"`
}

// OtherIdentity describes a second identity that has encrypted data with the same Transit key. It
// has only the fields that annotations do not reveal. An empty field equals the provider's own.
type OtherIdentity struct {
	InstanceID   string `json:"instanceId,omitempty"`
	ProviderName string `json:"providerName,omitempty"`
	ClusterID    string `json:"clusterId,omitempty"`
}

// Rotation configures when a new key version is promoted.
type Rotation struct {
	Mode                   string   `json:"mode"`
	ActivationDelay        Duration `json:"activationDelay"`
	StableObservationCount int      `json:"requireStableObservationCount"`
	RejectVersionRollback  bool     `json:"rejectVersionRollback"`
}

// Logging configures log output.
type Logging struct {
	Level                string           `json:"level"`
	Format               string           `json:"format"`
	LogOpenBaoRequestIDs bool             `json:"logOpenBaoRequestIDs"`
	DebugCorrelation     DebugCorrelation `json:"debugCorrelation"`
}

// DebugCorrelation enables additional log fields for one incident, until TTL expires.
type DebugCorrelation struct {
	Enabled    bool     `json:"enabled"`
	TTL        Duration `json:"ttl"`
	IncidentID string   `json:"incidentId"`
}
