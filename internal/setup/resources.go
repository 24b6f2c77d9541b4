package setup

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/apiserver/resources"
	"github.com/baokms/baokms/internal/install/transition"
	"github.com/baokms/baokms/internal/provider/cli/output"
)

const resourcesGuide = docsURL + "install/init.md#change-the-encrypted-resources"

// encryptedResources is the result of applying a run's options to the recorded groups.
type encryptedResources struct {
	groups resourceGroups
	// previous lists the resources that were encrypted before this run, and added and removed list the
	// difference. All three are empty in the first run.
	previous, added, removed []string
	// rules holds the rules of each of the encryptionFiles.
	rules map[string][]encryptionRule
}

// resolveResources returns the groups and the EncryptionConfigurations, and updates o.Resources and
// o.StagedResources to match them. It reports values that the API server would reject.
func (p flagProblems) resolveResources(o *Options) (e encryptedResources) {
	if problem := encryptionconfig.CheckKMSName(o.ProviderName); problem != nil {
		p.add("provider-name", problem.Text, problem.Fix)
	}
	e.groups = o.saved.groups.clone()
	p.checkResources(o.Resources, slices.Concat(e.groups.listEncrypted(), o.saved.ungroupedResources))
	if o.MigrateFrom != "" && !p.checkMigrationSource(o) || p.has("resources") {
		return e
	}
	source := &o.source.config
	for _, rule := range source.Rules {
		if err := e.groups.addSourceRule(rule, e.groups.unusedName(o.ProviderName, source)); err != nil {
			p.addRulesProblem(err, o)
			return e
		}
	}
	add := func(names ...string) []string {
		return e.groups.add(names, e.groups.unusedName(o.ProviderName, source))
	}
	// With encryption disabled, k3s lists Secrets with only identity. That is not an exemption.
	if group, _ := e.groups.find("secrets", allEntries); group != nil && !group.isEncrypted() {
		add("secrets")
	}
	add(o.saved.ungroupedResources...)
	if e.previous = o.saved.groups.listEncrypted(); o.saved.ungroupedResources != nil {
		e.previous = e.groups.listEncrypted()
	}
	added := add(o.Resources...)
	// A misspelled name has no objects, so it can be replaced in one run.
	e.removed = selectResources(e.groups.remove(o.removedResources), func(name string) bool { return resources.CheckName(name) == nil })
	if o.saved.hasResources() {
		e.added = added
	}
	o.Resources = e.groups.listEncrypted()
	switch {
	case o.MigrateFrom != "" && !o.saved.settings.has("migrate-from"): // all resources may need its keys
		o.StagedResources = nil
	case len(e.added)+len(e.removed) > 0:
		o.StagedResources = slices.Concat(e.added, e.removed)
	}
	p.checkResourceChange(o, e)
	e.rules = p.buildEncryptionRules(o, e.groups)
	return e
}

var resourceSyntax = regexp.MustCompile(`^(\*|[a-z][a-z0-9-]*)(\.[a-z0-9.-]*|\.\*)?$`)

// checkResources reports resource lists that would prevent the API server from starting, and names
// that it would accept although no resource can have them. Names that are already encrypted can overlap
// with others, because they are in other groups.
func (p flagProblems) checkResources(list, encrypted []string) {
	for _, name := range list {
		if !resourceSyntax.MatchString(name) {
			p.add("resources", "contains an invalid resource name",
				"use lowercase plural names with the API group, if any: secrets, deployments.apps")
		}
	}
	if added := withoutResources(list, encrypted...); len(added) > 0 || len(encrypted) == 0 {
		if problem := encryptionconfig.CheckResources(added); problem != nil {
			p.add("resources", problem.Text, problem.Fix)
		}
	}
	for _, name := range list {
		if misspelled, ok := errors.AsType[*resources.NameError](resources.CheckName(name)); ok {
			fix := misspelled.Fix()
			if containsResource(encrypted, name) {
				fix += ", and pass the misspelled name to --remove"
			}
			p.add("resources", "contains a name that matches no resource, so the API server would encrypt nothing for it", fix)
		}
	}
}

// checkResourceChange reports a removal that cannot be carried out.
func (p flagProblems) checkResourceChange(o *Options, e encryptedResources) {
	for _, name := range o.removedResources {
		if group, wildcard := e.groups.find(name, currentEntries); group.isEncrypted() {
			p.add("remove", "contains a resource that the wildcard "+wildcard+" would still encrypt", "remove the wildcard too")
		}
		// The stages would return it to the old key instead of plaintext.
		if findSourceRule(&o.source.config, name) != nil && containsResource(e.removed, name) {
			p.add("remove", "contains a resource that the --migrate-from file encrypts",
				"complete the migration, and drop that file first with --remove "+oldKeysEntry)
		}
	}
	switch {
	case len(o.Resources) == 0:
		p.add("remove", "would leave no encrypted resource", "add another resource first, or roll back the installation")
	case len(e.removed) > 0 && (len(e.added) > 0 || !o.saved.hasResources()):
		p.add("remove", "contains a resource, but this run also adds one, which takes the stages in the opposite order",
			"install one change on all nodes before you make the other")
	}
}

func (p flagProblems) buildEncryptionRules(o *Options, groups resourceGroups) map[string][]encryptionRule {
	staged := o.StagedResources
	if len(staged) == 0 {
		staged = o.Resources
	}
	if len(withoutResources(staged, slices.Concat(o.Resources, groups.listRemoved())...)) > 0 {
		p.add("staged-resources", "contains a name that is not in resources", "correct the name, or delete the key to stage all resources")
	}
	rules := map[string][]encryptionRule{}
	for _, file := range encryptionFiles {
		var err error
		if rules[file], err = groups.buildRules(file, staged, &o.source.config); err != nil {
			p.addRulesProblem(err, o)
		}
	}
	return rules
}

func (p flagProblems) addRulesProblem(err error, o *Options) {
	flag := "resources"
	if len(o.removedResources) > 0 {
		flag = "remove"
	}
	switch {
	case errors.Is(err, errSourceConflict):
		p.add("migrate-from", "refers to a file that groups the resources differently than the earlier runs",
			"if no node uses the bundles yet, delete groups under "+recordedKey+" in "+settingsFile)
	case errors.Is(err, transition.ErrInexpressible):
		p.add(flag, "needs a wildcard twice, or before a resource that it matches, which the API server does not allow",
			"add each wildcard in a separate run, and change an existing one only with all resources of its group in "+settingsFile)
	default: // Omit the error, which may quote a key.
		p.add("migrate-from", "refers to a file whose providers cannot be copied", "remove YAML tags from a copy of the file")
	}
}

// isResource reports whether an entry of --remove is a built-in resource, or one of an earlier run.
func (o *Options) isResource(entry string) bool {
	known := slices.Concat(o.Resources, o.saved.ungroupedResources, o.saved.groups.listEncrypted(), o.saved.groups.listRemoved())
	return resources.IsBuiltIn(entry) || containsResource(known, entry)
}

// withoutRemovedResources returns o without its removedResources. given holds the options before the
// saved ones were added.
func (o Options) withoutRemovedResources(given Options) (Options, error) {
	isGiven := slices.Contains(given.ExplicitFlags, "resources") || !slices.Equal(given.Resources, Defaults().Resources)
	if isGiven && slices.ContainsFunc(given.Resources, func(name string) bool { return containsResource(o.removedResources, name) }) {
		return o, newFlagError("remove", "contains a resource that --resources adds", "pass each resource to only one flag")
	}
	o.Resources = withoutResources(o.Resources, o.removedResources...)
	return o, nil
}

// describeIgnoredRemovals returns a warning for each resource in --remove that was not encrypted.
func (c *cluster) describeIgnoredRemovals() (warnings []string) {
	for _, name := range withoutResources(c.removedResources, c.encrypted.previous...) {
		warnings = append(warnings, "Removing "+name+" changes nothing, because the bundles do not encrypt it")
	}
	return warnings
}

// describeEncryptionChange returns the steps that this run's change of the resources or keys requires.
func (c *cluster) describeEncryptionChange(dir *directory) (steps []output.Step) {
	const byHand = " Before you install the files by hand or on Talos, read " + resourcesGuide
	e := c.encrypted
	switch {
	case len(e.added) > 0:
		steps = append(steps, output.Step{Text: "To encrypt " + strings.Join(e.added, ", ") + ", install the new bundles on all nodes." + byHand})
	case len(e.removed) > 0:
		steps = append(steps, output.Step{Text: "To store " + strings.Join(e.removed, ", ") +
			" in plaintext again, install the new bundles on all nodes with --allow resource-removal." + byHand})
	}
	if len(steps) > 0 {
		steps = append(steps, output.Step{Text: "If you use the manager, check spec.rewrite.resources in " + planFile +
			", and apply the file after the installation"})
	}
	if c.dropsOldKeys && dir.has(migrateFromFile) {
		steps = append(steps, output.Step{Text: "The bundles no longer have the keys of --migrate-from. Install them on all nodes with " +
			"--allow key-removal, and delete any copies of earlier bundles and of their extracted files"})
	}
	return steps
}
