package chart

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"

	"github.com/baokms/baokms/internal/testutil/poll"
)

func TestOpenBaoControllerValues(t *testing.T) {
	got := getObject[*appsv1.Deployment](t, renderObjects(t, input{values: `
openbao:
  enabled: true
  replicas: 0
  extraArgs: [--watch-namespace=a]
  resources: {limits: {memory: 1Gi}}
  nodeSelector: {keys: "true"}
  tolerations: []
image: {repository: r/m, tag: v1, pullPolicy: Always}
imagePullSecrets: [{name: registry}]
log: {level: debug}
`}), "Deployment/baokms-openbao/bao-kms-openbao").Spec
	pod := got.Template.Spec
	c := pod.Containers[0]
	if *got.Replicas != 0 || c.Image != "r/m:v1" || c.ImagePullPolicy != "Always" || c.Resources.Limits.Memory().String() != "1Gi" ||
		!slices.Equal(c.Args, []string{"openbao", "--log-format=json", "--log-level=debug", "--watch-namespace=a"}) ||
		pod.NodeSelector["keys"] != "true" || len(pod.Tolerations) != 0 || len(pod.ImagePullSecrets) != 1 {
		t.Errorf("the Deployment does not reflect the values: %+v", got)
	}
}

func TestOpenBaoCustomNames(t *testing.T) {
	all := renderObjects(t, input{values: "{fullnameOverride: kms, openbao: {enabled: true, namespace: keys}}"})
	for key, o := range all {
		if text, err := o.MarshalJSON(); err != nil || strings.Contains(string(text), "baokms-openbao") {
			t.Errorf("%s refers to the default namespace (error: %v)", key, err)
		}
	}
	// The NetworkPolicy of an OpenBaoCluster selects the controller by this label.
	const label, want = "app.kubernetes.io/name", "bao-kms-openbao"
	spec := getObject[*appsv1.Deployment](t, all, "Deployment/keys/kms-openbao").Spec
	if spec.Template.Labels[label] != want || spec.Selector.MatchLabels[label] != want {
		t.Errorf("pod labels = %v and selector = %v, want %s=%s", spec.Template.Labels, spec.Selector, label, want)
	}
}

func TestUninstallKeepsOpenBaoClusters(t *testing.T) {
	c := newHelmFixture(t)
	const enabled = "{openbao: {enabled: true}, crds: {keep: false}}"
	if _, err := c.install(t, "baokms", loadChart(t), enabled); err != nil {
		t.Fatal(err)
	}
	cluster := decodeDocuments(t, readFile(t, filepath.Join(root, "config/samples/openbaocluster.yaml")))[0]
	poll.UntilSuccess(t, "the CRD to be served", func() error { return c.Client.Create(t.Context(), cluster) })

	c.upgrade(t, "baokms", loadChart(t), "crds: {keep: false}")
	c.upgrade(t, "baokms", loadChart(t), enabled)
	c.uninstall(t, "baokms")
	get := []string{"get", "--namespace=baokms-openbao", "-o=jsonpath={.items[*].metadata.deletionTimestamp}", "openbaocluster/bao"}
	if timestamps := c.Kubectl(t, append(get, openbaoBaseKeys...)...); timestamps != "" {
		t.Errorf("got deletion timestamps %s, want none", timestamps)
	}
}
