package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

func TestPluginHasOnlyClientCommands(t *testing.T) {
	for args, want := range map[string]int{
		"--help": cli.ExitOK, "status --help": cli.ExitOK, "rewrite --help": cli.ExitOK, "evidence --help": cli.ExitOK,
		"retire --help": cli.ExitOK, "run": cli.ExitUsage, "node-reporter": cli.ExitUsage, "openbao": cli.ExitUsage,
	} {
		var output bytes.Buffer
		a := &app{stdout: &output, stderr: &output, getenv: func(string) string { return "" }, isPlugin: true}
		code := a.run(t.Context(), strings.Fields(args))
		if text := output.String(); code != want || !strings.Contains(text, pluginCommand) || strings.Contains(text, program) {
			t.Errorf("%s: exit code %d, want %d and only the plugin's name in:\n%s", args, code, want, text)
		}
	}
}

func TestPluginHelpGroupsCommandsByTask(t *testing.T) {
	var help bytes.Buffer
	a := &app{stdout: &help, stderr: &help, getenv: func(string) string { return "" }, isPlugin: true}
	a.run(t.Context(), []string{"--help"})
	goldentest.Check(t, "testdata/plugin-help.golden", help.String())
}

func TestKubectlFlagsOverrideKubeconfig(t *testing.T) {
	var identity atomic.Value
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		identity.Store(r.Header.Get("Authorization") + " as " + r.Header.Get("Impersonate-User"))
		w.WriteHeader(http.StatusForbidden)
	}))
	defer server.Close()
	for _, command := range []string{"status", "rewrite"} {
		got := execute(t, nil, command, "name", "--kubeconfig", writeKubeconfig(t, "https://127.0.0.1:1"),
			"-s", server.URL, "--insecure-skip-tls-verify", "--token", command, "--as", "alice", "--request-timeout=1m")
		if want := "Bearer " + command + " as alice"; got.code != cli.ExitRuntime || identity.Load() != want {
			t.Errorf("%s: the server saw %q, want %q; exit code %d, stderr %q", command, identity.Load(), want, got.code, got.stderr)
		}
	}
}
