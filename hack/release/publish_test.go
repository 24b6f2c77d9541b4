package main

import (
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/testutil/doctest"
)

// buildPlaceholders compiles testdata/placeholder under the name of each released binary, and
// returns a directory for release.binDir.
func buildPlaceholders(t *testing.T, platforms ...platform) string {
	t.Helper()
	dir := t.TempDir()
	for _, p := range platforms {
		for _, binary := range binaries {
			cmd := exec.Command("go", "build", "-o", filepath.Join(dir, p.String(), binary.name), "./testdata/placeholder")
			cmd.Env = append(os.Environ(), "GOOS="+p.os, "GOARCH="+p.arch)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("building for %s: %v\n%s", p, err, out)
			}
		}
	}
	return dir
}

func assertBuiltFor(t *testing.T, binary string, p platform) {
	t.Helper()
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []debug.BuildSetting{{Key: "GOOS", Value: p.os}, {Key: "GOARCH", Value: p.arch}} {
		if !slices.Contains(info.Settings, want) {
			t.Errorf("%s was built with %v, want %v", binary, info.Settings, want)
		}
	}
}

// assertPinnedImage checks that manifests reference at least one image, and none other than want.
func assertPinnedImage(t *testing.T, manifests, want string) {
	t.Helper()
	matches := regexp.MustCompile(`\bimage: "?([^"\s]+)`).FindAllStringSubmatch(manifests, -1)
	if len(matches) == 0 {
		t.Error("the manifests reference no image")
	}
	for _, match := range matches {
		if match[1] != want {
			t.Errorf("the manifests reference %s, want %s", match[1], want)
		}
	}
}

// TestPublish follows docs/release.md with a real registry. The subtests depend on their order.
func TestPublish(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(repoRoot, "docs/release.md"))
	if err != nil {
		t.Fatal(err)
	}
	documented := func(marker string) string { return doctest.Code(t, string(page), marker) }
	linux := []platform{{os: "linux", arch: "amd64"}, {os: "linux", arch: "arm64"}}
	macOS := platform{os: "darwin", arch: "arm64"}

	sh := newShell(t)
	host := startRegistry(t, sh)
	sh.run(t, documented("generate-key")+"mv signing-key.pem other-key.pem\n"+documented("generate-key"))
	r := release{
		version: "v1.0.0-rc.1", date: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), registry: host + "/kms",
		binDir:     buildPlaceholders(t, append(linux, macOS)...),
		signingKey: filepath.Join(sh.home, "signing-key.pem"), outputDir: filepath.Join(sh.home, "dist"),
	}
	if err := r.writeArtifacts(); err != nil {
		t.Fatalf("%v; run `make build` first", err)
	}
	sh.env = append(sh.env, "REGISTRY="+r.registry, "VERSION="+r.version, "MIRROR="+host+"/mirror")
	sh.prelude = documented("disable-transparency-log") + "cd dist\n"
	images := strings.Fields(sh.run(t, "cat images.txt"))
	managerImage := images[1]

	t.Run("archives and packages match their platform", func(t *testing.T) {
		dir := t.TempDir()
		sh.run(t, "cat *-darwin-arm64.tar.gz | tar -xzi -C "+dir)
		assertBuiltFor(t, filepath.Join(dir, "bin/bao-kms-provider"), macOS)
		assertBuiltFor(t, filepath.Join(dir, "bin/kubectl-baokms"), macOS)
		sh.run(t, "for package in *_arm64.deb; do dpkg-deb --extract $package "+dir+"; done")
		assertBuiltFor(t, filepath.Join(dir, "usr/bin/bao-kms-provider"), linux[1])
		assertBuiltFor(t, filepath.Join(dir, "usr/bin/kubectl-baokms"), linux[1])
	})
	t.Run("images follow the OCI specification", func(t *testing.T) {
		for _, binary := range binaries {
			assertValidImage(t, filepath.Join(r.outputDir, binary.name+"-"+r.version+"-image.tar"))
		}
	})
	t.Run("GitHub keeps the file names of a pre-release", func(t *testing.T) {
		sh.run(t, "ls bao-kms-{provider,manager}{_1.0.0-rc.1_amd64.deb,-1.0.0-rc.1-1.x86_64.rpm}")
		if names := sh.run(t, "ls"); regexp.MustCompile(`[^\w.\n-]`).MatchString(names) {
			t.Errorf("a name contains a character that GitHub replaces:\n%s", names)
		}
	})
	t.Run("pushes nothing with the wrong key or a modified file", func(t *testing.T) {
		sh.assertFails(t, "publish.sh . ~/other-key.pem", "not signed with this key")
		sh.assertFails(t, "cp -r . ~/modified; echo >> ~/modified/install.yaml; publish.sh ~/modified ~/signing-key.pem", "install.yaml: FAILED")
		sh.assertFails(t, "skopeo inspect --raw docker://"+images[0], "manifest unknown")
	})

	// The second run stands for a retried workflow.
	sh.run(t, "publish.sh . ~/signing-key.pem; publish.sh . ~/signing-key.pem")

	t.Run("each architecture is signed and can be pulled", func(t *testing.T) {
		for i, binary := range binaries {
			for _, p := range linux {
				dir := t.TempDir()
				sh.run(t, "image="+images[i]+" arch="+p.arch+" dir="+dir+`
					skopeo --override-arch $arch copy --digestfile ~/digest docker://$image dir:$dir
					cosign verify --key release-key.pem ${image%@*}@$(< ~/digest)
					layer=$(ls -S $dir | sed -n 1p)
					tar -xzf $dir/$layer -C $dir`)
				assertBuiltFor(t, filepath.Join(dir, "usr/local/bin", binary.name), p)
			}
		}
	})
	t.Run("manifests pin the pushed digest", func(t *testing.T) {
		digest := strings.Fields(sh.run(t, "skopeo inspect --raw docker://$REGISTRY/bao-kms-manager:$VERSION | sha256sum"))[0]
		want := r.registry + "/bao-kms-manager@sha256:" + digest
		assertPinnedImage(t, sh.run(t, "cat install.yaml"), want)
		render := strings.Replace(documented("install-chart"), "helm install", "helm template --kube-version 1.34.0", 1)
		assertPinnedImage(t, sh.run(t, render), want)
	})
	t.Run("a mirror keeps the digests", func(t *testing.T) {
		sh.run(t, documented("mirror-images"))
		want := strings.Replace(managerImage, "/kms/", "/mirror/", 1)
		assertPinnedImage(t, sh.run(t, "cat install-mirror.yaml"), want)
		sh.run(t, "skopeo inspect --raw docker://"+want)
	})
	t.Run("verification rejects another key and a replaced chart", func(t *testing.T) {
		verify := documented("verify-registry")
		sh.run(t, verify)
		sh.assertFails(t, "cd ~; cp dist/images.txt .; openssl pkey -in other-key.pem -pubout -out release-key.pem\n"+verify, "no matching")
		sh.run(t, `cd ~; tar -xzf dist/baokms-*.tgz; echo "# modified" >> baokms/values.yaml
			helm package baokms
			helm push baokms-*.tgz oci://$REGISTRY/charts`)
		sh.assertFails(t, verify, "no signatures found")
	})
}
