package serve

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/provider/kms/kmstest"
	"github.com/baokms/baokms/internal/provider/status"
)

func TestReportHandler(t *testing.T) {
	var current status.Current
	h := reportHandler(&current, report.Provider{Name: "p", Version: "v1", Fingerprint: kmstest.Scope.Fingerprint("transit", "k8s")})
	for _, c := range []struct {
		path   string
		code   int
		reason string
	}{
		{"/v1/report?x=1", 400, "bad_query"},
		{"/v1/retirement-plan", 400, "bad_query"},
		{"/v1/retirement-plan?before-version=", 400, "bad_query"},
		{"/v1/retirement-plan?before-version=two", 400, "bad_query"},
		{"/v1/retirement-plan?before-version=03", 400, "bad_query"},
		{"/v1/retirement-plan?before-version=%2B3", 400, "bad_query"},
		{"/v1/retirement-plan?before-version=4294967296", 400, "bad_query"},
		{"/v1/retirement-plan?before-version=1", 400, "bad_query"},
		{"/v1/retirement-plan?before-version=2&before-version=2", 400, "bad_query"},
		{"/v1/retirement-plan?before-version=2&apply=true", 400, "bad_query"},
		{"/v1/retirement-plan?before-version=%zz", 400, "bad_query"},
		{"/v1/retirement-plan?before-version=2", 503, "starting"},
		{"/v1/retirement-plan/2", 404, "not_found"},
		{"/metrics", 404, "not_found"},
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, c.path, nil))
		got, err := report.Decode[report.Problem](w.Body.Bytes())
		if err != nil || w.Code != c.code || got.Reason != c.reason || w.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("%s: %d %+v, %v; want %d %s", c.path, w.Code, got, err, c.code, c.reason)
		}
	}
	get := func(path string, code int) []byte {
		t.Helper()
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if w.Code != code {
			t.Errorf("%s: %d %s, want %d", path, w.Code, w.Body, code)
		}
		return w.Body.Bytes()
	}
	if _, err := report.Decode[report.NodeReport](get("/v1/report", 503)); err != nil {
		t.Error(err)
	}
	r := kmstest.Bootstrapped(t)
	current.Store(status.New(status.Facts{Registry: r}))
	got, err := report.Decode[report.NodeReport](get("/v1/report", 200))
	if err != nil || got.Registry.StateHash != r.Hash() {
		t.Errorf("report = %+v, %v; want the registry's state hash", got, err)
	}
	get("/v1/retirement-plan?before-version=2", 409)
}

func TestReportShowsUnusedProvider(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var current status.Current
		h := reportHandler(&current, report.Provider{Name: "p", Version: "v1", Fingerprint: kmstest.Scope.Fingerprint("transit", "k8s")})
		assertUsageAfter := func(delay time.Duration, state report.UsageState, lastCall time.Time) {
			t.Helper()
			time.Sleep(delay)
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/report", nil))
			got, err := report.Decode[report.NodeReport](w.Body.Bytes())
			if err != nil {
				t.Fatal(err)
			}
			if want := (report.Usage{State: state, LastStatusAt: report.NewTime(lastCall)}); got.Usage == nil || *got.Usage != want {
				t.Errorf("usage = %+v, want %+v", got.Usage, want)
			}
		}
		current.Usage.Start(time.Now())
		assertUsageAfter(179*time.Second, report.UsageUnknown, time.Time{})
		assertUsageAfter(time.Second, report.UsageUnused, time.Time{})
		call := time.Now()
		current.Usage.RecordCall(call)
		assertUsageAfter(179*time.Second, report.UsagePolled, call)
		assertUsageAfter(time.Second, report.UsageUnused, call)
	})
}
