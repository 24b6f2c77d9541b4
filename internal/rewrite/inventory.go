package rewrite

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"slices"

	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/baokms/baokms/internal/health"
)

const (
	// pageSize is the list page size. One page of objects of up to 1.5 MiB is held in memory.
	pageSize = 100
	// envelopeSize approximates the bytes that the etcd key and the KMS v2 envelope add to an object.
	envelopeSize = 768
)

// Inventory lists the objects of one resource, without their content.
type Inventory struct {
	Resource schema.GroupVersionResource
	// Bytes estimates the stored size of all objects from their JSON encoding.
	Bytes   int64
	objects []objectRef
}

// Count returns the number of objects.
func (i *Inventory) Count() int { return len(i.objects) }

// objectRef identifies one revision of an object.
type objectRef struct {
	resource                         dynamic.NamespaceableResourceInterface
	namespace, name, resourceVersion string
	size                             int64
	contentHash                      [sha256.Size]byte
}

func (o objectRef) String() string { return path.Join(o.namespace, o.name) }

func (o objectRef) client() dynamic.ResourceInterface { return o.resource.Namespace(o.namespace) }

// ListObjects verifies that the user may rewrite a resource and lists its objects.
func (r *Rewriter) ListObjects(ctx context.Context, resource schema.GroupVersionResource) (*Inventory, error) {
	r.progress = Progress{Resource: resource.GroupResource()}
	for _, verb := range []string{"patch", "get"} {
		if err := r.checkPermission(ctx, verb, resource.GroupResource()); err != nil {
			return nil, err
		}
	}
	inventory, client := &Inventory{Resource: resource}, r.objects.Resource(resource)
	for token := ""; ; {
		page, err := r.listPage(ctx, client, token)
		if err == nil {
			err = inventory.addObjects(client, page.Items)
		}
		if err != nil {
			return nil, fmt.Errorf("listing %s: %w", resource.GroupResource(), err)
		}
		r.updateProgress(nil, func(p *Progress) { p.State, p.Total = Listing, inventory.Count() })
		if token = page.GetContinue(); token == "" {
			inventory.sortByRevision()
			return inventory, nil
		}
	}
}

func (i *Inventory) addObjects(client dynamic.NamespaceableResourceInterface, objects []unstructured.Unstructured) error {
	for _, object := range objects {
		encoded, err := object.MarshalJSON()
		if err != nil {
			return err
		}
		size := int64(len(encoded) + envelopeSize)
		i.Bytes += size
		i.objects = append(i.objects, objectRef{resource: client, namespace: object.GetNamespace(), name: object.GetName(),
			resourceVersion: object.GetResourceVersion(), size: size, contentHash: hashContent(&object)})
	}
	return nil
}

// sortByRevision orders the objects as etcd stores them, so that compaction frees whole pages. In
// any other order, compaction copies the remaining values of each page, which grows the database.
func (i *Inventory) sortByRevision() {
	slices.SortFunc(i.objects, func(a, b objectRef) int {
		return cmp.Or(cmp.Compare(len(a.resourceVersion), len(b.resourceVersion)), cmp.Compare(a.resourceVersion, b.resourceVersion))
	})
}

func (r *Rewriter) listPage(ctx context.Context, client dynamic.ResourceInterface, token string) (*unstructured.UnstructuredList, error) {
	var page *unstructured.UnstructuredList
	options := metav1.ListOptions{Limit: pageSize, Continue: token}
	err := r.callWithRetry(ctx, func() (err error) {
		page, err = client.List(ctx, options)
		// If the list's revision was compacted, continue at the current revision.
		var expired *apierrors.StatusError
		if apierrors.IsResourceExpired(err) && errors.As(err, &expired) && expired.ErrStatus.Continue != "" {
			options.Continue = expired.ErrStatus.Continue
			page, err = client.List(ctx, options)
		}
		return err
	})
	if isUndecryptable(err) {
		finding := health.Finding{Reason: health.ReasonReadsFail}
		return nil, fmt.Errorf("%s; %s\nThe response was: %w", finding.Message(), finding.NextStep(), err)
	}
	return page, err
}

// checkPermission fails early if the user lacks a permission, instead of once per object.
func (r *Rewriter) checkPermission(ctx context.Context, verb string, resource schema.GroupResource) error {
	review := &authorizationv1.SelfSubjectAccessReview{Spec: authorizationv1.SelfSubjectAccessReviewSpec{
		ResourceAttributes: &authorizationv1.ResourceAttributes{Verb: verb, Group: resource.Group, Resource: resource.Resource},
	}}
	var result *authorizationv1.SelfSubjectAccessReview
	err := r.callWithRetry(ctx, func() (err error) {
		result, err = r.client.AuthorizationV1().SelfSubjectAccessReviews().Create(ctx, review, metav1.CreateOptions{})
		return err
	})
	switch {
	case err != nil:
		return fmt.Errorf("checking permission to %s %s: %w", verb, resource, err)
	case !result.Status.Allowed:
		return fmt.Errorf("the kubeconfig user is not allowed to %s %s in all namespaces; use credentials with that permission", verb, resource)
	}
	return nil
}
