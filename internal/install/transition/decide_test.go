package transition

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
)

const (
	missing   = "missing" // a file that does not exist, or a peer that does not answer
	stage1    = "secrets=identity,prod"
	stage2    = "secrets=prod,identity"
	stage3    = "secrets=prod"
	twoGroups = "secrets=prod configmaps=prod-2"
)

var decisions = []struct {
	name, goal, spare, current, data string
	peers                            []string
	allowed                          []Request
	lacksSettings                    bool
	// want is an action and a layout, "Wait" and the peers, a request, or "unreadable".
	want string
}{
	{name: "first step needs no peer", goal: stage3, peers: []string{missing}, data: "secrets=identity", want: "AddKeys " + stage1},
	{name: "peer cannot read", goal: stage3, current: stage1, peers: []string{stage1, ""}, want: "Wait 1"},
	{name: "peer does not answer", goal: stage3, current: stage1, peers: []string{missing, stage1}, want: "Wait 0"},
	{name: "peers can read", goal: stage3, current: stage1, peers: []string{stage1, stage2}, want: "SwitchWriter " + stage2},
	{name: "peer writes plaintext", goal: stage3, current: stage2, peers: []string{stage1}, data: "secrets=identity", want: "Wait 0"},
	{name: "plaintext remains", goal: stage3, current: stage2, peers: []string{stage2}, data: "secrets=identity,prod", want: "Rewrite " + stage2},
	{name: "all is rewritten", goal: stage3, current: stage2, data: "secrets=prod pods=identity", want: "RemoveKeys " + stage3},
	{name: "complete", goal: stage3, current: stage3, peers: []string{stage2}, data: "secrets=prod", want: "Done " + stage3},
	{name: "file with only identity", goal: stage3, current: "secrets=identity", want: "AddKeys " + stage1},
	{name: "file with identity first", goal: stage3, spare: "secrets=identity,aes", current: "secrets=identity,aes", want: "AddKeys secrets=identity,aes,prod"},

	{name: "added resource", goal: twoGroups, current: stage3, data: "secrets=prod configmaps=identity", want: "AddKeys secrets=prod configmaps=identity,prod-2"},
	{name: "added wildcard", goal: "secrets=prod *.*=prod-2", current: stage3, data: "pods=identity", want: "AddKeys secrets=prod *.*=identity,prod-2"},
	{name: "older bundle", goal: stage3, current: twoGroups, data: "configmaps=prod-2", want: "resource-removal"},
	{name: "removed resource", goal: stage3, current: twoGroups, allowed: []Request{ResourceRemoval}, want: "AddKeys secrets=prod configmaps=prod-2,identity"},
	{name: "bundle from before a key migration", goal: stage3, current: "secrets=next", data: "secrets=next", want: "key-removal"},
	{name: "bundle without the current key", goal: stage3, current: "secrets=aes", data: "secrets=aes", want: "key-removal"},
	{name: "one request does not imply another", goal: stage3, current: "secrets=aes", allowed: []Request{Identity, ResourceRemoval}, want: "key-removal"},
	{name: "key that a reload removed", goal: stage3, spare: "secrets=aes2", current: "secrets=aes2", data: "secrets=aes1,aes2", want: "unreadable"},

	{name: "restored plaintext", goal: stage3, current: stage3, peers: []string{stage3}, data: "secrets=identity", want: "identity"},
	{
		name: "restored plaintext, on request", goal: stage3, current: stage3, peers: []string{missing}, data: "secrets=identity",
		allowed: []Request{Identity}, want: "Repair " + stage2,
	},
	{
		name: "request applies only where needed", goal: twoGroups, current: twoGroups, data: "secrets=prod configmaps=identity",
		allowed: []Request{Identity}, want: "Repair secrets=prod configmaps=prod-2,identity",
	},
	{name: "request without plaintext", goal: stage3, current: stage3, data: "secrets=prod", allowed: []Request{Identity}, want: "Done " + stage3},
	{name: "restored older key", goal: stage3, spare: "secrets=aes,identity", current: stage3, data: "secrets=aes", want: "Repair secrets=prod,aes"},
	{name: "older file does not imply identity", goal: stage3, spare: "secrets=aes,identity", current: stage3, data: "secrets=identity", want: "identity"},

	{name: "peer lost its flags", goal: stage3, current: stage3, peers: []string{stage3, ""}, data: "secrets=identity,prod", want: "Wait 1"},
	{name: "lost flags", goal: stage3, peers: []string{stage3, stage3}, data: "secrets=identity,prod", want: "Repair " + stage2},
	{name: "lost flags, unknown peer", goal: stage3, peers: []string{stage3, missing}, data: "secrets=prod", want: "Repair " + stage1},
	{
		name: "lost flags in a key migration", goal: "secrets=next", spare: stage3, peers: []string{stage3}, data: "secrets=identity,prod",
		want: "Repair " + stage2,
	},
	{
		name: "peer waits for a rewrite", goal: "secrets=next", spare: stage3, current: stage2, peers: []string{stage3}, data: "secrets=identity",
		want: "Rewrite " + stage2,
	},
	{name: "lost volume", goal: stage3, current: stage3, lacksSettings: true, peers: []string{missing}, want: "Repair " + stage3},

	{name: "joined first", goal: stage3, current: missing, peers: []string{stage3, missing}, data: "secrets=prod", want: "Repair " + stage3},
	{name: "joined first in stage 1", goal: stage3, current: missing, peers: []string{stage1, stage2}, data: "secrets=identity", want: "Repair " + stage1},
	{name: "joined first with an older bundle", goal: stage3, current: missing, peers: []string{missing}, data: "configmaps=prod-2", want: "unreadable"},
	{name: "joined first with a foreign bundle", goal: "secrets=other", current: missing, data: "secrets=prod", want: "unreadable"},
	{name: "joined first with a newer bundle", goal: twoGroups, current: missing, peers: []string{stage3}, want: "Repair " + stage3},
	{name: "deleted file", goal: stage3, spare: "secrets=aes", current: missing, data: "secrets=aes", want: "Repair secrets=aes"},
	{name: "deleted file and plaintext", goal: stage3, current: missing, data: "secrets=identity", want: "identity"},
}

func TestDecide(t *testing.T) {
	parse := func(shorthand string) Layout {
		if shorthand == missing {
			return nil
		}
		return parseLayout(shorthand)
	}
	for _, c := range decisions {
		t.Run(c.name, func(t *testing.T) {
			f := Facts{
				Goal: parse(c.goal), Spare: []Layout{parse(c.spare)}, Allowed: c.allowed, Current: parse(c.current),
				LacksSettings: c.lacksSettings, HasGoalFile: c.current == c.goal, Data: parseData(c.data),
			}
			for i, peer := range c.peers {
				f.Peers = append(f.Peers, Peer{Name: fmt.Sprint(i), Layout: parse(peer)})
			}
			step, err := Decide(f)
			request, isRequest := errors.AsType[*RequestError](err)
			_, isUnreadable := errors.AsType[*UnreadableError](err)
			want, detail, _ := strings.Cut(c.want, " ")
			switch {
			case isRequest && string(request.Request) == want, isUnreadable && want == "unreadable":
			case err != nil || string(step.Action) != want,
				step.Action == Wait && strings.Join(step.WaitingFor, ",") != detail,
				step.Action != Wait && !step.Layout.Equal(parse(detail)):
				t.Errorf("Decide() = %+v, %v, want %s", step, err, c.want)
			}
		})
	}
}

func TestRequestErrorListsWhatIsAffected(t *testing.T) {
	for want, f := range map[string]Facts{
		"configmaps":  {Goal: parseLayout(stage3), Current: parseLayout(twoGroups)},
		"aescbc aes1": {Goal: parseLayout(stage3), Spare: []Layout{parseLayout("secrets=aes2")}, Current: parseLayout("secrets=aes2,aes1")},
		"secrets (1)": {Goal: parseLayout(twoGroups), Current: parseLayout(twoGroups), Data: parseData("secrets=identity pods=identity")},
	} {
		_, err := Decide(f)
		if request, ok := errors.AsType[*RequestError](err); !ok || !slices.Equal(request.Affected, []string{want}) {
			t.Errorf("Decide() = %v, want a request that affects %s", err, want)
		}
	}
}

func TestRewriteOfAnotherResourceIsNoRepetition(t *testing.T) {
	previous := Step{Action: Rewrite, Objects: parseData("secrets=identity")}
	for data, want := range map[string]bool{"configmaps=aes": false, "configmaps=aes secrets=identity": true} {
		if got := (Step{Action: Rewrite, Objects: parseData(data)}).Repeats(previous); got != want {
			t.Errorf("%s: Repeats() = %t", data, got)
		}
	}
}

func TestStageIsThatOfTheSlowestResource(t *testing.T) {
	for current, want := range map[string]Stage{
		"": 0, stage3: 0, "secrets=prod configmaps=identity,prod-2": 1, "secrets=prod,aes configmaps=prod-2": 2, twoGroups: 3,
	} {
		if got := parseLayout(current).Stage(parseLayout(twoGroups)); got != want {
			t.Errorf("stage of %q = %d, want %d", current, got, want)
		}
	}
}

func TestRenderSeparatesResourcesThatShareAProvider(t *testing.T) {
	source := parseConfig("secrets,configmaps=prod,aes1,aes2")
	prod, aes2 := NewLayout(source).Keys("secrets")[0], NewLayout(source).Keys("secrets")[2]
	content, err := Layout{"secrets": {prod, aes2}, "configmaps": {plaintext, prod}, "pods": {plaintext}}.Render(source)
	if err != nil {
		t.Fatal(err)
	}
	config, err := encryptionconfig.Parse(content)
	if err != nil {
		t.Fatal(err)
	}
	for resource, want := range map[string]string{"secrets": "prod,aes2", "configmaps": "identity,prod", "pods": "identity"} {
		if got := strings.Join(listProviders(config, resource), ","); got != want {
			t.Errorf("providers of %s = %s, want %s\n%s", resource, got, want, content)
		}
	}
	if _, err := (Layout{"secrets": {prod}, "*.*": {plaintext, prod}}).Render(source); !errors.Is(err, ErrInexpressible) {
		t.Errorf("wildcard that shares a provider: %v", err)
	}
}
