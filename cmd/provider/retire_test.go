package main

import (
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// --apply requires a well-formed hash from a reviewed plan, and the hash requires --apply.
func TestApplyFlags(t *testing.T) {
	hash := "sha256:" + strings.Repeat("0a", 32)
	for name, args := range map[string][]string{
		"missing hash":        {"--apply"},
		"empty hash":          {"--apply", "--expected-state-hash", ""},
		"short hash":          {"--apply", "--expected-state-hash", "sha256:0a"},
		"uppercase hash":      {"--apply", "--expected-state-hash", strings.ToUpper(hash)},
		"hash without prefix": {"--apply", "--expected-state-hash", hash[7:]},
		"hash without apply":  {"--expected-state-hash", hash},
	} {
		for _, command := range [][]string{{"retire-versions", "--before-version", "2"}, {"restore-versions", "--versions", "1"}} {
			name := command[0] + ", " + name
			goldentest.CheckEntry(t, name, checkFailure(t, name, execute(t, nil, append(command, args...)...), cli.ExitUsage))
		}
	}

	// With a valid hash, the command proceeds and fails on the missing configuration.
	got := execute(t, nil, "retire-versions", "--before-version", "2", "--apply", "--expected-state-hash", hash,
		"--config", t.TempDir()+"/none.yaml")
	if got.code != cli.ExitConfiguration {
		t.Errorf("exit code %d, stderr %q; want a configuration error", got.code, got.stderr)
	}
}

func TestPlanFileFlags(t *testing.T) {
	for _, flags := range []string{
		"--plan plan.yaml",
		"--apply --plan=",
		"--apply --plan plan.yaml --before-version 2",
	} {
		got := execute(t, nil, strings.Fields("retire-versions "+flags)...)
		goldentest.CheckEntry(t, flags, checkFailure(t, flags, got, cli.ExitUsage))
	}
}
