package nodetest

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/baokms/baokms/internal/testutil/must"
)

// target is an object or a backup file to which a mistake can happen.
type target struct {
	// object is nil for a file.
	object *unstructured.Unstructured
	// isReferenced means that the cluster only uses the object, so the controller does not repair it.
	isReferenced bool
	// path is the file or directory on the node.
	path string
}

// derivedResources are maintained by Kubernetes alone.
var derivedResources = []string{"events", "events.events.k8s.io", "endpoints", "endpointslices.discovery.k8s.io", "controllerrevisions.apps"}

// listTargets returns the current targets by a name that is the same in every run. Of several objects
// with the same name, such as successive Jobs, it returns the newest.
func (m *Mistakes) listTargets() map[string]target {
	m.f.T.Helper()
	resources := slices.DeleteFunc(strings.Fields(m.f.Run("kubectl api-resources --cached --namespaced --verbs=list,delete -o name")),
		func(resource string) bool { return slices.Contains(derivedResources, resource) })
	list := &unstructured.UnstructuredList{}
	output := m.f.Run("kubectl get -o json persistentvolumes,storageclasses," + strings.Join(resources, ","))
	must.Succeed(m.f.T, list.UnmarshalJSON([]byte(output)))

	targets := map[string]target{}
	members := selectMembers(list.Items, m.Cluster)
	for _, member := range members {
		name := stableName(member.object)
		if other, exists := targets[name]; !exists || member.object.GetCreationTimestamp().After(other.object.GetCreationTimestamp().Time) {
			targets[name] = member
		}
	}
	delete(targets, "OpenBaoCluster/"+m.Cluster)

	backups, err := m.listBackups()
	must.Succeed(m.f.T, err)
	for i, age := range []string{"newest", "previous"}[:min(2, len(backups))] {
		file := backups[len(backups)-1-i]
		targets["backup/"+age+"-snapshot"] = target{path: file}
		targets["backup/"+age+"-manifest"] = target{path: file + ".json"}
		targets["backup/directory"] = target{path: filepath.Dir(file)}
	}
	return targets
}

// selectMembers returns the named OpenBaoCluster and the objects that have its label. It then adds every
// object that a member owns or names in its spec.
func selectMembers(objects []unstructured.Unstructured, cluster string) map[types.UID]target {
	members, referenced := map[types.UID]target{}, map[string]bool{}
	for previous := -1; previous != len(members); {
		previous = len(members)
		for i := range objects {
			object := &objects[i]
			label := object.GetLabels()["kms.baokms.io/openbao"]
			isOwned := label == cluster || object.GetKind() == "OpenBaoCluster" && object.GetName() == cluster ||
				slices.ContainsFunc(object.GetOwnerReferences(), func(owner metav1.OwnerReference) bool { return members[owner.UID].object != nil })
			if isOwned || referenced[object.GetName()] {
				members[object.GetUID()] = target{object: object, isReferenced: !isOwned}
				collectNames(object.Object["spec"], referenced)
			}
		}
	}
	return members
}

// collectNames adds the values of the fields that can refer to an object, such as secretName, to names.
func collectNames(value any, names map[string]bool) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			collectNames(item, names)
		}
	case map[string]any:
		for field, item := range value {
			if name, isString := item.(string); isString && (field == "name" || strings.HasSuffix(field, "Name")) {
				names[name] = true
			}
			collectNames(item, names)
		}
	}
}

// generatedSuffixPattern matches a digest, or the scheduled time of a CronJob's Job.
var generatedSuffixPattern = regexp.MustCompile(`-[0-9a-f]{8,}$`)

// stableName returns KIND/NAME without the parts that differ between runs.
func stableName(object *unstructured.Unstructured) string {
	name := object.GetName()
	if owner := metav1.GetControllerOf(object); owner != nil && owner.Kind == "Job" {
		name = owner.Name
	}
	if claim, _, _ := unstructured.NestedString(object.Object, "spec", "claimRef", "name"); claim != "" {
		name = claim
	}
	return object.GetKind() + "/" + generatedSuffixPattern.ReplaceAllString(name, "-HASH")
}

// resourceOf returns the argument by which kubectl finds an object.
func resourceOf(object *unstructured.Unstructured) string {
	return strings.TrimSuffix(object.GetKind()+"."+object.GroupVersionKind().Group, ".") + "/" + object.GetName()
}

// getCurrent returns the current state of an object, or nil if it is gone or has been replaced.
func (m *Mistakes) getCurrent(object *unstructured.Unstructured) *unstructured.Unstructured {
	m.f.T.Helper()
	if current := m.get(resourceOf(object)); current != nil && current.GetUID() == object.GetUID() {
		return current
	}
	return nil
}

// get returns an object, or nil if it does not exist.
func (m *Mistakes) get(resource string) *unstructured.Unstructured {
	m.f.T.Helper()
	output := m.f.Run("kubectl get --ignore-not-found -o json " + resource)
	if output == "" {
		return nil
	}
	object := &unstructured.Unstructured{}
	must.Succeed(m.f.T, object.UnmarshalJSON([]byte(output)))
	return object
}

// findVolumeDirectory returns the directory that a new pod would mount for a PVC.
func (m *Mistakes) findVolumeDirectory(claim string) (string, error) {
	m.f.T.Helper()
	pvc := m.get("pvc/" + claim)
	if pvc == nil || pvc.GetDeletionTimestamp() != nil {
		return "", fmt.Errorf("PVC %s is deleted", claim)
	}
	name, _, _ := unstructured.NestedString(pvc.Object, "spec", "volumeName")
	volume := m.get("pv/" + cmp.Or(name, "none"))
	if volume == nil {
		return "", fmt.Errorf("PVC %s has no volume", claim)
	}
	directory, _, err := unstructured.NestedString(volume.Object, "spec", "local", "path")
	return directory, err
}

// listBackups returns the paths of the snapshots on the node, oldest first.
func (m *Mistakes) listBackups() ([]string, error) {
	m.f.T.Helper()
	directory, err := m.findVolumeDirectory(m.Cluster + "-snapshots")
	if err != nil {
		return nil, err
	}
	return strings.Fields(m.f.Run("find " + directory + " -name '*.snap' | sort")), nil
}
