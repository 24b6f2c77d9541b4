package rewrite

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"

	"github.com/baokms/baokms/internal/testutil/must"
)

func TestBriefProviderOutageIsRetried(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})) // always ready
	defer server.Close()
	for _, c := range []struct {
		name, code string
		outageAge  time.Duration
		wantErr    bool
	}{
		{"new outage", "Unavailable", 0, false},
		{"lasting outage", "Unavailable", outageTimeout, true},
		{"unknown key", "NotFound", 0, true},
	} {
		r := must.Value(New(&rest.Config{Host: server.URL}, Options{}))
		r.outageStartedAt, r.outageSeenAt = time.Now().Add(-c.outageAge), time.Now()
		calls := 0
		err := r.callWithRetry(t.Context(), func() error {
			if calls++; calls > 2 {
				return nil
			}
			return apierrors.NewInternalError(errors.New("failed to decrypt DEK, error: rpc error: code = " + c.code))
		})
		if (err != nil) != c.wantErr {
			t.Errorf("%s: callWithRetry() = %v after %d calls, want an error: %t", c.name, err, calls, c.wantErr)
		}
	}
}

func TestIsUndecryptable(t *testing.T) {
	const providerError = "failed to decrypt DEK, error: rpc error: code = "
	for _, c := range []struct {
		err  error
		want bool
	}{
		{nil, false},
		{apierrors.NewInternalError(errors.New("no matching key was found for the provided AES transformer")), true},
		{apierrors.NewInternalError(errors.New("no matching prefix found")), true},
		{apierrors.NewInternalError(errors.New(providerError + "NotFound")), true},
		{apierrors.NewInternalError(errors.New(providerError + "Unavailable")), false},
		{apierrors.NewInternalError(errors.New("got unexpected nil transformer")), false},
		{apierrors.NewTooManyRequests("storage is (re)initializing: no matching prefix found", 1), false},
	} {
		if got := isUndecryptable(c.err); got != c.want {
			t.Errorf("isUndecryptable(%v) = %t, want %t", c.err, got, c.want)
		}
	}
}
