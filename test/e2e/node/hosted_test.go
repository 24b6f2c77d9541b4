package node_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/test/framework/node"
	"github.com/baokms/baokms/test/framework/node/nodetest"
)

// testHostedControlPlane follows docs/hosted.md with the node as the management cluster. A
// container that only probes the socket stands in for the API server.
func testHostedControlPlane(t *testing.T, n *node.Node) {
	t.Helper()
	guide := strings.NewReplacer("workload-a", "hosted-a", "registry.example.net/", "localhost/",
		"https://openbao.example.net:", "https://"+node.Address+":").Replace(n.ReadDoc(t, "hosted.md"))
	sleep := filepath.Join(t.TempDir(), "sleep")
	if err := os.Symlink(n.ToolPath("bin/busybox"), sleep); err != nil {
		t.Fatal(err)
	}
	n.Import(t, node.Image{Names: []string{"localhost/kms-client:test"}, User: "10002:10002",
		Binaries: []string{filepath.Join(n.BinDir, "bao-kms-provider"), sleep}, Entrypoint: []string{"sleep"}})
	pod := corev1.Pod{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"}, ObjectMeta: metav1.ObjectMeta{Name: "hosted"}}
	if err := yaml.UnmarshalStrict([]byte(doctest.Code(t, guide, "pod")), &pod); err != nil {
		t.Fatal(err)
	}
	container := &pod.Spec.Containers[0]
	container.Image, container.Args = "localhost/kms-client:test", []string{"1h"}
	manifest, err := yaml.Marshal(pod)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(n.Path(node.InstallDir+"/hosted.yaml"), manifest, 0o600); err != nil {
		t.Fatal(err)
	}
	nodetest.RunScript(t, n, "hosted control plane", nodetest.AdminEnv+nodetest.InstallPlugin+`
		cp /etc/kubernetes/pki/sa.pub .
		`+doctest.Code(t, guide, "init")+`
		cd hosted-a
		kubectl create namespace hosted-a
		`+doctest.Code(t, guide, "create-objects")+`
		until kubectl --namespace hosted-a get serviceaccount default; do sleep 0.2; done
		kubectl --namespace hosted-a create -f ../hosted.yaml
		until kubectl --namespace hosted-a exec hosted -c kube-apiserver -- bao-kms-provider probe; do sleep 0.5; done
		kubectl --namespace hosted-a exec hosted -c bao-kms-provider -- bao-kms-provider doctor
		kubectl delete namespace hosted-a --wait=false`)
}
