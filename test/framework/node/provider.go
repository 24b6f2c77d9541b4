package node

import (
	"os"
	"path/filepath"

	"github.com/baokms/baokms/docs"
	"github.com/baokms/baokms/internal/testutil/doctest"
)

// InstallProvider follows docs/install/manual.md on a machine outside the cluster until the provider is
// ready, and returns the host path of the KMS socket. The caller must log in to OpenBao first.
func (o *OpenBao) InstallProvider() string {
	o.t.Helper()
	for _, name := range []string{"bao-kms-provider", "bao-kms-manager"} {
		binary, err := os.ReadFile(filepath.Join(o.BinDir, name))
		if err == nil {
			err = os.WriteFile(o.Path(InstallDir+"/"+name), binary, 0o755)
		}
		if err != nil {
			o.t.Fatal(err)
		}
	}
	// kubectl finds a plugin only if no flag precedes its name, so remove Run's wrapper.
	o.Run("unset -f kubectl; ln -sf " + InstallDir + "/bao-kms-manager /usr/local/bin/kubectl-baokms\n" +
		doctest.Code(o.t, docs.Install, "init") + "cp bao-kms-provider bao-kms-manager workload-a")
	o.Machine = o.StartMachine(o.t)
	if err := os.CopyFS(o.Machine.Path(InstallDir), os.DirFS(o.Path(InstallDir+"/workload-a"))); err != nil {
		o.t.Fatal(err)
	}
	o.Machine.Run(o.t, "cd "+InstallDir+`
echo 192.0.2.1 openbao.example.net >> /etc/hosts
`+doctest.Code(o.t, docs.Install, "extract-bundle", "install-binary", "install-files")+`
runuser -u openbao-kms -- bao-kms-provider serve > /var/log/bao-kms-provider.log 2>&1 &
`+doctest.Code(o.t, docs.Install, "verify-provider", "verify-key"))
	return o.Machine.Path("/run/openbao-kms/kms.sock")
}
