package node

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/baokms/baokms/internal/testutil/doctest"
	"github.com/baokms/baokms/test/framework"
)

// InstallDir is the administrator's working directory on the node.
const InstallDir = "/install"

// BaseURL is the location of config/openbao-base in the guides.
const BaseURL = "github.com/baokms/baokms//config/openbao-base?ref=VERSION"

// OpenBao is a node set up according to docs/openbao/install.md, with the controller and all prerequisites
// of an OpenBaoCluster.
type OpenBao struct {
	*Node
	t T
	// Spec is the guide's OpenBaoCluster manifest, in YAML.
	Spec string
	// Machine runs the provider. It is set by InstallProvider.
	Machine *Node
	// Guide is the text of the OpenBao guides.
	Guide string
}

// StartOpenBao starts a node and follows docs/openbao/install.md up to, but not including, applying Spec.
func StartOpenBao(t T) *OpenBao {
	t.Helper()
	o := &OpenBao{Node: Start(t), t: t}
	servers, err := framework.FindBinaries()
	if err != nil {
		t.Fatal(err)
	}
	tee := filepath.Join(t.TempDir(), "tee") // the official image includes shell utilities
	if err := os.Symlink(o.ToolPath("bin/busybox"), tee); err != nil {
		t.Fatal(err)
	}
	o.Import(t, Image{Names: []string{"localhost/openbao:test"}, User: "100:1000",
		Binaries: []string{servers.OpenBao, tee}, Entrypoint: []string{"bao"}})
	o.Import(t, Image{Names: []string{"localhost/bao-kms-manager:test"}, User: "65532:65532",
		Binaries: []string{filepath.Join(o.BinDir, "bao-kms-manager")}, Entrypoint: []string{"bao-kms-manager"}})
	root := filepath.Join(o.BinDir, "..")
	if err := os.CopyFS(o.Path(InstallDir+"/config"), os.DirFS(filepath.Join(root, "config"))); err != nil {
		t.Fatal(err)
	}
	o.Guide = o.readGuides()
	o.Node.Run(t, "source /opt/conf/cloud.sh")
	overlay := strings.NewReplacer("github.com/baokms/baokms//config/openbao?ref=VERSION", "../config/openbao",
		`newName: registry.example.net/bao-kms-manager, digest: "sha256:…"`, "newName: localhost/bao-kms-manager, newTag: test").
		Replace(doctest.Code(t, o.Guide, "overlay"))
	o.Run("mkdir overlay; cat > overlay/kustomization.yaml <<'END'\n" + overlay + "END\n" +
		strings.ReplaceAll(doctest.Code(t, o.Guide, "install-controller"), BaseURL, "config/openbao-base") +
		"kubectl scale deployment/bao-kms-openbao --replicas=1")
	o.RunGuide("generate-keys", "admin-certificate", "create-secrets")
	o.Spec = strings.Replace(doctest.Code(t, o.Guide, "cluster"), "version: 2.7.2", "version: 2.7.2\n  image: localhost/openbao:test", 1)
	o.Spec += "  autopilot: {serverStabilizationTime: 2s}\n  pods: {antiAffinity: Preferred}\n"
	return o
}

// WithT returns a copy of o that reports failures to t.
func (o *OpenBao) WithT(t T) *OpenBao {
	bound := *o
	bound.t = t
	return &bound
}

// readGuides returns the concatenation of the OpenBao overview and task guides.
func (o *OpenBao) readGuides() string {
	o.t.Helper()
	pages, err := filepath.Glob(filepath.Join(o.BinDir, "../docs/openbao/*.md"))
	if err != nil {
		o.t.Fatal(err)
	}
	text := o.ReadDoc(o.t, "openbao.md")
	for _, page := range pages {
		text += o.ReadDoc(o.t, "openbao/"+filepath.Base(page))
	}
	return text
}

// Run runs a script in the administrator's working directory, with bao and kubectl configured for
// the cluster. An OpenBao login persists across calls. Scripts can call `openbao_pid POD` to get the
// PID of a pod's OpenBao server.
func (o *OpenBao) Run(script string) string {
	o.t.Helper()
	return o.Node.Run(o.t, "cd "+InstallDir+`
export BAO_ADDR=https://openbao.example.net:8200 BAO_CACERT=ca.pem
kubectl() { command kubectl --namespace baokms-openbao "$@"; }
openbao_pid() {
	local id=$(kubectl get pod $1 -o jsonpath='{.status.containerStatuses[?(@.name=="openbao")].containerID}')
	ctr --namespace k8s.io tasks ls | grep "${id##*//}" | awk '{print $2}'
}
`+script)
}

// RunGuide runs the code blocks of the OpenBao guides that have the given markers (see package doctest).
func (o *OpenBao) RunGuide(markers ...string) {
	o.t.Helper()
	o.Run(doctest.Code(o.t, o.Guide, markers...))
}
