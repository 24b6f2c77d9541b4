package startup

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/provider/kms"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// noProbes leaves discovery as the only way in which a started provider learns of a change.
var noProbes = fields{"status.probeInterval": "1h", "status.deepProbeInterval": "1h", "status.statusMaxStaleness": "4h"}

// healthz returns the health in the provider's Status response, or "" if the request fails.
func healthz(t *testing.T, p *framework.Provider) string {
	t.Helper()
	client, err := kms.NewClient(p.Files.Socket)
	must.Succeed(t, err)
	defer client.Close()
	response, _ := client.Status(t.Context())
	return response.GetHealthz()
}

func TestDiscoveryOfRaisedMinimumStopsEncrypt(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	p := start(t, writeFiles(t, bao, noProbes))
	waitForEncrypt(t, p)
	fromPeer := rotateAndEncrypt(t, bao)
	must.Succeed(t, bao.ConfigureKey(t.Context(), bao.Key(), fields{"min_encryption_version": 2}))

	must.Succeed(t, decrypt(t, p, fromPeer))
	if got := healthz(t, p); got != "encryption_blocked" {
		t.Errorf("after the discovery, Status reports %q, want encryption_blocked", got)
	}
	if _, err := encrypt(t, p); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("Encrypt: %v, want FailedPrecondition", err)
	}
}

// Until the next probe, only Transit knows that the active version is blocked.
func TestEncryptNamesMinimumThatTransitEnforces(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	p := start(t, writeFiles(t, bao, noProbes))
	waitForEncrypt(t, p)
	_, err := bao.Rotate(t.Context(), bao.Key())
	must.Succeed(t, err)
	for setting, minimums := range map[string]fields{
		"min_encryption_version": {"min_encryption_version": 2, "min_decryption_version": 1},
		"min_decryption_version": {"min_encryption_version": 0, "min_decryption_version": 2},
	} {
		must.Succeed(t, bao.ConfigureKey(t.Context(), bao.Key(), minimums))
		if _, err := encrypt(t, p); status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), setting) {
			t.Errorf("Encrypt: %v, want FailedPrecondition and the name %s", err, setting)
		}
	}
}

// The caller's deadline is longer than openbao.timeout, like the API server's. It must therefore
// learn that the lookup failed, even if the lookup first waits for a probe.
func TestDiscoveryBehindProbeFailsBeforeCallerDeadline(t *testing.T) {
	t.Parallel()
	const timeout = 2 * time.Second
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	unknown := &kmsapi.DecryptRequest{KeyId: "obk2." + strings.Repeat("A", 43), Ciphertext: []byte("vault:v2:AAAA")}
	forward := framework.ForwardTo(bao)
	proxy, err := framework.StartProxy(bao.CA(), "127.0.0.1:0", forward)
	must.Succeed(t, err)
	defer proxy.Stop()

	// A stalled machine can exceed any deadline, so a failed attempt is repeated.
	poll.UntilSuccess(t, "Decrypt to report the failed lookup", func() error {
		p := start(t, writeFiles(t, bao, fields{"openbao.address": proxy.Address(), "openbao.timeout": timeout.String()}))
		defer p.Kill()
		waitForEncrypt(t, p)
		var probeStarted atomic.Bool
		must.Succeed(t, bao.Suspend())
		defer func() { must.Succeed(t, bao.Resume()) }()
		proxy.SetHandler(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/keys/"+bao.Key()) {
				probeStarted.Store(true)
			}
			forward(w, r)
		})
		poll.Until(t, "a probe to start", probeStarted.Load)
		time.Sleep(timeout / 4) // The probe now ends shortly before the lookup would stop waiting.

		ctx, cancel := context.WithTimeout(t.Context(), timeout*3/2)
		defer cancel()
		_, err := kmstest.NewClient(t, p).Decrypt(ctx, unknown)
		if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "key_metadata_refresh_failed") {
			return fmt.Errorf("want Unavailable with key_metadata_refresh_failed, got %w", err)
		}
		return nil
	})
}
