package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/prereq"
)

var hostPlatform = platform{os: runtime.GOOS, arch: runtime.GOARCH, binDir: filepath.Join(repoRoot, "bin")}

// buildRelease writes a release of the binaries from `make build`, for the host architecture only.
func buildRelease(t *testing.T, version, key string) release {
	t.Helper()
	r := release{
		version: version, date: time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC),
		binDir: t.TempDir(), registry: "localhost", signingKey: key, outputDir: filepath.Join(t.TempDir(), "dist"),
	}
	bin, err := filepath.Abs(hostPlatform.binDir)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(bin, filepath.Join(r.binDir, runtime.GOARCH)); err != nil {
		t.Fatal(err)
	}
	if err := r.writeArtifacts(); err != nil {
		t.Fatalf("%v; run `make build` first", err)
	}
	return r
}

func TestRelease(t *testing.T) {
	key := filepath.Join(t.TempDir(), "key.pem")
	if out, err := exec.Command("openssl", "genrsa", "-out", key, "2048").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	r := buildRelease(t, "v1.0.0", key)
	t.Run("is reproducible", func(t *testing.T) {
		rebuilt := buildRelease(t, "v1.0.0", key)
		if out, err := exec.Command("diff", "-r", r.outputDir, rebuilt.outputDir).CombinedOutput(); err != nil {
			t.Errorf("two releases of the same binaries differ:\n%s", out)
		}
	})
	t.Run("archives contain man pages", func(t *testing.T) {
		for name, subcommand := range map[string]string{"bao-kms-provider": "serve", "bao-kms-manager": "run"} {
			listing, err := exec.Command("tar", "-tzf", r.artifactPath(name, hostPlatform, "tar.gz")).CombinedOutput()
			if err != nil {
				t.Fatalf("listing the archive of %s: %v\n%s", name, err, listing)
			}
			for _, page := range []string{name, name + "-" + subcommand} {
				if want := "share/man/man1/" + page + ".1.gz"; !slices.Contains(strings.Fields(string(listing)), want) {
					t.Errorf("archive does not contain %s:\n%s", want, listing)
				}
			}
		}
	})
	t.Run("contains the configuration schema", func(t *testing.T) {
		content, err := os.ReadFile(filepath.Join(r.outputDir, "config.schema.json"))
		if err != nil {
			t.Fatal(err)
		}
		var schema struct{ Properties map[string]any }
		if err := json.Unmarshal(content, &schema); err != nil || schema.Properties["configVersion"] == nil {
			t.Errorf("schema does not describe configVersion (decoding error: %v)", err)
		}
	})
	t.Run("SBOMs list the modules without the platform of the build host", func(t *testing.T) {
		for _, binary := range binaries {
			sbom := string(readFile(t, r.artifactPath(binary.name, hostPlatform, "cdx.json")))
			if !strings.Contains(sbom, `"purl": "pkg:golang/google.golang.org/grpc@`) || strings.Contains(sbom, "goarch=") {
				t.Errorf("the SBOM of %s lacks gRPC, or has a package URL with a platform", binary.name)
			}
		}
	})
	t.Run("documented verification detects tampering", func(t *testing.T) { testVerification(t, r) })
}

func TestDebianPackageLifecycleAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "mount an overlay of the root file system")
	if _, err := exec.LookPath("dpkg"); err != nil {
		prereq.Missing(t, "dpkg is not in PATH; run this test on a Debian-based system")
	}
	first := buildRelease(t, "v1.0.0", "")
	next := first
	next.version, next.outputDir = "v1.1.0-rc.1", t.TempDir()
	for _, binary := range binaries {
		if err := next.writeBinaryArtifacts(binary.name, hostPlatform); err != nil {
			t.Fatal(err)
		}
	}
	script, err := filepath.Abs("testdata/debian.sh")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("unshare", "--mount", "--pid", "--fork", script, first.outputDir, next.outputDir)
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%s failed: %v\n%s", script, err, out)
	}
}

// testVerification runs the commands from docs/release.md and the quick start on copies of the
// release, most of which are modified.
func testVerification(t *testing.T, r release) {
	documented := func(page string, markers ...string) string {
		content, err := os.ReadFile(filepath.Join(repoRoot, "docs", page))
		if err != nil {
			t.Fatal(err)
		}
		return doctest.Code(t, string(content), markers...)
	}
	sums, signature := documented("release.md", "verify-checksums"), documented("release.md", "verify-signature")
	quickStart := "cd ..\n" + documented("quick-start.md", "verify-checksums")
	const (
		// modify replaces the file, because each copy consists of hard links.
		modify = `modify() { echo x | cat "$1" - > modified; mv modified "$1"; }` + "\n"
		// unlisted leaves intact files beside one whose name is not in SHA256SUMS.
		unlisted = "echo other > bao-kms-provider-v9.0.0-linux-amd64.tar.gz\n"
		// truncated adds a file whose name is the beginning of a listed one.
		truncated = `for file in bao-kms-provider-*.tar.gz; do echo other > "${file%.gz}"; done` + "\n"
		forged    = "modify bao-kms-provider_*.deb; rm SHA256SUMS; sha256sum b* c* i* > SHA256SUMS\n"
	)
	for _, c := range []struct{ name, script, wantError string }{
		{"intact release", sums + signature + quickStart, ""},
		{"partial download", "rm *.rpm *-image.tar install.yaml\n" + sums + quickStart, ""},
		{"modified package", "modify bao-kms-manager_*.deb\n" + sums, ".deb: FAILED"},
		{"unlisted file", unlisted + sums, "no properly formatted"},
		{"unlisted file with part of a listed name", truncated + sums, "no properly formatted"},
		{"quick start with part of a listed name", truncated + quickStart, "no properly formatted"},
		{"quick start with a modified archive", "modify bao-kms-provider-*.tar.gz\n" + quickStart, ".tar.gz: FAILED"},
		{"quick start with an unlisted archive", unlisted + quickStart, "no properly formatted"},
		{"quick start without checksums", "rm SHA256SUMS\n" + quickStart, "SHA256SUMS"},
		{"forged checksums", forged + sums + signature, "Verification failure"},
	} {
		cmd := exec.Command("sh", "-ec", `cp -al "$0" dist; cd dist`+"\n"+modify+c.script, r.outputDir)
		cmd.Dir = t.TempDir()
		out, err := cmd.CombinedOutput()
		if (err != nil) != (c.wantError != "") || !strings.Contains(string(out), c.wantError) {
			t.Errorf("%s: error %v, want %q:\n%s", c.name, err, c.wantError, out)
		}
	}
}

// Package managers would order the version of an untagged commit unpredictably relative to the next
// release.
func TestVersionPatternAcceptsOnlyReleaseTags(t *testing.T) {
	for version, want := range map[string]bool{
		"v1.2.3": true, "v1.2.3-rc.1": true,
		"1.2.3": false, "v1.2": false, "812a343": false, "v1.2.3-5-g812a343": false, "v1.2.3-dirty": false,
	} {
		if got := versionPattern.MatchString(version); got != want {
			t.Errorf("versionPattern.MatchString(%q) = %v, want %v", version, got, want)
		}
	}
}
