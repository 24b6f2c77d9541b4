package openbaocluster

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/apply"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// clusterScope is the part of one Reconcile call that all steps share: clients that are fixed at
// construction, and the outputs. The outputs are cluster.Status, which Reconcile writes once at the
// end, requeueAfter and writer.Changed. A result that another step needs does not belong here.
type clusterScope struct {
	*Reconciler
	cluster *v1alpha1.OpenBaoCluster
	writer  *apply.Writer
	// requeueAfter is the delay until the next reconciliation.
	requeueAfter time.Duration
}

func newClusterScope(r *Reconciler, c *v1alpha1.OpenBaoCluster) *clusterScope {
	return &clusterScope{Reconciler: r, cluster: c, requeueAfter: resyncInterval, writer: &apply.Writer{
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

// requeueWithin schedules the next reconciliation after at most delay.
func (sc *clusterScope) requeueWithin(delay time.Duration) {
	sc.requeueAfter = min(sc.requeueAfter, delay)
}

// requeueSoon schedules the next reconciliation within pollInterval.
func (sc *clusterScope) requeueSoon() { sc.requeueWithin(pollInterval) }
