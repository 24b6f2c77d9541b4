package main

import (
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/cli"
)

// retire can wait for many minutes, so it rejects unusable flags first.
func TestRetireValidatesFlagsBeforeConnecting(t *testing.T) {
	const required = "--before-version 2 --backups CHG-1 "
	for flags, want := range map[string]string{
		"--backups CHG-1":                          "--before-version",
		"--before-version 2":                       "--backups",
		required + "--timeout 0":                   "--timeout",
		required + "--cacert missing.crt":          "--etcd",
		required + "--etcd missing.db":             "missing.db",
		required + "--etcd - --after-revision 1,2": "--after-revision",
		required + "--etcd - --encryption-config=": "--encryption-config",
	} {
		o := execute(t, nil, strings.Fields("retire "+flags)...)
		if o.code != cli.ExitUsage || o.stdout != "" || !strings.Contains(o.stderr, want) {
			t.Errorf("%s: got %+v, want a usage error that names %s", flags, o, want)
		}
	}
}
