package main

import (
	"bytes"
	"path/filepath"
	"time"

	"github.com/CycloneDX/cyclonedx-go"
	"github.com/CycloneDX/cyclonedx-gomod/pkg/generate/bin"
	"github.com/rs/zerolog"
)

// generateSBOM returns a CycloneDX SBOM based on the binary's embedded build information.
func (r release) generateSBOM(name string, p platform) ([]byte, error) {
	// A full package URL would name the platform of the build host instead of that of the binary.
	generator, err := bin.NewGenerator(filepath.Join(p.binDir, name), bin.WithShortPURLS(true),
		bin.WithIncludeStdlib(true), bin.WithVersionOverride(r.version), bin.WithLogger(zerolog.Nop()))
	if err != nil {
		return nil, err
	}
	bom, err := generator.Generate()
	if err != nil {
		return nil, err
	}
	bom.Metadata.Timestamp = r.date.Format(time.RFC3339)
	var b bytes.Buffer
	err = cyclonedx.NewBOMEncoder(&b, cyclonedx.BOMFileFormatJSON).SetPretty(true).Encode(bom)
	return b.Bytes(), err
}
