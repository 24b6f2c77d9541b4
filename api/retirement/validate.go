package retirement

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// ErrEdited means that the digest does not match the content of a retirement.
var ErrEdited = errors.New("spec.retirement or spec.providerName was edited after the retirement was generated")

const maxBackupsLength = 1024

var (
	stateHashPattern = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)
	nodeNamePattern  = regexp.MustCompile(`^[a-z0-9][-a-z0-9.]{0,252}$`)
)

// Validate returns ErrEdited if the digest does not match, or another error if r is malformed or
// its nodes disagree about the configuration or the active key. It does not evaluate the scans.
// The node names and state hashes of a valid retirement are safe to use in a shell command.
func (r *Retirement) Validate(providerName string) error {
	_, hasTime := r.PlannedAt.Time()
	switch {
	case r.Digest != r.ComputeDigest(providerName):
		return ErrEdited
	case r.BeforeVersion < 2:
		return errors.New("beforeVersion must be at least 2")
	case !hasTime:
		return errors.New("plannedAt must be an RFC 3339 timestamp in UTC")
	case len(r.Nodes) == 0:
		return errors.New("nodes must not be empty")
	}
	if err := ValidateBackups(r.Backups); err != nil {
		return fmt.Errorf("backups %w", err)
	}
	first, seen := r.Nodes[0], map[string]bool{}
	for _, n := range r.Nodes {
		switch err := n.validate(r.BeforeVersion); {
		case err != nil:
			return fmt.Errorf("node %q: %w", n.Name, err)
		case seen[n.Name]:
			return fmt.Errorf("node %s is listed twice", n.Name)
		case n.Fingerprint != first.Fingerprint:
			return fmt.Errorf("nodes %s and %s have different configuration fingerprints", first.Name, n.Name)
		case n.ActiveKeyIDHash != first.ActiveKeyIDHash:
			return fmt.Errorf("nodes %s and %s have different active keys", first.Name, n.Name)
		}
		seen[n.Name] = true
	}
	return nil
}

// ValidateBackups validates a value for Retirement.Backups. The error has no subject, so that the
// caller can prepend the name of a field or flag.
func ValidateBackups(statement string) error {
	switch {
	case !strings.ContainsFunc(statement, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsNumber(r) }):
		return errors.New("must state why no backup needs the old versions, for example by naming a change ticket")
	case !utf8.ValidString(statement), utf8.RuneCountInString(statement) > maxBackupsLength,
		strings.ContainsFunc(statement, func(r rune) bool { return !unicode.IsGraphic(r) }):
		return fmt.Errorf("must be a single line of at most %d printable characters", maxBackupsLength)
	}
	return nil
}

func (n Node) validate(before int32) error {
	var previous int32
	for _, version := range n.RemovedVersions {
		if version <= previous || version >= before {
			return errors.New("removedVersions must be ascending and below beforeVersion")
		}
		previous = version
	}
	switch {
	case !nodeNamePattern.MatchString(n.Name):
		return errors.New("name must be a DNS subdomain")
	case n.Fingerprint == "" || n.ActiveKeyIDHash == "":
		return errors.New("fingerprint and activeKeyIDHash are required")
	case n.InMemory && (n.StateHash != "" || n.NextStateHash != ""):
		return errors.New("a node in memory mode must not have state hashes")
	case n.InMemory:
		return nil
	case !stateHashPattern.MatchString(n.StateHash) || !stateHashPattern.MatchString(n.NextStateHash):
		return errors.New(`stateHash and nextStateHash must be "sha256:" followed by 64 lowercase hexadecimal digits`)
	case (len(n.RemovedVersions) == 0) != (n.StateHash == n.NextStateHash):
		return errors.New("nextStateHash must differ from stateHash if and only if versions are removed")
	}
	return nil
}
