package rewrite

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// ErrObjectChange means that a rewrite stopped after it reported a *ChangeError.
var ErrObjectChange = errors.New("admission changes objects when they are rewritten")

// ChangeError reports that the API server returned different content for a patch that changes no
// field, typically because of a mutating webhook or admission policy.
type ChangeError struct {
	// Object is NAMESPACE/NAME, or NAME for a cluster-scoped object.
	Object string
	// Fields lists the paths of the changed fields, such as spec.containers[0].image.
	Fields []string
	// Stored is false if a dry run detected the change.
	Stored bool
}

func (e *ChangeError) Error() string { return e.Object + ": " + strings.Join(e.Fields, ", ") }

// extractContent returns the object's fields, except those that any write can update.
func extractContent(object *unstructured.Unstructured) map[string]any {
	content := maps.Clone(object.Object)
	if metadata, ok := content["metadata"].(map[string]any); ok {
		metadata = maps.Clone(metadata)
		delete(metadata, "resourceVersion")
		delete(metadata, "managedFields")
		content["metadata"] = metadata
	}
	return content
}

func hashContent(object *unstructured.Unstructured) [sha256.Size]byte {
	encoded, _ := json.Marshal(extractContent(object)) // cannot fail for values decoded from JSON
	return sha256.Sum256(encoded)
}

// findChangedFields returns the sorted paths of the fields that differ.
func findChangedFields(before, after *unstructured.Unstructured) []string {
	return diffValues("", extractContent(before), extractContent(after))
}

func diffValues(path string, before, after any) (paths []string) {
	if reflect.DeepEqual(before, after) {
		return nil
	}
	beforeMap, _ := before.(map[string]any)
	afterMap, _ := after.(map[string]any)
	keys := slices.AppendSeq(slices.Collect(maps.Keys(beforeMap)), maps.Keys(afterMap))
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		paths = append(paths, diffValues(path+"."+key, beforeMap[key], afterMap[key])...)
	}
	beforeList, _ := before.([]any)
	afterList, _ := after.([]any)
	if len(beforeList) == len(afterList) {
		for i := range beforeList {
			paths = append(paths, diffValues(fmt.Sprintf("%s[%d]", path, i), beforeList[i], afterList[i])...)
		}
	}
	if len(paths) == 0 {
		return []string{strings.TrimPrefix(path, ".")}
	}
	return paths
}
