package setup

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/baokms/baokms/internal/provider/config"
	"github.com/baokms/baokms/internal/setup/provision"
)

// sibling is an output directory of the same cluster. Each key migration adds one, with its own role.
type sibling struct {
	path     string
	instance config.Instance
}

// findSiblings returns the cluster's directories in the parent of o.Dir, including o.Dir, sorted by
// instance. The default directory's parent is the working directory. It skips what it cannot read,
// because the parent also holds unrelated files.
func (o *Options) findSiblings() (siblings []sibling) {
	parent := filepath.Join(cmp.Or(o.Dir, o.Name), "..")
	entries, _ := os.ReadDir(parent)
	for _, entry := range entries {
		path := filepath.Join(parent, entry.Name())
		text, err := os.ReadFile(filepath.Join(path, settingsFile))
		var settings struct{ Recorded recordedSettings }
		if err == nil && yaml.Unmarshal(text, &settings) == nil && settings.Recorded.Name == o.Name {
			siblings = append(siblings, sibling{path, max(config.FirstInstance, settings.Recorded.Instance)})
		}
	}
	slices.SortStableFunc(siblings, func(a, b sibling) int { return cmp.Compare(a.instance, b.instance) })
	return siblings
}

// findSuccessor returns the directory with the cluster's newest key, or "" if none is newer than instance.
func (o *Options) findSuccessor(instance config.Instance) string {
	if n := len(o.siblings); n > 0 && o.siblings[n-1].instance > instance {
		return o.siblings[n-1].path
	}
	return ""
}

// checkDefaultDirectory refuses a default o.Dir that a key migration has superseded. Only the user knows
// whether the cluster uses the newer key. instance is the one that the directory is named after.
func (o *Options) checkDefaultDirectory(instance config.Instance) error {
	// The user may have given the default name to a newer directory.
	if i := slices.IndexFunc(o.siblings, func(s sibling) bool { return s.path == o.Dir }); i >= 0 {
		instance = o.siblings[i].instance
	}
	successor := o.findSuccessor(instance)
	if successor == "" {
		return nil
	}
	return newFlagError("dir", "is required, because a key migration has superseded the directory "+o.Dir,
		fmt.Sprintf("add --dir %s for the new key, or --dir %s if you need the old one. See %smigrate-key.md#run-init-after-a-migration",
			shellQuote(successor), shellQuote(o.Dir), docsURL))
}

// describeSiblings returns warnings about the directories that this run does not change.
func (o *Options) describeSiblings() (warnings []string) {
	if successor := o.findSuccessor(o.instance); successor != "" {
		warnings = append(warnings, "This directory is for an old key. A key migration has superseded it with "+shellQuote(successor))
	}
	// Each directory has its own CAs, and enrolls TPM keys separately.
	entries := slices.DeleteFunc(slices.Clone(o.Remove), func(e string) bool { return e == provision.OtherCAs || provision.NodeOf(e) != e })
	if len(entries) == 0 {
		return warnings
	}
	for _, s := range o.siblings {
		repeat := fmt.Sprintf("repeat this command with --dir %s to remove %s there too", shellQuote(s.path), strings.Join(entries, ", "))
		switch {
		case s.instance > o.instance:
			warnings = append(warnings, "The removal does not affect the role of the newer key. Unless you have done so, "+repeat)
		case s.instance < o.instance:
			warnings = append(warnings, "The removal does not affect the role of an older key. If that role still exists, "+repeat)
		}
	}
	return warnings
}
