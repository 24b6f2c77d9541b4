package startup

import (
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/poll"
	"github.com/baokms/baokms/test/framework"
	"github.com/baokms/baokms/test/framework/testenv"
)

func TestStartupKeepsCompletedStepsUnderQuota(t *testing.T) {
	t.Parallel()
	const providerCount = 5
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	var rejected, renewals atomic.Int32
	proxy := startProxy(t, bao, func(r *http.Response) {
		switch path := r.Request.URL.Path; {
		case r.StatusCode == http.StatusTooManyRequests:
			rejected.Add(1)
		case strings.HasSuffix(path, "/renew-self"):
			renewals.Add(1)
		}
	})
	// The quota runs out in the middle of startup, regardless of the machine's speed.
	const quota = "sys/quotas/rate-limit/startup"
	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodPost, quota, fields{"path": bao.Mount(), "rate": providerCount, "interval": "1h"}, nil))
	var providers []*framework.Provider
	for range providerCount {
		providers = append(providers, start(t, writeFiles(t, bao, memoryMode, proxy,
			fields{"logging.level": "debug", "bootstrap.retryInterval": "200ms", "status.probeInterval": "1h", "status.statusMaxStaleness": "4h"})))
	}
	poll.Until(t, "the providers have retried", func() bool { return rejected.Load() >= 3*providerCount })
	must.Succeed(t, bao.Root().Do(t.Context(), http.MethodDelete, quota, nil, nil))
	for _, p := range providers {
		must.Succeed(t, p.WaitServing(t.Context()))
		must.Succeed(t, p.Stop())
		// The proxy also sees hedged copies of slow requests, so count the logged requests instead.
		// Key verification reads the key a second time before the first round trip.
		for operation, limit := range map[string]int{"transit_metadata_read": 2, "transit_disable_upsert_read": 1} {
			succeeded := regexp.MustCompile(`"operation":"` + operation + `".*"status":"ok"`)
			if got := len(succeeded.FindAllString(p.Logs(), -1)); got == 0 || got > limit {
				t.Errorf("%s succeeded %d times, want 1 to %d", operation, got, limit)
			}
		}
	}
	if got := renewals.Load(); got != 0 {
		t.Errorf("OpenBao served %d token renewals, want 0", got)
	}
}

func TestExitMessageNamesCurrentFailure(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	var loginFailed atomic.Bool
	proxy := startProxy(t, bao, func(r *http.Response) {
		switch path := r.Request.URL.Path; {
		case strings.HasSuffix(path, "/login") && !loginFailed.Swap(true):
			r.StatusCode = http.StatusBadRequest
		case strings.Contains(path, "/encrypt/"):
			<-r.Request.Context().Done()
		}
	})
	p := start(t, writeFiles(t, bao, proxy, fields{"server.bindSocket": "afterProbes", "bootstrap.graceTimeout": "20s"}))
	code, err := p.Wait(t.Context())
	must.Succeed(t, err)
	if message := framework.LastLines(p.Logs(), 1); code != 5 || !strings.Contains(message, "startup: deep_probe_") {
		t.Errorf("got exit code %d and %q, want 5 and a deep probe failure", code, message)
	}
}

func TestStatusNamesFailureDuringStartup(t *testing.T) {
	t.Parallel()
	bao := testenv.OpenBao(t, framework.OpenBaoOptions{})
	restarted := start(t, writeFiles(t, bao))
	waitForEncrypt(t, restarted)
	must.Succeed(t, restarted.Stop())
	_, err := bao.Rotate(t.Context(), bao.Key())
	must.Succeed(t, err)
	must.Succeed(t, bao.ConfigureKey(t.Context(), bao.Key(), fields{"min_decryption_version": 2}))
	must.Succeed(t, restarted.Start(t.Context()))

	for want, p := range map[string]*framework.Provider{
		"versions_blocked": restarted,
		"auth_failed":      start(t, writeFiles(t, bao, fields{"auth.jwt.role": "typo"})),
	} {
		poll.Until(t, "Status to report "+want, func() bool { return healthz(t, p) == want })
	}
}
