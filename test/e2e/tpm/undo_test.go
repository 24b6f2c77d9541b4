package tpm

import (
	"crypto/tls"
	"regexp"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/testutil/must"
)

// findUndoArguments returns the arguments of the command that init prints to undo an enrollment.
func findUndoArguments(t *testing.T, output string) []string {
	t.Helper()
	match := regexp.MustCompile(`(?m)kubectl baokms init workload-a (--dir \S+ --remove cp-1:tpm:\w+)$`).FindStringSubmatch(output)
	if match == nil {
		t.Fatalf("init did not print how to undo the enrollment:\n%s", output)
	}
	return strings.Fields(match[1])
}

// The cluster has a single node, which cannot be removed and added again.
func TestEnrollmentIsUndoneAfterFailedInstallationAsRoot(t *testing.T) {
	t.Parallel()
	chip := startEmulator(t)
	w, node := newWorkstation(t, "--nodes", "cp-1"), boot(t, "cp-1", newDisk(t), chip)
	node.run(t, w.archive(t, "cp-1"), installCommand)
	const readCredential = "cat /etc/openbao-kms/client*"
	credential := node.run(t, nil, readCredential)
	output := w.init(t, "--enroll", writeRequest(t, []byte(node.run(t, nil, requestCommand))))

	chip.Kill()
	_, err := node.try(t, w.archive(t, "cp-1"), installCommand)
	assertMentions(t, err, "/dev/tpmrm0", "token expires", "tpm.md#undo-an-enrollment")
	if node.run(t, nil, readCredential) != credential {
		t.Error("the failed installation has replaced the node's credential")
	}

	w.init(t, findUndoArguments(t, output)...)
	if c := node.checkLogin(t); c.Result != report.Pass {
		t.Errorf("auth.login = %+v, want that the node logs in with its installed files", c)
	}
	node.run(t, w.archive(t, "cp-1"), installCommand)
	node.run(t, nil, probeCommand)
}

func TestEnrollmentIsUndoneThroughAnotherTeam(t *testing.T) {
	t.Parallel()
	w, key := newWorkstation(t, "--nodes", "cp-1"), newTPMKey(t, startEmulator(t), "cp-1")
	credentials := map[string]tls.Certificate{"old file": w.fileCredential(t, "cp-1")}
	undo := findUndoArguments(t, w.init(t, "--enroll", key.request))
	credentials["TPM"] = w.tpmCredential(t, "cp-1", key)

	w = w.withToken("")
	_, err := w.tryInit(t, undo...)
	assertMentions(t, err, "--dry-run")
	must.Succeed(t, w.runCommands(t, w.init(t, append(undo, "--dry-run")...)))
	if output := strings.Join(strings.Fields(w.init(t, undo...)), " "); !strings.Contains(output, "earlier file keys") {
		t.Errorf("init did not warn that the old file key is valid again:\n%s", output)
	}
	credentials["new file"] = w.fileCredential(t, "cp-1")
	w.assertLogins(t, credentials, "old file", "new file")
}

// init saves the TPM key before it writes the role, so any later run completes the enrollment.
func TestRunThatCompletesEnrollmentSaysSo(t *testing.T) {
	t.Parallel()
	w, key := newWorkstation(t, "--nodes", "cp-1,cp-2"), newTPMKey(t, startEmulator(t), "cp-1")
	credential := w.fileCredential(t, "cp-1")
	must.Succeed(t, w.bao.WritePolicy(t.Context(), "reader", `path "*" { capabilities = ["read"] }`))
	token := must.Value(w.runCLI(t, "bao token create -policy=reader -field=token -address="+w.bao.Address()+" -ca-cert="+w.bao.CAFile()))
	_, err := w.withToken(string(token)).tryInit(t, "--enroll", key.request)
	assertMentions(t, err, "write auth/cert-kms/certs/workload-a", "403")

	output := w.init(t, "--nodes", "cp-3")
	if w.canLogIn(t, credential) || !strings.Contains(output, "Install the new bundle on cp-1 now") {
		t.Errorf("init must revoke the file key of cp-1, and say so:\n%s", output)
	}
	if output := w.init(t); strings.Contains(output, "Install the new bundle") {
		t.Errorf("a run without changes asks for an installation:\n%s", output)
	}
}
