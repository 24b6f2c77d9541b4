package snapshot

import (
	"cmp"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/baoclient"
)

const standbyClusterID = "0b1f6c2e-7d3a-4c59-9e80-5a6b7c8d9e0f"

// startStandby starts a node that reports leaderAddress as the leader, or itself if that is empty,
// and redirects snapshot requests to redirectAddress.
func startStandby(t *testing.T, leaderAddress, redirectAddress string) Server {
	t.Helper()
	node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/sys/leader":
			fmt.Fprintf(w, `{"leader_address": %q}`, cmp.Or(leaderAddress, "https://"+r.Host))
		case "/v1/sys/health":
			fmt.Fprintf(w, `{"cluster_id": %q}`, standbyClusterID)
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

func TestWaitForClusterIDReportsCauseOfTimeout(t *testing.T) {
	t.Parallel()
	server := startStandby(t, "", "")
	if err := server.waitForClusterID(t.Context(), standbyClusterID); err != nil {
		t.Errorf("waiting for the current cluster ID: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	if err := server.waitForClusterID(ctx, "other"); err == nil || !strings.Contains(err.Error(), standbyClusterID) {
		t.Errorf("waiting for another cluster ID returned %v, want an error with the current ID", err)
	}
}
