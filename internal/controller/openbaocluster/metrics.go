package openbaocluster

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
)

// These metrics supplement those of controller-runtime. They are computed from the cache on every
// scrape, so a deleted cluster leaves no stale series. The labels avoid the names namespace and
// cluster, which Prometheus commonly uses as target labels.
var (
	clusterLabels = []string{"openbao_namespace", "openbao"}
	desiredDesc   = prometheus.NewDesc("baokms_openbao_voters_desired",
		"Desired number of Raft voters.", clusterLabels, nil)
	healthyDesc = prometheus.NewDesc("baokms_openbao_voters_healthy",
		"Number of healthy Raft voters. Absent while there is no leader.", clusterLabels, nil)
	toleranceDesc = prometheus.NewDesc("baokms_openbao_failure_tolerance",
		"Number of voters that can fail without loss of quorum. Absent while there is no leader.", clusterLabels, nil)
	snapshotDesc = prometheus.NewDesc("baokms_openbao_last_snapshot_timestamp_seconds",
		"Unix time of the last successful snapshot, or 0 before the first. Absent if snapshots are disabled.", clusterLabels, nil)
	keyLabels      = append([]string{"key"}, clusterLabels...)
	keyVersionDesc = prometheus.NewDesc("baokms_openbao_key_latest_version",
		"Latest version of a key in status.kmsKeys, or 0 if the key does not exist.", keyLabels, nil)
	keyBackupDesc = prometheus.NewDesc("baokms_openbao_key_backed_up_version",
		"Latest version of a key in status.kmsKeys that is in a verified snapshot, or 0 if none is.", keyLabels, nil)
	certificateDesc = prometheus.NewDesc("baokms_openbao_certificate_expiration_timestamp_seconds",
		"Unix time at which a certificate in status.certificates expires.", append([]string{"certificate"}, clusterLabels...), nil)
	drillDesc = prometheus.NewDesc("baokms_openbao_last_verified_restore_timestamp_seconds",
		"Unix time of the last successful restore drill, or 0 before the first. Absent if drills are disabled.", clusterLabels, nil)
	drillIntervalDesc = prometheus.NewDesc("baokms_openbao_restore_drill_interval_seconds",
		"Configured time between restore drills. Absent if drills are disabled.", clusterLabels, nil)
	conditionDesc = prometheus.NewDesc("baokms_openbao_condition",
		"Status of the Available or Degraded condition: 1 if True, 0 if False, absent if Unknown.",
		append([]string{"condition", "reason"}, clusterLabels...), nil)
)

// scrapeTimeout limits the cache read of one scrape.
const scrapeTimeout = 5 * time.Second

// collector exports metrics for the cached OpenBaoClusters.
type collector struct{ client client.Reader }

// Describe implements prometheus.Collector.
func (collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		desiredDesc, healthyDesc, toleranceDesc, snapshotDesc, keyVersionDesc, keyBackupDesc,
		certificateDesc, drillDesc, drillIntervalDesc, conditionDesc,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	clusters := &v1alpha1.OpenBaoClusterList{}
	if err := c.client.List(ctx, clusters, client.UnsafeDisableDeepCopy); err != nil {
		ch <- prometheus.NewInvalidMetric(desiredDesc, fmt.Errorf("reading OpenBaoClusters from the cache: %w", err))
		return
	}
	for _, cluster := range clusters.Items {
		gauge := func(d *prometheus.Desc, value int64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), append(labels, cluster.Namespace, cluster.Name)...)
		}
		gauge(desiredDesc, int64(cluster.Spec.Replicas))
		if v := cluster.Status.Voters; v != nil {
			gauge(healthyDesc, int64(v.Healthy))
			gauge(toleranceDesc, int64(v.FailureTolerance))
		}
		for _, key := range cluster.Status.KMSKeys {
			if !key.Exists {
				key.LatestVersion = 0
			}
			gauge(keyVersionDesc, key.LatestVersion, key.MountPath+"/"+key.KeyName)
			gauge(keyBackupDesc, key.BackedUpVersion, key.MountPath+"/"+key.KeyName)
		}
		switch last := cluster.Status.LastSnapshot; {
		case last != nil:
			gauge(snapshotDesc, last.Time.Unix())
		case cluster.Spec.Snapshots != nil:
			gauge(snapshotDesc, 0)
		}
		for _, certificate := range cluster.Status.Certificates {
			gauge(certificateDesc, certificate.NotAfter.Unix(), certificate.Name)
		}
		if drills := cluster.Spec.RestoreDrills; drills != nil {
			gauge(drillIntervalDesc, int64(drills.Interval.Seconds()))
			gauge(drillDesc, lastVerifiedRestore(cluster.Status.RestoreDrills))
		}
		for _, conditionType := range []string{v1alpha1.ConditionAvailable, v1alpha1.ConditionDegraded} {
			switch condition := findCondition(cluster.Status.Conditions, conditionType); condition.Status {
			case metav1.ConditionTrue:
				gauge(conditionDesc, 1, conditionType, condition.Reason)
			case metav1.ConditionFalse:
				gauge(conditionDesc, 0, conditionType, condition.Reason)
			}
		}
	}
}

func lastVerifiedRestore(drills *v1alpha1.RestoreDrillStatus) int64 {
	if drills == nil || drills.LastVerified == nil {
		return 0
	}
	return drills.LastVerified.Time.Unix()
}
