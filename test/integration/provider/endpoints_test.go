package provider

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/kmstest"
	"github.com/baokms/baokms/test/framework/testenv"
)

// startLookalikes starts two separately initialized servers that accept the same JWT and whose keys
// have identical metadata.
func startLookalikes(t *testing.T) (own, foreign *framework.OpenBao) {
	t.Helper()
	own = kmstest.StartOpenBao(t)
	foreign = testenv.OpenBao(t, framework.OpenBaoOptions{CA: own.CA(), Mount: own.Mount(), Key: own.Key()})
	must.Succeed(t, foreign.TrustIssuers(t.Context(), own.Issuer()))
	poll.Until(t, "both keys to be created in the same second", func() bool { return recreateKey(t, own) == recreateKey(t, foreign) })
	return own, foreign
}

// recreateKey replaces the Transit key and returns its new creation time.
func recreateKey(t *testing.T, bao *framework.OpenBao) int64 {
	t.Helper()
	must.Succeed(t, bao.DeleteKey(t.Context(), bao.Key()))
	must.Succeed(t, bao.CreateKey(t.Context(), bao.Key(), nil))
	var key struct {
		Data struct{ Keys map[string]int64 }
	}
	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodGet, bao.Mount()+"/keys/"+bao.Key(), nil, &key))
	return key.Data.Keys["1"]
}

// assertOnlyOwnKeyIsUsed calls Encrypt on p and requires that oracle can decrypt every result.
func assertOnlyOwnKeyIsUsed(t *testing.T, p, oracle *framework.Provider) {
	t.Helper()
	client := kmstest.NewClient(t, p)
	for range 10 {
		r, err := client.Encrypt(t.Context(), &kmsapi.EncryptRequest{Uid: "test", Plaintext: []byte("seed")})
		if err != nil {
			continue
		}
		request := &kmsapi.DecryptRequest{Uid: "test", Ciphertext: r.Ciphertext, KeyId: r.KeyId, Annotations: r.Annotations}
		if _, err := kmstest.NewClient(t, oracle).Decrypt(t.Context(), request); err != nil {
			t.Fatalf("an acknowledged ciphertext cannot be decrypted with the original key: %v", err)
		}
	}
}

func waitForQuarantined(t *testing.T, p *framework.Provider, n int) {
	t.Helper()
	line := fmt.Sprint("openbao_kms_quarantined_endpoints ", n)
	poll.UntilSuccess(t, line, func() error { return kmstest.CheckMetric(t, p, line) })
}

func TestForeignOpenBao(t *testing.T) {
	t.Parallel()
	own, foreign := startLookalikes(t)
	oracle := testenv.Provider(t, own, framework.ProviderConfig{Fields: map[string]any{"openbao.timeout": "20s"}})
	seed := kmstest.EncryptSeed(t, oracle)
	configure := func(t *testing.T, accessor string, addresses ...string) framework.ProviderFiles {
		fields := map[string]any{"openbao.address": addresses, "server.bindSocket": "atStart", "openbao.timeout": "20s"}
		if accessor != "" {
			fields["transit.mountAccessor"] = accessor
		}
		return testenv.ProviderFiles(t, own, framework.ProviderConfig{Fields: fields})
	}
	start := func(t *testing.T, files framework.ProviderFiles) *framework.Provider {
		p := testenv.StartProvider(t, framework.ProviderOptions{Files: files, NoWait: true})
		poll.Until(t, "the result of the first probe", func() bool {
			return p.Ready(t.Context()) == nil || strings.Contains(p.Logs(), "identity_drift") || strings.Contains(p.Logs(), "openbao.quarantine")
		})
		assertOnlyOwnKeyIsUsed(t, p, oracle)
		return p
	}
	assertRecovers := func(t *testing.T, p *framework.Provider) {
		poll.UntilSuccess(t, "Decrypt and Encrypt to succeed", func() error {
			client := kmstest.NewClient(t, p)
			_, decryptErr := client.Decrypt(t.Context(), seed)
			_, encryptErr := client.Encrypt(t.Context(), &kmsapi.EncryptRequest{Uid: "test", Plaintext: []byte("seed")})
			return errors.Join(decryptErr, encryptErr)
		})
		assertOnlyOwnKeyIsUsed(t, p, oracle)
	}

	t.Run("failover", func(t *testing.T) {
		first, second := testenv.Proxy(t, own.CA(), framework.ForwardTo(own)), testenv.Proxy(t, own.CA(), framework.RespondWithStatus(502))
		p := start(t, configure(t, "", first.Address(), second.Address()))
		second.SetHandler(framework.ForwardTo(foreign))
		first.SetHandler(framework.RespondWithStatus(502))
		assertOnlyOwnKeyIsUsed(t, p, oracle)
		waitForQuarantined(t, p, 1)
		if _, err := kmstest.NewClient(t, p).Decrypt(t.Context(), seed); status.Code(err) == codes.InvalidArgument {
			t.Errorf("Decrypt returned the foreign server's rejection: %v", err)
		}
		// Logins are unavailable, so Decrypt needs the original token.
		forward := framework.ForwardTo(own)
		first.SetHandler(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/login") {
				w.WriteHeader(http.StatusBadGateway)
				return
			}
			forward(w, r)
		})
		assertRecovers(t, p)
		second.SetHandler(forward)
		waitForQuarantined(t, p, 0)
	})
	t.Run("load balancer", func(t *testing.T) {
		backends := []http.HandlerFunc{framework.ForwardTo(own), framework.ForwardTo(foreign), framework.ForwardTo(foreign), framework.ForwardTo(foreign)}
		e := testenv.Proxy(t, own.CA(), backends[0])
		p := start(t, configure(t, "", e.Address()))
		var requests atomic.Int32
		e.SetHandler(func(w http.ResponseWriter, r *http.Request) { backends[int(requests.Add(1))%len(backends)](w, r) })
		assertOnlyOwnKeyIsUsed(t, p, oracle)
		e.SetHandler(backends[0])
		assertRecovers(t, p)
	})
	t.Run("restart with state", func(t *testing.T) {
		e := testenv.Proxy(t, own.CA(), framework.ForwardTo(own))
		files := configure(t, "", e.Address())
		must.Succeed(t, start(t, files).Stop())
		e.SetHandler(framework.ForwardTo(foreign))
		p := start(t, files)
		e.SetHandler(framework.ForwardTo(own))
		assertRecovers(t, p)

		// A canary file that can be neither read nor replaced does not block the provider.
		must.Succeed(t, p.Stop())
		must.Succeed(t, os.Remove(files.State+".canary"))
		must.Succeed(t, os.Mkdir(files.State+".canary", 0o700))
		assertRecovers(t, start(t, files))
	})
	t.Run("first start without a majority", func(t *testing.T) {
		e := testenv.Proxy(t, own.CA(), framework.ForwardTo(foreign))
		p := start(t, configure(t, "", e.Address(), own.Address()))
		e.SetHandler(framework.ForwardTo(own))
		assertRecovers(t, p)
	})
	t.Run("first start with a majority", func(t *testing.T) {
		p := start(t, configure(t, "", foreign.Address(), own.Address(), testenv.Proxy(t, own.CA(), framework.ForwardTo(own)).Address()))
		assertRecovers(t, p)
		result, err := kmstest.RunCommand(t.Context(), p, "doctor")
		must.Succeed(t, err)
		check := result.Check("transit.roundtrip")
		if check.Reason != "endpoint_unverified" || !strings.Contains(check.Message, strings.TrimPrefix(foreign.Address(), "https://")) {
			t.Errorf("doctor reported %+v, want the foreign address", check)
		}
	})
	t.Run("first start with a pin", func(t *testing.T) {
		result, err := kmstest.RunCommand(t.Context(), oracle, "doctor")
		must.Succeed(t, err)
		accessor := regexp.MustCompile(`transit_\w+`).FindString(result.Check("transit.pin").NextStep)
		e := testenv.Proxy(t, own.CA(), framework.RespondWithStatus(502))
		p := start(t, configure(t, accessor, foreign.Address(), e.Address()))
		e.SetHandler(framework.ForwardTo(own))
		assertRecovers(t, p)
	})
}

// Re-creating the key leaves the token and the address valid, and no probe runs during the test.
func TestRecreatedKeyStopsEncryptBeforeNextProbe(t *testing.T) {
	t.Parallel()
	bao := kmstest.StartOpenBao(t)
	p := testenv.Provider(t, bao, framework.ProviderConfig{Fields: map[string]any{"status.probeInterval": "50s"}})
	recreateKey(t, bao)
	_, err := kmstest.NewClient(t, p).Encrypt(t.Context(), &kmsapi.EncryptRequest{Uid: "test", Plaintext: []byte("seed")})
	if err == nil {
		t.Error("Encrypt returned ciphertext of the new key under the old key_id")
	}
}

func TestRefusingEndpointDoesNotDefeatHealthyOne(t *testing.T) {
	t.Parallel()
	bao := kmstest.StartOpenBao(t)
	for _, code := range []int{200, 403, 404, 412, 429} {
		t.Run(http.StatusText(code), func(t *testing.T) {
			first, second := testenv.Proxy(t, bao.CA(), framework.RespondWithStatus(code)), testenv.Proxy(t, bao.CA(), framework.ForwardTo(bao))
			p := testenv.Provider(t, bao, framework.ProviderConfig{Fields: map[string]any{
				"openbao.address": []string{first.Address(), second.Address()}, "openbao.timeout": "20s",
			}})
			seed := kmstest.EncryptSeed(t, p)
			first.SetHandler(framework.ForwardTo(bao))
			second.SetHandler(framework.RespondWithStatus(code))
			kmstest.AssertDecrypt(t, p, seed, codes.OK)
		})
	}
}

func TestRemovedPeerDoesNotHideRaisedMinimum(t *testing.T) {
	t.Parallel()
	cluster := testenv.OpenBaoCluster(t, framework.OpenBaoOptions{})
	leader, err := cluster.Leader(t.Context())
	must.Succeed(t, err)
	peer := cluster.Nodes()[0]
	if peer == leader {
		peer = cluster.Nodes()[1]
	}
	// The leader becomes reachable only after startup, so that the provider prefers the peer.
	active := testenv.Proxy(t, leader.CA(), framework.RespondWithStatus(502))
	p := testenv.Provider(t, leader, framework.ProviderConfig{Fields: map[string]any{"openbao.address": []string{peer.Address(), active.Address()}}})
	must.Succeed(t, cluster.RemovePeer(t.Context(), peer))
	_, err = leader.Rotate(t.Context(), leader.Key())
	must.Succeed(t, err)
	must.Succeed(t, leader.ConfigureKey(t.Context(), leader.Key(), map[string]any{"min_encryption_version": 2, "min_decryption_version": 2}))
	active.SetHandler(framework.ForwardTo(leader))
	kmstest.WaitForHealthz(t, p, "versions_blocked")
	assertOnlyOwnKeyIsUsed(t, p, testenv.Provider(t, leader, framework.ProviderConfig{}))
}
