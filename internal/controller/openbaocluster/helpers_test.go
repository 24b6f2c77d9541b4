package openbaocluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/go-logr/logr"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/internal/controller/openbaocluster/certs"
)

// expectCondition checks a condition's status and reason, and that its message contains all details.
func (rc *testReconciliation) expectCondition(
	t *testing.T, conditionType string, status metav1.ConditionStatus, reason string, details ...string,
) {
	t.Helper()
	got := findCondition(rc.cluster.Status.Conditions, conditionType)
	if got.Status != status || got.Reason != reason {
		t.Errorf("%s = %s/%s (%s), want %s/%s", conditionType, got.Status, got.Reason, got.Message, status, reason)
	}
	for _, detail := range details {
		if !strings.Contains(got.Message, detail) {
			t.Errorf("%s message %q does not contain %q", conditionType, got.Message, detail)
		}
	}
}

// serveOpenBao routes the connections to all OpenBao pods to handler.
func (rc *testReconciliation) serveOpenBao(t *testing.T, handler http.HandlerFunc) {
	t.Helper()
	_, rc.tls.data = issueCertificate(t)
	pair, err := tls.X509KeyPair(rc.tls.data[certs.Cert], rc.tls.data[certs.Key])
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(handler)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	server.StartTLS()
	t.Cleanup(server.Close)
	rc.dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, server.Listener.Addr().String())
	}
}

// stubOpenBao makes each pod respond to every request with the body that respond returns for it.
func (rc *testReconciliation) stubOpenBao(t *testing.T, respond func(pod string) string) {
	t.Helper()
	rc.serveOpenBao(t, func(w http.ResponseWriter, r *http.Request) {
		pod, _, _ := strings.Cut(r.Host, ".")
		_, _ = io.WriteString(w, respond(pod))
	})
}

type recordedWrite struct{ pod, path, token, body string }

// recordOpenBaoWrites is like serveOpenBao. The returned function lists the write requests so far.
func (rc *testReconciliation) recordOpenBaoWrites(t *testing.T, handler http.HandlerFunc) func() []recordedWrite {
	t.Helper()
	var mu sync.Mutex
	var writes []recordedWrite
	rc.stubToken()
	rc.serveOpenBao(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			pod, _, _ := strings.Cut(r.Host, ".")
			body, _ := io.ReadAll(r.Body)
			mu.Lock()
			writes = append(writes, recordedWrite{pod, r.URL.Path, r.Header.Get("X-Vault-Token"), strings.TrimSpace(string(body))})
			mu.Unlock()
		}
		handler(w, r)
	})
	return func() []recordedWrite {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(writes)
	}
}

// secretCanary is the value of every OpenBao token in these tests. It must never be logged.
const secretCanary = "secret-canary"

// captureLog returns a context with a logger, and a function that returns the Info entries since its
// previous call, one per line. The function fails the test if an entry at any level has secretCanary.
func captureLog(t *testing.T) (context.Context, func() string) {
	var buffer bytes.Buffer
	handler := slog.NewJSONHandler(&buffer, &slog.HandlerOptions{Level: slog.LevelDebug})
	return logr.NewContext(t.Context(), logr.FromSlogHandler(handler)), func() string {
		t.Helper()
		defer buffer.Reset()
		var output strings.Builder
		for line := range strings.Lines(buffer.String()) {
			if strings.Contains(line, secretCanary) {
				t.Errorf("the log contains a secret: %s", line)
			}
			var entry map[string]any
			if err := json.Unmarshal([]byte(line), &entry); err != nil {
				t.Fatal(err)
			}
			if entry["level"] != "INFO" {
				continue
			}
			message := entry["msg"]
			for _, key := range []string{"time", "level", "msg"} {
				delete(entry, key)
			}
			fmt.Fprintln(&output, message, entry)
		}
		return output.String()
	}
}
