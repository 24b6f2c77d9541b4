package identity

import (
	"errors"
	"testing"
	"time"
)

// observedKey returns a key whose versions from oldest to latest were created one second apart.
func observedKey(accessor string, firstCreated int64, oldest, latest int) ObservedKey {
	key := ObservedKey{MountAccessor: accessor, Latest: latest, Created: map[int]time.Time{}}
	for version := oldest; version <= latest; version++ {
		key.Created[version] = time.Unix(firstCreated+int64(version-1), 0)
	}
	return key
}

func TestNewPinRecordsOldestListedVersion(t *testing.T) {
	got := NewPin(observedKey("transit_a", 1000, 3, 12))
	if want := (Pin{"transit_a", 3, time.Unix(1002, 0).UTC()}); got != want {
		t.Errorf("NewPin = %+v, want %+v", got, want)
	}
}

func TestPinCheck(t *testing.T) {
	pin := NewPin(observedKey("transit_a", 1000, 2, 2))
	for name, c := range map[string]struct {
		pin  Pin
		key  ObservedKey
		want ContradictionKind
	}{
		"same key":                   {pin, observedKey("transit_a", 1000, 2, 2), 0},
		"rotated":                    {pin, observedKey("transit_a", 1000, 2, 5), 0},
		"minimum lowered":            {pin, observedKey("transit_a", 1000, 1, 2), 0},
		"pinned version hidden":      {pin, observedKey("transit_a", 1000, 3, 5), 0},
		"accessor not read":          {pin, observedKey("", 1000, 2, 2), 0},
		"no pin":                     {Pin{}, observedKey("transit_b", 2000, 1, 1), 0},
		"only the mount is pinned":   {Pin{MountAccessor: "transit_a"}, observedKey("transit_a", 2000, 1, 1), 0},
		"only a version is pinned":   {Pin{Version: 2, CreatedAt: pin.CreatedAt}, observedKey("transit_b", 1000, 1, 2), 0},
		"re-created":                 {pin, observedKey("transit_a", 2000, 1, 1), VersionMissing},
		"re-created and rotated":     {pin, observedKey("transit_a", 2000, 1, 2), OtherCreationTime},
		"restored into a new mount":  {pin, observedKey("transit_b", 1000, 1, 2), OtherMount},
		"foreign key":                {pin, observedKey("transit_b", 2000, 1, 2), OtherCreationTime},
		"foreign key with a minimum": {pin, observedKey("transit_b", 2000, 3, 3), OtherMount},
	} {
		var got ContradictionKind
		err := c.pin.Check(c.key)
		if contradiction, ok := errors.AsType[*Contradiction](err); ok {
			got = contradiction.Kind
		}
		if got != c.want || (err == nil) != (c.want == 0) {
			t.Errorf("%s: Check = %v (kind %d), want kind %d", name, err, got, c.want)
		}
	}
}
