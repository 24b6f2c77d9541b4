package kmsrotationplan

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
)

// These metrics supplement those of controller-runtime. They are computed from the cache on every
// scrape, so a series disappears when its object is deleted.
var (
	plansDesc = prometheus.NewDesc("baokms_manager_plans",
		"Number of KMSRotationPlans by phase. The phase is none until a plan is first reconciled.", []string{"phase"}, nil)
	nodesDesc = prometheus.NewDesc("baokms_manager_plan_nodes",
		"Number of nodes in the plan.", []string{"plan"}, nil)
	convergedDesc = prometheus.NewDesc("baokms_manager_plan_nodes_converged",
		"Number of nodes in the plan that are ready, use the newest key and have no pending version.", []string{"plan"}, nil)
)

// phases lists the values of the phase label.
var phases = []v1alpha1.Phase{
	v1alpha1.Observing, v1alpha1.Rotating, v1alpha1.Settling, v1alpha1.Rewriting, v1alpha1.Retiring, v1alpha1.Steady, v1alpha1.Degraded,
}

const phaseNone = "none"

// scrapeTimeout limits the time that a scrape spends reading the cache.
const scrapeTimeout = 5 * time.Second

// collector computes metrics from cached plans.
type collector struct {
	client client.Reader
}

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{plansDesc, nodesDesc, convergedDesc} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	plans := &v1alpha1.KMSRotationPlanList{}
	if err := c.client.List(ctx, plans, client.UnsafeDisableDeepCopy); err != nil {
		ch <- prometheus.NewInvalidMetric(plansDesc, fmt.Errorf("reading plans from the cache: %w", err))
		return
	}
	byPhase := map[v1alpha1.Phase]int{phaseNone: 0}
	for _, p := range phases {
		byPhase[p] = 0
	}
	for _, p := range plans.Items {
		if _, known := byPhase[p.Status.Phase]; !known {
			byPhase[phaseNone]++
			continue
		}
		byPhase[p.Status.Phase]++
		ch <- newGauge(nodesDesc, float64(len(p.Status.Nodes)), p.Name)
		ch <- newGauge(convergedDesc, float64(convergedNodes(&p.Status)), p.Name)
	}
	for phase, n := range byPhase {
		ch <- newGauge(plansDesc, float64(n), string(phase))
	}
}

func newGauge(d *prometheus.Desc, v float64, labels ...string) prometheus.Metric {
	return prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
}

// convergedNodes returns the numerator of status.summary.nodes, which has the form "2/3".
func convergedNodes(s *v1alpha1.KMSRotationPlanStatus) int {
	if s.Summary == nil {
		return 0
	}
	converged, _, _ := strings.Cut(s.Summary.Nodes, "/")
	n, _ := strconv.Atoi(converged)
	return n
}
