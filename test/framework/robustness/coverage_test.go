package robustness

import (
	"fmt"
	"strings"
	"testing"
)

func TestCheckActivity(t *testing.T) {
	basic := map[string]int{"install-all": 1, "rotate": 1}
	for name, test := range map[string]struct {
		coverage Coverage
		want     string
	}{
		"active":          {Coverage{Histories: 3, Accepted: 15, Events: basic}, "<nil>"},
		"single history":  {Coverage{Histories: 1, Accepted: 2, Refused: 9}, "<nil>"},
		"mostly refused":  {Coverage{Histories: 3, Accepted: 14, Refused: 60, Events: basic}, "only 14 steps"},
		"no installation": {Coverage{Histories: 3, Accepted: 60, Events: map[string]int{"rotate": 1}}, "install was never accepted"},
		"rewrite refused": {
			Coverage{Histories: 6, Accepted: 60, Events: map[string]int{"install": 1, "rotate": 1, "rewrite (refused)": 9}},
			"rewrite was never accepted",
		},
	} {
		if err := test.coverage.CheckActivity(); !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%s: CheckActivity() = %v, want %s", name, err, test.want)
		}
	}
}
