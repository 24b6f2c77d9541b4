package openbaocluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync/atomic"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/selection"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/process"
)

// LeaseName is the name of the leader election Lease.
const LeaseName = "bao-kms-openbao"

// Options configures the controller process.
type Options struct {
	process.Options
	// Namespaces lists the namespaces to watch. At least one is required.
	Namespaces []string
	// Image is the bao-kms-manager image for the OpenBao pods and Jobs. It defaults to the image of
	// the controller's own pod.
	Image string
}

// watchedTypes returns the types of a cluster's dependent objects. Only objects with the cluster
// label are cached and watched.
func watchedTypes() []client.Object {
	return []client.Object{&appsv1.StatefulSet{}, &corev1.Pod{}, &corev1.PersistentVolumeClaim{}, &corev1.ConfigMap{},
		&batchv1.CronJob{}, &batchv1.Job{}, &corev1.Secret{}, &corev1.Service{}, &corev1.ServiceAccount{}, &policyv1.PodDisruptionBudget{},
		&networkingv1.NetworkPolicy{}}
}

// stripFieldSets reduces the size of a cached object. It keeps the managers and operations in
// managedFields, which package apply reads.
func stripFieldSets(cached any) (any, error) {
	if object, ok := cached.(client.Object); ok {
		entries := object.GetManagedFields()
		for i := range entries {
			entries[i].FieldsV1 = nil
		}
	}
	return cached, nil
}

// Run runs the controller until ctx is canceled. It returns an error if the controller fails to
// start or loses leadership, in which case the process must exit.
func Run(ctx context.Context, config *rest.Config, o Options) error {
	if len(o.Namespaces) == 0 {
		return errors.New("at least one namespace is required")
	}
	scheme := runtime.NewScheme()
	if err := errors.Join(clientgoscheme.AddToScheme(scheme), v1alpha1.AddToScheme(scheme)); err != nil {
		return err
	}
	hasClusterLabel, err := labels.NewRequirement(render.LabelCluster, selection.Exists, nil)
	if err != nil {
		return err
	}
	cacheOptions := cache.Options{DefaultNamespaces: map[string]cache.Config{}, ByObject: map[client.Object]cache.ByObject{}}
	for _, namespace := range o.Namespaces {
		cacheOptions.DefaultNamespaces[namespace] = cache.Config{}
	}
	for _, objectType := range watchedTypes() {
		cacheOptions.ByObject[objectType] = cache.ByObject{Label: labels.NewSelector().Add(*hasClusterLabel), Transform: stripFieldSets}
	}
	m, err := process.NewManager(config, o.Options, process.Component{LeaseName: LeaseName, Scheme: scheme, Cache: cacheOptions})
	if err != nil {
		return err
	}
	if err := (&Reconciler{Options: o}).SetupWithManager(m); err != nil {
		return fmt.Errorf("setting up the OpenBaoCluster controller: %w", err)
	}
	if err := process.RegisterCollector(m, o.Options, collector{m.GetClient()}); err != nil {
		return err
	}
	if err := m.AddReadyzCheck("cache", func(req *http.Request) error {
		select {
		case <-m.Elected():
			if !m.GetCache().WaitForCacheSync(req.Context()) {
				return errors.New("the cache has not synced; if this persists, check the log and verify that config/openbao-base and " +
					"config/openbao are applied")
			}
		default:
		}
		return nil
	}); err != nil {
		return fmt.Errorf("adding the readiness check: %w", err)
	}
	if err := m.Start(ctx); err != nil {
		return fmt.Errorf("running the controller: %w; if CRDs or RBAC permissions are missing, apply config/openbao-base and config/openbao", err)
	}
	return nil
}

// newManagerImageSource returns a function that remembers the first result of lookupManagerImage.
func newManagerImageSource(reader client.Reader, o Options) func(context.Context) (string, error) {
	var known atomic.Pointer[string]
	return func(ctx context.Context) (string, error) {
		if image := known.Load(); image != nil {
			return *image, nil
		}
		image, err := lookupManagerImage(ctx, reader, o)
		if err == nil {
			known.Store(&image)
		}
		return image, err
	}
}

// lookupManagerImage returns o.Image if it is set, and otherwise the image of the controller's pod.
func lookupManagerImage(ctx context.Context, reader client.Reader, o Options) (string, error) {
	if o.Image != "" {
		return o.Image, nil
	}
	name, err := os.Hostname()
	if err != nil {
		return "", err
	}
	pods := &corev1.PodList{}
	namespace := client.InNamespace(cmp.Or(o.LeaseNamespace, o.Namespaces[0]))
	byName := client.MatchingFieldsSelector{Selector: fields.OneTermEqualSelector("metadata.name", name)}
	if err := reader.List(ctx, pods, namespace, byName); err != nil {
		return "", fmt.Errorf("reading the controller's pod: %w", err)
	}
	if len(pods.Items) == 0 {
		return "", errors.New("the OpenBao pods require the bao-kms-manager image, but the controller is not running in a pod; " +
			"set --manager-image")
	}
	containers := pods.Items[0].Spec.Containers // A service mesh may have injected a sidecar as the first container.
	return containers[max(0, slices.IndexFunc(containers, func(c corev1.Container) bool { return c.Name == "controller" }))].Image, nil
}
