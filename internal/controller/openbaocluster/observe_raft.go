package openbaocluster

import (
	"cmp"
	"context"
	"errors"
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
	// A request through the Service is repeated, because it may reach a pod that has just stopped.
	serviceAttempts       = 5
	serviceAttemptTimeout = 2 * time.Second
)

// healthResult is a pod's response to sys/health. The response is the zero value if err is set.
type healthResult struct {
	api.HealthResponse
	err error
}

// observedState adds the responses of the OpenBao nodes to a workloadState. The added fields are
// zero if the nodes were not queried, as during initialization. Its methods perform no I/O.
type observedState struct {
	workloadState
	// raft is nil if no leader responded. raftErr is the error of the first attempt, if any.
	raft    *api.AutopilotState
	raftErr error
	// serviceErr explains why no request through the client Service succeeded although there is a leader.
	serviceErr error
	// health holds the result of sys/health for each running pod.
	health map[string]*healthResult
	// clusterID is the ID that members must report. Restoring a snapshot can change it.
	clusterID string
}

// observeRaft identifies the running pods without credentials, then reads the leader's autopilot
// state through a pod that belongs to the cluster.
func (c *connector) observeRaft(ctx context.Context, workloads workloadState) observedState {
	health := c.readAllHealth(ctx, workloads.pods)
	observed := observedState{workloadState: workloads, health: health, clusterID: workloads.resolveClusterID(health)}
	for _, name := range observed.readyVotersActiveFirst() {
		state, err := c.readAutopilotState(ctx, observed, name)
		if err == nil && state != nil {
			observed.raft, observed.raftErr = state, nil
			c.detectStalledFollowers(ctx, observed)
			observed.serviceErr = cmp.Or(c.probeService(ctx, observed), c.checkLoadBalancer(ctx))
			break
		}
		if observed.raftErr == nil {
			observed.raftErr = err
		}
	}
	return observed
}

// probeService returns an error unless a request through the client Service reaches an unsealed node of
// the cluster.
func (c *connector) probeService(ctx context.Context, observed observedState) error {
	// Such requests would time out, and delay the step that adds a pod to the Service.
	if !slices.ContainsFunc(slices.Collect(maps.Values(observed.pods)), isLabeledAsServing) {
		return errors.New("no pod is ready to serve clients")
	}
	service, err := c.newHostClient(render.ServerName(c.cluster), serviceAttemptTimeout)
	if err != nil {
		return err
	}
	deadline := time.Now().Add(requestTimeout)
	for attempt := 0; attempt < serviceAttempts && time.Now().Before(deadline); attempt++ {
		var health *api.HealthResponse
		if health, err = service.Sys().HealthWithContext(ctx); err != nil {
			continue
		}
		if !health.Sealed && health.ClusterID == observed.clusterID {
			return nil
		}
		err = errors.New("the pod that responded is sealed or belongs to another cluster")
	}
	return err
}

func isLabeledAsServing(pod *corev1.Pod) bool { return pod.Labels[render.LabelServing] != "false" }

// checkLoadBalancer returns an error if clients outside the Kubernetes cluster have no address to connect
// to. The controller sends no request there, because a firewall may admit only those clients.
func (c *connector) checkLoadBalancer(ctx context.Context) error {
	if c.cluster.Spec.Service.Type != corev1.ServiceTypeLoadBalancer {
		return nil
	}
	service := &corev1.Service{}
	if err := c.client.Get(ctx, objectKey(c.cluster.Namespace, c.cluster.Name), service); err != nil {
		return err
	}
	if len(service.Status.LoadBalancer.Ingress) == 0 {
		return errors.New("its load balancer has no address")
	}
	return nil
}

// readAllHealth queries the running pods concurrently, so that their timeouts do not add up.
func (c *connector) readAllHealth(ctx context.Context, pods map[string]*corev1.Pod) map[string]*healthResult {
	results := map[string]*healthResult{}
	var wg sync.WaitGroup
	for name, pod := range pods {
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
			health, err := c.readHealth(ctx, name)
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
func (w workloadState) resolveClusterID(responses map[string]*healthResult) string {
	voters, electors := 0, []string{}
	for _, member := range w.cluster.Status.Members {
		if member.Role == v1alpha1.RaftNonVoter {
			continue
		}
		voters++
		if w.hasJoined(member.Name) {
			electors = append(electors, member.Name)
		}
	}
	if voters == 0 { // The controller adds no nodes before it has observed the membership.
		voters, electors = ordinalRange(w.voters).Size, w.voterPodNames()
	}
	votes := map[string]int{}
	for _, name := range electors {
		if health := responses[name]; health != nil && health.ClusterID != "" {
			if votes[health.ClusterID]++; votes[health.ClusterID] > voters/2 {
				return health.ClusterID
			}
		}
	}
	return w.cluster.Status.ClusterID
}

func (o observedState) podIdentity(pod string) decide.Identity {
	switch health := o.health[pod]; {
	case health == nil || health.err != nil:
		return decide.IdentityUnknown
	case !health.Initialized:
		return decide.IdentityEmpty
	case health.ClusterID == "":
		return decide.IdentityUnknown
	case health.ClusterID == o.clusterID:
		return decide.IdentityOwn
	}
	return decide.IdentityForeign
}

// verifyIdentity returns an error if a pod must not receive the controller's token. Every pod has
// the serving certificate, so TLS does not prove membership. During initialization, there is no
// cluster ID to compare.
func (o observedState) verifyIdentity(pod string) error {
	if o.clusterID == "" || o.podIdentity(pod) == decide.IdentityOwn {
		return nil
	}
	if health := o.health[pod]; health != nil && health.err != nil {
		return health.err
	}
	return fmt.Errorf("pod %s does not report cluster ID %s", pod, o.clusterID)
}

// readyVotersActiveFirst returns the ready voter pods. The active node is first, because a standby
// may be unable to forward requests.
func (o observedState) readyVotersActiveFirst() []string {
	var active, others []string
	for _, name := range o.voterPodNames() {
		switch {
		case !isPodReady(o.pods[name]):
		case o.podIdentity(name) == decide.IdentityOwn && !o.health[name].Standby:
			active = append(active, name)
		default:
			others = append(others, name)
		}
	}
	return append(active, others...)
}

func (c *connector) readAutopilotState(ctx context.Context, observed observedState, pod string) (*api.AutopilotState, error) {
	node, err := c.newAuthenticatedClient(ctx, observed, pod)
	if err != nil {
		return nil, err
	}
	return node.Sys().RaftAutopilotStateWithContext(ctx)
}

// detectStalledFollowers marks followers that receive no log entries as unhealthy. Autopilot relies
// on heartbeats that the follower sends, so it overlooks a follower that the leader cannot reach
// until maxTrailingLogs is exceeded, which can take days on a quiet cluster.
func (c *connector) detectStalledFollowers(ctx context.Context, observed observedState) {
	raft := observed.raft
	leader := raft.Servers[raft.Leader]
	if leader == nil {
		return
	}
	for name, server := range raft.Servers {
		isBehind := server.Healthy && server.LastIndex < leader.LastIndex && observed.podIdentity(name) == decide.IdentityOwn
		if isBehind && c.isStalledBefore(ctx, name, leader.LastIndex) {
			server.Healthy = false
			if slices.Contains(raft.Voters, name) {
				raft.FailureTolerance = max(0, raft.FailureTolerance-1)
			}
		}
	}
}

// isStalledBefore reports whether a pod's log stays below index for replicationTimeout.
func (c *connector) isStalledBefore(ctx context.Context, pod string, index uint64) bool {
	node, err := c.newClient(pod, requestTimeout)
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
func (w workloadState) hasJoined(pod string) bool {
	pvc := w.pvcs[render.PVCName(pod)]
	return pvc != nil && slices.ContainsFunc(w.cluster.Status.Members, func(m v1alpha1.RaftMember) bool {
		return m.Name == pod && m.ClaimUID == pvc.UID
	})
}

// members returns the new value of status.members. Without a leader, it keeps the last
// known membership.
func (o observedState) members() []v1alpha1.RaftMember {
	members := slices.Clone(o.cluster.Status.Members)
	if o.raft != nil {
		members = listRaftMembers(o.raft)
	}
	for i, member := range members {
		pvc, identity := o.pvcs[render.PVCName(member.Name)], o.podIdentity(member.Name)
		members[i].ClaimUID = ""
		if pvc != nil && identity != decide.IdentityEmpty && (identity == decide.IdentityOwn || o.hasJoined(member.Name)) {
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
func (o observedState) diagnoseNodes() string {
	reason, raft := "", o.raft
	for _, name := range slices.Sorted(maps.Keys(o.health)) {
		switch health := o.health[name]; {
		case health.err != nil:
			reason = name + " is running but does not respond to the controller; check its log"
		case health.Initialized && health.Sealed:
			return name + " is sealed; if this persists, check its log for auto-unseal (spec.seal) errors, or " +
				"delete the pod if an administrator has sealed it"
		case !health.Initialized && raft == nil:
			reason = name + " has an empty volume and no leader to join; if all volumes are empty, look for the " +
				"previous ones with `kubectl get pv`, or restore a snapshot"
		case !health.Initialized:
			reason = name + " has not joined yet; if this persists, check that it can reach Service " + o.cluster.Name
		case raft == nil:
		case raft.Servers[name] == nil:
			reason = name + " has data but is not a Raft member; if this persists, run " + o.replaceCommand(name)
		case !raft.Servers[name].Healthy:
			reason = name + " is not replicating from the leader; if this persists, check the connections on port 8201"
		}
	}
	return reason
}

// replaceCommand returns the quoted command that replaces a pod's volume.
func (w workloadState) replaceCommand(pod string) string {
	return fmt.Sprintf("`kubectl -n %s annotate pvc %s %s=yes`", w.cluster.Namespace, render.PVCName(pod), AnnotationReplace)
}
