package doctor

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/testutil/prereq"
)

func TestMissingConfigNamesPathSource(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "config.yaml")
	for _, c := range []struct{ variable, value, wantSource string }{
		{"", "", "in --config"},
		{config.EnvConfig, "/elsewhere", "in --config"},
		{config.EnvConfig, missing, "in $BAO_KMS_PROVIDER_CONFIG;"},
		{config.EnvConfigPath, missing, "in $BAO_KMS_PROVIDER_CONFIG_PATH"},
	} {
		e := newCheckEnv(Options{ConfigPath: missing,
			Getenv: func(name string) string { return map[string]string{c.variable: c.value}[name] }})
		wantFail("config_missing", c.wantSource, "kubectl baokms init").assert(t, configValid, checkConfigValid(t.Context(), e))
	}
	e := newCheckEnv(Options{ConfigPath: config.DefaultPath, Getenv: func(string) string { return "" }})
	if got := e.describeConfigPath(); !strings.Contains(got, "default") {
		t.Errorf("describeConfigPath() = %q, want it to mention the default", got)
	}
}

// The name of an unknown field could be a misplaced secret, so the report contains only its line
// number.
func TestUnknownFieldNamesAreRedacted(t *testing.T) {
	const secretField = "hvsatokenInAWrongPlace"
	checkDocument := func(text string) report.Check {
		t.Helper()
		path := filepath.Join(t.TempDir(), "config.yaml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		f := checkConfigValid(t.Context(), newCheckEnv(Options{ConfigPath: path, Getenv: func(string) string { return "" }}))
		if strings.Contains(f.Message+f.NextStep, secretField) || strings.Contains(f.Message+f.NextStep, "rolle") {
			t.Errorf("the result contains the field name: %+v", f)
		}
		return f
	}
	wantFail("config_invalid", "line 1: unknown field", "problems").assert(t,
		"several problems", checkDocument(secretField+": x\n"+secretField+": y\n"))
	const oneUnknownField = `configVersion: v1alpha1
server: {socketPath: /r/kms.sock, socketGroup: '0'}
openbao: {address: 'https://a.test:8200', caCertFile: /c.pem, tlsServerName: a.test, instanceId: b}
auth:
  method: jwt
  jwt:
    mountPath: auth/j
    role: r
    jwtFile: /j
    rolle: q
transit: {mountPath: m, keyName: k, keyIdScope: {providerName: p, clusterId: c, transitMountId: t, keyLineageId: l}}
state: {path: /s/r.json}
`
	_, err := config.Parse([]byte(oneUnknownField))
	configErr, ok := errors.AsType[*config.Error](err)
	if !ok {
		t.Fatalf("Parse() = %v, want a *config.Error", err)
	}
	wantFail("config_invalid", "line 10: unknown field", configErr.Problems[0].Fix).assert(t, "one problem", checkDocument(oneUnknownField))
}

// Root bypasses file permissions, so a run as root cannot verify access for the provider's user.
func TestConfigPermissionsWarnsAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "the warning applies only to root")
	writeConfig := func(content string) string {
		t.Helper()
		path := filepath.Join(t.TempDir(), "config.yaml")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	asRoot := wantWarn("running_as_root", "runuser -u openbao-kms")
	for _, c := range []struct {
		name  string
		group config.Group
		setup func(e *checkEnv)
		want  expectation
	}{
		{"before the first start", "12346", func(*checkEnv) {}, asRoot},
		{"no state directory", "12346",
			func(e *checkEnv) { e.config.State.Path = filepath.Join(t.TempDir(), "gone", "registry.json") }, asRoot},
		{"unknown socket group", "diagnose-no-such-group", func(*checkEnv) {}, passing},
		{"provider runs as root", "12346", func(e *checkEnv) {
			if err := os.WriteFile(e.config.State.Path, nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}, passing},
		{"socket group is root", "0", func(*checkEnv) {}, passing},
		{"state directory owned by another user", "12346", func(e *checkEnv) { // reported by registry.state
			if err := os.Chown(filepath.Dir(e.config.State.Path), 12345, -1); err != nil {
				t.Fatal(err)
			}
		}, passing},
	} {
		e := newStateEnv(t)
		e.opts.ConfigPath, e.opts.Getenv = writeConfig("configVersion: v1alpha1\n"), func(string) string { return "" }
		e.config.OpenBao.CACertFile, e.config.Auth.JWT.JWTFile = e.opts.ConfigPath, e.opts.ConfigPath
		e.config.Server.SocketGroup = c.group
		c.setup(e)
		c.want.assert(t, c.name, checkConfigPermissions(t.Context(), e))
		e.config = nil
		passing.assert(t, c.name+", no valid configuration", checkConfigPermissions(t.Context(), e))
	}
}

// Other users must not be able to replace the configuration, the CA bundle or the credentials.
func TestTrustedDirectories(t *testing.T) {
	private, group := createDir(t, 0o750), createDir(t, 0o770)
	public, sticky := createDir(t, 0o757), createDir(t, 0o777|os.ModeSticky)
	if os.Geteuid() == 0 { // The root group is exempt from the check.
		if err := os.Chown(group, -1, 12346); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name            string
		config, ca, jwt string
		want            expectation
	}{
		{"safe", private, private, private, passing},
		{"sticky", sticky, sticky, sticky, passing},
		{"missing", filepath.Join(private, "missing"), private, private, passing},
		{"world-writable", public, private, private, wantFail("directory_writable", "configuration file", "mode 0757", "chmod 0755")},
		{"shared directory is reported once", public, public, public,
			wantFail("directory_writable", "configuration file, openbao.caCertFile and auth.jwt.jwtFile")},
		{"group-writable", private, group, private, wantWarn("directory_writable", "openbao.caCertFile", "mode 0770", "chmod 0750")},
		{"worst finding comes first", private, group, public,
			wantFail("directory_writable", "(mode 0757);", "(mode 0770):", "chmod 0755",
				"auth.jwt.jwtFile;", "chmod 0750", "openbao.caCertFile")},
	} {
		e := newJWTEnv()
		e.opts.ConfigPath = filepath.Join(c.config, "config.yaml")
		e.config.OpenBao.CACertFile, e.config.Auth.JWT.JWTFile = filepath.Join(c.ca, "ca.pem"), filepath.Join(c.jwt, "jwt")
		c.want.assert(t, c.name, e.checkTrustedDirectories())
		if e.config = nil; c.config == public { // This directory is checked even if the configuration is invalid.
			wantFail("directory_writable", "configuration file").assert(t, c.name, e.checkTrustedDirectories())
		}
	}
}

func TestTrustedDirectoryOwnershipAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "the test changes directory ownership")
	foreign, rootGroup := createDir(t, 0o755), createDir(t, 0o770)
	if err := errors.Join(os.Chown(foreign, 12345, -1), os.Chown(rootGroup, -1, 0)); err != nil {
		t.Fatal(err)
	}
	wantFail("directory_writable", "12345", runAsProvider, "owner").
		assert(t, "owned by another user", checkTrustedDirectory(trustedDirectory{foreign, []string{"auth.jwt.jwtFile"}}))
	passing.assert(t, "writable by the root group", checkTrustedDirectory(trustedDirectory{rootGroup, []string{"auth.jwt.jwtFile"}}))
}

func createDir(t *testing.T, mode os.FileMode) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Chmod(dir, mode); err != nil {
		t.Fatal(err)
	}
	return dir
}
