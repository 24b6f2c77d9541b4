package registry

import (
	"fmt"

	"github.com/baokms/baokms/internal/identity"
)

// Bootstrap creates generation 1 for a node without state. now is in Unix seconds.
//
// If the key has been rotated, the node adopts its versions. The newest settled version that is
// allowed for encryption becomes active, a newer latest version becomes pending, and the others
// only decrypt. Versions below rules.RetiredBefore are marked as removed. See "Starting without
// state" in docs/design/registry.md.
//
// Bootstrap returns a *problem.Error with code MetadataUnverified if md is inconsistent or lacks a
// creation time, and with code RetiredTooFar if rules.RetiredBefore would remove a version that may
// still be used for encryption.
func Bootstrap(s identity.Scope, fingerprint string, md Metadata, rules Rules, now int64) (*Registry, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	if err := md.checkConsistency(); err != nil {
		return nil, err
	}
	c := content{scope: s, fingerprint: fingerprint, generation: 1}
	oldest := max(1, md.MinDecryption, md.MinAvailable)
	if md.Latest < max(oldest, md.MinEncryption) {
		return nil, newVersionError(MetadataUnverified, []int{md.Latest},
			"OpenBao reports this version as the latest, but its minimum version settings block it", remedyInconsistentMetadata)
	}
	for v := oldest; v <= md.Latest; v++ {
		next, err := newRetiredSnapshot(s, md, v, now)
		if err != nil {
			return nil, err
		}
		if v < rules.RetiredBefore {
			next.State = Removed
		} else {
			next.ObservedAtUnix = now // AdoptedVersions relies on this field.
		}
		c.snapshots = append(c.snapshots, next)
	}
	oldest = max(oldest, md.MinEncryption)
	if err := md.validateRetiredBefore(oldest, rules); err != nil {
		return nil, err
	}
	active := mustFindSnapshot(c.snapshots, md.newestSettled(oldest, rules.ActivationSeconds))
	active.State, active.PromotedAtUnix = Active, now
	if newest := &c.snapshots[len(c.snapshots)-1]; newest != active {
		newest.State = Pending
		recordObservation(newest, rules, now, new(Change))
	}
	return newRegistry(c)
}

const minute = 60 // in seconds

// ClockSkewSeconds is the tolerated difference between the clocks of OpenBao servers. Bootstrap
// shortens Rules.ActivationSeconds by this amount, so it ignores a delay that is not longer.
const ClockSkewSeconds = minute

// validateRetiredBefore rejects a rules.RetiredBefore that removes a version with which an API
// server may still encrypt. oldest is the oldest version allowed for encryption. A version stays in
// use for several minutes after its successor's promotion, because the API server caches the last
// healthy Status response.
func (md Metadata) validateRetiredBefore(oldest int, rules Rules) error {
	// If OpenBao's clock is unknown or behind, use the newest creation time as a lower bound.
	for _, created := range md.CreatedAtUnix {
		md.ServerTimeUnix = max(md.ServerTimeUnix, created)
	}
	before, inUse := rules.RetiredBefore, md.newestWithMinAge(oldest, rules.ActivationSeconds+10*minute)
	if before > md.Latest {
		return newVersionError(RetiredTooFar, []int{md.Latest},
			fmt.Sprintf("this is the latest version in OpenBao, so state.retiredBefore %d would retire every version", before),
			fmt.Sprintf("if version %d used to exist, OpenBao was restored from an older backup and you must "+
				"restore the key with all its versions; otherwise set state.retiredBefore to %d or lower", before, inUse)+identity.RestoreHint)
	}
	if before > inUse {
		return newVersionError(RetiredTooFar, []int{inUse},
			fmt.Sprintf("API servers may still encrypt with this version, but state.retiredBefore %d retires it", before),
			fmt.Sprintf("set state.retiredBefore to %d or lower until you have set min_encryption_version to %d in "+
				"OpenBao and then rewritten every object", inUse, before))
	}
	return nil
}

// newestSettled returns the newest settled version, but not less than oldest. A version settles
// just before any peer can promote it, so a new node honors most of the activation delay but never
// starts behind its peers.
func (md Metadata) newestSettled(oldest int, activationSeconds int64) int {
	return md.newestWithMinAge(oldest, activationSeconds-ClockSkewSeconds)
}

// IsLatestUnsettled reports whether Bootstrap would leave the latest version pending if OpenBao's
// clock showed now, in Unix seconds.
func (md Metadata) IsLatestUnsettled(rules Rules, now int64) bool {
	md.ServerTimeUnix = now
	return md.newestSettled(max(1, md.MinDecryption, md.MinAvailable, md.MinEncryption), rules.ActivationSeconds) < md.Latest
}

// newestWithMinAge returns the newest version that is at least the given number of seconds old, but
// not less than oldest. A version of unknown age or with a creation time in the future also
// qualifies, because peers may have promoted it long ago.
func (md Metadata) newestWithMinAge(oldest int, seconds int64) int {
	for v := md.Latest; v > oldest; v-- {
		if age := md.ServerTimeUnix - md.CreatedAtUnix[v]; md.ServerTimeUnix == 0 || age >= seconds || age < -ClockSkewSeconds {
			return v
		}
	}
	return oldest
}
