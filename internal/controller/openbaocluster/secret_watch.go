package openbaocluster

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// addSecretWatch returns a source that triggers a cluster when a Secret of its pods changes, so that
// evictions stop at once. The main cache omits the Secrets that users provide. This one holds only names.
func addSecretWatch(mgr manager.Manager, namespaces []string) (source.Source, error) {
	options := cache.Options{
		HTTPClient:        mgr.GetHTTPClient(),
		Scheme:            mgr.GetScheme(),
		Mapper:            mgr.GetRESTMapper(),
		DefaultNamespaces: map[string]cache.Config{},
		DefaultTransform:  stripSecretMetadata,
	}
	for _, namespace := range namespaces {
		options.DefaultNamespaces[namespace] = cache.Config{}
	}
	secrets, err := cache.New(mgr.GetConfig(), options)
	if err != nil {
		return nil, err
	}
	metadata := &metav1.PartialObjectMetadata{}
	metadata.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("Secret"))
	toClusters := handler.EnqueueRequestsFromMapFunc(func(ctx context.Context, secret client.Object) []reconcile.Request {
		return findSecretUsers(ctx, mgr.GetClient(), secret)
	})
	return source.Kind[client.Object](secrets, metadata, toClusters), mgr.Add(secrets)
}

// stripSecretMetadata drops the annotations, in which kubectl apply keeps a copy of the data.
func stripSecretMetadata(cached any) (any, error) {
	if object, ok := cached.(client.Object); ok {
		object.SetAnnotations(nil)
		object.SetManagedFields(nil)
	}
	return cached, nil
}

func findSecretUsers(ctx context.Context, reader client.Reader, secret client.Object) []reconcile.Request {
	clusters := &v1alpha1.OpenBaoClusterList{}
	if err := reader.List(ctx, clusters, client.InNamespace(secret.GetNamespace()), client.UnsafeDisableDeepCopy); err != nil {
		log.FromContext(ctx).Error(err, "Cannot find the clusters that use a Secret", "object", secret.GetName())
	}
	var requests []reconcile.Request
	for _, c := range clusters.Items {
		name := secret.GetName()
		if name == render.SealSecretName(&c) || name == render.TLSSecretName(&c) ||
			slices.Contains(listReferences(c.Spec.Pods), reference{kindSecret, name}) {
			requests = append(requests, reconcile.Request{NamespacedName: client.ObjectKeyFromObject(&c)})
		}
	}
	return requests
}
