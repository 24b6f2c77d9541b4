package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

const freezeMessage = "this Secret is frozen"

// freezePolicy denies every update of the Secret object-7.
const freezePolicy = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: frozen}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [secrets]}]}
  validations: [{expression: "object.metadata.name != 'object-7'", message: ` + freezeMessage + `}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: frozen}
spec: {policyName: frozen, validationActions: [Deny]}
`

// patchFrozenSecret sends a dry-run update that freezePolicy denies.
func patchFrozenSecret(t *testing.T, n *kmstest.Node) error {
	patch := []byte(`{"metadata":{"annotations":{"a":"b"}}}`)
	options := metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}}
	_, err := n.Client().CoreV1().Secrets("default").Patch(t.Context(), "object-7", types.MergePatchType, patch, options)
	return err
}

func waitForFreezePolicy(t *testing.T, n *kmstest.Node) {
	t.Helper()
	poll.UntilSuccess(t, "the admission policy to be enforced", func() error {
		if patchFrozenSecret(t, n) == nil {
			return errors.New("the update was allowed")
		}
		return nil
	})
}

// TestRewrite verifies that the rewrite command re-encrypts all objects after a rotation, despite
// an interrupt, an API server crash and a rejected update.
func TestRewrite(t *testing.T) {
	t.Parallel()
	c := kmstest.NewCluster(t)
	n := c.StartNode(kmstest.FastRotationConfig("1s"))
	kubectl := testenv.Kubectl(t, n.APIServer, framework.User{})
	const objects = 1000
	kmstest.RunParallel(t, objects, func(i int) (err error) {
		meta := metav1.ObjectMeta{Name: fmt.Sprintf("object-%d", i)}
		if i%10 == 0 {
			_, err = n.Client().CoreV1().ConfigMaps("default").Create(t.Context(), &corev1.ConfigMap{ObjectMeta: meta}, metav1.CreateOptions{})
		} else {
			_, err = n.Client().CoreV1().Secrets("default").Create(t.Context(), &corev1.Secret{ObjectMeta: meta}, metav1.CreateOptions{})
		}
		return err
	})
	_, err := kubectl.RunWithInput(t.Context(), freezePolicy, "apply", "-f", "-")
	must.Succeed(t, err)
	waitForFreezePolicy(t, n)
	c.RotateKey(2, n)
	secrets := c.CountLiveObjects("secrets", 1)
	if secrets < objects*9/10 {
		t.Fatalf("only %d Secrets need version 1", secrets)
	}

	_, err = kubectl.Run(t.Context(), "create", "serviceaccount", "viewer")
	must.Succeed(t, err)
	token, err := kubectl.Run(t.Context(), "create", "token", "viewer")
	must.Succeed(t, err)
	viewer := testenv.Kubectl(t, n.APIServer, framework.User{Token: strings.TrimSpace(token)})
	kmstest.StartRewrite(t, viewer, "secrets").AssertExit(t, 5, "patch secrets")

	// Secrets are rewritten in creation order, so a given name marks the command's progress.
	waitForRewritten := func(name string) {
		t.Helper()
		poll.UntilSuccess(t, name+" to be rewritten", func() error {
			if string(c.StoredSecret(name).Annotations["transit-key-version.kms.openbao.org"]) != "2" {
				return errors.New("the Secret does not use version 2")
			}
			return nil
		})
	}
	interrupted := kmstest.StartRewrite(t, kubectl, "--rate=20", "secrets", "configmaps")
	waitForRewritten("object-1")
	must.Succeed(t, interrupted.Process.Signal(os.Interrupt))
	interrupted.AssertExit(t, 5, "secrets: stopped at ", "resume")
	if remaining := c.CountLiveObjects("secrets", 1); remaining == 0 || remaining == secrets {
		t.Errorf("%d of %d Secrets remain after the interrupt, want a partial rewrite", remaining, secrets)
	}

	resumed := kmstest.StartRewrite(t, kubectl, "--rate=200", "secrets", "configmaps")
	waitForRewritten("object-202")
	must.Succeed(t, n.Client().CoreV1().Secrets("default").Delete(t.Context(), "object-999", metav1.DeleteOptions{})) // already listed
	n.APIServer.Kill()
	must.Succeed(t, n.APIServer.Restart(t.Context()))
	resumed.AssertExit(t, 5, "secrets default/object-7", freezeMessage, "1 rejected")
	if s, m := c.CountLiveObjects("secrets", 1), c.CountLiveObjects("configmaps", 1); s != 1 || m != 0 {
		t.Errorf("%d Secrets and %d ConfigMaps still use version 1, want only the frozen Secret", s, m)
	}
	assertReportsFrozenSecretAsJSON(t, kubectl, secrets-1)

	_, err = kubectl.Run(t.Context(), "delete", "validatingadmissionpolicybinding", "frozen")
	must.Succeed(t, err)
	poll.UntilSuccess(t, "the admission policy to be removed", func() error { return patchFrozenSecret(t, n) })
	// Objects that already use the new key are not rewritten.
	kmstest.StartRewrite(t, kubectl, "secrets").AssertExit(t, 0, fmt.Sprintf("secrets: %d objects, 1 rewritten, 0 rejected", secrets-1))
	if s := c.CountLiveObjects("secrets", 1); s != 0 {
		t.Errorf("%d Secrets still need version 1", s)
	}
	assertRewriteStopsAtMutatingPolicy(t, kubectl)
}

// labelPolicy adds a label to every updated ConfigMap.
const labelPolicy = `
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: add-label}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [configmaps]}]}
  reinvocationPolicy: Never
  mutations:
    - patchType: JSONPatch
      jsonPatch: {expression: '[JSONPatch{op: "add", path: "/metadata/labels", value: {"mutated": "true"}}]'}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: add-label}
spec: {policyName: add-label}
`

func assertRewriteStopsAtMutatingPolicy(t *testing.T, kubectl *framework.Kubectl) {
	t.Helper()
	_, err := kubectl.RunWithInput(t.Context(), labelPolicy, "apply", "-f", "-")
	must.Succeed(t, err)
	poll.Until(t, "the admission policy to be enforced", func() bool {
		object, err := kubectl.Run(t.Context(), "annotate", "configmap", "object-0", "a=b", "--dry-run=server", "-o", "yaml")
		return err == nil && strings.Contains(object, "mutated")
	})
	kmstest.StartRewrite(t, kubectl, "configmaps").AssertExit(t, 4, "MutatingAdmissionPolicy add-label", "metadata.labels.mutated")
	mutated, err := kubectl.Run(t.Context(), "get", "configmaps", "-l", "mutated", "-o", "name")
	if err != nil || mutated != "" {
		t.Errorf("the rewrite changed %q (error: %v)", mutated, err)
	}
}

// assertReportsFrozenSecretAsJSON runs a rewrite in which only one of the Secrets needs an update,
// which admission rejects.
func assertReportsFrozenSecretAsJSON(t *testing.T, kubectl *framework.Kubectl, secrets int) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), testenv.Binaries(t).Manager,
		"rewrite", "secrets", "--kubeconfig", kubectl.Kubeconfig(), "-o", "json")
	stdout, err := cmd.Output()
	var compact bytes.Buffer
	must.Succeed(t, json.Compact(&compact, stdout))
	want := fmt.Sprintf(`{"apiVersion":"manager.kms.baokms.io/v1alpha1","kind":"RewriteReport","dryRun":false,"succeeded":false,`+
		`"resources":[{"resource":"secrets","total":%[1]d,"done":%[1]d,"rewritten":0,"rejected":1,"superseded":0,"changed":0}]}`, secrets)
	if cmd.ProcessState.ExitCode() != 5 || compact.String() != want {
		t.Errorf("rewrite ended with %v and printed\n%s\nwant exit code 5 and\n%s", err, &compact, want)
	}
}
