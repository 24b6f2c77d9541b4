// Package clusterapi validates docs/install/cluster-api.md against the Cluster API types.
package clusterapi

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	bootstrapv1 "sigs.k8s.io/cluster-api/api/bootstrap/kubeadm/v1beta2"
	controlplanev1 "sigs.k8s.io/cluster-api/api/controlplane/kubeadm/v1beta2"
	"sigs.k8s.io/yaml"

	"github.com/baokms/baokms/internal/bundle"
	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

// createSecret runs the guide's commands and returns the Secret that they would create.
func createSecret(t *testing.T, guide string) (secret corev1.Secret) {
	t.Helper()
	script := `"$0" init workload-a >/dev/null` + "\n" +
		strings.Replace(doctest.Code(t, guide, "create-secret"), "kubectl create", `"$1" create --dry-run=client --output=yaml`, 1)
	binaries := testenv.Binaries(t)
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script, binaries.Manager, binaries.Kubectl)
	cmd.Dir, cmd.Stderr = t.TempDir(), t.Output()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{NoSetup: true})
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "BAO_ADDR=" + bao.Address(), "BAO_CACERT=" + bao.CAFile(), "BAO_TOKEN=" + bao.Root().Token()}
	out, err := cmd.Output()
	must.Succeed(t, err)
	must.Succeed(t, yaml.UnmarshalStrict(out, &secret))
	return secret
}

func TestKubeadmControlPlaneExample(t *testing.T) {
	guide, err := os.ReadFile("../../../docs/install/cluster-api.md")
	must.Succeed(t, err)
	var controlPlane controlplanev1.KubeadmControlPlane
	must.Succeed(t, yaml.UnmarshalStrict([]byte(doctest.Code(t, string(guide), "control-plane")), &controlPlane))
	if got := controlPlane.GroupVersionKind(); got != controlplanev1.GroupVersion.WithKind("KubeadmControlPlane") {
		t.Errorf("unexpected type %v", got)
	}

	spec, secret := controlPlane.Spec.KubeadmConfigSpec, createSecret(t, string(guide))
	file := spec.Files[0]
	if file.Encoding != bootstrapv1.GzipBase64 || file.ContentFrom.Secret.Name != secret.Name {
		t.Fatalf("%+v does not match the Secret %s", file, secret.Name)
	}
	if !slices.Contains(spec.PreKubeadmCommands, "bao-kms-manager install "+file.Path) {
		t.Errorf("%q does not install %s", spec.PreKubeadmCommands, file.Path)
	}
	archive, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, bytes.NewReader(secret.Data[file.ContentFrom.Secret.Key])))
	must.Succeed(t, err)
	b, err := bundle.Read(archive)
	must.Succeed(t, err)
	if b.Node != "" || len(b.ExternalFiles) > 0 {
		t.Errorf("the bundle requires the node name %q and the files %q", b.Node, b.ExternalFiles)
	}

	var want bootstrapv1.ClusterConfiguration
	must.Succeed(t, yaml.UnmarshalStrict(b.File(bundle.KubeadmFile).Content, &want))
	if !reflect.DeepEqual(spec.ClusterConfiguration, want) {
		t.Errorf("clusterConfiguration = %+v, want the bundle's %+v", spec.ClusterConfiguration, want)
	}
}
