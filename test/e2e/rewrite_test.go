package e2e

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// runParallel calls fn for each index below n, with at most 16 concurrent calls.
func runParallel(t *testing.T, n int, fn func(i int) error) {
	t.Helper()
	var group errgroup.Group
	group.SetLimit(16)
	for i := range n {
		group.Go(func() error { return fn(i) })
	}
	must(t, group.Wait())
}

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
	n := c.StartNode(fastRotationConfig("1s"))
	kubectl := testenv.Kubectl(t, n.APIServer, framework.User{})
	const objects = 1000
	runParallel(t, objects, func(i int) (err error) {
		meta := metav1.ObjectMeta{Name: fmt.Sprintf("object-%d", i)}
		if i%10 == 0 {
			_, err = n.Client().CoreV1().ConfigMaps("default").Create(t.Context(), &corev1.ConfigMap{ObjectMeta: meta}, metav1.CreateOptions{})
		} else {
			_, err = n.Client().CoreV1().Secrets("default").Create(t.Context(), &corev1.Secret{ObjectMeta: meta}, metav1.CreateOptions{})
		}
		return err
	})
	_, err := kubectl.RunWithInput(t.Context(), freezePolicy, "apply", "-f", "-")
	must(t, err)
	waitForFreezePolicy(t, n)
	c.RotateKey(2, n)
	secrets := c.CountLiveObjects("secrets", 1)
	if secrets < objects*9/10 {
		t.Fatalf("only %d Secrets need version 1", secrets)
	}

	_, err = kubectl.Run(t.Context(), "create", "serviceaccount", "viewer")
	must(t, err)
	token, err := kubectl.Run(t.Context(), "create", "token", "viewer")
	must(t, err)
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
	must(t, interrupted.Process.Signal(os.Interrupt))
	interrupted.AssertExit(t, 5, "secrets: stopped at ", "resume")
	if remaining := c.CountLiveObjects("secrets", 1); remaining == 0 || remaining == secrets {
		t.Errorf("%d of %d Secrets remain after the interrupt, want a partial rewrite", remaining, secrets)
	}

	resumed := kmstest.StartRewrite(t, kubectl, "--rate=200", "secrets", "configmaps")
	waitForRewritten("object-202")
	must(t, n.Client().CoreV1().Secrets("default").Delete(t.Context(), "object-999", metav1.DeleteOptions{})) // already listed
	n.APIServer.Kill()
	must(t, n.APIServer.Restart(t.Context()))
	resumed.AssertExit(t, 5, "secrets default/object-7", freezeMessage, "1 rejected")
	if s, m := c.CountLiveObjects("secrets", 1), c.CountLiveObjects("configmaps", 1); s != 1 || m != 0 {
		t.Errorf("%d Secrets and %d ConfigMaps still use version 1, want only the frozen Secret", s, m)
	}

	_, err = kubectl.Run(t.Context(), "delete", "validatingadmissionpolicybinding", "frozen")
	must(t, err)
	poll.UntilSuccess(t, "the admission policy to be removed", func() error { return patchFrozenSecret(t, n) })
	// Objects that already use the new key are not rewritten.
	kmstest.StartRewrite(t, kubectl, "secrets").AssertExit(t, 0, fmt.Sprintf("secrets: %d objects, 1 rewritten, 0 rejected", secrets-1))
	if s := c.CountLiveObjects("secrets", 1); s != 0 {
		t.Errorf("%d Secrets still need version 1", s)
	}
	assertRewriteStopsAtMutatingPolicy(t, kubectl)
}

// TestRewriteThroughput logs the rewrite rate for 100,000 Secrets and the rate of plain updates as
// a baseline. It does not assert on either rate.
func TestRewriteThroughput(t *testing.T) {
	if os.Getenv("BAOKMS_TEST_BOUND") != "large" {
		//nolint:forbidigo // This measurement is opt-in; no prerequisite is missing.
		t.Skip("saturates the CPU for several minutes; set BAOKMS_TEST_BOUND=large to run it")
	}
	c := kmstest.NewCluster(t)
	n := c.StartNode(fastRotationConfig("1s"))
	config := n.APIServer.RESTConfig()
	config.QPS, config.ContentType = -1, runtime.ContentTypeProtobuf
	client, err := kubernetes.NewForConfig(config)
	must(t, err)
	secrets := make([]*corev1.Secret, 100_000)
	runParallel(t, len(secrets), func(i int) (err error) {
		secrets[i], err = client.CoreV1().Secrets("default").Create(t.Context(), &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("secret-%d", i)}, Data: map[string][]byte{"value": make([]byte, 1000)},
		}, metav1.CreateOptions{})
		return err
	})
	measure := func(description string, n int, fn func()) {
		start := time.Now()
		fn()
		elapsed := time.Since(start)
		t.Logf("%s: %d in %.1f s, %.0f/s", description, n, elapsed.Seconds(), float64(n)/elapsed.Seconds())
	}
	c.RotateKey(2, n)
	sample := secrets[:len(secrets)/5]
	measure("plain updates", len(sample), func() {
		runParallel(t, len(sample), func(i int) error {
			_, err := client.CoreV1().Secrets("default").Update(t.Context(), sample[i], metav1.UpdateOptions{})
			return err
		})
	})
	c.RotateKey(3, n)
	measure("rewrite command", len(secrets), func() {
		kmstest.StartRewrite(t, testenv.Kubectl(t, n.APIServer, framework.User{}), "--rate=0", "secrets").AssertExit(t, 0,
			fmt.Sprintf("%d objects, %[1]d rewritten", len(secrets)))
	})
	if remaining := c.CountLiveObjects("secrets", 1) + c.CountLiveObjects("secrets", 2); remaining > 0 {
		t.Errorf("%d Secrets still need an older version", remaining)
	}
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
	must(t, err)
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
