package snapshot

import (
	"cmp"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/baokms/baokms/internal/baoclient"
)

// startStandby starts a node that reports leaderAddress as the leader, or itself if that is empty,
// and redirects snapshot requests to redirectAddress.
func startStandby(t *testing.T, leaderAddress, redirectAddress string) Server {
	t.Helper()
	node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/sys/leader":
			fmt.Fprintf(w, `{"leader_address": %q}`, cmp.Or(leaderAddress, "https://"+r.Host))
		case "/v1/sys/health":
			fmt.Fprint(w, `{"cluster_id": "0b1f6c2e-7d3a-4c59-9e80-5a6b7c8d9e0f"}`)
		default:
			http.Redirect(w, r, redirectAddress+r.URL.Path, http.StatusTemporaryRedirect)
		}
	}))
	t.Cleanup(node.Close)
	dir := t.TempDir()
	s := Server{Address: node.URL, CAFile: filepath.Join(dir, "ca.crt"), TokenFile: filepath.Join(dir, "token"), Mount: "auth/jwt", Role: "job"}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: node.Certificate().Raw})
	if err := errors.Join(os.WriteFile(s.CAFile, ca, 0o600), os.WriteFile(s.TokenFile, []byte("jwt"), 0o600)); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestLeaderClientSendsNothingOverPlainHTTP(t *testing.T) {
	var received atomic.Int32
	plain := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { received.Add(1) }))
	defer plain.Close()

	if _, _, err := startStandby(t, plain.URL, "").newLeaderClient(t.Context()); err == nil {
		t.Error("newLeaderClient accepted a leader address without TLS")
	}
	formerLeader, _, err := startStandby(t, "", plain.URL).newLeaderClient(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := formerLeader.Sys().RaftSnapshotWithContext(t.Context(), io.Discard); !errors.Is(err, baoclient.ErrRedirect) {
		t.Errorf("the snapshot request returned %v, want ErrRedirect", err)
	}
	if n := received.Load(); n != 0 {
		t.Errorf("the server without TLS received %d requests", n)
	}
}
