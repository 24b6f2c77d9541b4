package main

import (
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/cli"
)

func TestEvidenceNeverPrintsPasswords(t *testing.T) {
	for args, code := range map[string]int{
		"postgres://kine:canary@127.0.0.1:1/db":               cli.ExitRuntime,
		"postgresql://127.0.0.1:1/db?password=canary":         cli.ExitRuntime,
		"mysql://kine:canary/@canary@tcp(127.0.0.1:1)/db":     cli.ExitRuntime,
		"postgres://kine:canary%zz@127.0.0.1:1/db":            cli.ExitUsage,
		"postgres://kine:1/canary@127.0.0.1:1/db":             cli.ExitUsage,
		"postgres://kine:x@canary#y@127.0.0.1:1/db":           cli.ExitUsage,
		"postgres://127.0.0.1/db?password=canary&sslmode=x":   cli.ExitUsage,
		"mysql://kine:canary@127.0.0.1:1/db":                  cli.ExitUsage,
		"mysql://kine:x@/canary@tcp(127.0.0.1:1)":             cli.ExitUsage,
		"postgres://127.0.0.1:1/db&password=canary":           cli.ExitUsage,
		"postgres://127.0.0.1;password=canary":                cli.ExitUsage,
		"mysql://tcp(127.0.0.1:1)/db;password=canary":         cli.ExitUsage,
		"mysql://kine:canarytcp(127.0.0.1:1)/db":              cli.ExitUsage,
		"https://root:canary@127.0.0.1:1":                     cli.ExitUsage,
		"nats://canary@127.0.0.1:1":                           cli.ExitUsage,
		"kine:canary@tcp(127.0.0.1:1)/db":                     cli.ExitUsage,
		"host=db;password=canary":                             cli.ExitUsage,
		"postgres://127.0.0.1:1 --datastore-user=kine:canary": cli.ExitUsage,
		"file postgres://kine:canary@127.0.0.1:1/db":          cli.ExitUsage,
	} {
		o := execute(t, nil, strings.Fields("evidence "+args)...)
		if o.code != code || o.stdout != "" || strings.Contains(o.stderr, "canary") {
			t.Errorf("%s: got %+v, want exit code %d and no password", args, o, code)
		}
	}
}
