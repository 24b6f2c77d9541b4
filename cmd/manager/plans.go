package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/cli"
)

// readTimeout limits how long a client command waits to read plans and reports.
const readTimeout = 30 * time.Second

// getPlan reads the named KMSRotationPlan or, if name is empty, the only plan in the cluster.
func (c *kubeconfigFlags) getPlan(ctx context.Context, name string) (*v1alpha1.KMSRotationPlan, error) {
	reader, err := c.newReader()
	if err != nil {
		return nil, err
	}
	plans, err := readPlans(ctx, reader, name)
	if err != nil {
		return nil, err
	}
	if len(plans) > 1 {
		return nil, cli.UsageError(fmt.Sprintf("the cluster has %d KMSRotationPlans; specify one by name", len(plans)))
	}
	return &plans[0], nil
}

// readPlans returns the named plan, or all plans if name is empty. Finding none is an error.
func readPlans(ctx context.Context, reader client.Reader, name string) ([]v1alpha1.KMSRotationPlan, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var plans v1alpha1.KMSRotationPlanList
	var err error
	if name == "" {
		err = reader.List(ctx, &plans)
	} else {
		plans.Items = make([]v1alpha1.KMSRotationPlan, 1)
		err = reader.Get(ctx, client.ObjectKey{Name: name}, &plans.Items[0])
	}
	switch {
	case meta.IsNoMatchError(err):
		return nil, runtimeError(fmt.Errorf("the KMSRotationPlan CRD is not installed: %w; "+
			"install the manager, or select its cluster with --context", err))
	case name != "" && apierrors.IsNotFound(err):
		return nil, runtimeError(fmt.Errorf("KMSRotationPlan %q not found; list the plans with kubectl get krp", name))
	case err != nil:
		return nil, runtimeError(fmt.Errorf("reading KMSRotationPlans: %w", err))
	case len(plans.Items) == 0:
		return nil, runtimeError(errors.New("the cluster has no KMSRotationPlan; " +
			"apply the plan.yaml from 'bao-kms-provider init', or select another cluster with --context"))
	}
	return plans.Items, nil
}
