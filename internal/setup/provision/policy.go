package provision

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl"

	"github.com/baokms/baokms/internal/policy"
)

// isGrantedBy reports whether the text of a policy has every rule that the provider needs, in any
// format and order.
func (s *Spec) isGrantedBy(text string) bool {
	var parsed struct {
		Rules []struct {
			Path         string   `hcl:",key"`
			Capabilities []string `hcl:"capabilities"`
		} `hcl:"path"`
	}
	if hcl.Decode(&parsed, text) != nil {
		return false
	}
	granted := map[string][]string{}
	for _, rule := range parsed.Rules {
		granted[rule.Path] = append(granted[rule.Path], rule.Capabilities...)
	}
	return !slices.ContainsFunc(policy.Rules(s.Config.Transit.MountPath, s.Config.Transit.KeyName), func(rule policy.Rule) bool {
		return !slices.Contains(granted[rule.Path], rule.Capability)
	})
}

// completePolicy returns the live text of the cluster's policy with the rules that the provider
// needs. OpenBao combines rules for the same path. Nothing can be appended to a policy in JSON.
func (s *Spec) completePolicy(live string) string {
	required := policy.Render(s.Config.Transit.MountPath, s.Config.Transit.KeyName)
	switch {
	case live == "" || strings.HasPrefix(strings.TrimSpace(live), "{"):
		return required
	case s.isGrantedBy(live):
		return live
	}
	return live + "\n" + required
}

// The creator mark is a rule, not a comment, so that a node can query it with sys/capabilities-self.
// Transit has no such path, so the rule grants nothing.
const (
	markSegment = "/created-by-init/"
	markComment = "\n# Identifies the init directory that created the key. This path does not exist.\n"
)

var markRule = regexp.MustCompile(regexp.QuoteMeta(markComment) + `path "[^"]*" \{[^}]*\}\n?`)

func (s *Spec) markPath(mark string) string { return s.Config.Transit.MountPath + markSegment + mark }

// markedPolicy returns the cluster's policy with mark in place of any earlier one.
func (s *Spec) markedPolicy(live, mark string) string {
	return markRule.ReplaceAllString(s.completePolicy(live), "") + markComment +
		fmt.Sprintf("path %q {\n  capabilities = [\"read\"]\n}\n", s.markPath(mark))
}

func hasMark(policyText, mark string) bool {
	return mark != "" && strings.Contains(policyText, markSegment+mark+`"`)
}
