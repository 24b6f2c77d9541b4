// Package resources knows the built-in resources of kube-apiserver, and recognizes misspelled names.
// The API server accepts such a name in an EncryptionConfiguration and encrypts nothing for it.
//
// The list comes from client-go's scheme, so the provider must not link this package.
package resources

import (
	"maps"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
)

// ByKind maps the kinds that client-go knows to their resources. Callers must not modify the result.
func ByKind() map[string]schema.GroupResource { return clientKinds() }

var clientKinds = sync.OnceValue(func() map[string]schema.GroupResource {
	resources := map[string]schema.GroupResource{}
	for kind := range scheme.Scheme.AllKnownTypes() {
		isAlias := kind.Group == "extensions" || kind.Group == "events.k8s.io" // stored under another group
		if !isAlias && scheme.Scheme.Recognizes(kind.GroupVersion().WithKind(kind.Kind+"List")) {
			plural, _ := meta.UnsafeGuessKindToResource(kind)
			resources[kind.Kind] = plural.GroupResource()
		}
	}
	delete(resources, "APIGroup") // part of discovery
	return resources
})

// builtInKinds adds the kinds that kube-apiserver serves through its embedded servers.
var builtInKinds = sync.OnceValue(func() map[string]schema.GroupResource {
	resources := maps.Clone(clientKinds())
	resources["CustomResourceDefinition"] = schema.GroupResource{Group: "apiextensions.k8s.io", Resource: "customresourcedefinitions"}
	resources["APIService"] = schema.GroupResource{Group: "apiregistration.k8s.io", Resource: "apiservices"}
	return resources
})

// IsBuiltIn reports whether name, in the syntax of an EncryptionConfiguration, is a built-in resource.
// It is false for a wildcard. A cluster may not serve the resource, because of its version or its
// feature gates.
func IsBuiltIn(name string) bool {
	wanted := schema.ParseGroupResource(name)
	for _, resource := range builtInKinds() {
		if resource == wanted {
			return true
		}
	}
	return false
}

func isBuiltInGroup(group string) bool {
	for _, resource := range builtInKinds() {
		if resource.Group == group {
			return true
		}
	}
	return scheme.Scheme.IsGroupRegistered(group)
}

// isCustomGroup reports whether a CustomResourceDefinition can have the group, which requires a dot.
func isCustomGroup(group string) bool { return strings.Contains(group, ".") && !isBuiltInGroup(group) }
