package doctor

import (
	"context"
	"fmt"
	"maps"
	"testing"

	"google.golang.org/grpc/codes"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/cli/doctor"
	"github.com/baokms/baokms/internal/provider/cli/output"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework/kmstest"
)

// TestAdviceRepairsRefusedDecryption starts new nodes on data that needs version 1 while OpenBao
// blocks it, and then performs the steps that doctor advises.
func TestAdviceRepairsRefusedDecryption(t *testing.T) {
	t.Parallel()
	first := newIsolatedNode(t, nodeOptions{direct: true})
	bao := first.bao
	first.startProvider(t)
	stored := kmstest.EncryptSeed(t, first.provider)
	first.stopProvider(t)
	_, err := bao.Rotate(t.Context(), key)
	must.Succeed(t, err)
	setMinimum := func(version int) {
		must.Succeed(t, bao.ConfigureKey(t.Context(), key, map[string]any{"min_decryption_version": version, "min_encryption_version": 2}))
	}
	setMinimum(2)

	// doctor must not depend on the optional report socket.
	fields := map[string]any{"server.reportSocketPath": nil, "transit.fingerprint": runDoctor(t, first).Provider.Fingerprint}
	withState := newNode(t, bao, nodeOptions{direct: true, fields: maps.Clone(fields)})
	maps.Copy(fields, map[string]any{"state.mode": "memory", "state.path": nil, "rotation.activationDelay": "2m"})
	inMemory := newNode(t, bao, nodeOptions{direct: true, fields: maps.Clone(fields)})
	fields["state.retiredBefore"] = 2
	retired := newNode(t, bao, nodeOptions{direct: true, fields: fields})
	for _, node := range []*testNode{withState, inMemory, retired} {
		node.startProvider(t)
		assertPassed(t, runDoctor(t, node), "provider.decryption", "transit.minimum")

		kmstest.AssertDecrypt(t, node.provider, stored, codes.NotFound)
		r := runDoctor(t, node)
		assertCheck(t, r, "provider.decryption", report.Fail, "version_blocked", "version 1", "min_decryption_version=1")
		assertFindings(t, r, "provider.decryption")
		must.Succeed(t, node.provider.Ready(t.Context()))
		assertFindings(t, runCommand(t, node, runStartupChecks)) // the fault does not prevent a restart
	}

	setMinimum(1)
	for _, node := range []*testNode{withState, inMemory} {
		waitForDecryptionReason(t, node, "") // without another request
		assertReadable(t, node, stored)
		assertFindings(t, runDoctor(t, node))
	}

	waitForDecryptionReason(t, retired, "version_retired")
	r := runDoctor(t, retired)
	assertCheck(t, r, "provider.decryption", report.Fail, "version_retired", "set state.retiredBefore to 1")
	assertFindings(t, r, "provider.decryption")
	retired.stopProvider(t)
	retired.configure(t, map[string]any{"state.retiredBefore": 1})
	retired.startProvider(t)
	assertReadable(t, retired, stored)
	assertFindings(t, runDoctor(t, retired))
}

// A tool that manages the key, such as Terraform, can reset the minimum after a retirement.
func TestMinimumBelowRetirementIsReported(t *testing.T) {
	t.Parallel()
	node := newIsolatedNode(t, nodeOptions{direct: true})
	node.startProvider(t)
	stored := kmstest.EncryptSeed(t, node.provider)
	_, err := node.bao.Rotate(t.Context(), key)
	must.Succeed(t, err)
	kmstest.WaitForActiveVersion(t, node.provider, 2)
	assertPassed(t, runDoctor(t, node), "transit.minimum")
	retire := []string{"retire-versions", "--before-version", "2"}
	kmstest.ApplyChange(t, node.provider, kmstest.PlanChange(t, node.provider, retire...), retire...)

	must.Succeed(t, node.bao.ConfigureKey(t.Context(), key, map[string]any{"min_decryption_version": 2}))
	assertFindings(t, runDoctor(t, node))
	must.Succeed(t, node.bao.ConfigureKey(t.Context(), key, map[string]any{"min_decryption_version": 1}))
	r := runDoctor(t, node)
	assertCheck(t, r, "transit.minimum", report.Warn, "minimum_too_low", "min_decryption_version=2")
	assertFindings(t, r, "transit.minimum")

	// Once data needs the version, raising the minimum would be the wrong advice.
	kmstest.AssertDecrypt(t, node.provider, stored, codes.NotFound)
	r = runDoctor(t, node)
	assertCheck(t, r, "provider.decryption", report.Fail, "version_retired", "restore-versions --versions 1")
	assertFindings(t, r, "provider.decryption")
}

func waitForDecryptionReason(t *testing.T, node *testNode, reason string) {
	t.Helper()
	poll.UntilSuccess(t, fmt.Sprintf("provider.decryption to have reason %q", reason), func() error {
		if c := findCheck(t, runDoctor(t, node), "provider.decryption"); c.Reason != reason {
			return fmt.Errorf("got %+v", c)
		}
		return nil
	})
}

func assertReadable(t *testing.T, node *testNode, stored *kmsapi.DecryptRequest) {
	t.Helper()
	response, err := kmstest.NewClient(t, node.provider).Decrypt(t.Context(), stored)
	if err != nil || string(response.Plaintext) != "a seed" {
		t.Errorf("Decrypt() = %q, %v, want the seed", response.GetPlaintext(), err)
	}
}

func runStartupChecks(ctx context.Context, o doctor.Options) *output.Report {
	o.StartupOnly = true
	return doctor.Doctor(ctx, o)
}
