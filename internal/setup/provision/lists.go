package provision

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/provider/problem"
)

const policiesField = "token_policies"

// listEdit describes the entries to add to and remove from one list of a role.
type listEdit struct {
	field string
	// noun names an entry in messages.
	noun              string
	kind              listKind
	live, add, remove []string
}

type listKind int

const (
	// A plainList is compared literally.
	plainList listKind = iota
	// A nameList holds patterns with *, and admits everything if it is empty.
	nameList
	// An addressList holds CIDR blocks, and admits everything if it is empty.
	addressList
)

// listEdits returns an edit for each list that the role of the configured auth method has.
func (s *Spec) listEdits(live *Role) []listEdit {
	addresses := func(field string, live []string) listEdit {
		return listEdit{field, "address", addressList, normalizeCIDRs(live), normalizeCIDRs(s.CIDRs), without(s.Remove, s.removedNames())}
	}
	edits := []listEdit{
		{policiesField, "policy", plainList, live.Policies, []string{s.policyName()}, nil},
		addresses("token_bound_cidrs", live.CIDRs),
	}
	switch a := s.Config.Auth; {
	case a.Cert != nil:
		return append(edits, listEdit{"allowed_common_names", "name", nameList, live.Names, s.Names, s.revokedNames()})
	case a.JWT != nil:
		return append(edits, listEdit{"bound_audiences", "audience", plainList, live.Audiences, a.JWT.ExpectedAudience, s.removedNames()})
	}
	return append(edits, addresses("secret_id_bound_cidrs", live.SecretIDCIDRs))
}

// removedNames returns the entries of Remove that are neither addresses nor OtherCAs.
func (s *Spec) removedNames() []string {
	return slices.DeleteFunc(slices.Clone(s.Remove), func(entry string) bool {
		_, isAddress := ParseCIDR(entry)
		return isAddress || entry == OtherCAs
	})
}

// mergedList is the result of a listEdit. removed holds entries as Spec.Remove spells them.
type mergedList struct{ entries, added, removed []string }

func (m mergedList) describe(noun string) (summaries []string) {
	if len(m.added) > 0 {
		summaries = append(summaries, "add the "+noun+" "+strings.Join(m.added, " and "))
	}
	if len(m.removed) > 0 {
		summaries = append(summaries, "remove the "+noun+" "+strings.Join(m.removed, " and "))
	}
	return summaries
}

// merge returns the new list. It refuses a result that locks out a node without being told to, or that
// still admits a removed entry. The merge function of script.tmpl follows the same rules.
func (e listEdit) merge(role string) (mergedList, error) {
	if e.unbinds() {
		// As an entry, AnyAddress would exclude IPv6.
		return mergedList{entries: []string{}, removed: e.live}, nil
	}
	result := mergedList{entries: slices.Clone(e.live)}
	if len(e.live) == 0 && e.kind != plainList {
		result.entries = []string{e.everything()}
	}
	if e.kind == addressList && len(e.live) == 0 && len(e.add) > 0 && !slices.Contains(e.remove, AnyAddress) {
		return result, newUnboundRoleError(role, e.add)
	}
	remove, err := e.resolveRemovals(role)
	if err != nil {
		return result, err
	}
	for _, entry := range remove {
		if i := slices.Index(result.entries, e.normalize(entry)); i >= 0 {
			result.entries, result.removed = slices.Delete(result.entries, i, i+1), append(result.removed, entry)
		}
	}
	for _, entry := range e.add {
		if e.findCovering(result.entries, entry) == "" {
			result.entries, result.added = append(result.entries, entry), append(result.added, entry)
		}
	}
	if len(result.entries) == 0 {
		return result, e.newLastEntryError(role)
	}
	for _, entry := range e.remove {
		if covering := e.findCovering(result.entries, e.normalize(entry)); covering != "" {
			return result, problem.New(CodeNotRemoved, fmt.Sprintf("the role %s would still admit %s through %s", role, entry, covering),
				"also pass "+covering+" to --remove, and list what the other nodes need in its place")
		}
	}
	return result, nil
}

// unbinds reports whether the edit asks for a list that admits every address.
func (e listEdit) unbinds() bool { return e.kind == addressList && slices.Contains(e.add, AnyAddress) }

func newUnboundRoleError(role string, addresses []string) *problem.Error {
	return problem.New(CodeLockout,
		fmt.Sprintf("the role %s admits every address, so binding it to %s locks out each node with another one", role, joinList(addresses)),
		"pass the addresses of all nodes to --bound-cidrs, and confirm with --remove "+AnyAddress+
			"; to leave the role unbound, pass --bound-cidrs "+AnyAddress)
}

func (e listEdit) newLastEntryError(role string) *problem.Error {
	fix := "add another one in the same run"
	if e.kind == addressList {
		fix += "; to admit every address, add --bound-cidrs " + AnyAddress
	}
	return problem.New(CodeNotRemoved, fmt.Sprintf("without its last %s, the role %s would admit any", e.noun, role), fix)
}

// everything returns the entry that an empty list stands for.
func (e listEdit) everything() string {
	if e.kind == addressList {
		return AnyAddress
	}
	return "*"
}

func (e listEdit) normalize(entry string) string {
	if e.kind == addressList {
		return NormalizeCIDR(entry)
	}
	return entry
}

// findCovering returns the first of entries that admits everything that entry does, or "".
func (e listEdit) findCovering(entries []string, entry string) string {
	for _, candidate := range entries {
		if candidate == entry || e.kind == nameList && matchesPattern(candidate, entry) || e.kind == addressList && containsBlock(candidate, entry) {
			return candidate
		}
	}
	return ""
}

func matchesPattern(pattern, name string) bool {
	matches, err := regexp.MatchString("^"+strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*")+"$", name)
	return err == nil && matches
}

func containsBlock(outer, inner string) bool {
	a, _ := ParseCIDR(outer)
	b, _ := ParseCIDR(inner)
	return a.Bits() <= b.Bits() && a.Contains(b.Addr())
}

// ParseCIDR parses a CIDR block or a single IP address.
func ParseCIDR(entry string) (block netip.Prefix, ok bool) {
	block, err := netip.ParsePrefix(entry)
	if address, addressErr := netip.ParseAddr(entry); addressErr == nil {
		block, err = address.Prefix(address.BitLen())
	}
	return block, err == nil
}

// NormalizeCIDR returns an address or CIDR block as a CIDR block, and any other entry unchanged.
func NormalizeCIDR(entry string) string {
	if block, ok := ParseCIDR(entry); ok {
		return block.String()
	}
	return entry
}

func normalizeCIDRs(entries []string) (blocks []string) {
	for _, entry := range entries {
		if block := NormalizeCIDR(entry); !slices.Contains(blocks, block) {
			blocks = append(blocks, block)
		}
	}
	return blocks
}
