package openbaocluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/openbao/openbao/api/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

const (
	// unreadyTimeout limits a request to a pod that is not ready. A starting server accepts
	// connections long before it responds.
	unreadyTimeout = time.Second
	// replicationTimeout is how long a follower may take to receive a committed log entry.
	replicationTimeout = 2 * time.Second
)

// healthResult is a pod's response to sys/health. The response is the zero value if err is set.
type healthResult struct {
	api.HealthResponse
	err error
}

// observeRaft identifies the running pods without credentials, then reads the leader's autopilot
// state through a pod that belongs to the cluster.
func (rc *reconciliation) observeRaft(ctx context.Context) {
	rc.observed.health = rc.readAllHealth(ctx)
	rc.observed.clusterID = rc.resolveClusterID()
	rc.observed.raftErr = nil
	for _, name := range rc.readyVotersActiveFirst() {
		state, err := rc.readAutopilotState(ctx, name)
		if err == nil && state != nil {
			rc.observed.raft, rc.observed.raftErr = state, nil
			rc.detectStalledFollowers(ctx)
			return
		}
		if rc.observed.raftErr == nil {
			rc.observed.raftErr = err
		}
	}
}

// readAllHealth queries the running pods concurrently, so that their timeouts do not add up.
func (rc *reconciliation) readAllHealth(ctx context.Context) map[string]*healthResult {
	results := map[string]*healthResult{}
	var wg sync.WaitGroup
	for name, pod := range rc.observed.pods {
		timeout := unreadyTimeout
		if isPodReady(pod) {
			timeout = requestTimeout
		} else if pod.Status.Phase != corev1.PodRunning || !pod.DeletionTimestamp.IsZero() {
			continue
		}
		result := &healthResult{}
		results[name] = result
		wg.Go(func() { // Each goroutine writes only its own result.
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			health, err := rc.readHealth(ctx, name)
			if result.err = err; err == nil {
				result.HealthResponse = *health
			}
		})
	}
	wg.Wait()
	return results
}

// resolveClusterID returns status.clusterID, unless a majority of the known voters report another
// ID from their original volumes, as they do after a snapshot is restored. New pods have no vote,
// because an outsider may have initialized them.
func (rc *reconciliation) resolveClusterID() string {
	voters, electors := 0, []string{}
	for _, member := range rc.cluster.Status.Members {
		if member.Role == v1alpha1.RaftNonVoter {
			continue
		}
		voters++
		if rc.hasJoined(member.Name) {
			electors = append(electors, member.Name)
		}
	}
	if voters == 0 { // The controller adds no nodes before it has observed the membership.
		voters, electors = ordinalRange(rc.observed.voters).Size, rc.voterPodNames()
	}
	votes := map[string]int{}
	for _, name := range electors {
		if health := rc.observed.health[name]; health != nil && health.ClusterID != "" {
			if votes[health.ClusterID]++; votes[health.ClusterID] > voters/2 {
				return health.ClusterID
			}
		}
	}
	return rc.cluster.Status.ClusterID
}

func (rc *reconciliation) podIdentity(pod string) decide.Identity {
	switch health := rc.observed.health[pod]; {
	case health == nil || health.err != nil:
		return decide.IdentityUnknown
	case !health.Initialized:
		return decide.IdentityEmpty
	case health.ClusterID == "":
		return decide.IdentityUnknown
	case health.ClusterID == rc.observed.clusterID:
		return decide.IdentityOwn
	}
	return decide.IdentityForeign
}

// verifyIdentity returns an error if a pod must not receive the controller's token. Every pod has
// the serving certificate, so TLS does not prove membership. Before observeRaft, which is during
// initialization, there is no cluster ID to compare.
func (rc *reconciliation) verifyIdentity(pod string) error {
	if rc.observed.clusterID == "" || rc.podIdentity(pod) == decide.IdentityOwn {
		return nil
	}
	if health := rc.observed.health[pod]; health != nil && health.err != nil {
		return health.err
	}
	return fmt.Errorf("pod %s does not report cluster ID %s", pod, rc.observed.clusterID)
}

// readyVotersActiveFirst returns the ready voter pods. The active node is first, because a standby
// may be unable to forward requests.
func (rc *reconciliation) readyVotersActiveFirst() []string {
	var active, others []string
	for _, name := range rc.voterPodNames() {
		switch {
		case !isPodReady(rc.observed.pods[name]):
		case rc.podIdentity(name) == decide.IdentityOwn && !rc.observed.health[name].Standby:
			active = append(active, name)
		default:
			others = append(others, name)
		}
	}
	return append(active, others...)
}

func (rc *reconciliation) readAutopilotState(ctx context.Context, pod string) (*api.AutopilotState, error) {
	node, err := rc.newAuthenticatedClient(ctx, pod)
	if err != nil {
		return nil, err
	}
	return node.Sys().RaftAutopilotStateWithContext(ctx)
}

// detectStalledFollowers marks followers that receive no log entries as unhealthy. Autopilot relies
// on heartbeats that the follower sends, so it overlooks a follower that the leader cannot reach
// until maxTrailingLogs is exceeded, which can take days on a quiet cluster.
func (rc *reconciliation) detectStalledFollowers(ctx context.Context) {
	raft := rc.observed.raft
	leader := raft.Servers[raft.Leader]
	if leader == nil {
		return
	}
	for name, server := range raft.Servers {
		isBehind := server.Healthy && server.LastIndex < leader.LastIndex && rc.podIdentity(name) == decide.IdentityOwn
		if isBehind && rc.isStalledBefore(ctx, name, leader.LastIndex) {
			server.Healthy = false
			if slices.Contains(raft.Voters, name) {
				raft.FailureTolerance = max(0, raft.FailureTolerance-1)
			}
		}
	}
}

// isStalledBefore reports whether a pod's log stays below index for replicationTimeout.
func (rc *reconciliation) isStalledBefore(ctx context.Context, pod string, index uint64) bool {
	node, err := rc.newClient(pod, requestTimeout)
	if err != nil {
		return false
	}
	behind := false
	_ = wait.PollUntilContextTimeout(ctx, replicationTimeout/4, replicationTimeout, true, func(ctx context.Context) (bool, error) {
		status, err := node.Sys().LeaderWithContext(ctx)
		if err == nil {
			behind = max(status.RaftCommittedIndex, status.RaftAppliedIndex) < index
		}
		return !behind, err
	})
	return behind
}

// hasJoined reports whether status.members lists a node with its current PVC.
func (rc *reconciliation) hasJoined(pod string) bool {
	pvc := rc.observed.pvcs[render.PVCName(pod)]
	return pvc != nil && slices.ContainsFunc(rc.cluster.Status.Members, func(m v1alpha1.RaftMember) bool {
		return m.Name == pod && m.ClaimUID == pvc.UID
	})
}

// observedMembers returns the new value of status.members. Without a leader, it keeps the last
// known membership.
func (rc *reconciliation) observedMembers() []v1alpha1.RaftMember {
	members := slices.Clone(rc.cluster.Status.Members)
	if rc.observed.raft != nil {
		members = listRaftMembers(rc.observed.raft)
	}
	for i, member := range members {
		pvc, identity := rc.observed.pvcs[render.PVCName(member.Name)], rc.podIdentity(member.Name)
		members[i].ClaimUID = ""
		if pvc != nil && identity != decide.IdentityEmpty && (identity == decide.IdentityOwn || rc.hasJoined(member.Name)) {
			members[i].ClaimUID = pvc.UID
		}
	}
	return members
}

func listRaftMembers(raft *api.AutopilotState) []v1alpha1.RaftMember {
	var members []v1alpha1.RaftMember
	for _, name := range slices.Sorted(maps.Keys(raft.Servers)) {
		role := v1alpha1.RaftNonVoter
		if name == raft.Leader {
			role = v1alpha1.RaftLeader
		} else if slices.Contains(raft.Voters, name) {
			role = v1alpha1.RaftVoter
		}
		server := raft.Servers[name]
		members = append(members, v1alpha1.RaftMember{Name: name, Role: role, Healthy: server.Healthy, Version: server.Version})
	}
	return members
}

// diagnoseNodes explains why a running pod is not a healthy member, which the pod status does not
// show. It returns an empty string if it finds no cause.
func (rc *reconciliation) diagnoseNodes() string {
	reason, raft := "", rc.observed.raft
	for _, name := range slices.Sorted(maps.Keys(rc.observed.health)) {
		switch health := rc.observed.health[name]; {
		case health.err != nil:
			reason = name + " is running but does not respond to the controller; check its log"
		case health.Initialized && health.Sealed:
			return name + " is sealed; if this persists, check its log for auto-unseal (spec.seal) errors"
		case !health.Initialized && raft == nil:
			reason = name + " has an empty volume and no leader to join; if all volumes are empty, look for the " +
				"previous ones with `kubectl get pv`, or restore a snapshot"
		case !health.Initialized:
			reason = name + " has not joined yet; if this persists, check that it can reach Service " + rc.cluster.Name
		case raft == nil:
		case raft.Servers[name] == nil:
			reason = name + " has data but is not a Raft member; if this persists, run " + rc.replaceCommand(name)
		case !raft.Servers[name].Healthy:
			reason = name + " is not replicating from the leader; if this persists, check the connections on port 8201"
		}
	}
	return reason
}

// replaceCommand returns the quoted command that replaces a pod's volume.
func (rc *reconciliation) replaceCommand(pod string) string {
	return fmt.Sprintf("`kubectl -n %s annotate pvc %s %s=yes`", rc.cluster.Namespace, render.PVCName(pod), AnnotationReplace)
}
