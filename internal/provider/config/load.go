package config

import (
	"cmp"
	"errors"

	"github.com/baokms/baokms/internal/provider/files"
)

// MaxSize is the maximum size of the configuration file, in bytes.
const MaxSize = 128 << 10

// Environment variables read by the provider (docs/configuration.md). Overrides lists
// additional aliases. An empty variable is treated as unset.
const (
	EnvConfig         = "BAO_KMS_PROVIDER_CONFIG"
	EnvConfigPath     = "BAO_KMS_PROVIDER_CONFIG_PATH" // alias used by openbao-kubernetes-kms
	EnvLogLevel       = "BAO_KMS_PROVIDER_LOG_LEVEL"
	EnvMetricsAddress = "BAO_KMS_PROVIDER_METRICS_ADDRESS"
	EnvHealthAddress  = "BAO_KMS_PROVIDER_HEALTH_ADDRESS"
)

// Overrides maps each overridable field to its sources in order of precedence: a flag, an
// environment variable, and the aliases used by openbao-kubernetes-kms. Flags and variables are
// both looked up with the function passed to Getenv.
var Overrides = map[string][]string{
	"logging.level": {"--log-level", EnvLogLevel, "BAO_KMS_PROVIDER_LOGGING_LEVEL"},
	"server.metricsAddress": {
		"--metrics-address", EnvMetricsAddress, "BAO_KMS_PROVIDER_SERVER_METRICS_ADDRESS", "BAO_KMS_PROVIDER_SERVER_METRICSADDRESS",
	},
	"server.healthAddress": {
		"--health-address", EnvHealthAddress, "BAO_KMS_PROVIDER_SERVER_HEALTH_ADDRESS", "BAO_KMS_PROVIDER_SERVER_HEALTHADDRESS",
	},
}

// Option configures parsing and validation.
type Option func(*options)

type options struct {
	plainHTTP bool
	getenv    func(string) string
}

// AllowPlainHTTP accepts http:// in openbao.address for a loopback address. It
// is for serve --dev only.
func AllowPlainHTTP(o *options) { o.plainHTTP = true }

// Getenv sets the function that looks up overrides. Without this option, no overrides apply.
func Getenv(getenv func(string) string) Option {
	return func(o *options) { o.getenv = getenv }
}

// Path returns the configuration file path: the first non-empty value among flag, $EnvConfig,
// $EnvConfigPath and DefaultPath.
func Path(flag string, getenv func(string) string) string {
	return cmp.Or(flag, getenv(EnvConfig), getenv(EnvConfigPath), DefaultPath)
}

// fileRule defines the safety requirements for the configuration file.
var fileRule = files.Rule{
	Description: "the configuration file", Forbid: files.Private, MaxSize: MaxSize,
	MissingRemedy: "specify its path with --config or $" + EnvConfig + ", or create it with 'kubectl baokms init'",
}

// Load reads the file at path, applies defaults and validates the result. The path must be absolute
// and refer to a regular file, not a symlink. The file must be owned by root or the current user,
// not group-writable, and inaccessible to others. All errors are of type *Error.
func Load(path string, opts ...Option) (*Config, error) {
	data, err := files.Read(path, fileRule)
	if err != nil {
		return nil, &Error{File: path, Err: err}
	}
	c, err := Parse(data, opts...)
	var e *Error
	if errors.As(err, &e) {
		e.File = path
	}
	return c, err
}

// Parse decodes data, applies defaults and validates the result. On failure, it returns an *Error
// that lists all problems.
func Parse(data []byte, opts ...Option) (*Config, error) {
	o := options{getenv: func(string) string { return "" }}
	for _, opt := range opts {
		opt(&o)
	}
	r := report{lines: map[string]int{}, overrides: map[string]string{}}
	c := Default()
	c.Auth.JWT, c.Auth.Cert, c.Auth.AppRole = defaultJWT(), new(CertAuth), new(AppRoleAuth)
	c.Auth.JWT.OAuth2 = &OAuth2{AuthMethod: SecretBasic}
	if r.decodeDocument(data, c) {
		r.applyOverrides(c, o.getenv)
		r.validate(c, o)
	}
	if err := r.err(); err != nil {
		return nil, err
	}
	c.dropUnused()
	return c, nil
}

// dropUnused clears the fields that the selected auth method and state mode do not use.
func (c *Config) dropUnused() {
	if c.Auth.Method != MethodJWT {
		c.Auth.JWT = nil
	} else if c.Auth.JWT.Source == SourceFile {
		c.Auth.JWT.OAuth2 = nil
	}
	if c.Auth.Method != MethodCert {
		c.Auth.Cert = nil
	}
	if c.Auth.Method != MethodAppRole {
		c.Auth.AppRole = nil
	}
	if c.State.InMemory() {
		c.State.Path = ""
	}
}

// applyOverrides applies values from flags and environment variables.
func (r *report) applyOverrides(c *Config, getenv func(string) string) {
	for field, value := range map[string]*string{
		"logging.level": &c.Logging.Level, "server.metricsAddress": &c.Server.MetricsAddress,
		"server.healthAddress": &c.Server.HealthAddress,
	} {
		for _, name := range Overrides[field] {
			if text := getenv(name); text != "" {
				*value, r.overrides[field] = text, name
				break
			}
		}
	}
}
