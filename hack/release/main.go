// Command release implements `make release`. It writes the release artifacts to a new directory.
// The output is reproducible for the same binaries, version and date. See docs/design/release.md.
//
// It is a separate module, so that the main module does not depend on packaging libraries.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"time"
)

// release holds the inputs of a release build.
type release struct {
	version string    // v1.2.3
	date    time.Time // the commit date, used as the modification time of all files
	// binDir contains one subdirectory of binaries per platform.
	binDir string
	// registry is the image name prefix, such as registry.example.net/kms.
	registry string
	// signingKey is the path of the private key that signs the checksums. It is optional.
	signingKey string
	outputDir  string
}

// repoRoot is the repository root. The command must run in its own package directory.
const repoRoot = "../.."

// binaries lists the released binaries and their image users. The users are numeric because the
// images have no /etc/passwd.
var binaries = []struct{ name, user string }{
	{"bao-kms-provider", "10001:10001"}, // matches the static pod that init generates
	{"bao-kms-manager", "65532:65532"},  // matches config/ and has no account on the node
}

func main() {
	var r release
	flag.StringVar(&r.version, "version", "", "release `version`, such as v1.2.3")
	date := flag.String("date", "", "commit `date` in RFC 3339 format")
	flag.StringVar(&r.binDir, "bin-dir", "", "`directory` with one subdirectory per platform; if empty, only validate the version")
	flag.StringVar(&r.registry, "registry", "localhost", "image name `prefix`, such as registry.example.net/kms")
	flag.StringVar(&r.signingKey, "key", "", "RSA or EC private key `file` that signs the checksums")
	flag.StringVar(&r.outputDir, "output-dir", "", "`directory` to create")
	flag.Parse()
	// A fixed umask makes file modes reproducible.
	syscall.Umask(0o022)
	var err error
	if !versionPattern.MatchString(r.version) {
		err = fmt.Errorf("invalid release version %q; tag the commit (v1.2.3 or v1.2.3-rc.1) or run `make release VERSION=v1.2.3`", r.version)
	} else if r.binDir != "" {
		if r.date, err = time.Parse(time.RFC3339, *date); err == nil {
			err = r.writeArtifacts()
		}
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "release: %v\n", err)
		os.Exit(1)
	}
}

// versionPattern matches release tags, but not the output of git describe for untagged commits.
var versionPattern = regexp.MustCompile(`^v\d+\.\d+\.\d+(-(alpha|beta|rc)\.\d+)?$`)

func (r release) writeArtifacts() error {
	if err := os.Mkdir(r.outputDir, 0o755); err != nil {
		return err
	}
	platforms, err := findPlatforms(r.binDir)
	if err != nil {
		return err
	}
	var linuxPlatforms []platform
	for _, p := range platforms {
		for _, binary := range binaries {
			if err := r.writeBinaryArtifacts(binary.name, p); err != nil {
				return fmt.Errorf("%s for %s: %w", binary.name, p, err)
			}
		}
		if p.os == "linux" {
			linuxPlatforms = append(linuxPlatforms, p)
		}
	}
	if len(linuxPlatforms) == 0 {
		return errors.New("the images require Linux binaries; add linux/amd64 or linux/arm64 to PLATFORMS")
	}
	digests, err := r.writeImages(linuxPlatforms)
	if err != nil {
		return err
	}
	if err := r.writeManifests(digests["bao-kms-manager"]); err != nil {
		return err
	}
	if err := r.writeConfigSchema(); err != nil {
		return err
	}
	return r.writeChecksums()
}

// writeConfigSchema writes the JSON Schema of the provider configuration.
func (r release) writeConfigSchema() error {
	schema, err := runHostBinary("bao-kms-provider", "config", "schema")
	if err != nil {
		return err
	}
	return writeFile(filepath.Join(r.outputDir, "config.schema.json"), schema, 0o644)
}

// writeBinaryArtifacts writes the archive, SBOM and packages of one binary for one platform.
func (r release) writeBinaryArtifacts(name string, p platform) error {
	tree, err := os.MkdirTemp("", name)
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(tree) }()
	if err := r.writeInstallTree(tree, name, p); err != nil {
		return err
	}
	content, err := r.tarDirectory("", tree)
	if err != nil {
		return err
	}
	if err := writeFile(r.artifactPath(name, p, "tar.gz"), gzipBytes(content), 0o644); err != nil {
		return err
	}
	sbom, err := r.generateSBOM(name, p)
	if err != nil {
		return err
	}
	if err := writeFile(r.artifactPath(name, p, "cdx.json"), sbom, 0o644); err != nil {
		return err
	}
	if p.os == "linux" {
		return r.writePackages(name, tree, p.arch)
	}
	return nil
}

func (r release) artifactPath(name string, p platform, extension string) string {
	return filepath.Join(r.outputDir, fmt.Sprintf("%s-%s-%s.%s", name, r.version, p, extension))
}
