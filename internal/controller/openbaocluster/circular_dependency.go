package openbaocluster

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/cache"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/identity"
)

// dependentNodes lists the Nodes in this Kubernetes cluster whose provider uses this OpenBao.
type dependentNodes struct {
	names []string // sorted
	// known is false if the KMSNodeReports cannot be read, which must not block reconciliation.
	known bool
}

// detectCircularDependency finds the dependent Nodes in the cached KMSNodeReports.
func (sc *clusterScope) detectCircularDependency(ctx context.Context) dependentNodes {
	informer, err := sc.reports.GetInformer(ctx, &v1alpha1.KMSNodeReport{}, cache.BlockUntilSynced(false))
	if meta.IsNoMatchError(err) { // The optional node reporters are not installed.
		return dependentNodes{known: true}
	}
	if err != nil || !informer.HasSynced() {
		return dependentNodes{}
	}
	reports := &v1alpha1.KMSNodeReportList{}
	if err := sc.reports.List(ctx, reports); err != nil {
		return dependentNodes{}
	}
	clusterIDHash := identity.Hash(sc.cluster.Status.ClusterID)
	var nodes []string
	for _, r := range reports.Items {
		if r.Status.Report != nil && r.Status.Report.OpenBaoClusterIDHash == clusterIDHash && r.IsOwnedByNode() {
			nodes = append(nodes, r.Spec.NodeName)
		}
	}
	slices.Sort(nodes)
	return dependentNodes{names: slices.Compact(nodes), known: true}
}
