package setup

import (
	"bytes"
	"errors"
	"path"
	"regexp"
	"slices"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/provider/config"
)

const recoveryGuide = docsURL + "install/init.md#recover-a-lost-directory"

// recoveryFiles are the files of the output directory that a bundle carries only for recovery. They
// hold no secret that the bundle's other files lack.
var recoveryFiles = []string{settingsFile, migrateFromFile, talosConfigFile}

// recoveryName returns the name in a bundle of one of the recoveryFiles. It differs from the original
// name, because users extract bundles in the output directory.
func recoveryName(name string) string {
	if name == migrateFromFile {
		return bundle.MigrateFromFile
	}
	return "recovery-" + path.Base(name)
}

// addRecoveryFiles adds the recoveryFiles that the bundle was generated from. Who may log in is left
// to the live role, because an old bundle must not undo a revocation. A new node then also leaves
// the other nodes' bundles unchanged.
func (c *cluster) addRecoveryFiles(b *bundle.Bundle) error {
	settings := slices.DeleteFunc(c.savedSettings(), func(s setting) bool { return s.key == "nodes" || s.key == "bound-cidrs" })
	text, err := marshalSettings(nil, settings)
	contents := map[string][]byte{settingsFile: text, migrateFromFile: c.source.content, talosConfigFile: c.talos.excerpt}
	for _, name := range recoveryFiles {
		if contents[name] != nil {
			b.Files = append(b.Files, bundle.File{Name: recoveryName(name), Role: bundle.RoleRecovery, Mode: 0o600, Content: contents[name]})
		}
	}
	return err
}

// recoverySource is the --recover-from file.
type recoverySource struct {
	config *config.Config
	// files holds the files of the output directory that the source can replace, by name.
	files map[string][]byte
	// bundle is nil if the source is only a provider configuration.
	bundle *bundle.Bundle

	// privateFiles are to be written with the generated files. withLiveRole sets them.
	privateFiles []file
}

func newRecoveryError(text, fix string) error {
	return newFlagError("recover-from", text, fix+". See "+recoveryGuide)
}

// readRecoverySource returns the content of the --recover-from file, or a *FlagError.
func (o *Options) readRecoverySource() (*recoverySource, error) {
	const fix = "use a copy of " + bundle.SavedPath + " from a control-plane node"
	content, text := o.readInput(o.RecoverFrom)
	if text != "" {
		return nil, newRecoveryError("refers to a file that "+text, fix)
	}
	b, err := bundle.Read(bytes.NewReader(content))
	if err != nil {
		c, err := config.Parse(content)
		if err != nil {
			return nil, newRecoveryError("is neither an intact, unencrypted bundle nor a provider configuration", fix)
		}
		return &recoverySource{config: c, files: map[string][]byte{configFile: content}}, nil
	}
	if b.Cluster != o.Name {
		return nil, newRecoveryError("is a bundle of the cluster "+b.Cluster, "use that name, or a bundle of this cluster")
	}
	s := &recoverySource{bundle: b, files: map[string][]byte{}}
	for _, name := range append([]string{configFile, caFile}, recoveryFiles...) {
		for _, f := range b.Files {
			if f.Name == name && f.Role == bundle.RoleProvider || f.Name == recoveryName(name) {
				s.files[name] = f.Content
			}
		}
	}
	if s.config, err = config.Parse(s.files[configFile]); err != nil || s.files[settingsFile] == nil {
		return nil, errors.Join(newRecoveryError("is a bundle of another release", "use the release that created it"), err)
	}
	return s, nil
}

// restoreFiles gives the directory the files that it lacks, in memory only. Existing files are kept,
// because version control is usually more recent than a node.
func (s *recoverySource) restoreFiles(dir *directory) error {
	if dir.has(configFile) {
		existing, err := config.Parse(dir.files[configFile])
		if err == nil && (existing.Fingerprint() != s.config.Fingerprint() || !s.config.Pin().IsZero() && existing.Pin() != s.config.Pin()) {
			fix := "use the cluster's latest bundle, or another --dir"
			if dir.has(intentFile) && !dir.hasBundles {
				fix = "move the directory away, because it holds only a dry run or an unfinished first run"
			}
			return newRecoveryError("has another identity or pinned key than "+dir.join(configFile), fix)
		}
	}
	for name, content := range s.files {
		if !dir.has(name) {
			dir.files[name] = content
		}
	}
	return nil
}

// checkRecovered verifies that the recovered bundles will fit the nodes' data.
func (c *cluster) checkRecovered() error {
	source := c.recovery.bundle
	isRecorded := c.saved.settings.recorded.Name != ""
	switch {
	case source == nil && (isRecorded || c.For == Talos): // a Talos node keeps no bundle
		return nil
	case source == nil:
		return newRecoveryError("is a provider configuration, which lacks the resources and the other settings of init",
			"use a bundle, or restore "+settingsFile+" first")
	case !isRecorded:
		return newRecoveryError("would ignore the bundle's settings, because the directory has a hand-written "+settingsFile,
			"move that file away")
	}
	rebuilt, err := c.buildBundle(anyNode, nil)
	if err != nil {
		return err
	}
	// checkSavedSource covers a rebuilt bundle without the old keys.
	hasOtherKeys := rebuilt.MigrateFromSHA256 != "" && rebuilt.MigrateFromSHA256 != source.MigrateFromSHA256
	if hasOtherKeys || rebuilt.Platform != source.Platform || readFinalConfig(rebuilt) != readFinalConfig(source) {
		return newRecoveryError("has another platform or EncryptionConfiguration than the directory and the flags",
			"use the cluster's latest bundle and omit the other flags, or use another --dir")
	}
	return nil
}

var commentLine = regexp.MustCompile(`(?m)^ *#.*\n`)

// readFinalConfig returns bundle.FinalFile without its comments, which differ between releases.
func readFinalConfig(b *bundle.Bundle) string {
	return commentLine.ReplaceAllString(string(b.File(bundle.FinalFile).Content), "")
}
