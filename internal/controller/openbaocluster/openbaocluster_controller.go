package openbaocluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/events"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/apply"
	"github.com/baokms/baokms/internal/controller/openbaocluster/decide"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

const (
	// resyncInterval is the requeue interval of a healthy cluster.
	resyncInterval = time.Minute
	// pollInterval is the requeue interval during changes inside OpenBao, which cause no watch
	// events.
	pollInterval = 2 * time.Second
	// workers is the number of clusters that are reconciled concurrently, so that the timeouts of an
	// unreachable cluster do not delay the others.
	workers = 4
)

// Reconciler reconciles OpenBaoClusters. Set Options, then call SetupWithManager, which initializes
// the other fields. After that only tokenSource changes, under its own lock.
type Reconciler struct {
	// Options determines the image of snapshot Jobs and the certificate reloader.
	Options Options

	client      client.Client // reads from the cache
	apiReader   client.Reader // reads from the API server
	reports     cache.Cache   // caches KMSNodeReports; does not sync without RBAC permission
	recorder    events.EventRecorder
	now         func() time.Time
	tokenSource tokenSource
	// dial opens connections to OpenBao pods.
	dial func(ctx context.Context, network, address string) (net.Conn, error)
	// managerImage returns the container image of bao-kms-manager.
	managerImage func(context.Context) (string, error)
}

// SetupWithManager registers the controller with mgr, whose scheme must include the built-in
// Kubernetes types and v1alpha1.
func (r *Reconciler) SetupWithManager(mgr manager.Manager) error {
	config := mgr.GetConfig()
	// KMSNodeReports use a separate cache, so that a failure to list them does not block startup.
	reports, err := cache.New(config, cache.Options{
		HTTPClient:       mgr.GetHTTPClient(),
		Scheme:           mgr.GetScheme(),
		Mapper:           mgr.GetRESTMapper(),
		DefaultTransform: cache.TransformStripManagedFields(),
	})
	if err != nil {
		return err
	}
	if err := mgr.Add(reports); err != nil {
		return err
	}

	r.client = mgr.GetClient()
	r.apiReader = mgr.GetAPIReader()
	r.reports = reports
	r.recorder = mgr.GetEventRecorder(apply.FieldOwner)
	r.now = time.Now
	r.tokenSource.client = r.client
	r.dial = (&net.Dialer{Timeout: requestTimeout}).DialContext
	r.managerImage = func(ctx context.Context) (string, error) { return lookupManagerImage(ctx, r.apiReader, r.Options) }

	b := builder.ControllerManagedBy(mgr).Named("openbao").For(&v1alpha1.OpenBaoCluster{}).WithOptions(controller.Options{
		MaxConcurrentReconciles: workers,
		RateLimiter:             workqueue.NewTypedItemExponentialFailureRateLimiter[reconcile.Request](pollInterval/4, resyncInterval),
	})
	for _, objectType := range watchedTypes() {
		b = b.Watches(objectType, handler.EnqueueRequestsFromMapFunc(func(_ context.Context, o client.Object) []reconcile.Request {
			return []reconcile.Request{{NamespacedName: objectKey(o.GetNamespace(), o.GetLabels()[render.LabelCluster])}}
		}))
	}
	raftChanges, err := addRaftMonitor(mgr, r)
	if err != nil {
		return err
	}
	return b.WatchesRawSource(raftChanges).Complete(r)
}

// reconciliation holds the state of one Reconcile call. The steps modify cluster.Status in memory,
// and Reconcile writes it once at the end.
type reconciliation struct {
	*Reconciler
	cluster  *v1alpha1.OpenBaoCluster
	writer   *apply.Writer
	observed observedState
	// tls is the result of the tlsReconciler.
	tls tlsState
	// initPhase is set by reconcileWorkloads.
	initPhase initPhase
	// upgradeBlocked is set by reconcileWorkloads if the version in the spec cannot be rolled out.
	upgradeBlocked error
	// revisions is set by reconcileRevisions.
	revisions revisions
	// steppedDown defers the steps that need a leader, which would fail during the election.
	steppedDown bool
	// rolledOut is set by reconcileWorkloads if all nodes are healthy and run the desired revision.
	rolledOut bool
	// restartsBlocked is the result of findRestartBlocker.
	restartsBlocked string
	// requeueAfter is the delay until the next reconciliation.
	requeueAfter time.Duration
}

func (rc *reconciliation) connector() *connector { return newConnector(rc, rc.tls) }

func (r *Reconciler) newReconciliation(c *v1alpha1.OpenBaoCluster) *reconciliation {
	return &reconciliation{Reconciler: r, cluster: c, requeueAfter: resyncInterval, writer: &apply.Writer{
		Client: r.client, APIReader: r.apiReader, LabelKey: render.LabelCluster, LabelValue: c.Name,
		Owner: metav1.OwnerReference{
			APIVersion: v1alpha1.GroupVersion.String(),
			Kind:       "OpenBaoCluster",
			Name:       c.Name,
			UID:        c.UID,
			Controller: new(true),
		},
	}}
}

// Reconcile moves one OpenBaoCluster a step toward its spec and updates its status.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	c := &v1alpha1.OpenBaoCluster{}
	if err := r.client.Get(ctx, req.NamespacedName, c); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	rc := r.newReconciliation(c)
	if !c.DeletionTimestamp.IsZero() {
		if done, err := rc.reconcileDelete(ctx); done || err != nil {
			return reconcile.Result{RequeueAfter: pollInterval}, err
		}
	}
	before := c.DeepCopy()
	dependents := rc.detectCircularDependency(ctx)
	err := rc.runSteps(ctx)
	if apierrors.IsConflict(err) { // Retry with fresh objects.
		return reconcile.Result{RequeueAfter: pollInterval}, nil
	}
	newStatusSummarizer(rc, rc.observed, dependents, rc.upgradeBlocked).summarize(err)
	if err := errors.Join(err, rc.updateStatus(ctx, before)); err != nil {
		return reconcile.Result{}, err
	}
	return reconcile.Result{RequeueAfter: rc.requeueAfter}, nil
}

// runSteps runs the reconciliation steps in order. From reconcileTLS on, errors are collected, so
// that a failed step does not block the steps that do not depend on it.
func (rc *reconciliation) runSteps(ctx context.Context) error {
	workloads, err := rc.observe(ctx)
	if rc.observed = (observedState{workloadState: workloads}); err != nil {
		return err
	}
	if rc.cluster.Spec.Paused {
		return rc.reconcilePaused(ctx)
	}
	if !rc.cluster.Status.Initialized {
		planner := newInitPlanner(rc, workloads)
		blocker, err := planner.checkPrerequisites(ctx)
		if err != nil {
			return err
		}
		if blocker != nil {
			return planner.reportInitBlocker(ctx, blocker)
		}
	}
	if err := rc.reconcileFinalizer(ctx, rc.cluster.Spec.DeletionPolicy == v1alpha1.DeletionDeleteVolumes); err != nil {
		return err
	}
	var errs []error
	rc.tls, err = newTLSReconciler(rc, workloads).reconcile(ctx)
	errs = append(errs, err)
	if rc.tls.data == nil && rc.observed.voters == nil {
		return errors.Join(errs...) // Pods cannot start without a certificate.
	}
	var seal *validatedSeal
	if rc.cluster.Status.Initialized {
		seal, err = newSealValidator(rc, workloads).reconcile(ctx)
		errs = append(errs, err)
		rc.restartsBlocked = findRestartBlocker(rc.cluster, rc.tls, seal, rc.now())
	}
	errs = append(errs, rc.reconcileWorkloads(ctx))
	errs = append(errs, rc.reconcileStorage(ctx))
	if !rc.cluster.Status.Initialized {
		errs = append(errs, newInitializer(rc, rc.connector(), rc.observed, rc.initPhase).reconcile(ctx))
	}
	// The previous step may have just completed initialization.
	if rc.cluster.Status.Initialized && !rc.steppedDown {
		if needsRaftObservation(rc.cluster, rc.observed) {
			rc.observed = rc.connector().observeRaft(ctx, rc.observed.workloadState)
		}
		errs = append(errs, rc.reconcileAutopilot(ctx, rc.connector(), rc.observed))
		newPolicyReconciler(rc, rc.connector(), rc.observed).reconcile(ctx)
		errs = append(errs, newBackupReconciler(rc, rc.tls, rc.observed).reconcile(ctx))
		isSpecUsable := seal != nil && rc.upgradeBlocked == nil && !rc.revisions.isUnproven()
		errs = append(errs, newDrillReconciler(rc, rc.connector(), rc.observed, isSpecUsable).reconcile(ctx))
		if seal != nil {
			errs = append(errs, newSealReconciler(rc, rc.tls, rc.observed, *seal, rc.rolledOut).reconcile(ctx))
		}
		errs = append(errs, newPrerequisiteReconciler(rc, rc.tls, rc.observed).reconcile(ctx))
	}
	return errors.Join(errs...)
}

// reconcilePaused refreshes the status of a paused cluster and changes nothing else.
func (rc *reconciliation) reconcilePaused(ctx context.Context) error {
	if !rc.cluster.Status.Initialized {
		return nil
	}
	var err error
	if rc.tls, err = newTLSReconciler(rc, rc.observed.workloadState).reconcilePaused(ctx); err != nil {
		return err
	}
	rc.observed = rc.connector().observeRaft(ctx, rc.observed.workloadState)
	rc.cluster.Status.Members = rc.observed.members()
	rc.setRaftStatus(rc.observed, rc.tls, decide.Step{Converged: true}) // No change is planned while the cluster is paused.
	_, sealErr := newSealValidator(rc, rc.observed.workloadState).reconcile(ctx)
	return errors.Join(sealErr, newPrerequisiteReconciler(rc, rc.tls, rc.observed).reconcile(ctx), newBackupReconciler(rc, rc.tls, rc.observed).reconcile(ctx))
}

// needsRaftObservation reports whether to query the nodes before the steps that need a leader.
// Autopilot makes another attempt to find one, except during an upgrade. The policies need one
// attempt, which is missing if initialization has just completed or the workloads failed early.
func needsRaftObservation(c *v1alpha1.OpenBaoCluster, observed observedState) bool {
	return observed.raft == nil && (c.Status.Upgrade == nil || c.Spec.ReconcilePolicies && observed.health == nil)
}

// requeueSoon schedules the next reconciliation within pollInterval.
func (rc *reconciliation) requeueSoon() { rc.requeueAfter = min(rc.requeueAfter, pollInterval) }

// updateStatus writes the status if it changed and emits the corresponding Events. A conflict
// causes a requeue.
func (rc *reconciliation) updateStatus(ctx context.Context, before *v1alpha1.OpenBaoCluster) error {
	c := rc.cluster
	if equality.Semantic.DeepEqual(before.Status, c.Status) {
		return nil
	}
	switch err := rc.client.Status().Update(ctx, c, client.FieldOwner(apply.FieldOwner)); {
	case apierrors.IsConflict(err):
		rc.requeueSoon()
		return nil
	case client.IgnoreNotFound(err) != nil:
		return fmt.Errorf("updating the status: %w", err)
	case err == nil:
		ready := findCondition(c.Status.Conditions, v1alpha1.ConditionReady)
		log.FromContext(ctx).Info("Updated status", "ready", ready.Status, "reason", ready.Reason)
	}
	rc.emitConditionEvents(before.Status.Conditions, c.Status.Conditions)
	return nil
}

// emitConditionEvents records an Event for each condition whose status or reason changed. It skips
// Ready, which repeats another condition.
func (rc *reconciliation) emitConditionEvents(before, after []metav1.Condition) {
	for _, c := range after {
		previous := findCondition(before, c.Type)
		changed := previous.Status != c.Status || previous.Reason != c.Reason ||
			c.Type == v1alpha1.ConditionPoliciesReady && previous.Message != c.Message
		initiallyHealthy := c.Type == v1alpha1.ConditionDegraded && c.Status != metav1.ConditionTrue && previous.Status == ""
		if !changed || initiallyHealthy || c.Type == v1alpha1.ConditionReady || c.Reason == reasonPending {
			continue
		}
		rc.recorder.Eventf(rc.cluster, nil, conditionEventType(previous, c), c.Reason, c.Type, "%s", abbreviate(c.Message, maxEventBytes))
	}
}

// conditionEventType returns Warning for a regression or a problem that needs manual intervention.
func conditionEventType(previous, current metav1.Condition) string {
	inProgress := current.Reason == reasonProgressing || current.Reason == reasonSealKeyRotating || current.Reason == reasonDrillPending
	unplanned := previous.Status == metav1.ConditionTrue && !inProgress
	warning := current.Status != metav1.ConditionTrue && (unplanned || requiresIntervention[current.Reason])
	if current.Type == v1alpha1.ConditionDegraded {
		warning = current.Status == metav1.ConditionTrue
	}
	if warning {
		return corev1.EventTypeWarning
	}
	return corev1.EventTypeNormal
}
