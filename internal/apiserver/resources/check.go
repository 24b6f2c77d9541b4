package resources

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
)

// NameError reports a name that matches no resource.
type NameError struct {
	Name string
	// Suggestion is the name that was probably meant, or empty.
	Suggestion string
}

// Fix returns the remedy. It does not contain Name.
func (e *NameError) Fix() string {
	if e.Suggestion != "" {
		return "use " + e.Suggestion
	}
	return "use the plural name and the API group from 'kubectl api-resources -o name', such as secrets or deployments.apps"
}

// Error returns the cause and the remedy.
func (e *NameError) Error() string {
	return fmt.Sprintf("the name %q matches no resource, so the API server would encrypt nothing for it; %s", e.Name, e.Fix())
}

// versionPrefix matches the version in names that kubectl accepts, such as deployments.v1.apps.
var versionPrefix = regexp.MustCompile(`^v\d+((alpha|beta)\d+)?(\.|$)`)

// CheckName returns a *NameError if name, in the syntax of an EncryptionConfiguration, is a misspelled
// built-in resource or has an impossible API group. It accepts every name that can belong to a custom
// resource, or to a resource of an earlier or later Kubernetes version. Only discovery can verify those.
func CheckName(name string) error {
	parsed := encryptionconfig.ParseResource(name)
	group := versionPrefix.ReplaceAllString(parsed.Group, "")
	if IsBuiltIn(name) || parsed.Group == encryptionconfig.Wildcard || isCustomGroup(parsed.Group) && !isBuiltInGroup(group) {
		return nil
	}
	if parsed.Name == encryptionconfig.Wildcard {
		if isBuiltInGroup(parsed.Group) {
			return nil
		}
		return &NameError{Name: name, Suggestion: suggestWildcard(group)}
	}
	suggestion := suggestResource(parsed.Name, group)
	// Other versions have other resources in the named groups. A name without a group has lost it.
	if suggestion == "" && parsed.Group != "" && isBuiltInGroup(parsed.Group) {
		return nil
	}
	return &NameError{Name: name, Suggestion: suggestion}
}

// shortNames maps the abbreviations that kubectl accepts to kinds.
var shortNames = map[string]string{
	"cj": "CronJob", "cm": "ConfigMap", "crd": "CustomResourceDefinition", "crds": "CustomResourceDefinition",
	"csr": "CertificateSigningRequest", "deploy": "Deployment", "ds": "DaemonSet", "ep": "Endpoints", "ev": "Event",
	"hpa": "HorizontalPodAutoscaler", "ing": "Ingress", "limits": "LimitRange", "netpol": "NetworkPolicy", "no": "Node",
	"ns": "Namespace", "pc": "PriorityClass", "pdb": "PodDisruptionBudget", "po": "Pod", "pv": "PersistentVolume",
	"pvc": "PersistentVolumeClaim", "quota": "ResourceQuota", "rc": "ReplicationController", "rs": "ReplicaSet",
	"sa": "ServiceAccount", "sc": "StorageClass", "sts": "StatefulSet", "svc": "Service",
}

// suggestResource returns the built-in resource that has name as its plural, singular or short name,
// or else one with a similar name. It returns "" if there is none.
func suggestResource(name, group string) string {
	var similar schema.GroupResource
	for _, kind := range slices.Sorted(maps.Keys(builtInKinds())) {
		resource := builtInKinds()[kind]
		if strings.EqualFold(name, resource.Resource) || strings.EqualFold(name, kind) || shortNames[name] == kind {
			return resource.String()
		}
		if (group == "" || group == resource.Group) && isSimilar(name, resource.Resource) {
			similar = resource
		}
	}
	return similar.String()
}

// suggestWildcard returns the wildcard for a built-in group that resembles group, or "".
func suggestWildcard(group string) string {
	if group == "" || group == "core" {
		return "*."
	}
	for _, kind := range slices.Sorted(maps.Keys(builtInKinds())) {
		if other := builtInKinds()[kind].Group; strings.HasPrefix(other, group+".") || isSimilar(group, other) {
			return "*." + other
		}
	}
	return ""
}

// isSimilar reports whether text is within two edits of word, or one edit of a short word.
func isSimilar(text, word string) bool {
	return isWithinEdits(text, word, min(2, len(word)/3))
}

// isWithinEdits reports whether at most limit insertions, deletions and substitutions turn a into b.
func isWithinEdits(a, b string, limit int) bool {
	switch {
	case limit < 0:
		return false
	case a == "" || b == "":
		return len(a)+len(b) <= limit
	case a[0] == b[0]:
		return isWithinEdits(a[1:], b[1:], limit)
	}
	return isWithinEdits(a[1:], b, limit-1) || isWithinEdits(a, b[1:], limit-1) || isWithinEdits(a[1:], b[1:], limit-1)
}
