package main

import (
	"debug/buildinfo"
	"os"
	"path/filepath"
)

// platform is a build target, identified by GOOS and GOARCH.
type platform struct {
	os, arch string
	// binDir contains the binaries for this platform.
	binDir string
}

func (p platform) String() string { return p.os + "-" + p.arch }

// findPlatforms returns one platform for each subdirectory of binDir. It reads the target from the
// provider binary's build information, so the directory names are arbitrary.
func findPlatforms(binDir string) ([]platform, error) {
	entries, err := os.ReadDir(binDir)
	if err != nil {
		return nil, err
	}
	var platforms []platform
	for _, entry := range entries {
		p := platform{binDir: filepath.Join(binDir, entry.Name())}
		info, err := buildinfo.ReadFile(filepath.Join(p.binDir, "bao-kms-provider"))
		if err != nil {
			return nil, err
		}
		for _, setting := range info.Settings {
			switch setting.Key {
			case "GOOS":
				p.os = setting.Value
			case "GOARCH":
				p.arch = setting.Value
			}
		}
		platforms = append(platforms, p)
	}
	return platforms, nil
}
