package provider

import (
	"net/http"
	"strings"
	"testing"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestExternalKeyIsReportedAsUnsupported(t *testing.T) {
	testenv.RequireOpenBao(t, "external keys")
	t.Parallel()
	bao := kmstest.StartOpenBao(t)
	// OpenBao's built-in transit plugin stands in for an HSM.
	configureHSM := func(path string, body map[string]any) {
		must.Succeed(t, bao.Root().Do(t.Context(), http.MethodPost, "sys/external-keys/configs/hsm"+path, body, nil))
	}
	must.Succeed(t, bao.CreateKey(t.Context(), "backing", nil))
	configureHSM("", map[string]any{
		"plugin": "transit", "address": bao.Address(), "token": bao.Root().Token(), "mount_path": bao.Mount(),
		"tls_ca_cert_bytes": kmstest.ReadFile(t, bao.CAFile()),
	})
	configureHSM("/keys/key", map[string]any{"name": "backing", "version": 1})
	configureHSM("/keys/key/grants/"+bao.Mount(), map[string]any{})
	must.Succeed(t, bao.DeleteKey(t.Context(), bao.Key()))
	must.Succeed(t, bao.CreateKey(t.Context(), bao.Key(), map[string]any{"type": "external-key", "external_key_ref": "hsm:key"}))

	files := testenv.ProviderFiles(t, bao, framework.ProviderConfig{Fields: map[string]any{
		"server.bindSocket": "atStart", "openbao.timeout": "20s",
	}})
	p := testenv.StartProvider(t, framework.ProviderOptions{Files: files, NoWait: true})
	const want = "unsupported key type: got external-key"
	check := kmstest.MustRunCommand(t, p, 4, "doctor").Check(report.CheckTransitKey)
	if check.Reason != "profile_invalid" || !strings.Contains(check.Message, want) {
		t.Fatalf("doctor reported %+v, want profile_invalid and %q", check, want)
	}
	poll.Until(t, "the provider to log the key type", func() bool {
		return strings.Contains(p.Logs(), want) && strings.Contains(p.Logs(), "profile_invalid")
	})
}
