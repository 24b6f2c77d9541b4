package openbaocluster

import (
	"context"
	"slices"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// raftMonitorInterval is the time between two checks of a cluster's Raft state.
const raftMonitorInterval = 10 * time.Second

// raftMonitor triggers a reconciliation when the Raft state differs from status.members. A
// partitioned node stays ready and causes no watch event, so it would otherwise serve stale data
// until the next resync. The monitor writes nothing.
type raftMonitor struct {
	reconciler *Reconciler
	changes    chan event.GenericEvent
}

// addRaftMonitor registers a raftMonitor with mgr and returns the source of its triggers.
func addRaftMonitor(mgr manager.Manager, r *Reconciler) (source.Source, error) {
	m := &raftMonitor{reconciler: r, changes: make(chan event.GenericEvent)}
	err := builder.ControllerManagedBy(mgr).Named("openbao-raft-monitor").
		For(&v1alpha1.OpenBaoCluster{}, builder.WithPredicates(predicate.GenerationChangedPredicate{})).
		WithOptions(controller.Options{MaxConcurrentReconciles: workers}).
		Complete(m)
	return source.Channel(m.changes, &handler.EnqueueRequestForObject{}), err
}

// Reconcile checks one cluster and schedules its next check.
func (m *raftMonitor) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	c := &v1alpha1.OpenBaoCluster{}
	if err := m.reconciler.client.Get(ctx, req.NamespacedName, c); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	changed, err := newClusterScope(m.reconciler, c).hasRaftChanged(ctx)
	if err != nil { // The next full reconciliation reports the cause in a condition.
		log.FromContext(ctx).V(1).Info("Skipped the Raft check", "error", err)
	}
	if changed {
		select {
		case m.changes <- event.GenericEvent{Object: c}:
		case <-ctx.Done():
		}
	}
	return reconcile.Result{RequeueAfter: raftMonitorInterval}, nil
}

func (sc *clusterScope) hasRaftChanged(ctx context.Context) (bool, error) {
	status := sc.cluster.Status
	// A single node cannot be partitioned, and a cluster without a leader is already being polled.
	if len(status.Members) < 2 || status.Voters == nil {
		return false, nil
	}
	workloads, err := sc.observe(ctx)
	if err != nil {
		return false, err
	}
	secret, err := sc.getSecret(ctx, render.TLSSecretName(sc.cluster))
	if err != nil {
		return false, err
	}
	observed := newConnector(sc, tlsState{data: secret.Data}).observeRaft(ctx, workloads)
	return observed.raft == nil || observed.serviceErr != nil || !slices.Equal(observed.members(), status.Members), nil
}
