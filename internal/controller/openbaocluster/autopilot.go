package openbaocluster

import (
	"context"
	"fmt"

	"github.com/openbao/openbao/api/v2"
	"sigs.k8s.io/controller-runtime/pkg/log"
)

// reconcileAutopilot writes spec.autopilot to OpenBao unless an upgrade is in progress or there is
// no leader. It includes the defaults, because OpenBao ignores zero values and a customized setting
// could otherwise never be reset.
func (sc *clusterScope) reconcileAutopilot(ctx context.Context, connector *connector, observed observedState) error {
	if sc.cluster.Status.Upgrade != nil {
		return nil
	}
	if observed.raft == nil {
		sc.requeueSoon()
		return nil
	}
	leader, err := connector.newLeaderClient(ctx, observed)
	if err != nil {
		return err
	}
	spec := sc.cluster.Spec.Autopilot
	desired := api.AutopilotConfig{
		CleanupDeadServers:             spec.CleanupDeadServers && sc.cluster.Spec.Replicas >= 3,
		DeadServerLastContactThreshold: spec.DeadServerLastContactThreshold.Duration,
		LastContactThreshold:           spec.LastContactThreshold.Duration,
		ServerStabilizationTime:        spec.ServerStabilizationTime.Duration,
		MaxTrailingLogs:                uint64(spec.MaxTrailingLogs),
		MinQuorum:                      uint(sc.cluster.Spec.Replicas),
	}
	actual, err := leader.Sys().RaftAutopilotConfigurationWithContext(ctx)
	if err != nil {
		return fmt.Errorf("reading the Raft autopilot configuration: %w", err)
	}
	if actual != nil && *actual == desired {
		return nil
	}
	if err := leader.Sys().PutRaftAutopilotConfigurationWithContext(ctx, &desired); err != nil {
		return fmt.Errorf("writing the Raft autopilot configuration (spec.autopilot): %w", err)
	}
	log.FromContext(ctx).Info("Updated Raft autopilot configuration", "configuration", &desired)
	return nil
}
