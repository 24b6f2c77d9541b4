package snapshot

import (
	"reflect"
	"testing"
	"time"
)

func TestCatalogFindsLostVersions(t *testing.T) {
	v1, v2, other := KeyVersion{"a", 1, "10"}, KeyVersion{"a", 2, "20"}, KeyVersion{"b", 1, "10"}
	has := func(versions ...KeyVersion) Manifest { return Manifest{KeyVersions: versions} }
	accepted := Manifest{KeyVersions: []KeyVersion{v1}, AcceptedLosses: []KeyVersion{v2}}
	backup := func(i int) Backup { return Backup{clusterA, time.Unix(int64(i), 0)} }
	lostFrom := func(i int) *KeyLoss { return &KeyLoss{Path: "a", Version: 2, File: backup(i).Name()} }
	// Each history follows a backup with both versions, and ends with the snapshot to check.
	for name, c := range map[string]struct {
		history []Manifest
		want    *KeyLoss
	}{
		"unchanged":             {[]Manifest{has(v1, v2)}, nil},
		"rotated":               {[]Manifest{has(v1, v2, KeyVersion{"a", 3, "30"})}, nil},
		"raised minimum":        {[]Manifest{has(v2)}, nil},
		"unreadable key":        {[]Manifest{has(other)}, nil},
		"deleted key":           {[]Manifest{{MissingKeys: []string{"a"}}}, lostFrom(0)},
		"re-created key":        {[]Manifest{has(KeyVersion{"a", 1, "30"})}, lostFrom(0)},
		"outdated data":         {[]Manifest{has(v1, v2), has(v1)}, lostFrom(1)},
		"rotated independently": {[]Manifest{has(v1), has(v1, KeyVersion{"a", 2, "30"})}, lostFrom(0)},
		"restored":              {[]Manifest{has(v1), has(v1, v2)}, nil},
		"accepted loss":         {[]Manifest{accepted, has(v1)}, nil},
		"accepted by a copy":    {[]Manifest{accepted, has(v1, v2), has(v1)}, lostFrom(2)},
	} {
		expected := newCatalog()
		for i, manifest := range append([]Manifest{has(v1, v2)}, c.history...) {
			expected.add(backup(i), manifest)
		}
		if got := expected.describeLoss(c.history[len(c.history)-1]); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: loss = %+v, want %+v", name, got, c.want)
		}
	}
}

func TestSplitKeyPathAllowsKeysInMount(t *testing.T) {
	if mount, name := SplitKeyPath(KeyPath("team/keys/transit", "keys")); mount != "team/keys/transit" || name != "keys" {
		t.Errorf("SplitKeyPath() = %q, %q", mount, name)
	}
}
