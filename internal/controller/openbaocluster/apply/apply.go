// Package apply writes the Kubernetes objects of an OpenBaoCluster and logs every change to the
// logger in the context. See invariant 5 in docs/design/openbao-cluster.md.
//
// The package must never modify an object that belongs to another owner or that changed after it
// was read. It therefore checks ownership with an uncached read, sends the UID and resourceVersion
// of that read with the write, and repeats the check after a conflict.
//
// Applying an up-to-date object causes no API request and no log entry. Secret data is never
// logged.
package apply

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"reflect"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/util/csaupgrade"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"
)

// FieldOwner is the field manager for server-side apply.
const FieldOwner = "bao-kms-manager-openbao"

// mergeOwner is the field manager for merge patches, which set fields outside the applied
// configuration or on objects that other controllers create.
const mergeOwner = FieldOwner + "-notes"

// annotationAppliedHash holds the hash of the last applied configuration. It detects fields that
// are no longer desired, which a subset comparison would miss.
const annotationAppliedHash = "kms.baokms.io/applied"

// maxAttempts limits the attempts to write an object that is being modified concurrently.
const maxAttempts = 3

// Writer writes objects on behalf of one owner. It is not safe for concurrent use.
type Writer struct {
	// Client reads from the cache and performs the writes. APIReader bypasses the cache.
	Client    client.Client
	APIReader client.Reader
	// Owner is the controller reference to the OpenBaoCluster.
	Owner metav1.OwnerReference
	// LabelKey and LabelValue form the label that all of the owner's objects carry.
	LabelKey, LabelValue string
	// Changed is set when an apply changes an object or finds that the cache is behind an earlier
	// write. An apply that admission turns into a no-op does not set it.
	Changed bool
}

// OwnershipError reports that an object with the desired name exists but does not belong to the
// cluster.
type OwnershipError struct{ Kind, Name string }

func (e *OwnershipError) Error() string {
	return fmt.Sprintf("%s %s already exists and is not owned by this OpenBaoCluster; delete or rename it, or use "+
		"a different cluster name", e.Kind, e.Name)
}

// Apply creates or updates an object and sets its owner reference, so that it is garbage collected
// with the owner. The error wraps an *OwnershipError if the existing object does not belong to the
// owner.
func (w *Writer) Apply(ctx context.Context, desired client.Object) error {
	desired.SetOwnerReferences([]metav1.OwnerReference{w.Owner})
	return w.ApplyRetained(ctx, desired)
}

// Create creates an owned object that is never updated. The error wraps the API server's error.
func (w *Writer) Create(ctx context.Context, object client.Object) error {
	object.SetOwnerReferences([]metav1.OwnerReference{w.Owner})
	if err := w.Client.Create(ctx, object); err != nil {
		return fmt.Errorf("creating %s: %w", describeObject(object), err)
	}
	logMutation(ctx, "Created object", object)
	return nil
}

// ApplyRetained is like Apply but sets no owner reference. The object outlives the owner, and a new
// owner with the same name adopts it.
func (w *Writer) ApplyRetained(ctx context.Context, desired client.Object) error {
	content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(desired)
	if err != nil {
		return fmt.Errorf("encoding %s: %w", describeObject(desired), err)
	}
	delete(content, "status")
	encoded, err := json.Marshal(content)
	if err != nil {
		return fmt.Errorf("encoding %s: %w", describeObject(desired), err)
	}
	applyConfig := &unstructured.Unstructured{Object: content}
	setAppliedHash(applyConfig, fmt.Sprintf("%x", sha256.Sum256(encoded))[:16])
	setAppliedHash(desired, applyConfig.GetAnnotations()[annotationAppliedHash])

	cached := newEmptyObject(desired)
	if err := w.Client.Get(ctx, client.ObjectKeyFromObject(desired), cached); err == nil && isUpToDate(applyConfig, cached) {
		return nil
	}
	var resourceVersion string
	for range maxAttempts {
		if resourceVersion, err = w.createOrApply(ctx, desired, applyConfig.DeepCopy()); !apierrors.IsConflict(err) &&
			!apierrors.IsAlreadyExists(err) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("writing %s: %w", describeObject(desired), err)
	}
	w.Changed = w.Changed || resourceVersion != cached.GetResourceVersion()
	return nil
}

// createOrApply makes one attempt to write the object and returns its resourceVersion.
func (w *Writer) createOrApply(ctx context.Context, desired client.Object, applyConfig *unstructured.Unstructured) (string, error) {
	live := newEmptyObject(desired)
	switch err := w.APIReader.Get(ctx, client.ObjectKeyFromObject(desired), live); {
	case apierrors.IsNotFound(err):
		created := desired.DeepCopyObject().(client.Object)
		if err := w.Client.Create(ctx, created, client.FieldOwner(FieldOwner)); err != nil {
			return "", err
		}
		logMutation(ctx, "Created object", created)
		return created.GetResourceVersion(), w.upgradeManagedFields(ctx, created)
	case err != nil:
		return "", err
	case !w.Owns(live):
		return "", &OwnershipError{desired.GetObjectKind().GroupVersionKind().Kind, desired.GetName()}
	}
	if err := w.upgradeManagedFields(ctx, live); err != nil { // Completes an interrupted creation.
		return "", err
	}
	if isUpToDate(applyConfig, live) {
		return live.GetResourceVersion(), nil
	}
	applyConfig.SetUID(live.GetUID())
	applyConfig.SetResourceVersion(live.GetResourceVersion())
	err := w.Client.Apply(ctx, client.ApplyConfigurationFromUnstructured(applyConfig), client.FieldOwner(FieldOwner), client.ForceOwnership)
	if err == nil && applyConfig.GetResourceVersion() != live.GetResourceVersion() {
		logMutation(ctx, "Updated object", desired)
	}
	return applyConfig.GetResourceVersion(), err // Apply stored the response in applyConfig.
}

// upgradeManagedFields transfers the fields written by a create request to server-side apply, so
// that a later apply can remove them.
func (w *Writer) upgradeManagedFields(ctx context.Context, created client.Object) error {
	patch, err := csaupgrade.UpgradeManagedFieldsPatch(created, sets.New(FieldOwner), FieldOwner)
	if err != nil || len(patch) == 0 {
		return err
	}
	if err := w.Client.Patch(ctx, created, client.RawPatch(types.JSONPatchType, patch)); err != nil {
		return err
	}
	log.FromContext(ctx).V(1).Info("Upgraded managed fields", "kind", objectKind(created), "object", created.GetName())
	return nil
}

// Owns reports whether the owner is the controller of o, or o has no controller and carries the
// owner's label. An object that was applied by this package and has lost that label counts too.
func (w *Writer) Owns(o client.Object) bool {
	if controller := metav1.GetControllerOf(o); controller != nil {
		return controller.UID == w.Owner.UID
	}
	label, hasLabel := o.GetLabels()[w.LabelKey]
	return label == w.LabelValue || !hasLabel && o.GetAnnotations()[annotationAppliedHash] != ""
}

// Merge sends fields as a JSON merge patch. It fails if the object's UID or resourceVersion differs
// from observed, and it does not update observed.
func (w *Writer) Merge(ctx context.Context, observed client.Object, fields map[string]any) error {
	meta, _ := fields["metadata"].(map[string]any)
	if meta == nil {
		meta = map[string]any{}
		fields["metadata"] = meta
	}
	meta["uid"], meta["resourceVersion"] = observed.GetUID(), observed.GetResourceVersion()
	patch, err := json.Marshal(fields)
	if err != nil {
		return fmt.Errorf("encoding the patch for %s: %w", describeObject(observed), err)
	}
	target := observed.DeepCopyObject().(client.Object)
	if err := w.Client.Patch(ctx, target, client.RawPatch(types.MergePatchType, patch), client.FieldOwner(mergeOwner)); err != nil {
		return fmt.Errorf("patching %s: %w", describeObject(observed), err)
	}
	// Removing the last finalizer deletes the object and may return the old resourceVersion.
	if target.GetResourceVersion() == observed.GetResourceVersion() && observed.GetDeletionTimestamp().IsZero() {
		return nil
	}
	if _, isSecret := observed.(*corev1.Secret); isSecret {
		logMutation(ctx, "Patched object", observed)
	} else {
		logMutation(ctx, "Patched object", observed, "patch", string(patch))
	}
	return nil
}

// Annotate sets an annotation with the preconditions of Merge. A nil value removes it.
func (w *Writer) Annotate(ctx context.Context, observed client.Object, name string, value any) error {
	return w.Merge(ctx, observed, map[string]any{"metadata": map[string]any{"annotations": map[string]any{name: value}}})
}

// Delete deletes an object if its UID and resourceVersion match observed. It ignores NotFound.
func (w *Writer) Delete(ctx context.Context, observed client.Object, options ...client.DeleteOption) error {
	// Deleting a terminating object has no effect unless an option shortens the grace period.
	terminating := !observed.GetDeletionTimestamp().IsZero()
	noOp := terminating && len(options) == 0
	options = append(options, client.Preconditions{UID: new(observed.GetUID()), ResourceVersion: new(observed.GetResourceVersion())})
	err := w.Client.Delete(ctx, observed, options...)
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("deleting %s: %w", describeObject(observed), err)
	}
	if err == nil && !noOp {
		logMutation(ctx, "Deleted object", observed, "uid", observed.GetUID(), "forced", terminating)
	}
	return nil
}

// isUpToDate reports whether o contains all fields of applyConfig, including its hash annotation.
// It ignores fields added by other managers or by defaulting, except in selectors.
func isUpToDate(applyConfig *unstructured.Unstructured, o client.Object) bool {
	for _, f := range o.GetManagedFields() {
		if f.Manager == FieldOwner && f.Operation == metav1.ManagedFieldsOperationUpdate && f.Subresource == "" {
			return false // The managed fields were not upgraded after creation.
		}
	}
	actual, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
	if err != nil {
		return false
	}
	actual["apiVersion"], actual["kind"] = applyConfig.GetAPIVersion(), applyConfig.GetKind() // Typed reads may omit TypeMeta.
	return containsFields(actual, applyConfig.Object)
}

// containsFields reports whether the JSON value desired is a subset of actual.
func containsFields(actual, desired any) bool {
	switch desired := desired.(type) {
	case nil:
		return true
	case map[string]any:
		fields, _ := actual.(map[string]any)
		for key, value := range desired {
			if !containsFields(fields[key], value) || isSelectorField(key) && !reflect.DeepEqual(fields[key], value) {
				return false
			}
		}
		return true
	case []any:
		items, _ := actual.([]any)
		for i, value := range desired {
			if i >= len(items) || !containsFields(items[i], value) {
				return false
			}
		}
		return true
	}
	return actual == desired
}

// isSelectorField reports whether a field holds a label selector, whose meaning changes with every
// additional entry. Selectors are atomic, so an apply removes such entries.
func isSelectorField(name string) bool {
	return name == "selector" || name == "podSelector" || name == "namespaceSelector"
}

// newEmptyObject returns a zero object of the same type as o.
func newEmptyObject(o client.Object) client.Object {
	return reflect.New(reflect.TypeOf(o).Elem()).Interface().(client.Object)
}

func setAppliedHash(o client.Object, hash string) {
	annotations := o.GetAnnotations()
	if annotations == nil {
		annotations = map[string]string{}
	}
	annotations[annotationAppliedHash] = hash
	o.SetAnnotations(annotations)
}

func objectKind(o client.Object) string {
	if kind := o.GetObjectKind().GroupVersionKind().Kind; kind != "" {
		return kind
	}
	return reflect.TypeOf(o).Elem().Name()
}

func describeObject(o client.Object) string { return objectKind(o) + " " + o.GetName() }

// logMutation uses the key "object" because controller-runtime uses "name" for the OpenBaoCluster.
func logMutation(ctx context.Context, message string, o client.Object, keysAndValues ...any) {
	log.FromContext(ctx).WithValues("kind", objectKind(o), "object", o.GetName()).Info(message, keysAndValues...)
}
