package rewrite

import (
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	admissionv1 "k8s.io/api/admission/v1"
)

const webhookName = "mutate.example.org"

// The namespace selector makes the API server look up the namespace of each Secret.
const webhookConfiguration = `
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: mutate}
webhooks:
  - name: ` + webhookName + `
    admissionReviewVersions: [v1]
    sideEffects: None
    timeoutSeconds: 30
    clientConfig: {url: %q, caBundle: %s}
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
    objectSelector: {matchLabels: {mutate: "true"}}
    rules:
      - {apiGroups: ["*"], apiVersions: [v1], operations: [UPDATE], resources: [deployments, configmaps, secrets, serviceaccounts]}
`

// mutateFunc returns a JSON patch, or an empty string to leave the object unchanged.
type mutateFunc func(dryRun bool) string

// webhook is a mutating admission webhook whose behavior each test sets.
type webhook struct{ mutate atomic.Pointer[mutateFunc] }

func startWebhook(t *testing.T, c *cluster) *webhook {
	w := &webhook{}
	server := httptest.NewTLSServer(w)
	t.Cleanup(server.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	c.apply(t, fmt.Sprintf(webhookConfiguration, server.URL, base64.StdEncoding.EncodeToString(ca)))
	return w
}

func (w *webhook) setMutation(t *testing.T, mutate mutateFunc) {
	w.mutate.Store(&mutate)
	t.Cleanup(func() { w.mutate.Store(nil) })
}

func (w *webhook) ServeHTTP(response http.ResponseWriter, request *http.Request) {
	var review admissionv1.AdmissionReview
	if err := json.NewDecoder(request.Body).Decode(&review); err != nil {
		http.Error(response, err.Error(), http.StatusBadRequest)
		return
	}
	review.Response = &admissionv1.AdmissionResponse{UID: review.Request.UID, Allowed: true}
	if mutate := w.mutate.Load(); mutate != nil {
		if patch := (*mutate)(*review.Request.DryRun); patch != "" {
			review.Response.Patch, review.Response.PatchType = []byte(patch), new(admissionv1.PatchTypeJSONPatch)
		}
	}
	response.Header().Set("Content-Type", "application/json")
	json.NewEncoder(response).Encode(review)
}

func (c *cluster) testMutatingWebhook(t *testing.T) {
	const change = "deployments.apps default/web: metadata.generation, spec.template.spec.containers[0].image\n"
	c.webhook.setMutation(t, func(bool) string {
		return `[{"op": "replace", "path": "/spec/template/spec/containers/0/image", "value": "mirror/web"}]`
	})
	c.rewrite(t, "deployments", "pods").AssertExit(t, 4, webhookName, "would change: "+change, "--allow-changes")
	c.rewrite(t, "--dry-run", "deployments").AssertExit(t, 4, "1 would change")
	c.rewrite(t, "--dry-run", "--allow-changes", "deployments").AssertExit(t, 0, "1 would change")
	c.assertStoredVersion(t, "deployments/", "plaintext")
	c.assertStoredVersion(t, "pods/", "plaintext")
	c.rewrite(t, "--allow-changes", "deployments").AssertExit(t, 0, "changed: "+change)
	c.assertStoredVersion(t, "deployments/", "1")

	// ConfigMaps have no generation.
	const replaceValue = `[{"op": "replace", "path": "/data/value", "value": "mutated"}]`
	c.webhook.setMutation(t, func(bool) string { return replaceValue })
	c.rewrite(t, "configmaps").AssertExit(t, 4, "would change: configmaps default/web: data.value\n")
	c.assertStoredVersion(t, "configmaps/default/web", "plaintext")

	c.webhook.setMutation(t, func(dryRun bool) string {
		if dryRun {
			return ""
		}
		return replaceValue
	})
	c.rewrite(t, "configmaps", "pods").AssertExit(t, 4, "changed: configmaps default/web: data.value\n")
	c.assertStoredVersion(t, "pods/", "plaintext")
}

// An update between the dry run and the write is preserved and is not attributed to admission.
func (c *cluster) testConcurrentUpdate(t *testing.T) {
	c.webhook.setMutation(t, func(dryRun bool) string {
		if dryRun {
			if _, err := c.kubectl.Run(t.Context(), "annotate", "serviceaccount", "web", "edited=yes"); err != nil {
				t.Error(err)
			}
		}
		return ""
	})
	c.rewrite(t, "serviceaccounts").AssertExit(t, 0, "0 rewritten", "1 updated or deleted")
	c.assertStoredVersion(t, "serviceaccounts/", "1")
	if object := c.runKubectl(t, "get", "serviceaccount", "web", "-o", "yaml"); !strings.Contains(object, "edited") {
		t.Errorf("the concurrent update was lost:\n%s", object)
	}
}
