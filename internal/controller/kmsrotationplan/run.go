package kmsrotationplan

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	storagemigrationv1 "k8s.io/api/storagemigration/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/healthz"
	"sigs.k8s.io/controller-runtime/pkg/manager"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/process"
)

// LeaseName is the name of the leader election Lease.
const LeaseName = "bao-kms-manager"

// Options configures Run.
type Options struct {
	process.Options
	// AllowShortSettleTime is for tests and the demo only. See assess.Input.
	AllowShortSettleTime bool
}

// Run reconciles plans until ctx is canceled, then waits for running reconciliations, releases the
// Lease and returns nil. It returns an error if startup fails, leadership is lost, or the CRDs are
// not found within two minutes. The process must exit after an error.
func Run(ctx context.Context, restConfig *rest.Config, o Options) error {
	scheme := runtime.NewScheme()
	if err := errors.Join(v1alpha1.AddToScheme(scheme), storagemigrationv1.AddToScheme(scheme)); err != nil {
		return err
	}
	m, err := process.NewManager(restConfig, o.Options, process.Component{LeaseName: LeaseName, Scheme: scheme,
		Cache: cache.Options{DefaultTransform: cache.TransformStripManagedFields()}})
	if err != nil {
		return err
	}
	reconciler := &Reconciler{Client: m.GetClient(), Recorder: m.GetEventRecorder(FieldOwner), AllowShortSettleTime: o.AllowShortSettleTime}
	if err := reconciler.SetupWithManager(m); err != nil {
		return err
	}
	if err := process.RegisterCollector(m, o.Options, collector{client: m.GetClient()}); err != nil {
		return err
	}
	if err := errors.Join(m.AddReadyzCheck("cache", cacheCheck(m)),
		m.AddReadyzCheck("crds", crdSchemaCheck(restConfig, o.Logger))); err != nil {
		return fmt.Errorf("adding probes: %w", err)
	}
	if err := m.Start(ctx); err != nil {
		return fmt.Errorf("running the manager: %w; if CRDs or RBAC permissions are missing, apply config/crd and config/rbac", err)
	}
	return nil
}

// cacheCheck returns a readiness check that always passes on a standby replica, and passes on the
// leader once the plan and report informers have synced.
func cacheCheck(m manager.Manager) healthz.Checker {
	return func(req *http.Request) error {
		select {
		case <-m.Elected():
		default:
			return nil
		}
		for _, o := range []client.Object{&v1alpha1.KMSRotationPlan{}, &v1alpha1.KMSNodeReport{}} {
			informer, err := m.GetCache().GetInformer(req.Context(), o, cache.BlockUntilSynced(false))
			if err != nil {
				return fmt.Errorf("plans and reports cannot be read yet: %w; check that config/crd is applied", err)
			}
			if !informer.HasSynced() {
				return errors.New("the plan and report caches have not synced; if this persists, check the log and verify " +
					"that config/crd and config/rbac are applied")
			}
		}
		return nil
	}
}
