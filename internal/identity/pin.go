package identity

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Pin binds a configuration to one Transit key. A Scope consists only of names, which a re-created
// key and another OpenBao share. A Pin holds values that the server generated. It is not part of the
// fingerprint or the wire format. See docs/design/identity.md.
//
// Each part is optional, and the zero Pin accepts every key.
type Pin struct {
	// MountAccessor is the accessor of the Transit mount, or empty.
	MountAccessor string
	// Version is a version of the key, or 0, and CreatedAt is its creation time in whole seconds.
	Version   int
	CreatedAt time.Time
}

// ObservedKey is a server's description of a Transit key.
type ObservedKey struct {
	// MountAccessor is empty if the accessor was not read.
	MountAccessor string
	// Latest is the newest version.
	Latest int
	// Created holds the creation times of the listed versions. A server does not list the versions
	// below min_decryption_version.
	Created map[int]time.Time
}

// NewPin returns the Pin for the key's mount and its oldest listed version. A restored snapshot is
// more likely to contain that version than any other.
func NewPin(key ObservedKey) Pin {
	pin := Pin{MountAccessor: key.MountAccessor}
	if len(key.Created) > 0 {
		pin.Version = slices.Min(slices.Collect(maps.Keys(key.Created)))
		pin.CreatedAt = key.Created[pin.Version].UTC().Truncate(time.Second)
	}
	return pin
}

// IsZero reports whether p pins nothing.
func (p Pin) IsZero() bool { return p.MountAccessor == "" && p.Version == 0 }

// IsComplete reports whether p pins both the mount and a version.
func (p Pin) IsComplete() bool { return p.MountAccessor != "" && p.Version != 0 }

// Check returns a *Contradiction if key is not the pinned key. A value that was not observed
// contradicts nothing, so a pin stays valid after its version is retired or trimmed. If the key and
// the mount both differ, the result describes the key.
func (p Pin) Check(key ObservedKey) error {
	created, listed := key.Created[p.Version]
	switch {
	case key.Latest < p.Version:
		return &Contradiction{Kind: VersionMissing, Pin: p, Observed: key}
	case p.Version != 0 && listed && created.Unix() != p.CreatedAt.Unix():
		return &Contradiction{Kind: OtherCreationTime, Pin: p, Observed: key}
	}
	return p.CheckMount(key.MountAccessor)
}

// CheckMount is like Check for a caller that has read only the mount's accessor.
func (p Pin) CheckMount(accessor string) error {
	if p.MountAccessor != "" && accessor != "" && accessor != p.MountAccessor {
		return &Contradiction{Kind: OtherMount, Pin: p, Observed: ObservedKey{MountAccessor: accessor}}
	}
	return nil
}

// ContradictionKind identifies how a key differs from a Pin.
type ContradictionKind int

const (
	// OtherMount means that the mount has another accessor, and that the key's versions do not
	// contradict the pin. A key backup that was restored into a new mount has this result.
	OtherMount ContradictionKind = iota + 1
	// OtherCreationTime means that the pinned version was created at another time.
	OtherCreationTime
	// VersionMissing means that the latest version is below the pinned one.
	VersionMissing
)

// Contradiction is the error for a key that differs from a Pin. Its message has no remedy, because
// that depends on the caller. It contains neither the mount path nor the key name.
type Contradiction struct {
	Kind     ContradictionKind
	Pin      Pin
	Observed ObservedKey
}

func (c *Contradiction) Error() string {
	switch c.Kind {
	case OtherCreationTime:
		return fmt.Sprintf("version %d of the Transit key was created at %s, but transit.pinnedVersion.createdAt is %s", c.Pin.Version,
			c.Observed.Created[c.Pin.Version].UTC().Format(time.RFC3339), c.Pin.CreatedAt.UTC().Format(time.RFC3339))
	case VersionMissing:
		return fmt.Sprintf("the latest version of the Transit key is %d, but transit.pinnedVersion.number is %d",
			c.Observed.Latest, c.Pin.Version)
	default:
		return fmt.Sprintf("the Transit mount has the accessor %s, but transit.mountAccessor is %s",
			c.Observed.MountAccessor, c.Pin.MountAccessor)
	}
}
