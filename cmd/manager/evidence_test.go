package main

import (
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/cli"
	"github.com/baokms/baokms/internal/evidence"
)

// writeK3sDatabase returns the path of a k3s database with three Secrets, one of which uses key
// version 1.
func writeK3sDatabase(t *testing.T) string {
	t.Helper()
	compressed, err := os.Open("../../internal/evidence/testdata/kine-0.17.8.db.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = compressed.Close() }()
	content, err := gzip.NewReader(compressed)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "state.db")
	file, err := os.Create(path)
	if err == nil {
		_, err = io.Copy(file, content)
	}
	if err = errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestEvidence(t *testing.T) {
	file := writeK3sDatabase(t)
	var found evidence.Evidence
	if o := execute(t, nil, "evidence", file, "--output", "json", "--names"); o.code != cli.ExitOK {
		t.Fatal(o.stderr)
	} else if err := json.Unmarshal([]byte(o.stdout), &found); err != nil || found.Source.Revision != 17 ||
		len(found.KeyUsage) != 2 || found.KeyUsage[0].Objects[0] != "a/left" {
		t.Errorf("unexpected JSON output (error: %v): %s", err, o.stdout)
	}
	if o := execute(t, nil, "evidence", file); o.code != cli.ExitOK || !strings.Contains(o.stdout, "secrets") ||
		strings.Contains(o.stdout, "a/left") || o.stderr != "" {
		t.Errorf("text output: unexpected result %+v", o)
	}
	key := filepath.Join(t.TempDir(), "key.json")
	if err := os.WriteFile(key, []byte(`{"data": {"latest_version": 1, "keys": {"1": 1}}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if o := execute(t, nil, "evidence", file, "--key-metadata", key); o.code != cli.ExitCheckFailed ||
		!strings.Contains(o.stdout, evidence.KeyMissing) || o.stderr != "" {
		t.Errorf("outdated key: unexpected result %+v", o)
	}
	if o := execute(t, nil, "evidence", file, "--key-metadata", file); o.code != cli.ExitUsage ||
		!strings.Contains(o.stderr, "--key-metadata: "+file) {
		t.Errorf("invalid key file: unexpected result %+v", o)
	}
	if o := execute(t, nil, "evidence", key); o.code != cli.ExitRuntime || !strings.Contains(o.stderr, key+": ") ||
		!strings.Contains(o.stderr, "etcdctl snapshot save") {
		t.Errorf("invalid snapshot: unexpected result %+v", o)
	}
}
