package bundle

import (
	"bytes"
	"errors"
	"io/fs"
	"reflect"
	"testing"
)

func newBundle() *Bundle {
	b := &Bundle{Cluster: "a", Node: "cp-1", Platform: Systemd, ProviderName: "a", Fingerprint: "cfg1.a", Instance: 1}
	for _, name := range []string{ConfigFile, PrepareFile, EncryptFile, FinalFile} {
		b.Files = append(b.Files, File{Name: name, Target: "/etc/a/" + name, Mode: 0o640, Content: []byte("content of " + name)})
	}
	return b
}

func TestReadAcceptsOnlyIntactArchives(t *testing.T) {
	archive, err := newBundle().Marshal()
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Read(bytes.NewReader(archive)); err != nil || !reflect.DeepEqual(got, newBundle()) {
		t.Fatalf("got %+v, %v", got, err)
	}
	replace := func(from, to string) []byte { return bytes.Replace(archive, []byte(from), []byte(to), 1) }
	for name, damaged := range map[string][]byte{
		"empty":                 nil,
		"not a tar file":        []byte("configVersion: v1alpha1"),
		"truncated in a file":   archive[:bytes.LastIndex(archive, []byte("content of"))+1],
		"truncated after files": archive[:len(archive)-4*512],
		"modified":              replace("content of", "CONTENT OF"),
		"newer format":          replace(`"formatVersion": 1`, `"formatVersion": 2`),
		"path traversal":        replace("/etc/a/", "/et/../"),
	} {
		if _, err := Read(bytes.NewReader(damaged)); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestMarshalRejectsInvalidBundles(t *testing.T) {
	for name, change := range map[string]func(*Bundle){
		"no identity":    func(b *Bundle) { b.Fingerprint = "" },
		"missing stage":  func(b *Bundle) { b.Files = b.Files[:3] },
		"duplicate file": func(b *Bundle) { b.Files = append(b.Files, b.Files[0]) },
		"path as name":   func(b *Bundle) { b.Files = append(b.Files, File{Name: "../a"}) },
		"setuid":         func(b *Bundle) { b.Files[0].Mode |= fs.ModeSetuid },
	} {
		b := newBundle()
		change(b)
		if _, err := b.Marshal(); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
