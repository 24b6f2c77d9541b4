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
	ageDesc = prometheus.NewDesc("baokms_manager_report_age_seconds",
		"Seconds since the provider last responded to the node reporter. Never negative.", []string{"report", "node"}, nil)
)

// phases lists the values of the phase label.
var phases = []v1alpha1.Phase{
	v1alpha1.Observing, v1alpha1.Rotating, v1alpha1.Settling, v1alpha1.Rewriting, v1alpha1.Retiring, v1alpha1.Steady, v1alpha1.Degraded,
}

const phaseNone = "none"

// scrapeTimeout limits the time that a scrape spends reading the cache.
const scrapeTimeout = 5 * time.Second

// collector computes metrics from cached plans and reports.
type collector struct {
	client client.Reader
	now    func() time.Time
}

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{plansDesc, nodesDesc, convergedDesc, ageDesc} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	plans, reports := &v1alpha1.KMSRotationPlanList{}, &v1alpha1.KMSNodeReportList{}
	if err := c.client.List(ctx, plans, client.UnsafeDisableDeepCopy); err != nil {
		ch <- prometheus.NewInvalidMetric(plansDesc, fmt.Errorf("reading plans from the cache: %w", err))
		return
	}
	if err := c.client.List(ctx, reports, client.UnsafeDisableDeepCopy); err != nil {
		ch <- prometheus.NewInvalidMetric(ageDesc, fmt.Errorf("reading reports from the cache: %w", err))
		return
	}
	c.collectPlans(ch, plans.Items)
	for _, r := range reports.Items {
		if at := r.Status.ObservedAt; at != nil {
			ch <- newGauge(ageDesc, max(0, c.now().Sub(at.Time).Seconds()), r.Name, r.Spec.NodeName)
		}
	}
}

func (c collector) collectPlans(ch chan<- prometheus.Metric, plans []v1alpha1.KMSRotationPlan) {
	byPhase := map[v1alpha1.Phase]int{phaseNone: 0}
	for _, p := range phases {
		byPhase[p] = 0
	}
	for _, p := range plans {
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
