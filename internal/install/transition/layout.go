package transition

import (
	"fmt"
	"maps"
	"slices"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
)

type key = encryptionconfig.Key

var plaintext = encryptionconfig.Plaintext

// Layout is the effect of an EncryptionConfiguration. It maps a resource or a wildcard to its keys, of
// which the first one encrypts. It contains no secret. An empty Layout stores everything in plaintext.
type Layout map[string][]encryptionconfig.Key

// NewLayout returns the Layout of config, which is nil for an API server without one.
func NewLayout(config *encryptionconfig.Config) Layout {
	layout := Layout{}
	if config == nil {
		return layout
	}
	for _, rule := range config.Rules {
		for _, name := range rule.Resources {
			name = encryptionconfig.ParseResource(name).String()
			for _, provider := range rule.Providers {
				layout[name] = appendMissing(layout[name], provider.Keys()...)
			}
		}
	}
	return layout
}

// Keys returns the keys of a resource or wildcard. The result is never empty.
func (l Layout) Keys(resource string) []encryptionconfig.Key {
	if keys := l[l.findName(resource)]; len(keys) > 0 {
		return slices.Clip(keys)
	}
	return []key{plaintext}
}

// findName returns the most specific name in l that matches a resource or wildcard, or "".
func (l Layout) findName(resource string) string {
	for _, name := range []string{resource, "*." + encryptionconfig.ParseResource(resource).Group, "*.*"} {
		if _, found := l[name]; found {
			return name
		}
	}
	return ""
}

// spellOut returns an equal layout that also has an entry for each name in the others.
func (l Layout) spellOut(others ...Layout) Layout {
	result := Layout{}
	for _, resource := range listResources(append([]Layout{l}, others...)...) {
		result[resource] = l.Keys(resource)
	}
	return result
}

func (l Layout) writer(resource string) key { return l.Keys(resource)[0] }

func (l Layout) has(resource string, k key) bool { return slices.Contains(l.Keys(resource), k) }

func (l Layout) reads(o Objects) bool {
	return slices.ContainsFunc(l.Keys(o.Resource), func(k key) bool { return k.Prefix() == o.Prefix })
}

// readsWritesOf reports whether l can read everything that writer writes.
func (l Layout) readsWritesOf(writer Layout) bool {
	return !slices.ContainsFunc(listResources(l, writer), func(r string) bool { return !l.has(r, writer.writer(r)) })
}

// Equal reports whether both layouts have the same keys for every resource, in the same order.
func (l Layout) Equal(other Layout) bool {
	return !slices.ContainsFunc(listResources(l, other), func(r string) bool { return !slices.Equal(l.Keys(r), other.Keys(r)) })
}

// ListKeys returns the distinct keys of all resources.
func (l Layout) ListKeys() (keys []encryptionconfig.Key) {
	for _, resource := range listResources(l) {
		keys = appendMissing(keys, l[resource]...)
	}
	return keys
}

// Uses reports whether l has a key with the given encryptionconfig.Key.Material.
func (l Layout) Uses(material string) bool {
	return slices.ContainsFunc(l.ListKeys(), func(k key) bool { return k.Material == material })
}

// WritesWith reports whether a key with the given encryptionconfig.Key.Material encrypts a resource.
func (l Layout) WritesWith(material string) bool {
	return slices.ContainsFunc(listResources(l), func(r string) bool { return l.writer(r).Material == material })
}

// ListResources returns the sorted names of the resources and wildcards.
func (l Layout) ListResources() []string { return listResources(l) }

// listResources returns the sorted names in any of the layouts. Resources that match the same of these
// names have the same keys in each layout, so a comparison needs no other names.
func listResources(layouts ...Layout) (names []string) {
	for _, layout := range layouts {
		names = slices.AppendSeq(names, maps.Keys(layout))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func appendMissing[T comparable](list []T, items ...T) []T {
	for _, item := range items {
		if !slices.Contains(list, item) {
			list = append(list, item)
		}
	}
	return list
}

// Stage is the progress of an API server toward a final Layout.
type Stage int

// The stages of a resource. API servers in adjacent stages can read each other's writes.
const (
	StageOriginal Stage = iota
	StageDecrypt
	StageEncrypt
	StageFinal
)

// Description returns a sentence such as "Stage 2 of 3: the API server encrypts new data."
func (s Stage) Description() string {
	return fmt.Sprintf("Stage %d of %d: the API server %s.", s, StageFinal, [...]string{
		StageOriginal: "does not use this provider for all of the bundle's resources",
		StageDecrypt:  "can decrypt with this provider, but does not encrypt all resources with it",
		StageEncrypt:  "encrypts new data",
		StageFinal:    "reads only data that this provider encrypted",
	}[s])
}

// Stage returns the lowest stage among the resources that final encrypts.
func (l Layout) Stage(final Layout) Stage {
	stage := StageFinal
	for _, resource := range listResources(l, final) {
		switch wanted := final.writer(resource); {
		case wanted == plaintext:
		case !l.has(resource, wanted):
			return StageOriginal
		case l.writer(resource) != wanted:
			stage = StageDecrypt
		case len(l.Keys(resource)) > 1:
			stage = min(stage, StageEncrypt)
		}
	}
	return stage
}
