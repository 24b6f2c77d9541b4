package setup

import (
	"os/exec"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// A real shell must read each quoted string as a single unchanged word.
func TestShellQuote(t *testing.T) {
	cases := append([]string{"-n", "a b", "it's", "''", "a\\", "$(exit 9)", "`exit 9`", "a;b", "*", "~", "a\nb", "!x"}, specialStrings...)
	rapid.Check(t, func(t *rapid.T) { cases = append(cases, rapid.String().Draw(t, "text")) })
	var script strings.Builder
	var want []string
	for _, c := range cases {
		if strings.ContainsRune(c, 0) {
			continue // an argument cannot contain NUL
		}
		script.WriteString("printf '%s\\000' " + shellQuote(c) + "\n")
		want = append(want, c)
	}
	cmd := exec.Command("sh")
	cmd.Stdin = strings.NewReader(script.String())
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
	if len(got) != len(want) {
		t.Fatalf("the shell printed %d words, want %d", len(got), len(want))
	}
	for i := range got {
		if got[i] != want[i] {
			t.Errorf("%q became %q", want[i], got[i])
		}
	}
}
