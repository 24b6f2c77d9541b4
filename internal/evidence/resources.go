package evidence

import (
	"maps"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/baokms/baokms/internal/apiserver/resources"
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

// builtInResources maps storage paths to resources. Unlike custom resources, built-in resources are
// stored without their group.
var builtInResources = sync.OnceValue(func() map[string]schema.GroupResource {
	paths := maps.Clone(specialPaths)
	for _, resource := range resources.ByKind() {
		paths[resource.Resource] = resource
	}
	return paths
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
