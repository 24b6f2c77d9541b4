package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/fault"
)

func TestEvaluatePin(t *testing.T) {
	const accessor, version = "transit_1a2b3c4d", `{number: 2, createdAt: "2026-01-02T03:04:05Z"}`
	created := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	denied := fault.New(fault.PolicyDenied, "read the mount", "", "")
	for name, c := range map[string]struct {
		pin         identity.Pin
		accessorErr error
		want        expectation
		omitted     string
	}{
		"complete":       {pin: identity.Pin{MountAccessor: accessor, Version: 2, CreatedAt: created}, want: passing},
		"version hidden": {pin: identity.Pin{MountAccessor: accessor, Version: 1, CreatedAt: created}, want: passing},
		"no pin":         {want: wantWarn("key_not_pinned", accessor, version)},
		"no version":     {pin: identity.Pin{MountAccessor: accessor}, want: wantWarn("key_not_pinned", version), omitted: accessor},
		"no accessor":    {pin: identity.Pin{Version: 2, CreatedAt: created}, want: wantWarn("key_not_pinned", accessor), omitted: version},
		"another mount":  {pin: identity.Pin{MountAccessor: "transit_00000000"}, want: wantWarn("pin_outdated", accessor, "transit_00000000")},
		"no pin and unreadable accessor": {
			accessorErr: denied, want: wantWarn("key_not_pinned", version), omitted: "transit.mountAccessor",
		},
		"unreadable accessor": {
			pin: identity.Pin{MountAccessor: accessor, Version: 2, CreatedAt: created}, accessorErr: denied,
			want: wantWarn("mount_accessor_unreadable"),
		},
	} {
		key := identity.ObservedKey{Latest: 3, Created: map[int]time.Time{2: created, 3: created.Add(time.Hour)}}
		if c.accessorErr == nil {
			key.MountAccessor = accessor
		}
		got := evaluatePin(c.pin, key, c.accessorErr)
		c.want.assert(t, name, got)
		if c.omitted != "" && strings.Contains(got.NextStep, c.omitted) {
			t.Errorf("%s: the remedy contains %s: %s", name, c.omitted, got.NextStep)
		}
	}
}
