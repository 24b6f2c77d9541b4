package setup

import (
	"errors"
	"slices"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
)

// resourceGroup is a set of resources that share a name of this provider. The name is part of every
// stored object, so a resource never moves to another group.
type resourceGroup struct {
	// Name is empty for resources that the --migrate-from file exempts from encryption.
	Name      string   `yaml:"name,omitempty"`
	Resources []string `yaml:"resources,flow,omitempty"`
	// Removed lists the resources that are no longer encrypted, but may be in older backups.
	Removed []string `yaml:"removed,flow,omitempty"`
}

func (g *resourceGroup) isEncrypted() bool { return g != nil && g.Name != "" }

// resourceGroups holds the groups in the order of their creation. Its methods perform no I/O.
type resourceGroups []resourceGroup

// matches reports whether name is the same as pattern, or is included in that wildcard.
func matches(pattern, name string) bool {
	return encryptionconfig.ParseResource(pattern).Matches(encryptionconfig.ParseResource(name))
}

func isSameResource(a, b string) bool { return matches(a, b) && matches(b, a) }

func containsResource(list []string, name string) bool {
	return slices.ContainsFunc(list, func(other string) bool { return isSameResource(other, name) })
}

// selectResources returns a new list with the names that satisfy isSelected.
func selectResources(list []string, isSelected func(name string) bool) []string {
	return slices.DeleteFunc(slices.Clone(list), func(name string) bool { return !isSelected(name) })
}

// withoutResources returns a new list with the names that are not in others.
func withoutResources(list []string, others ...string) []string {
	return selectResources(list, func(name string) bool { return !containsResource(others, name) })
}

func (groups resourceGroups) clone() (result resourceGroups) {
	for _, g := range groups {
		result = append(result, resourceGroup{g.Name, slices.Clone(g.Resources), slices.Clone(g.Removed)})
	}
	return result
}

// isValid reports whether no provider name or resource occurs twice, and the API server accepts each
// group's resources.
func (groups resourceGroups) isValid() bool {
	for i, g := range groups {
		if len(g.Resources) > 0 && encryptionconfig.CheckResources(g.Resources) != nil {
			return false
		}
		for _, other := range groups[:i] {
			isShared := func(name string) bool { return containsResource(allEntries(other), name) }
			if g.isEncrypted() && g.Name == other.Name || slices.ContainsFunc(allEntries(g), isShared) {
				return false
			}
		}
	}
	return true
}

// listEncrypted returns the resources that the provider encrypts.
func (groups resourceGroups) listEncrypted() (names []string) {
	for _, g := range groups {
		if g.isEncrypted() {
			names = append(names, g.Resources...)
		}
	}
	return names
}

func (groups resourceGroups) listRemoved() (names []string) {
	for _, g := range groups {
		names = append(names, g.Removed...)
	}
	return names
}

func currentEntries(g resourceGroup) []string { return g.Resources }
func removedEntries(g resourceGroup) []string { return g.Removed }
func allEntries(g resourceGroup) []string     { return slices.Concat(g.Resources, g.Removed) }

// find returns the most specific of the entries that matches name, and its group or nil.
func (groups resourceGroups) find(name string, entries func(resourceGroup) []string) (group *resourceGroup, match string) {
	for i, g := range groups {
		for _, entry := range entries(g) {
			if matches(entry, name) && (group == nil || matches(match, entry)) {
				group, match = &groups[i], entry
			}
		}
	}
	return group, match
}

// add encrypts the names that are not encrypted yet, and returns the entries that this adds. A resource
// that was removed returns to its group. The others form a group with the name newName.
func (groups *resourceGroups) add(names []string, newName string) (added []string) {
	var unknown []string
	for _, name := range names {
		if current, _ := groups.find(name, currentEntries); current.isEncrypted() {
			continue
		}
		for i, g := range *groups {
			(*groups)[i].Resources = withoutResources(g.Resources, name) // it may be exempt
		}
		if earlier, _ := groups.find(name, removedEntries); earlier != nil {
			earlier.Resources = append(earlier.Resources, name)
			earlier.Removed = selectResources(earlier.Removed, func(entry string) bool { return !matches(name, entry) })
		} else {
			unknown = append(unknown, name)
		}
		// A wildcard would otherwise give these resources another name.
		included := selectResources(groups.listRemoved(), func(entry string) bool { return matches(name, entry) })
		for _, entry := range included {
			if earlier, match := groups.find(entry, removedEntries); match == entry {
				earlier.Resources, earlier.Removed = append(earlier.Resources, entry), withoutResources(earlier.Removed, entry)
			}
		}
		added = slices.Concat(added, included, []string{name})
	}
	if unknown != nil {
		*groups = append(*groups, resourceGroup{Name: newName, Resources: unknown})
	}
	*groups = slices.DeleteFunc(*groups, func(g resourceGroup) bool { return len(allEntries(g)) == 0 })
	return added
}

// remove stops encrypting the names, and returns the entries that this removes.
func (groups resourceGroups) remove(names []string) (removed []string) {
	for i, g := range groups {
		if g.isEncrypted() {
			entries := selectResources(g.Resources, func(entry string) bool { return containsResource(names, entry) })
			groups[i].Resources, groups[i].Removed = withoutResources(g.Resources, entries...), slices.Concat(g.Removed, entries)
			removed = append(removed, entries...)
		}
	}
	return removed
}

// errSourceConflict means that the --migrate-from file does not fit groups that were recorded without it.
var errSourceConflict = errors.New("the file groups the resources differently")

// addSourceRule adds the resources of a rule in the --migrate-from file that no group has yet. newName
// is the name for a new encrypted group.
func (groups *resourceGroups) addSourceRule(rule encryptionconfig.Rule, newName string) error {
	var unknown []string
	var sibling *resourceGroup
	for _, name := range rule.Resources {
		switch group, match := groups.find(name, allEntries); {
		case group == nil:
			unknown = append(unknown, name)
		case !isSameResource(match, name):
			return errSourceConflict
		case group.isEncrypted():
			sibling = group
		}
	}
	switch {
	case unknown == nil:
	case !slices.ContainsFunc(rule.Providers, hasKey):
		*groups = append(*groups, resourceGroup{Resources: unknown})
	case sibling != nil:
		sibling.Resources = append(sibling.Resources, unknown...)
	default:
		*groups = append(*groups, resourceGroup{Name: newName, Resources: unknown})
	}
	return nil
}

func hasKey(p encryptionconfig.Provider) bool { return p.Type != encryptionconfig.Identity }

// unusedName returns the first name of the provider that neither a group nor the source has. The
// API server requires unique names.
func (groups resourceGroups) unusedName(providerName string, source *encryptionconfig.Config) string {
	for number := 1; ; number++ {
		name := encryptionconfig.FormatGroupName(providerName, number)
		if !slices.ContainsFunc(groups, func(g resourceGroup) bool { return g.Name == name }) && !hasKMSName(source, name) {
			return name
		}
	}
}

func hasKMSName(c *encryptionconfig.Config, name string) bool {
	return slices.ContainsFunc(c.Providers(), func(p encryptionconfig.Provider) bool { return p.IsKMS() && p.Name == name })
}
