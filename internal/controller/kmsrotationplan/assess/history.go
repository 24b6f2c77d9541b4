package assess

import (
	"github.com/baokms/baokms/api/v1alpha1"
)

// maxHistory limits status.history.
const maxHistory = 10

// extendHistory returns a copy of the previous history, preceded by the nodes' common key if that
// is newer.
func (e *evaluation) extendHistory() []v1alpha1.KeyRecord {
	var history []v1alpha1.KeyRecord
	previous := e.prev.History
	if k := e.key; k != nil && (len(previous) == 0 || clampInt32(k.TransitVersion) > previous[0].TransitVersion) {
		history = append(history,
			v1alpha1.KeyRecord{TransitVersion: clampInt32(k.TransitVersion), KeyIDHash: k.KeyIDHash, ActivatedAt: floorSecond(e.now)})
	}
	for i := range previous {
		history = append(history, *previous[i].DeepCopy())
	}
	return history[:min(len(history), maxHistory)]
}

// newestKey returns the newest key that all nodes have used at the same time, or the zero value.
func (e *evaluation) newestKey() v1alpha1.KeyRecord {
	if len(e.history) == 0 {
		return v1alpha1.KeyRecord{}
	}
	return e.history[0]
}

// recordMilestones adds the times of newly reached milestones to the history.
func (e *evaluation) recordMilestones() {
	if len(e.history) == 0 {
		return
	}
	newest := &e.history[0]
	if newest.SettledAt == nil && e.isSettled() {
		newest.SettledAt = e.safeAfter.DeepCopy()
	}
	if newest.RewrittenAt == nil && e.hasRewriteSucceeded() {
		newest.RewrittenAt = e.rewrite.status.EndedAt.DeepCopy()
	}
	retiredBefore := e.retiredBefore()
	for i := range e.history {
		if k := &e.history[i]; k.RetiredAt == nil && k.TransitVersion < retiredBefore {
			k.RetiredAt = new(floorSecond(e.now))
		}
	}
}
