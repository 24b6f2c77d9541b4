package provision

import (
	"errors"
	"fmt"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/problem"
)

const (
	transitType = "transit"
	restoreFix  = "check that openbao.address and openbao.namespace name the right server, or restore OpenBao from a snapshot; " +
		"a new key cannot decrypt the cluster's data" + identity.RestoreHint
)

// KeyDecision is the outcome of comparing the directory's record with the key in OpenBao.
type KeyDecision int

const (
	// VerifyKey means that the directory has a pin, which the key does not contradict.
	VerifyKey KeyDecision = iota
	// CreateKey means that neither the directory nor OpenBao has a key.
	CreateKey
	// ResumeKey means that an earlier run, or the script of one, created the key but did not pin it.
	ResumeKey
	// AdoptKey means that the administrator asked to pin the key that exists.
	AdoptKey
)

// intendedDecision returns the decision for a server in the state that the directory expects.
func (s *Spec) intendedDecision() (KeyDecision, error) {
	pin := s.Config.Pin()
	switch {
	case s.Repin && !pin.IsZero(), s.UseExistingKey && !pin.IsComplete():
		return AdoptKey, nil
	case pin.IsComplete():
		return VerifyKey, nil
	case s.Intent != nil && pin.IsZero():
		return CreateKey, nil
	}
	return 0, problem.New(CodeKeyExists, "the directory may be in use, but its configuration does not pin the key "+s.keyPath(),
		"check that the cluster works with the key that OpenBao has now, and add --use-existing-key to pin it")
}

// decideKey is the only place that decides whether a key is created or accepted. isMarked reports
// whether the policy has the directory's creator mark.
func (s *Spec) decideKey(state keyState, isMarked, isFromStandby bool) (KeyDecision, error) {
	if m := state.transitMount; m != nil && m.Type != transitType {
		return 0, problem.New(CodeMountType,
			fmt.Sprintf("%s is a secrets engine of the type %s, not transit", s.Config.Transit.MountPath, m.Type),
			"check that this is the right server; a new cluster can choose another path with --transit-mount")
	}
	decision, err := s.intendedDecision()
	if state.key == nil {
		if err == nil && decision == CreateKey {
			return CreateKey, nil
		}
		return 0, s.newMissingKeyError(isFromStandby)
	}
	pin := s.Config.Pin()
	if s.Repin {
		pin.MountAccessor = "" // the version still counts, because the flag may have been left in a script
	}
	if contradiction := pin.Check(state.observedKey()); contradiction != nil {
		return 0, s.newContradictionError(contradiction)
	}
	if decision == CreateKey {
		if !isMarked {
			return 0, s.newExistingKeyError()
		}
		return ResumeKey, nil
	}
	return decision, err
}

func (s *Spec) newMissingKeyError(isFromStandby bool) *problem.Error {
	summary := "OpenBao has no key " + s.keyPath()
	switch {
	case isFromStandby:
		return problem.New(CodeKeyMissing, "only a standby answered, which may lag behind, and it has no key "+s.keyPath(),
			"run init again when the active server is reachable; if it has no key either, "+restoreFix)
	case s.Intent != nil && s.Config.Pin().IsZero():
		return problem.New(CodeKeyMissing, summary, "check the address, the namespace and the key's name, or omit --use-existing-key to create it")
	}
	return problem.New(CodeKeyMissing, summary+", and init creates none for a directory that may be in use", restoreFix)
}

func (s *Spec) newContradictionError(contradiction error) *problem.Error {
	fix := restoreFix
	if c, ok := errors.AsType[*identity.Contradiction](contradiction); ok && c.Kind == identity.OtherMount {
		fix = "if you restored this key into a new mount, add --repin; otherwise " + fix
	} else if s.Repin {
		fix += ". If no data needs the pinned version, delete transit.pinnedVersion from config.yaml and run the same command again"
	}
	return problem.New(CodeKeyDiffers, fmt.Sprintf("%s is not the pinned key: %v", s.keyPath(), contradiction), fix)
}

// recoverFix comes first wherever the administrator may have lost the directory. A new name would
// give the cluster's next node another key.
const recoverFix = "if this cluster already uses it, run init in its directory, or rebuild a lost one with --recover-from"

func (s *Spec) newExistingKeyError() *problem.Error {
	return problem.New(CodeKeyExists, "the key "+s.keyPath()+" exists, and this directory did not create it",
		recoverFix+"; if it was created for this cluster, by Terraform for example, add --use-existing-key; "+
			"two clusters must never share a key, so a cluster that has no encrypted data yet needs its own --transit-key")
}

// checkProfile rejects a key that the provider would not encrypt with. For a pinned key it only warns,
// so that credentials can still be renewed.
func (s *Spec) checkProfile(state keyState, decision KeyDecision) (warnings []string, err error) {
	if state.key == nil {
		return nil, nil
	}
	for _, v := range state.key.BlockingViolations(s.Config.Migration.AllowExportableKey) {
		unusable := problem.New(CodeKeyUnusable,
			fmt.Sprintf("the provider does not encrypt with the key %s, because %s is %s and must be %s", s.keyPath(), v.Field, v.Got, v.Want),
			v.Fix)
		if decision != VerifyKey {
			return nil, unusable
		}
		warnings = append(warnings, unusable.Error())
	}
	return warnings, nil
}
