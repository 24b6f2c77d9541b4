package main

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // registers the packager
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

// writePackages writes a binary's deb and rpm packages from tree, as the file NAME.yaml describes.
func (r release) writePackages(name, tree, arch string) error {
	variables := map[string]string{"VERSION": r.version, "ARCH": arch, "TREE": tree}
	config, err := nfpm.ParseFileWithEnvMapping(name+".yaml", func(key string) string { return variables[key] })
	if err != nil {
		return err
	}
	for _, format := range []string{"deb", "rpm"} {
		info, err := config.Get(format)
		if err != nil {
			return err
		}
		info.MTime = r.date
		// nfpm cannot mark a glob as RPM documentation, so expand the globs and mark each file.
		if format == "rpm" {
			if err := nfpm.PrepareForPackager(info, format); err != nil {
				return err
			}
			for _, f := range info.Contents {
				if strings.HasSuffix(f.Destination, ".1.gz") || strings.HasSuffix(f.Destination, "/copyright") {
					f.Type = files.TypeRPMDoc
				}
			}
		}
		packager, err := nfpm.Get(format)
		if err != nil {
			return err
		}
		var content bytes.Buffer
		if err := packager.Package(info, &content); err != nil {
			return fmt.Errorf("%s: %w", format, err)
		}
		// GitHub renames a file with the "~" of a pre-release, which then no longer matches SHA256SUMS.
		fileName := strings.ReplaceAll(packager.ConventionalFileName(info), "~", "-")
		if err := writeFile(filepath.Join(r.outputDir, fileName), content.Bytes(), 0o644); err != nil {
			return err
		}
	}
	return nil
}
