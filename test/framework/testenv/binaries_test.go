package testenv

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/test/framework"
)

func TestCheckBinariesNamesMakeTarget(t *testing.T) {
	const present = "binaries.go"
	installed := framework.Binaries{
		OpenBao: present, Etcd: present, APIServer: present, Kubectl: present, Provider: present, Manager: present,
	}
	withoutManager := installed
	withoutManager.Manager = filepath.Join(t.TempDir(), "bao-kms-manager")
	for _, test := range []struct {
		name, suite, controlPlane string
		binaries                  framework.Binaries
		want                      string // a part of the error, or empty for success
	}{
		{"integration suite with binaries", "test/integration/doctor", "", installed, ""},
		{"integration suite in a fresh clone", "test/integration/doctor", "", framework.Binaries{}, "`make test`"},
		{"integration suite without the manager", "test/integration/doctor", "", withoutManager, "bao-kms-manager"},
		{"end-to-end suite from make", "test/e2e/kine", "bin/servers", installed, ""},
		{"end-to-end suite from go test", "test/e2e/kine", "", installed, "`make e2e-kine`"},
		{"end-to-end suite in a fresh clone", "test/e2e/kine", "bin/servers", framework.Binaries{}, "`make e2e-kine`"},
		{"nightly suite from go test", "test/nightly/node", "", installed, "`make nightly-node`"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Setenv(framework.ControlPlaneEnv, test.controlPlane)
			err := checkBinaries(test.binaries, test.suite)
			if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
				t.Errorf("checkBinaries() = %v, want %q", err, test.want)
			}
		})
	}
}
