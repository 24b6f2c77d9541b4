package platforms_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// TestOpenTofuKeepsRetirementAndRevocationAsRoot follows docs/install/opentofu.md and docs/retire.md.
func TestOpenTofuKeepsRetirementAndRevocationAsRoot(t *testing.T) {
	findInstalled(t, "servers/tofu")
	m := bootMachine(t)
	const guide = "install/opentofu.md"
	example := kmstest.ReadFile(t, filepath.Join(testenv.Binaries(t).Root, "deploy/opentofu/main.tf"))
	must.Succeed(t, os.WriteFile(m.Path("/install/main.tf"), []byte(example), 0o644))
	const tofuEnv = `
		export VAULT_TOKEN=$BAO_TOKEN TF_CLI_CONFIG_FILE=/install/tofurc
		export TF_CLI_ARGS=-no-color TF_CLI_ARGS_apply='-auto-approve -concise'
		`
	m.runStep("Install the archives", "cat release/bao-kms-*-linux-amd64.tar.gz | tar -xzi -C /usr")
	m.runStep("Set up OpenTofu", tofuEnv+kmstest.ReadFile(t, "testdata/opentofu.sh"))
	apply := tofuEnv + m.readGuide(guide, "apply")

	m.runStep("Create the key", apply+"tofu fmt -check -diff")
	// The plan fails if init has changed one of the example's objects.
	m.runStep("Create the role", apply+"unset BAO_TOKEN\n"+m.readGuide(guide, "init")+"tofu plan -detailed-exitcode -var cluster=workload-a")
	m.runStep("Start the provider", `
		cd workload-a
		tar -xf cp-1.tar
		printf '%s\n' 'status: {probeInterval: 500ms}' 'rotation: {activationDelay: 1s}' >> config.yaml
		`+m.readGuide("install/manual.md", "install-files", "systemd-service"))
	m.waitForProvider()

	m.runStep("Encrypt with version 1, and rotate twice", `
		bao write -field=ciphertext transit-kms/encrypt/workload-a plaintext=c2VlZA== > old-ciphertext
		for version in 2 3; do
			bao write -f -field=latest_version transit-kms/keys/workload-a/rotate
			until curl -fsS http://127.0.0.1:8081/metrics | grep -x "openbao_kms_key_version $version"; do sleep 0.5; done
		done`)
	stored := kmstest.EncryptSeed(t, m.provider())
	m.runStep("Retire versions 1 and 2", m.readGuide("retire.md", "raise-min-encryption")+`
		(`+m.readGuide("retire.md", "plan-retirement")+`) | tee plan.txt
		bao-kms-provider retire-versions --before-version 3 --apply $(grep -o -- '--expected-state-hash [a-z0-9:]*' plan.txt)
		`+m.readGuide("retire.md", "verify-retirement", "raise-min-decryption"))
	m.runStep("Replace cp-3 with cp-4", `
		mkdir cp-3 cp-4
		tar -xf workload-a/cp-3.tar -C cp-3
		kubectl baokms init workload-a --nodes cp-4 --remove cp-3
		tar -xf workload-a/cp-4.tar -C cp-4`)
	retired := access{minDecryption: 3, minEncryption: 3, admitsNewNode: true}
	m.assertAccess(retired)

	m.runStep("Apply without a change", apply)
	m.assertAccess(retired)

	// The Vault provider writes every setting of an object when one of them changes.
	m.runStep("Apply a change to the key", `
		sed -i '/aes256-gcm96/a auto_rotate_period = 31536000' main.tf
		`+apply+`
		[ "$(bao read -field=auto_rotate_period transit-kms/keys/workload-a)" = 31536000 ]`)
	m.assertAccess(retired)

	m.runStep("Try to destroy the objects", apply+`
		if tofu destroy -auto-approve -var cluster=workload-a > destroy.log 2>&1; then exit 1; fi
		grep prevent_destroy destroy.log`)
	m.assertAccess(retired)
	m.Run(t, "systemctl restart bao-kms-provider")
	m.waitForProvider()
	assertReadable(t, m.provider(), stored)
	const doctor = "runuser -u openbao-kms -- bao-kms-provider doctor --output json"
	if out := m.Run(t, doctor); strings.Contains(out, "minimum_too_low") {
		t.Errorf("doctor warns although the minimum was kept:\n%s", out)
	}

	// This step shows that the assertions above can fail, and that the guide's warning is true.
	m.runStep("Apply without ignore_changes", "sed -i /ignore_changes/d main.tf\n"+apply)
	m.assertAccess(access{minDecryption: 1, decryptsOldVersion: true, encryptsOldVersion: true, admitsNewNode: true})
	if out := m.Run(t, doctor); !strings.Contains(out, "minimum_too_low") {
		t.Errorf("doctor does not warn about the lowered minimum:\n%s", out)
	}
}

// access describes what OpenBao allows.
type access struct {
	minDecryption, minEncryption           int
	decryptsOldVersion, encryptsOldVersion bool
	admitsRevokedNode, admitsNewNode       bool
}

// assertAccess compares want with OpenBao's answers to its own CLI.
func (m machine) assertAccess(want access) {
	m.t.Helper()
	const env = "cd /install; export BAO_ADDR=https://openbao.example.net:8200 BAO_CACERT=ca.pem BAO_TOKEN=$(< token)\n"
	// isAllowed fails the test unless the request succeeds or OpenBao rejects it with status 400.
	isAllowed := func(request string) bool {
		m.t.Helper()
		out := m.Run(m.t, env+"if bao write "+request+" > answer 2>&1; then echo allowed; else grep 'Code: 400' answer || { cat answer; exit 1; }; fi")
		return out == "allowed\n"
	}
	isAdmitted := func(node string) bool {
		m.t.Helper()
		return isAllowed("-client-cert=" + node + "/client.pem -client-key=" + node + "/client-key.pem auth/cert-kms/login name=workload-a")
	}
	var key struct {
		Data struct {
			MinDecryption int `json:"min_decryption_version"`
			MinEncryption int `json:"min_encryption_version"`
		}
	}
	must.Succeed(m.t, json.Unmarshal([]byte(m.Run(m.t, env+"bao read -format=json transit-kms/keys/workload-a")), &key))
	got := access{
		minDecryption:      key.Data.MinDecryption,
		minEncryption:      key.Data.MinEncryption,
		decryptsOldVersion: isAllowed("transit-kms/decrypt/workload-a ciphertext=$(< old-ciphertext)"),
		encryptsOldVersion: isAllowed("transit-kms/encrypt/workload-a plaintext=c2VlZA== key_version=1"),
		admitsRevokedNode:  isAdmitted("cp-3"),
		admitsNewNode:      isAdmitted("cp-4"),
	}
	if got != want {
		m.t.Fatalf("OpenBao allows %+v, want %+v", got, want)
	}
}
