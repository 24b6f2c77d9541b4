package main

import (
	"encoding/json"
	"errors"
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
				if want := "usr/local/share/man/man1/" + page + ".1.gz"; !slices.Contains(strings.Fields(string(listing)), want) {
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
	// This subtest must run last because it corrupts the release.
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
	if err := next.writeBinaryArtifacts("bao-kms-provider", hostPlatform); err != nil {
		t.Fatal(err)
	}
	script, err := filepath.Abs("testdata/debian.sh")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("unshare", "--mount", "--pid", "--fork", script, findDebPackage(t, first), findDebPackage(t, next))
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%s failed: %v\n%s", script, err, out)
	}
}

func findDebPackage(t *testing.T, r release) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(r.outputDir, "*.deb"))
	if err != nil || len(found) != 1 {
		t.Fatalf("found packages %q (error %v), want exactly one", found, err)
	}
	return found[0]
}

// testVerification runs the commands from docs/release.md against the intact release, a modified
// package, and checksums that were forged to match that package.
func testVerification(t *testing.T, r release) {
	page, err := os.ReadFile(filepath.Join(repoRoot, "docs/release.md"))
	if err != nil {
		t.Fatal(err)
	}
	runScript := func(script string) (string, error) {
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = r.outputDir
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	sums := doctest.Code(t, string(page), "verify-checksums")
	signature := doctest.Code(t, string(page), "verify-signature")
	if out, err := runScript(sums + signature); err != nil {
		t.Errorf("verification of an intact release failed: %v\n%s", err, out)
	}
	debFile, err := os.OpenFile(findDebPackage(t, r), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = debFile.WriteString("x")
	if err := errors.Join(err, debFile.Close()); err != nil {
		t.Fatal(err)
	}
	if out, err := runScript(sums); err == nil || !strings.Contains(out, ".deb: FAILED") {
		t.Errorf("checksum verification did not reject a modified package: %v\n%s", err, out)
	}
	if out, err := runScript("sha256sum *.deb > SHA256SUMS\n" + sums); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if out, err := runScript(signature); err == nil || !strings.Contains(out, "Verification failure") {
		t.Errorf("signature verification did not reject forged checksums: %v\n%s", err, out)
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
