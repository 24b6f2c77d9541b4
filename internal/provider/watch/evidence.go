package watch

import (
	"cmp"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/baokms/baokms/internal/identity"
	"github.com/baokms/baokms/internal/provider/problem"
	"github.com/baokms/baokms/internal/provider/registry"
	"github.com/baokms/baokms/internal/provider/status"
)

const (
	// evidenceTTL is how long a claim counts after the last request that made it. An API server
	// keeps retrying an object that it cannot read, so evidence lasts as long as the object does.
	evidenceTTL = 10 * time.Minute
	// maxClaims bounds the memory that clients of the KMS socket can consume.
	maxClaims = 64
)

// claim records a Decrypt request with this provider's annotations and an unknown key_id. It
// becomes evidence if metadata that is read afterward does not contain the key_id either. See
// "Evidence of a rollback" in docs/design/registry.md.
type claim struct {
	version     int
	requestedAt time.Time
}

// claimQueue passes claims, by key_id, from Decrypt requests to the next metadata read.
type claimQueue struct {
	mu     sync.Mutex
	claims map[string]claim
}

func (q *claimQueue) add(keyID string, version int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	putClaim(q.claims, keyID, claim{version, time.Now()})
}

func (q *claimQueue) list() map[string]claim {
	q.mu.Lock()
	defer q.mu.Unlock()
	return maps.Clone(q.claims)
}

func (q *claimQueue) remove(keyID string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.claims, keyID)
}

// putClaim stores c unless that would exceed maxClaims.
func putClaim(claims map[string]claim, keyID string, c claim) {
	if _, exists := claims[keyID]; exists || len(claims) < maxClaims {
		claims[keyID] = c
	}
}

// highestNewVersion returns the highest version among the claims that are not evidence yet, or 0.
func (w *Watcher) highestNewVersion(claims map[string]claim) (version int) {
	for keyID, c := range claims {
		if _, known := w.evidence[keyID]; !known {
			version = max(version, c.version)
		}
	}
	return version
}

// evaluateClaims keeps as evidence the claims that md does not explain. md must be more recent than
// the claims.
func (w *Watcher) evaluateClaims(claims map[string]claim, md registry.Metadata) {
	for keyID, c := range claims {
		w.claims.remove(keyID)
		if c.version < w.opts.Rules.RetiredBefore || md.BlocksDecryption(c.version) || w.isListed(md, keyID, c.version) {
			continue
		}
		if len(w.evidence) == 0 {
			w.logKeyMismatch(identity.Hash(keyID))
		}
		putClaim(w.evidence, keyID, c)
	}
}

// isListed reports whether keyID was derived from a version in md. A match under the other identity
// also proves that OpenBao still has the version, because a key_id covers its creation time.
func (w *Watcher) isListed(md registry.Metadata, keyID string, version int) bool {
	created, ok := md.CreatedAtUnix[version]
	return ok && (w.opts.Scope.KeyID(version, created) == keyID || w.opts.OtherScope.KeyID(version, created) == keyID)
}

// reliesOnEvidence reports whether evidence may affect encryption. A request cannot be authenticated,
// so it counts only if neither a state file nor a pin identifies the key.
func (w *Watcher) reliesOnEvidence() bool { return w.startedWithoutState && w.opts.Pin.IsZero() }

// checkEvidence discards evidence that has expired or is resolved, and returns an error if the rest
// must stop Encrypt. A restored version resolves its evidence only once the active version has
// caught up with it, so that the provider does not resume with an older key_id.
func (w *Watcher) checkEvidence(md registry.Metadata) error {
	r := cmp.Or(w.registry, w.initial)
	var newestID string
	for keyID, c := range w.evidence {
		resolved := r != nil && r.Active().TransitVersion >= c.version && w.isListed(md, keyID, c.version)
		switch {
		case resolved, md.BlocksDecryption(c.version), time.Since(c.requestedAt) > evidenceTTL:
			delete(w.evidence, keyID)
		case c.version > w.evidence[newestID].version:
			newestID = keyID
		}
	}
	if newestID == "" || !w.reliesOnEvidence() {
		return nil
	}
	version := w.evidence[newestID].version
	needed := fmt.Sprintf("a Decrypt request needed Transit version %d", version)
	switch {
	case w.isListed(md, newestID, version):
		return problem.New(string(status.VersionRollback), needed+", which is available again but not active yet", "wait for the promotion")
	case version > md.Latest:
		return problem.New(string(status.VersionRollback), fmt.Sprintf("%s, but the latest version in OpenBao is %d", needed, md.Latest),
			"restore an OpenBao snapshot that contains the version, and do not rotate the key until then"+identity.LostVersionHint)
	}
	return problem.New(string(status.IdentityDrift), needed+" with a different key_id than this node derives",
		status.KeyMismatchProblem().NextStep+"; to recover from a mistyped identity, see docs/migrate-key.md")
}
