package nodetest

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"maps"
	"strings"

	"github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
)

// Mistake is something that an administrator or a tool can do to a target.
type Mistake string

// Each mistake fails the test if it leaves its target unchanged.
const (
	Delete           Mistake = "delete"
	StripLabels      Mistake = "strip-labels"
	Corrupt          Mistake = "corrupt"
	LeaveTerminating Mistake = "leave-terminating"
)

// corruptions has a merge patch for each kind that keeps its data in fields of its own. An empty patch means
// that the kind is immutable.
var corruptions = map[string]string{
	"CronJob":             `{"spec": {"schedule": "0 0 31 2 *"}}`,
	"Job":                 ``,
	"NetworkPolicy":       `{"spec": {"podSelector": {"matchLabels": {"misspelled": "label"}}}}`,
	"PersistentVolume":    `{"spec": {"persistentVolumeReclaimPolicy": "Delete"}}`,
	"Pod":                 `{"spec": {"activeDeadlineSeconds": 1}}`,
	"PodDisruptionBudget": `{"spec": {"selector": {"matchLabels": {"misspelled": "label"}}}}`,
	"Service":             `{"spec": {"selector": {"misspelled": "label"}}}`,
	"ServiceAccount":      `{"automountServiceAccountToken": true}`,
	"StatefulSet":         `{"spec": {"template": {"spec": {"serviceAccountName": "misspelled"}}}}`,
	"StorageClass":        `{"allowVolumeExpansion": false}`,
}

// listMistakes returns the mistakes that are possible for a target.
func listMistakes(t target) []Mistake {
	if t.object == nil {
		return []Mistake{Delete, Corrupt}
	}
	mistakes := []Mistake{Delete, LeaveTerminating}
	if len(t.object.GetLabels()) > 0 {
		mistakes = append(mistakes, StripLabels)
	}
	if patch, isKnown := corruptions[t.object.GetKind()]; patch != "" || !isKnown {
		mistakes = append(mistakes, Corrupt)
	}
	return mistakes
}

func (m *Mistakes) makeMistake(mistake Mistake, t target) {
	m.f.T.Helper()
	switch {
	case t.object == nil && mistake == Delete:
		m.f.Run("rm -r " + t.path)
	case t.object == nil:
		m.corruptFiles(t.path)
	case mistake == Delete:
		m.f.Run("kubectl delete --wait=false " + resourceOf(t.object))
		m.finishDeletion(t.object)
	case mistake == StripLabels:
		m.patch(t.object, `{"metadata": {"labels": null}}`)
	case mistake == Corrupt:
		m.corruptObject(t.object)
	case mistake == LeaveTerminating:
		if len(t.object.GetFinalizers()) == 0 {
			m.patch(t.object, `{"metadata": {"finalizers": ["example.net/abandoned"]}}`)
		}
		m.f.Run("kubectl delete --wait=false " + resourceOf(t.object))
		if current := m.getCurrent(t.object); current == nil || current.GetDeletionTimestamp() == nil {
			m.f.T.Fatalf("%s is not terminating", resourceOf(t.object))
		}
	}
}

// patch verifies the effect in the API server's response, because the controller may revert it at once.
func (m *Mistakes) patch(object *unstructured.Unstructured, patch string) {
	m.f.T.Helper()
	output := m.f.Run("kubectl patch --type=merge --patch-file=/dev/stdin " + resourceOf(object) + " <<'END'\n" + patch + "\nEND")
	if strings.Contains(output, "no change") {
		m.f.T.Fatalf("the patch %s had no effect: %s", patch, output)
	}
}

// finishDeletion removes the finalizers of a terminating object, and waits until it is gone.
func (m *Mistakes) finishDeletion(object *unstructured.Unstructured) {
	m.f.T.Helper()
	poll.Eventually(m.f.T, func() bool {
		m.f.Run("kubectl patch --type=json " + resourceOf(object) + ` --patch '[
			{"op": "test", "path": "/metadata/uid", "value": "` + string(object.GetUID()) + `"},
			{"op": "remove", "path": "/metadata/finalizers"}]' || true`)
		return m.getCurrent(object) == nil
	}).WithPolling(pollInterval).Should(gomega.BeTrue(), "waiting for the deletion of %s", resourceOf(object))
}

func (m *Mistakes) corruptObject(object *unstructured.Unstructured) {
	m.f.T.Helper()
	data, hasData, _ := unstructured.NestedStringMap(object.Object, "data")
	switch kind := object.GetKind(); {
	case hasData:
		for key, value := range data {
			// A Secret keeps its lengths, so that only the content reveals the change.
			original, _ := base64.StdEncoding.DecodeString(value)
			garbage := make([]byte, max(len(original), 8))
			_, _ = rand.Read(garbage)
			data[key] = base64.StdEncoding.EncodeToString(garbage)
		}
		m.patch(object, m.encode(map[string]any{"data": data}))
	case kind == "PersistentVolumeClaim":
		directory, err := m.findVolumeDirectory(object.GetName())
		must.Succeed(m.f.T, err)
		m.corruptFiles(directory)
		if pod, isData := strings.CutPrefix(object.GetName(), "data-"); isData { // A running server still has the old files open.
			m.f.Run("kill -KILL $(openbao_pid " + pod + ")")
		}
	case corruptions[kind] != "":
		m.patch(object, corruptions[kind])
	default:
		m.f.T.Fatalf("the test cannot corrupt a %s; add that kind to corruptions", kind)
	}
}

// corruptFiles replaces a file, or all files in a directory, with random bytes.
func (m *Mistakes) corruptFiles(path string) {
	m.f.T.Helper()
	m.f.Run(`files=$(find ` + path + ` -type f -size +0)
		test -n "$files"
		for file in $files; do
			head --bytes=$(stat --format=%s $file) /dev/urandom > $file.new
			chown --reference=$file $file.new
			chmod --reference=$file $file.new
			mv $file.new $file
		done`)
}

// restoreReferenced undoes a mistake that the cluster tolerated, on an object that it does not manage.
func (m *Mistakes) restoreReferenced(object *unstructured.Unstructured) {
	m.f.T.Helper()
	content := maps.Clone(object.Object)
	content["metadata"] = map[string]any{"name": object.GetName(), "labels": object.GetLabels(), "annotations": object.GetAnnotations()}
	delete(content, "status")
	input := " <<'END'\n" + m.encode(content) + "\nEND"
	switch current := m.get(resourceOf(object)); {
	case current == nil && object.GetKind() != "PersistentVolume": // The remedy has provided another volume.
		m.f.Run("kubectl create -f -" + input)
	case current != nil && current.GetUID() == object.GetUID():
		m.f.Run("kubectl patch --type=merge --patch-file=/dev/stdin " + resourceOf(object) + input)
	}
}

func (m *Mistakes) encode(value any) string {
	m.f.T.Helper()
	encoded, err := json.Marshal(value)
	must.Succeed(m.f.T, err)
	return string(encoded)
}
