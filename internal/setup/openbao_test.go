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

// The script passes values with shell metacharacters to bao unchanged.
func TestOpenBaoScriptQuotesArguments(t *testing.T) {
	o := exampleOptions()
	o.Namespace, o.JWTSubject, o.JWTIssuer = "team a/it's", "repo:x/y $(id)", "https://issuer.example.net/a b"
	o.TransitMount, o.AuthMount, o.TransitKey = "~root/kms", "auth/~", "Workload-A"
	dir, _ := mustInit(t, o)
	cmd := exec.Command("sh", "-eu")
	cmd.Stdin = strings.NewReader(`bao() { test "$1" != read || return; printf '%s|' "$BAO_NAMESPACE" "$@" >&3; echo >&3; }; exec 3>&1` + "\n" + readFile(t,
		dir+"/"+setupFile))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	want := []string{
		"secrets|enable|-path=~root/kms|transit|",
		"write|~root/kms/config/keys|disable_upsert=true|",
		"write|~root/kms/keys/Workload-A|type=aes256-gcm96|",
		"policy|write|~root/kms/workload-a|-|",
		"auth|enable|-path=~|jwt|",
		"write|auth/~/config|bound_issuer=https://issuer.example.net/a b|jwt_validation_pubkeys=@./issuer.pem|",
		"write|auth/~/role/openbao-kms-workload-a|role_type=jwt|user_claim=sub|bound_audiences=openbao|bound_subject=repo:x/y $(id)|" +
			"token_policies=~root/kms/workload-a|token_no_default_policy=true|token_ttl=1h|token_max_ttl=1h|",
	}
	if got := strings.TrimSpace(string(out)); got != "team a/it's|"+strings.Join(want, "\nteam a/it's|") {
		t.Errorf("got\n%s\nwant\n%s", got, strings.Join(want, "\n"))
	}
}

func TestFormatCIDRs(t *testing.T) {
	const want = "192.0.2.10/32,192.0.2.16/28,2001:db8::1/128"
	if got, err := formatCIDRs([]string{"192.0.2.10", "192.0.2.16/28", "2001:db8::1"}); got != want || err != nil {
		t.Errorf("formatCIDRs() = %q, %v; want %q", got, err, want)
	}
	for _, entry := range []string{"", "node-1", "@file", "192.0.2.10/24", "192.0.2.0/33", "192.0.2.10:8200"} {
		if got, err := formatCIDRs([]string{entry}); err == nil {
			t.Errorf("formatCIDRs(%q) = %q, want an error", entry, got)
		}
	}
}
