package evidence

import (
	"maps"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
)

// specialPaths lists the resources that are not stored under their name.
var specialPaths = map[string]schema.GroupResource{
	// SpecialDefaultResourcePrefixes in k8s.io/kubernetes/pkg/kubeapiserver.
	"controllers":        {Resource: "replicationcontrollers"},
	"services/endpoints": {Resource: "endpoints"},
	"services/specs":     {Resource: "services"},
	"minions":            {Resource: "nodes"},
	"ingress":            {Group: "networking.k8s.io", Resource: "ingresses"},
	// The resources that OpenShift's OAuth API server encrypts.
	"oauth/accesstokens":    {Group: "oauth.openshift.io", Resource: "oauthaccesstokens"},
	"oauth/authorizetokens": {Group: "oauth.openshift.io", Resource: "oauthauthorizetokens"},
}

// builtInKinds maps the kinds that client-go knows to their resources.
var builtInKinds = sync.OnceValue(func() map[string]schema.GroupResource {
	resources := map[string]schema.GroupResource{}
	for kind := range scheme.Scheme.AllKnownTypes() {
		isAlias := kind.Group == "extensions" || kind.Group == "events.k8s.io" // stored under another group
		if !isAlias && scheme.Scheme.Recognizes(kind.GroupVersion().WithKind(kind.Kind+"List")) {
			plural, _ := meta.UnsafeGuessKindToResource(kind)
			resources[kind.Kind] = plural.GroupResource()
		}
	}
	return resources
})

// builtInResources maps storage paths to resources. Unlike custom resources, built-in resources are
// stored without their group.
var builtInResources = sync.OnceValue(func() map[string]schema.GroupResource {
	resources := maps.Clone(specialPaths)
	for _, resource := range builtInKinds() {
		resources[resource.Resource] = resource
	}
	return resources
})

// resolveStoragePath returns the API resource for a resource as spelled in etcd keys.
func resolveStoragePath(path string) (resource schema.GroupResource, isKnown bool) {
	if resource, isKnown = builtInResources()[path]; isKnown {
		return resource, true
	}
	group, name, hasGroup := strings.Cut(path, "/")
	return schema.GroupResource{Group: group, Resource: name}, hasGroup
}

// findStoragePath returns a built-in resource as spelled in etcd keys.
func findStoragePath(resource schema.GroupResource) string {
	for path, special := range specialPaths {
		if special == resource {
			return path
		}
	}
	return resource.Resource
}
