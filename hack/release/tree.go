package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"debug/buildinfo"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// writeFile is like os.WriteFile, but also creates the parent directories.
func writeFile(name string, content []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return os.WriteFile(name, content, mode)
}

// runHostBinary runs a binary from `make build` and returns its standard output. The release
// binaries may be built for another platform, but generate the same files.
func runHostBinary(name string, args ...string) ([]byte, error) {
	cmd := exec.Command(filepath.Join(repoRoot, "bin", name), args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("running %s: %w", cmd, err)
	}
	return out, nil
}

// writeManPages generates a binary's man pages in dir and compresses them.
func writeManPages(dir, binaryName string) error {
	if _, err := runHostBinary(binaryName, "generate-man", dir); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		page := filepath.Join(dir, entry.Name())
		text, err := os.ReadFile(page)
		if err != nil {
			return err
		}
		if err := writeFile(page+".gz", gzipBytes(text), 0o644); err != nil {
			return err
		}
		if err := os.Remove(page); err != nil {
			return err
		}
	}
	return nil
}

// writeInstallTree writes a binary, its man pages, shell completions and licenses to dir, in the
// layout of a prefix such as /usr.
func (r release) writeInstallTree(dir, binaryName string, p platform) error {
	source := filepath.Join(p.binDir, binaryName)
	binary, err := os.ReadFile(source)
	if err != nil {
		return err
	}
	if err := writeFile(filepath.Join(dir, "bin", binaryName), binary, 0o755); err != nil {
		return err
	}
	if binaryName == "bao-kms-manager" {
		if err := os.Symlink(binaryName, filepath.Join(dir, "bin", "kubectl-baokms")); err != nil {
			return err
		}
	}
	if err := writeManPages(filepath.Join(dir, "share/man/man1"), binaryName); err != nil {
		return err
	}
	for shell, name := range map[string]string{
		"bash": "share/bash-completion/completions/" + binaryName,
		"zsh":  "share/zsh/site-functions/_" + binaryName,
		"fish": "share/fish/vendor_completions.d/" + binaryName + ".fish",
	} {
		script, err := runHostBinary(binaryName, "completion", shell)
		if err != nil {
			return err
		}
		if err := writeFile(filepath.Join(dir, name), script, 0o644); err != nil {
			return err
		}
	}
	licenses, err := collectLicenses(source)
	if err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, "share/doc", binaryName, "copyright"), licenses, 0o644)
}

var licenseFilePattern = regexp.MustCompile(`(?i)^(licen[sc]e|copying|notice|patents)`)

// collectLicenses concatenates the license and notice files of Go and of every module linked into
// binary. It fails if a module has none.
func collectLicenses(binary string) ([]byte, error) {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return nil, err
	}
	runGo := func(args ...string) (string, error) {
		cmd := exec.Command("go", args...)
		cmd.Dir = repoRoot
		out, err := cmd.Output()
		if err != nil {
			return "", fmt.Errorf("go %s: %w", args[0], err)
		}
		return strings.TrimSpace(string(out)), nil
	}
	goRoot, err := runGo("env", "GOROOT")
	if err != nil {
		return nil, err
	}
	modules, err := runGo("list", "-m", "-f", "{{.Path}} {{.Dir}}", "all")
	if err != nil {
		return nil, err
	}
	moduleDirs := map[string]string{}
	for line := range strings.Lines(modules) {
		module, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		moduleDirs[module] = dir
	}
	var text bytes.Buffer
	appendLicenses := func(module, dir string) error {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		found := false
		for _, e := range entries {
			if !licenseFilePattern.MatchString(e.Name()) || e.IsDir() {
				continue
			}
			content, err := os.ReadFile(filepath.Join(dir, e.Name()))
			if err != nil {
				return err
			}
			fmt.Fprintf(&text, "==== %s: %s\n\n%s\n\n", module, e.Name(), bytes.TrimSpace(content))
			found = true
		}
		if !found {
			return fmt.Errorf("%s has no license in %s", module, dir)
		}
		return nil
	}
	if err := appendLicenses(info.Main.Path, repoRoot); err != nil {
		return nil, err
	}
	if err := appendLicenses("Go", goRoot); err != nil {
		return nil, err
	}
	for _, dependency := range info.Deps {
		if err := appendLicenses(dependency.Path, moduleDirs[dependency.Path]); err != nil {
			return nil, err
		}
	}
	return text.Bytes(), nil
}

func gzipBytes(content []byte) []byte {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, _ = z.Write(content) // writing to a bytes.Buffer cannot fail
	_ = z.Close()
	return b.Bytes()
}

// tarDirectory archives the files in dir under prefix. It omits directory entries, because
// extracting them as root would change the owner and mode of existing directories.
func (r release) tarDirectory(prefix, dir string) ([]byte, error) {
	var b bytes.Buffer
	t := tar.NewWriter(&b)
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		relativePath, err := filepath.Rel(dir, name)
		if err != nil {
			return err
		}
		header := &tar.Header{Name: path.Join(prefix, filepath.ToSlash(relativePath)), Mode: int64(info.Mode().Perm()), ModTime: r.date}
		var content []byte
		if d.Type() == fs.ModeSymlink {
			header.Typeflag = tar.TypeSymlink
			header.Linkname, err = os.Readlink(name)
		} else {
			header.Size = info.Size()
			content, err = os.ReadFile(name)
		}
		if err != nil {
			return err
		}
		if err := t.WriteHeader(header); err != nil {
			return err
		}
		_, err = t.Write(content)
		return err
	})
	if err == nil {
		err = t.Close()
	}
	return b.Bytes(), err
}
