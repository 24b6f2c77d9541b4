package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/cli"
)

func TestRewriteFailsIfDiscoveryIsEmpty(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Write([]byte("{}"))
	}))
	defer server.Close()
	result := execute(t, nil, "rewrite", "secrets", "--kubeconfig", writeKubeconfig(t, server.URL))
	if result.code != cli.ExitRuntime || !strings.Contains(result.stderr, "no resources") {
		t.Errorf("exit code %d, stderr %q", result.code, result.stderr)
	}
}
