package baoclient

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/openbao/openbao/api/v2"
)

const (
	loginPath = "auth/jwt/login"
	jwt       = "header.claims.signature"
)

// startTLSServer returns the options that connect to a new server.
func startTLSServer(t *testing.T, handler http.HandlerFunc) Options {
	t.Helper()
	server := httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	return Options{Address: server.URL, RootCAs: roots}
}

// newClients returns a client for each form of authentication.
func newClients(t *testing.T, o Options) map[string]*api.Client {
	t.Helper()
	client, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	client.SetToken("root-token")
	inline, err := WithInlineAuth(client, loginPath, map[string]string{"role": "controller", "jwt": jwt})
	if err != nil {
		t.Fatal(err)
	}
	return map[string]*api.Client{"token": client, "inline": inline}
}

func TestClientRejectsRedirects(t *testing.T) {
	ctx := t.Context()
	requests := map[string]func(*api.Client) error{
		"read": func(c *api.Client) error {
			_, err := c.Logical().ReadWithContext(ctx, "transit/keys/k")
			return err
		},
		"raw read": func(c *api.Client) error {
			_, err := c.Logical().ReadRawWithContext(ctx, "transit/keys/k")
			return err
		},
		"write": func(c *api.Client) error {
			_, err := c.Logical().WriteWithContext(ctx, loginPath, map[string]any{"jwt": jwt})
			return err
		},
		"snapshot": func(c *api.Client) error { return c.Sys().RaftSnapshotWithContext(ctx, io.Discard) },
		"restore": func(c *api.Client) error {
			return c.Sys().RaftSnapshotRestoreWithContext(ctx, strings.NewReader("archive"), false)
		},
	}
	var leaked atomic.Int32
	countLeak := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { leaked.Add(1) })
	plain := httptest.NewServer(countLeak)
	defer plain.Close()
	// The client trusts the second target, because all test servers have the same certificate.
	targets := map[string]string{"plain HTTP": plain.URL, "HTTPS": startTLSServer(t, countLeak).Address}

	for targetName, target := range targets {
		for _, status := range []int{301, 302, 303, 307, 308} {
			standby := startTLSServer(t, func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				http.Redirect(w, r, target+r.URL.Path, status)
			})
			for auth, client := range newClients(t, standby) {
				for name, send := range requests {
					t.Run(fmt.Sprintf("%d to %s/%s/%s", status, targetName, auth, name), func(t *testing.T) {
						if err := send(client); !errors.Is(err, ErrRedirect) {
							t.Errorf("error = %v, want ErrRedirect", err)
						}
						if n := leaked.Swap(0); n != 0 {
							t.Errorf("the redirect target received %d requests", n)
						}
					})
				}
			}
		}
	}
}

// The api package's own clients, in an empty environment, define the expected headers.
func TestClientSendsCredentialsAndIgnoresEnvironment(t *testing.T) {
	headers := make(chan http.Header, 1)
	o := startTLSServer(t, func(w http.ResponseWriter, r *http.Request) {
		headers <- r.Header
		w.WriteHeader(http.StatusNoContent)
	})
	readSentHeaders := func(client *api.Client) http.Header {
		t.Helper()
		if _, err := client.Logical().ReadWithContext(t.Context(), "transit/keys/k"); err != nil {
			t.Fatal(err)
		}
		return <-headers
	}
	environment := map[string]string{
		"ADDR": "http://127.0.0.1:1", "AGENT_ADDR": "http://127.0.0.1:1", "PROXY_ADDR": "http://127.0.0.1:1",
		"TOKEN": "other-token", "NAMESPACE": "other", "WRAP_TTL": "1m", "CACERT": "/nonexistent",
	}
	for name := range environment {
		t.Setenv("BAO_"+name, "")
	}
	reference := newClients(t, o)["token"]
	inline, err := reference.WithInlineAuth(loginPath, map[string]any{"role": "controller", "jwt": jwt})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]http.Header{"token": readSentHeaders(reference), "inline": readSentHeaders(inline)}
	if h := want["token"]; h.Get(api.AuthHeaderName) != "root-token" || h.Get(api.InlineAuthPathHeaderName) != "" {
		t.Errorf("WithInlineAuth changed the credentials of its argument: %v", h)
	}

	for name, value := range environment {
		t.Setenv("BAO_"+name, value)
	}
	for auth, client := range newClients(t, o) {
		if got := readSentHeaders(client); !reflect.DeepEqual(got, want[auth]) {
			t.Errorf("%s: headers = %v, want %v", auth, got, want[auth])
		}
	}
}

func TestNewRequiresSchemeThatMatchesCA(t *testing.T) {
	for _, c := range []struct {
		address string
		roots   *x509.CertPool
		isValid bool
	}{
		{"https://bao:8200", x509.NewCertPool(), true},
		{"http://127.0.0.1:8200", nil, true},
		{"http://bao:8200", x509.NewCertPool(), false},
		{"unix:///run/bao.sock", x509.NewCertPool(), false},
		{"https://bao:8200", nil, false},
	} {
		if _, err := New(Options{Address: c.address, RootCAs: c.roots}); (err == nil) != c.isValid {
			t.Errorf("New(%s, with CA: %t) returned error %v, want valid: %t", c.address, c.roots != nil, err, c.isValid)
		}
	}
}
