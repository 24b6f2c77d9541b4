package retirement

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// Committed manifests depend on this encoding.
func TestDigestFormat(t *testing.T) {
	r := Retirement{BeforeVersion: 2, PlannedAt: "2026-11-30T06:15:00Z", Backups: "b", Scans: []Scan{}, Digest: "ignored",
		Nodes: []Node{{Name: "y", RemovedVersions: []int32{}}, {Name: "x", RemovedVersions: []int32{1}, InMemory: true}}}
	const document = `{"providerName":"p","retirement":{"beforeVersion":2,"plannedAt":"2026-11-30T06:15:00Z","backups":"b","nodes":[` +
		`{"name":"x","fingerprint":"","activeKeyIDHash":"","removedVersions":[1],"inMemory":true},` +
		`{"name":"y","fingerprint":"","activeKeyIDHash":""}]}}`
	if got, want := r.ComputeDigest("p"), fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(document))); got != want {
		t.Errorf("ComputeDigest() = %s, want %s", got, want)
	}
}

func TestValidate(t *testing.T) {
	valid := &Retirement{BeforeVersion: 3, PlannedAt: "2026-11-30T06:15:00Z", Backups: "CHG-1043", Nodes: []Node{
		{Name: "cp-1", Fingerprint: "f", ActiveKeyIDHash: "k", RemovedVersions: []int32{1, 2},
			StateHash: "sha256:" + strings.Repeat("a", 64), NextStateHash: "sha256:" + strings.Repeat("b", 64)},
		{Name: "cp-2", Fingerprint: "f", ActiveKeyIDHash: "k", InMemory: true},
	}}
	valid.Digest = valid.ComputeDigest("p")
	if err := valid.Validate("p"); err != nil {
		t.Fatal(err)
	}
	if err := valid.Validate("other"); !errors.Is(err, ErrEdited) {
		t.Errorf("Validate() for another provider = %v, want ErrEdited", err)
	}
	for name, edit := range map[string]func(*Retirement){
		"no time":                func(r *Retirement) { r.PlannedAt = "" },
		"no nodes":               func(r *Retirement) { r.Nodes = nil },
		"blank backups":          func(r *Retirement) { r.Backups = " - " },
		"multiline backups":      func(r *Retirement) { r.Backups = "a\nb" },
		"removes a kept version": func(r *Retirement) { r.BeforeVersion = 2 },
		"hides removed versions": func(r *Retirement) { r.Nodes[0].RemovedVersions = nil },
		"shell syntax in a name": func(r *Retirement) { r.Nodes[0].Name = "a;reboot" },
		"no next hash":           func(r *Retirement) { r.Nodes[0].NextStateHash = "" },
		"hashes in memory mode":  func(r *Retirement) { r.Nodes[0].InMemory = true },
		"duplicate node":         func(r *Retirement) { r.Nodes[1].Name = "cp-1" },
		"different fingerprints": func(r *Retirement) { r.Nodes[1].Fingerprint = "g" },
		"different active keys":  func(r *Retirement) { r.Nodes[1].ActiveKeyIDHash = "l" },
	} {
		r := valid.DeepCopy()
		edit(r)
		if err := r.Validate("p"); !errors.Is(err, ErrEdited) {
			t.Errorf("%s: Validate() = %v, want ErrEdited", name, err)
		}
		r.Digest = r.ComputeDigest("p")
		if r.Validate("p") == nil {
			t.Errorf("%s: accepted with a recomputed digest", name)
		}
	}
}
