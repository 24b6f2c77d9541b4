package decide

import "testing"

func TestSelectEndpoints(t *testing.T) {
	healthy := Endpoint{Identity: IdentityOwn, Ready: true, Serving: true, Joined: true, Healthy: true}
	for name, c := range map[string]struct {
		endpoint                         Endpoint
		withQuorum, withoutQuorum, alone bool
	}{
		"healthy member":     {healthy, true, true, true},
		"restarting member":  {Endpoint{Serving: true, Joined: true}, true, true, true},
		"partitioned member": {Endpoint{Identity: IdentityOwn, Ready: true, Serving: true, Joined: true}, false, true, true},
		"recovered member":   {Endpoint{Identity: IdentityOwn, Ready: true, Joined: true, Healthy: true}, true, false, true},
		"unobserved PVC":     {Endpoint{Identity: IdentityOwn, Ready: true, Serving: true, Healthy: true}, true, true, true},
		"removed peer":       {Endpoint{Identity: IdentityOwn, Ready: true}, false, false, true},
		"new pod":            {Endpoint{Serving: true}, false, false, false},
		"wiped member":       {Endpoint{Identity: IdentityEmpty, Serving: true, Joined: true}, false, false, false},
		"hijacked member":    {Endpoint{Identity: IdentityForeign, Ready: true, Serving: true, Joined: true, Healthy: true}, false, false, false},
	} {
		both := map[string]Endpoint{"pod": c.endpoint, "other": healthy}
		got := [3]bool{
			SelectEndpoints(both, true)["pod"],
			SelectEndpoints(both, false)["pod"],
			SelectEndpoints(map[string]Endpoint{"pod": c.endpoint}, false)["pod"],
		}
		if want := [3]bool{c.withQuorum, c.withoutQuorum, c.alone}; got != want {
			t.Errorf("%s: selected [with quorum, without quorum, alone] = %v, want %v", name, got, want)
		}
	}
}
