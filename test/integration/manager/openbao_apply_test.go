package manager

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/apply"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/test/framework/managertest"
)

// callRecorder records the API calls of an apply.Writer.
type callRecorder struct {
	calls  []string
	before map[string]func() // hooks by verb; each runs once, before the call
}

func (rec *callRecorder) recordCall(verb string) {
	rec.calls = append(rec.calls, verb)
	if f := rec.before[verb]; f != nil {
		delete(rec.before, verb)
		f()
	}
}

func (rec *callRecorder) newWriter(uid types.UID) *apply.Writer {
	live := interceptor.NewClient(managertest.Env.Client, interceptor.Funcs{
		Get: func(ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, opts ...client.GetOption) error {
			rec.recordCall("get")
			return c.Get(ctx, key, o, opts...)
		},
	})
	writing := interceptor.NewClient(managertest.Env.Client, interceptor.Funcs{
		Create: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.CreateOption) error {
			rec.recordCall("create")
			return c.Create(ctx, o, opts...)
		},
		Patch: func(ctx context.Context, c client.WithWatch, o client.Object, p client.Patch, opts ...client.PatchOption) error {
			rec.recordCall("patch")
			return c.Patch(ctx, o, p, opts...)
		},
		Apply: func(ctx context.Context, c client.WithWatch, o runtime.ApplyConfiguration, opts ...client.ApplyOption) error {
			rec.recordCall("apply")
			return c.Apply(ctx, o, opts...)
		},
	})
	return &apply.Writer{Client: writing, APIReader: live, LabelKey: "cluster", LabelValue: "bao",
		Owner: metav1.OwnerReference{APIVersion: "kms.baokms.io/v1alpha1", Kind: "OpenBaoCluster",
			Name: "bao", UID: uid, Controller: new(true)}}
}

// newConfigMap returns a ConfigMap that maps each entry to itself.
func newConfigMap(t *testing.T, entries ...string) *corev1.ConfigMap {
	m := &corev1.ConfigMap{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "ConfigMap"},
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: managertest.UniqueName(t, "notes"),
			Labels: map[string]string{"cluster": "bao"}}, Data: map[string]string{}}
	for _, e := range entries {
		m.Data[e] = e
	}
	return m
}

// Behavior numbers refer to docs/design/openbao-cluster.md.
func TestApplyWriter(t *testing.T) {
	createUnowned := func(t *testing.T) {
		unowned := &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: managertest.UniqueName(t, "notes")},
			Data:       map[string]string{"external": "x"},
		}
		if err := managertest.Env.Client.Create(t.Context(), unowned); err != nil {
			t.Fatal(err)
		}
	}
	assertNotModified := func(t *testing.T, err error) {
		t.Helper()
		var conflict *apply.OwnershipError
		if !errors.As(err, &conflict) {
			t.Errorf("got error %v, want an ownership conflict", err)
		}
		if current := managertest.GetObject(t, newConfigMap(t)); len(current.Data) != 1 ||
			current.Data["external"] == "" || len(current.OwnerReferences) > 0 {
			t.Errorf("writer modified an object that it does not own: %+v", current)
		}
	}
	// Behavior 9.
	t.Run("object replaced between read and write", func(t *testing.T) {
		rec := &callRecorder{}
		writer := rec.newWriter("9")
		if err := writer.Apply(t.Context(), newConfigMap(t, "a")); err != nil {
			t.Fatal(err)
		}
		managertest.DeleteOnCleanup(t, newConfigMap(t))
		rec.before = map[string]func(){"apply": func() {
			if err := managertest.Env.Client.Delete(t.Context(), newConfigMap(t)); err != nil {
				t.Fatal(err)
			}
			createUnowned(t)
		}}
		assertNotModified(t, writer.Apply(t.Context(), newConfigMap(t, "b")))
	})
	// Behavior 10.
	t.Run("object created concurrently", func(t *testing.T) {
		rec := &callRecorder{before: map[string]func(){"create": func() { createUnowned(t) }}}
		managertest.DeleteOnCleanup(t, newConfigMap(t))
		assertNotModified(t, rec.newWriter("10").Apply(t.Context(), newConfigMap(t, "a")))
	})
	// This subtest and the next two cover behavior 11.
	t.Run("field ownership moves to server-side apply", func(t *testing.T) {
		rec := &callRecorder{}
		writer := rec.newWriter("11")
		if err := writer.Apply(t.Context(), newConfigMap(t, "a", "b")); err != nil {
			t.Fatal(err)
		}
		managertest.DeleteOnCleanup(t, newConfigMap(t))
		if got := strings.Join(rec.calls, " "); got != "get create patch" {
			t.Errorf("first Apply sent %s, want get create patch", got)
		}
		created := managertest.GetObject(t, newConfigMap(t))
		if len(created.ManagedFields) != 1 || created.ManagedFields[0].Operation != metav1.ManagedFieldsOperationApply {
			t.Errorf("managedFields = %+v, want one Apply entry", created.ManagedFields)
		}
		rec.calls = nil
		if err := writer.Apply(t.Context(), newConfigMap(t, "a", "b")); err != nil || len(rec.calls) > 0 {
			t.Errorf("unchanged Apply sent %s (error %v), want no requests", rec.calls, err)
		}
		if err := writer.Apply(t.Context(), newConfigMap(t, "a")); err != nil {
			t.Fatal(err)
		}
		if current := managertest.GetObject(t, newConfigMap(t)); len(current.Data) != 1 {
			t.Errorf("removed entry is still present: %v", current.Data)
		}
	})
	t.Run("defaulted fields are not a change", func(t *testing.T) {
		c := &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "defaults", UID: "11"},
			Spec: v1alpha1.OpenBaoClusterSpec{
				Version: "2.6.2", Replicas: 3, Storage: v1alpha1.Storage{Size: resource.MustParse("10240Mi")},
				Seal:    v1alpha1.Seal{Static: &v1alpha1.StaticSeal{SecretName: "s", Key: "1"}},
				Service: v1alpha1.Service{Type: corev1.ServiceTypeLoadBalancer},
				Pods:    v1alpha1.Pods{Resources: corev1.ResourceRequirements{Limits: corev1.ResourceList{"cpu": resource.MustParse("0.5")}}}}}
		rec := &callRecorder{}
		writer := rec.newWriter(c.UID)
		for i, o := range render.Objects(c, render.DesiredState{Voters: 1, InitConfig: render.EmptyInitConfig, ManagerImage: "x"}) {
			if err := writer.Apply(t.Context(), o); err != nil {
				t.Fatal(err)
			}
			managertest.DeleteOnCleanup(t, o)
			rec.calls = nil
			again := render.Objects(c, render.DesiredState{Voters: 1, InitConfig: render.EmptyInitConfig, ManagerImage: "x"})[i]
			if err := writer.Apply(t.Context(), again); err != nil || len(rec.calls) > 0 {
				t.Errorf("unchanged Apply of %T %s sent %s (error %v), want no requests", o, o.GetName(), rec.calls, err)
			}
		}
	})
	t.Run("additional selector entries are removed", func(t *testing.T) {
		c := &v1alpha1.OpenBaoCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "selectors", UID: "11"}}
		c.Spec.Version, c.Spec.Seal.Static = "2.7.2", &v1alpha1.StaticSeal{SecretName: "s", Key: "1"}
		patches := map[string]string{
			"Service":             `{"spec": {"selector": {"misspelled": "label"}}}`,
			"PodDisruptionBudget": `{"spec": {"selector": {"matchLabels": {"misspelled": "label"}}}}`,
			"NetworkPolicy":       `{"spec": {"podSelector": {"matchLabels": {"misspelled": "label"}}}}`,
		}
		writer := (&callRecorder{}).newWriter(c.UID)
		for _, o := range render.Objects(c, render.DesiredState{Voters: 1}) {
			patch, hasSelector := patches[o.GetObjectKind().GroupVersionKind().Kind]
			if !hasSelector {
				continue
			}
			live, again := o.DeepCopyObject().(client.Object), o.DeepCopyObject().(client.Object)
			must.Succeed(t, writer.Apply(t.Context(), o))
			managertest.DeleteOnCleanup(t, o)
			must.Succeed(t, managertest.Env.Client.Patch(t.Context(), live, client.RawPatch(types.MergePatchType, []byte(patch))))
			must.Succeed(t, writer.Apply(t.Context(), again))
			if current := fmt.Sprint(managertest.GetObject(t, o)); strings.Contains(current, "misspelled") {
				t.Errorf("the selector was not repaired: %s", current)
			}
		}
	})
	t.Run("normalized values are not a change", func(t *testing.T) {
		writer := (&callRecorder{}).newWriter("11")
		for range 3 {
			writer.Changed = false
			// The API server rounds this up to 1m. Mutating admission has a similar effect.
			limits := corev1.ResourceList{"cpu": resource.MustParse("100u")}
			rounded := &corev1.PodTemplate{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PodTemplate"},
				ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "rounded"},
				Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "x",
					Image: "x", Resources: corev1.ResourceRequirements{Limits: limits}}}}}}
			if err := writer.Apply(t.Context(), rounded); err != nil {
				t.Fatal(err)
			}
			managertest.DeleteOnCleanup(t, rounded)
		}
		if writer.Changed {
			t.Error("Changed = true after repeating the same Apply")
		}
	})
	// Behavior 12.
	t.Run("conflict is retried after a new read", func(t *testing.T) {
		rec := &callRecorder{}
		writer := rec.newWriter("12")
		if err := writer.Apply(t.Context(), newConfigMap(t, "a")); err != nil {
			t.Fatal(err)
		}
		managertest.DeleteOnCleanup(t, newConfigMap(t))
		rec.calls = nil
		rec.before = map[string]func(){"apply": func() {
			current := managertest.GetObject(t, newConfigMap(t))
			current.Data["more"] = "x"
			if err := managertest.Env.Client.Update(t.Context(), current); err != nil {
				t.Fatal(err)
			}
		}}
		if err := writer.Apply(t.Context(), newConfigMap(t, "b")); err != nil {
			t.Fatal(err)
		}
		if want := []string{"get", "apply", "get", "apply"}; !slices.Equal(rec.calls, want) {
			t.Errorf("Apply sent %s, want %s", rec.calls, want)
		}
	})
	// Behavior 13.
	t.Run("delete has a UID precondition", func(t *testing.T) {
		stale := managertest.CreateObject(t, newConfigMap(t, "a")).DeepCopy()
		if err := managertest.Env.Client.Delete(t.Context(), stale); err != nil {
			t.Fatal(err)
		}
		createUnowned(t)
		if err := (&callRecorder{}).newWriter("13").Delete(t.Context(), stale); !apierrors.IsConflict(err) {
			t.Errorf("got error %v, want a conflict", err)
		}
		managertest.GetObject(t, newConfigMap(t))
	})
}
