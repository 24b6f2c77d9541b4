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
	"k8s.io/apimachinery/pkg/api/meta"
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
	// Options determines the namespaces and the manager image.
	Options Options

	client      client.Client // reads from the cache
	apiReader   client.Reader // reads from the API server
	reports     cache.Cache   // caches KMSNodeReports; does not sync without RBAC permission
	recorder    events.EventRecorder
	now         func() time.Time
	startedAt   time.Time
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
	r.now, r.startedAt = time.Now, time.Now()
	r.tokenSource.client = r.client
	r.dial = (&net.Dialer{Timeout: requestTimeout}).DialContext
	r.managerImage = newManagerImageSource(r.apiReader, r.Options)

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
	secretChanges, err := addSecretWatch(mgr, r.Options.Namespaces)
	if err != nil {
		return err
	}
	return b.WatchesRawSource(raftChanges).WatchesRawSource(secretChanges).Complete(r)
}

// Reconcile moves one OpenBaoCluster a step toward its spec and updates its status.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	c := &v1alpha1.OpenBaoCluster{}
	if err := r.client.Get(ctx, req.NamespacedName, c); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	sc := newClusterScope(r, c)
	if !c.DeletionTimestamp.IsZero() {
		if done, err := sc.reconcileDelete(ctx); done || err != nil {
			return reconcile.Result{RequeueAfter: pollInterval}, err
		}
	}
	before := c.DeepCopy()
	dependents := sc.detectCircularDependency(ctx)
	observed, rollout, err := sc.runSteps(ctx)
	if apierrors.IsConflict(err) { // Retry with fresh objects.
		c.Status = withPolicyStatus(before.Status, c.Status)
		return reconcile.Result{RequeueAfter: pollInterval}, sc.updateStatus(ctx, before)
	}
	newStatusSummarizer(sc, observed, dependents, rollout.upgradeBlocked).summarize(err)
	if err := errors.Join(err, sc.updateStatus(ctx, before)); err != nil {
		return reconcile.Result{}, err
	}
	return reconcile.Result{RequeueAfter: sc.requeueAfter}, nil
}

// withPolicyStatus returns a copy of status with the results of the policy step in current. They do not
// depend on the other steps, and losing them would bypass the retry delay.
func withPolicyStatus(status, current v1alpha1.OpenBaoClusterStatus) v1alpha1.OpenBaoClusterStatus {
	status = *status.DeepCopy()
	if condition := meta.FindStatusCondition(current.Conditions, v1alpha1.ConditionPoliciesReady); condition != nil {
		status.Policies = current.Policies
		meta.SetStatusCondition(&status.Conditions, *condition)
	}
	return status
}

// updateStatus writes the status if it changed and emits the corresponding Events. A conflict
// causes a requeue.
func (sc *clusterScope) updateStatus(ctx context.Context, before *v1alpha1.OpenBaoCluster) error {
	c := sc.cluster
	if equality.Semantic.DeepEqual(before.Status, c.Status) {
		return nil
	}
	switch err := sc.client.Status().Update(ctx, c, client.FieldOwner(apply.FieldOwner)); {
	case apierrors.IsConflict(err):
		sc.requeueSoon()
		return nil
	case client.IgnoreNotFound(err) != nil:
		return fmt.Errorf("updating the status: %w", err)
	case err == nil:
		ready := findCondition(c.Status.Conditions, v1alpha1.ConditionReady)
		log.FromContext(ctx).Info("Updated status", "ready", ready.Status, "reason", ready.Reason)
	}
	sc.emitConditionEvents(before.Status.Conditions, c.Status.Conditions)
	return nil
}

// emitConditionEvents records an Event for each condition whose status or reason changed. It skips
// Ready, which repeats another condition.
func (sc *clusterScope) emitConditionEvents(before, after []metav1.Condition) {
	for _, c := range after {
		previous := findCondition(before, c.Type)
		changed := previous.Status != c.Status || previous.Reason != c.Reason ||
			c.Type == v1alpha1.ConditionPoliciesReady && previous.Message != c.Message
		initiallyHealthy := c.Type == v1alpha1.ConditionDegraded && c.Status != metav1.ConditionTrue && previous.Status == ""
		if !changed || initiallyHealthy || c.Type == v1alpha1.ConditionReady || c.Reason == reasonPending {
			continue
		}
		sc.recorder.Eventf(sc.cluster, nil, conditionEventType(previous, c), c.Reason, c.Type, "%s", abbreviate(c.Message, maxEventBytes))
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
