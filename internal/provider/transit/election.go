package transit

import (
	"cmp"
	"context"

	"github.com/baokms/baokms/internal/provider/fault"
	"github.com/baokms/baokms/internal/provider/openbao"
)

// election decides which cluster to trust while there is neither a canary nor a configured accessor.
type election struct {
	clusterIDs map[openbao.Server]string
	// winner is empty if no address reported a cluster ID.
	winner string
}

// electCluster compares the cluster IDs of all addresses, unless there is better evidence or an
// earlier result. If they differ, it requires a majority of all addresses, including those that did
// not respond.
func (v *VerifiedClient) electCluster(ctx context.Context) error {
	if v.opts.Pin.MountAccessor != "" || v.canary.Load().Ciphertext != "" || v.election.Load() != nil {
		return nil
	}
	e := &election{clusterIDs: v.readClusterIDs(ctx)}
	if err := ctx.Err(); err != nil {
		return fault.Wrap(fault.CauseOf(err), opVerify, err)
	}
	votes := map[string]int{}
	for _, id := range e.clusterIDs {
		if id == "" {
			continue
		}
		if votes[id]++; votes[id] > votes[e.winner] {
			e.winner = id
		}
	}
	if len(votes) > 1 && 2*votes[e.winner] <= len(e.clusterIDs) {
		return fault.New(fault.KeyUnverified, opVerify, "the servers in openbao.address belong to different clusters, and none has a majority",
			"remove the servers of other clusters from openbao.address, or set transit.mountAccessor")
	}
	v.election.Store(e)
	for s := range e.clusterIDs {
		if err := e.check(s); fault.CauseOf(err) == fault.KeyUnverified {
			v.quarantine(s, err)
		}
	}
	if e.winner != "" {
		v.mu.Lock()
		defer v.mu.Unlock()
		clear(v.proofs) // an earlier login was not checked against this result
	}
	return nil
}

// readClusterIDs returns the most recent cluster ID of each address. An address that stops
// responding keeps its vote, so that an outage cannot hand the election to another cluster.
func (v *VerifiedClient) readClusterIDs(ctx context.Context) map[openbao.Server]string {
	ids := v.conn.ClusterIDs(ctx)
	v.mu.Lock()
	defer v.mu.Unlock()
	for s, id := range ids {
		ids[s] = cmp.Or(id, v.clusterIDs[s])
	}
	v.clusterIDs = ids
	return ids
}

// check returns an error unless s belongs to the elected cluster. e may be nil.
func (e *election) check(s openbao.Server) error {
	switch {
	case e == nil, e.clusterIDs[s] == e.winner:
		return nil
	case e.clusterIDs[s] == "":
		return fault.New(fault.Unavailable, opVerify, "the server did not report its cluster ID", "allow access to sys/health")
	}
	return newMismatchError("the server has another cluster ID than most servers in openbao.address")
}
