package rewrite

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
)

var (
	errSubresource     = errors.New("subresources are rewritten with their parent resource")
	errUnknownResource = errors.New("the API server has no such resource")
	errNotRewritable   = errors.New("the resource does not support list and patch")
)

// storageAliases maps etcd names to the built-in resources whose API name differs (see
// pkg/kubeapiserver/default_storage_factory_builder.go in Kubernetes).
var storageAliases = map[string]schema.GroupResource{
	"controllers":        {Resource: "replicationcontrollers"},
	"ingress":            {Group: "networking.k8s.io", Resource: "ingresses"},
	"minions":            {Resource: "nodes"},
	"services/endpoints": {Resource: "endpoints"},
	"services/specs":     {Resource: "services"},
}

// ResolveResource maps a name to an API resource that supports list and patch. It accepts names
// from etcd keys (secrets, services/specs, example.org/things) and kubectl names
// (deployments.apps). served is the result of discovery.ServerPreferredResources. Errors are
// suitable for users.
func ResolveResource(name string, served []*metav1.APIResourceList) (schema.GroupVersionResource, error) {
	var none schema.GroupVersionResource
	wanted, isAlias := storageAliases[name]
	group, resource, hasSlash := strings.Cut(name, "/")
	switch {
	case isAlias:
	case hasSlash:
		// Only the etcd keys of custom resources include the group.
		if !strings.Contains(group, ".") || strings.Contains(resource, "/") {
			return none, fmt.Errorf("%s: %w; specify %s instead", name, errSubresource, name[:strings.LastIndexByte(name, '/')])
		}
		wanted = schema.GroupResource{Group: group, Resource: resource}
	default:
		wanted = schema.ParseGroupResource(name)
	}
	// The etcd key of a built-in resource omits the group, and several groups may serve that name.
	anyGroup := !isAlias && !hasSlash && wanted.Group == ""
	best := none
	var verbs metav1.Verbs
	for _, list := range served {
		gv, err := schema.ParseGroupVersion(list.GroupVersion)
		if err != nil {
			return none, fmt.Errorf("discovery returned an invalid group version: %w", err)
		}
		for _, r := range list.APIResources {
			groupMatches := gv.Group == wanted.Group || anyGroup && groupRank(gv.Group) < rankCustom
			if r.Name == wanted.Resource && groupMatches && (best.Empty() || groupRank(gv.Group) < groupRank(best.Group)) {
				best, verbs = gv.WithResource(r.Name), r.Verbs
			}
		}
	}
	switch {
	case best.Empty():
		return none, fmt.Errorf("%s: %w; use a name from 'bao-kms-manager evidence' (secrets, example.org/things) "+
			"or 'kubectl api-resources' (things.example.org); if evidence lists this name, its API was removed or disabled: "+
			"enable it again, or delete the obsolete objects from etcd", name, errUnknownResource)
	case !slices.Contains(verbs, "list") || !slices.Contains(verbs, "patch"):
		return none, fmt.Errorf("%s: %w; omit %s from the rewrite", name, errNotRewritable, best.GroupResource())
	}
	return best, nil
}

// ResolveResources calls ResolveResource for each name, and removes duplicates.
func ResolveResources(names []string, served []*metav1.APIResourceList) (all []schema.GroupVersionResource, err error) {
	for _, name := range names {
		resource, err := ResolveResource(name, served)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(all, resource) {
			all = append(all, resource)
		}
	}
	return all, nil
}

// Ranks of API groups. The core group has rank 0.
const (
	rankBuiltIn         = iota + 1
	rankPossiblyBuiltIn // from a newer Kubernetes version, or a CRD in a k8s.io group
	rankCustom
)

// groupRank orders the groups that serve the same resource name; the lowest rank is preferred. For
// example, "events" resolves to the core group instead of events.k8s.io.
func groupRank(group string) int {
	switch {
	case group == "":
		return 0
	case scheme.Scheme.IsGroupRegistered(group):
		return rankBuiltIn
	case !strings.Contains(group, ".") || strings.HasSuffix(group, ".k8s.io"):
		return rankPossiblyBuiltIn
	}
	return rankCustom
}
