package kmsrotationplan

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	storagemigrationv1 "k8s.io/api/storagemigration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/tools/events"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/kmsrotationplan/assess"
)

const (
	// minRequeueDelay is the shortest requeue delay. It applies after a write conflict and while
	// waiting for an informer to sync.
	minRequeueDelay = 200 * time.Millisecond
	// minBackoff and maxBackoff bound the exponential backoff after a failed reconciliation.
	minBackoff = 50 * time.Millisecond
	maxBackoff = time.Minute
	// reconcileTimeout limits one reconciliation, including the status update.
	reconcileTimeout = 30 * time.Second
)

// Reconciler reconciles KMSRotationPlan objects. Call SetupWithManager before use.
type Reconciler struct {
	// Client must read from the manager's cache.
	Client client.Client
	// Recorder receives an Event for each condition transition.
	Recorder events.EventRecorder
	// AllowShortSettleTime disables the minimum settle time. See assess.Input.
	AllowShortSettleTime bool

	// SetupWithManager initializes these fields. Each has its own lock.
	cache      *indexedCache
	nodes      *lazyWatch
	migrations migrationSource
	conflicts  statusConflictBackoff
}

// SetupWithManager registers the controller and its watches with the manager.
func (r *Reconciler) SetupWithManager(m manager.Manager) error {
	r.cache = &indexedCache{reader: r.Client, indexer: m.GetFieldIndexer()}
	r.conflicts = newStatusConflictBackoff()
	c, err := builder.ControllerManagedBy(m).
		Named("plan").
		WithOptions(controller.Options{
			ReconciliationTimeout: reconcileTimeout,
			RateLimiter:           workqueue.NewTypedItemExponentialFailureRateLimiter[reconcile.Request](minBackoff, maxBackoff),
		}).
		For(&v1alpha1.KMSRotationPlan{}).
		Watches(&v1alpha1.KMSNodeReport{}, handler.EnqueueRequestsFromMapFunc(r.plansForProvider)).
		// Many clusters use the same node names, so their heartbeats must not reach these plans.
		Watches(&v1alpha1.KMSNodeReport{}, handler.EnqueueRequestsFromMapFunc(r.plansAwaitingNode),
			builder.WithPredicates(predicate.GenerationChangedPredicate{})).
		Build(r)
	if err != nil {
		return fmt.Errorf("creating the KMSRotationPlan controller: %w", err)
	}
	r.nodes = &lazyWatch{cache: m.GetCache(), controller: c, object: nodeMetadata(),
		handler:    handler.EnqueueRequestsFromMapFunc(r.plansWithSelector),
		predicates: []predicate.Predicate{predicate.LabelChangedPredicate{}}}
	r.migrations.watch = &lazyWatch{cache: m.GetCache(), controller: c, object: &storagemigrationv1.StorageVersionMigration{},
		handler: handler.EnqueueRequestForOwner(m.GetScheme(), m.GetRESTMapper(),
			&v1alpha1.KMSRotationPlan{}, handler.OnlyControllerOwner())}
	if r.migrations.discovery, err = discovery.NewDiscoveryClientForConfigAndClient(m.GetConfig(), m.GetHTTPClient()); err != nil {
		return fmt.Errorf("creating the discovery client: %w", err)
	}
	return nil
}

// plansForProvider maps a report to the plans for its provider.
func (r *Reconciler) plansForProvider(ctx context.Context, o client.Object) []reconcile.Request {
	return r.requestsByIndex(ctx, plansByProvider, o.(*v1alpha1.KMSNodeReport).Spec.ProviderName)
}

// plansAwaitingNode maps a report to the plans that have never received one for that node name, so
// that they can flag a provider name mismatch.
func (r *Reconciler) plansAwaitingNode(ctx context.Context, o client.Object) []reconcile.Request {
	return r.requestsByIndex(ctx, plansByUnseenNode, o.(*v1alpha1.KMSNodeReport).Spec.NodeName)
}

// plansWithSelector maps a Node event to all plans that select nodes by label.
func (r *Reconciler) plansWithSelector(ctx context.Context, _ client.Object) []reconcile.Request {
	return r.requestsByIndex(ctx, plansBySelectorUse, strconv.FormatBool(true))
}

// requestsByIndex returns a reconcile request for each plan that has a value in an index.
func (r *Reconciler) requestsByIndex(ctx context.Context, by index, value string) []reconcile.Request {
	planList := &v1alpha1.KMSRotationPlanList{}
	if err := r.cache.list(ctx, planList, by, value); err != nil { // fails only during startup and shutdown
		log.FromContext(ctx).Error(err, "Failed to list plans from the cache")
		return nil
	}
	var requests []reconcile.Request
	for i := range planList.Items {
		requests = append(requests, reconcile.Request{NamespacedName: client.ObjectKeyFromObject(&planList.Items[i])})
	}
	return requests
}

// The controller reads only through list and watch. Events for cluster-scoped objects go to the
// default namespace, and the Lease is in the manager's namespace. TokenReviews and
// SubjectAccessReviews protect the metrics endpoint. The API server's /metrics provides the etcd
// database size for spec.rewrite, and its /readyz the KMS health check.
//
// +kubebuilder:rbac:groups=kms.baokms.io,resources=kmsrotationplans,verbs=list;watch
// +kubebuilder:rbac:groups=kms.baokms.io,resources=kmsrotationplans/status,verbs=patch
// +kubebuilder:rbac:groups=kms.baokms.io,resources=kmsnodereports,verbs=list;watch
// +kubebuilder:rbac:groups="",resources=nodes,verbs=list;watch
// +kubebuilder:rbac:groups=storagemigration.k8s.io,resources=storageversionmigrations,verbs=list;watch;create;delete
// +kubebuilder:rbac:urls=/metrics;/readyz,verbs=get
// +kubebuilder:rbac:groups=authentication.k8s.io,resources=tokenreviews,verbs=create
// +kubebuilder:rbac:groups=authorization.k8s.io,resources=subjectaccessreviews,verbs=create
// +kubebuilder:rbac:groups=events.k8s.io,resources=events,verbs=create;patch,namespace=default
// +kubebuilder:rbac:groups=coordination.k8s.io,resources=leases,verbs=get;create;update,namespace=baokms-system

// Reconcile evaluates one plan, updates its status if it changed, and creates and deletes
// migrations.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	plan := &v1alpha1.KMSRotationPlan{}
	switch err := r.Client.Get(ctx, req.NamespacedName, plan); {
	case apierrors.IsNotFound(err):
		r.conflicts.forget(req.Name)
		return reconcile.Result{}, nil
	case err != nil:
		return reconcile.Result{}, fmt.Errorf("reading the plan from the cache: %w", err)
	}
	if wait := r.conflicts.remainingDelay(plan); wait > 0 {
		return reconcile.Result{RequeueAfter: wait}, nil
	}
	in, err := r.buildInput(ctx, plan)
	var invalid *selectorError
	switch {
	case errors.Is(err, errSyncPending):
		return reconcile.Result{RequeueAfter: minRequeueDelay}, nil
	case errors.Is(err, errSyncTimeout):
		// Replace the status, because its node information can no longer be kept current.
		_, patchErr := r.stopMigrationsAndPatchStatus(ctx, plan, assess.NodesUnreadable(in))
		return reconcile.Result{}, errors.Join(err, patchErr)
	case errors.As(err, &invalid):
		out := assess.SelectorInvalid(in, invalid)
		conflict, err := r.stopMigrationsAndPatchStatus(ctx, plan, out)
		return requeueResult(conflict, out.Next), err
	case err != nil:
		return reconcile.Result{}, err
	}
	out := r.assessPlan(ctx, in)
	stopErr := r.deleteMigrations(ctx, out.MigrationsToStop)
	conflict, err := r.patchStatus(ctx, plan, out.Status)
	if isTooLarge(err) {
		log.FromContext(ctx).Error(err, "Status exceeds the object size limit; see the plan's conditions", "nodes", len(in.Nodes))
		out = assess.TooLarge(in)
		conflict, err = r.stopMigrationsAndPatchStatus(ctx, plan, out)
	}
	if err == nil && !conflict {
		err = errors.Join(r.deleteMigrations(ctx, out.MigrationsToDelete), r.createMigrations(ctx, plan, out.Migrations))
	}
	if err := errors.Join(stopErr, err); err != nil {
		return reconcile.Result{}, err
	}
	return requeueResult(conflict, out.Next), nil
}

// stopMigrationsAndPatchStatus applies the output for a plan that was not evaluated.
func (r *Reconciler) stopMigrationsAndPatchStatus(ctx context.Context, plan *v1alpha1.KMSRotationPlan, out assess.Output) (
	conflict bool, err error,
) {
	stopErr := r.deleteMigrations(ctx, out.MigrationsToStop)
	conflict, err = r.patchStatus(ctx, plan, out.Status)
	return conflict, errors.Join(stopErr, err)
}

// assessPlan evaluates the plan. It measures etcd only if migrations are about to start, because
// collecting metrics is expensive for the API server.
func (r *Reconciler) assessPlan(ctx context.Context, in assess.Input) assess.Output {
	out := assess.Assess(in)
	if out.NeedsReadiness {
		in.Migrator.Readiness, in.Migrator.ReadinessError = r.migrations.readReadiness(ctx)
		out = assess.Assess(in)
	}
	if len(out.Migrations) == 0 {
		return out
	}
	in.Migrator.SpaceProblem = r.migrations.checkSpace(ctx, in)
	return assess.Assess(in)
}

// requeueResult requeues promptly after a write conflict, and otherwise at next unless it is zero.
func requeueResult(conflict bool, next time.Time) reconcile.Result {
	switch {
	case conflict:
		return reconcile.Result{RequeueAfter: minRequeueDelay}
	case next.IsZero():
		return reconcile.Result{}
	}
	return reconcile.Result{RequeueAfter: max(minRequeueDelay, time.Until(next))}
}

// buildInput collects the input for package assess. The reports are shared with the cache, which is
// safe because assess does not modify its input.
func (r *Reconciler) buildInput(ctx context.Context, plan *v1alpha1.KMSRotationPlan) (assess.Input, error) {
	in := assess.Input{Plan: plan, Now: time.Now(), AllowShortSettleTime: r.AllowShortSettleTime}
	var err error
	// The migrations come first, because they must be stopped if the nodes cannot be resolved.
	if in.Migrator, err = r.observeMigrations(ctx, plan); err != nil {
		return in, err
	}
	if in.Nodes, err = r.resolveNodes(ctx, plan); err != nil {
		return in, err
	}
	if in.Reports, err = r.listReports(ctx, plan.Spec.ProviderName, in.Nodes); err != nil {
		return in, fmt.Errorf("reading the reports from the cache: %w", err)
	}
	in.Now = time.Now()
	return in, nil
}

// listReports returns the provider's reports. For each node that has none, it adds the node's
// reports for other providers, which can reveal a wrong spec.providerName.
func (r *Reconciler) listReports(ctx context.Context, provider string, nodes []string) ([]v1alpha1.KMSNodeReport, error) {
	reports := &v1alpha1.KMSNodeReportList{}
	if err := r.cache.list(ctx, reports, reportsByProvider, provider); err != nil {
		return nil, err
	}
	hasReport := map[string]bool{}
	for i := range reports.Items {
		hasReport[reports.Items[i].Spec.NodeName] = true
	}
	for _, node := range nodes {
		if hasReport[node] {
			continue
		}
		others := &v1alpha1.KMSNodeReportList{}
		if err := r.cache.list(ctx, others, reportsByNode, node); err != nil {
			return nil, err
		}
		reports.Items = append(reports.Items, others.Items...)
	}
	return reports.Items, nil
}
