package doctor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A static pod can access only the host paths that it mounts.
func TestPodVolumes(t *testing.T) {
	const completeManifest = `
spec:
  containers:
  - volumeMounts:
    - {name: a, mountPath: /etc/openbao-kms, readOnly: true}
    - {name: b, mountPath: /run/openbao-kms/}
  - volumeMounts:
    - {name: c, mountPath: /var/lib}
`
	e := newJWTEnv()
	e.config.Server.SocketPath, e.config.State.Path = "/run/openbao-kms/kms-2.sock", "/var/lib/openbao-kms/state/registry.json"
	e.config.OpenBao.CACertFile, e.config.Auth.JWT.JWTFile = "/etc/openbao-kms/ca.pem", "/etc/openbao-kms/jwt"
	e.opts.ManifestDir = t.TempDir()
	manifestPath := filepath.Join(e.opts.ManifestDir, "bao-kms-provider-2.yaml")
	expect := func(name string, w expectation) {
		t.Helper()
		w.assert(t, name, checkPodVolumes(t.Context(), e))
	}
	expect("no manifest", wantPass("static pod"))
	write := func(manifest string) {
		t.Helper()
		if err := os.WriteFile(manifestPath, []byte(manifest), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(completeManifest)
	expect("all paths mounted", passing)
	write(strings.Replace(completeManifest, "/etc/openbao-kms,", "/etc/openbao-kms/jwt,",
		1) + "    - {name: d, mountPath: /etc/openbao-kms/ca.pem}\n")
	expect("single-file mounts", wantWarn("single_file_volume", "openbao.caCertFile and auth.jwt.jwtFile", "directory"))
	write(completeManifest)
	e.config.Server.ReportSocketPath = "/run/openbao-kms-report/report.sock"
	expect("report socket not mounted", wantFail("volume_missing", "of server.reportSocketPath;", "volumeMounts", "kubectl baokms init"))
	write("spec: {containers: [{}]}")
	expect("no mounts", wantFail("volume_missing",
		"server.socketPath, server.reportSocketPath, state.path, openbao.caCertFile and auth.jwt.jwtFile"))
	write("\t")
	expect("invalid manifest", wantFail("volume_missing", "YAML"))
	e.opts.ManifestDir = manifestPath // not a directory
	expect("unreadable manifest", wantUnknown("manifest_unreadable", "directory"))
}
