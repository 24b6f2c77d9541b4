package managertest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"

	"github.com/baokms/baokms/internal/testutil/poll"
)

// ManagerNamespace is the namespace that the manifests in config/ use.
const ManagerNamespace = "baokms-system"

// MustReadManifests returns the objects in a file under config/.
func MustReadManifests(t *testing.T, file string) []*unstructured.Unstructured {
	t.Helper()
	all, err := ReadManifests(file)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// ReadManifests is like MustReadManifests, but returns the error.
func ReadManifests(file string) ([]*unstructured.Unstructured, error) {
	f, err := os.Open(filepath.Join(Env.Root, "config", filepath.FromSlash(file)))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var all []*unstructured.Unstructured
	for d := utilyaml.NewYAMLOrJSONDecoder(f, 4096); ; {
		o := &unstructured.Unstructured{}
		err := d.Decode(o)
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		if len(o.Object) > 0 {
			all = append(all, o)
		}
	}
}

// ApplyManifests creates the objects in files under config/. Tests share these objects, so they are
// never deleted.
func ApplyManifests(files ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), poll.Timeout)
	defer cancel()
	system := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: ManagerNamespace}}
	if err := Env.Client.Create(ctx, system); err != nil && !apierrors.IsAlreadyExists(err) {
		return err
	}
	for _, file := range files {
		all, err := ReadManifests(file)
		if err != nil {
			return err
		}
		for _, o := range all {
			if err := Env.Client.Create(ctx, o); err != nil {
				return fmt.Errorf("%s: %w", file, err)
			}
		}
	}
	return nil
}

var applyManagerRBACOnce = sync.OnceValue(func() error {
	return ApplyManifests("rbac/manager-role.yaml", "rbac/manager-binding.yaml", "rbac/manager-metrics-reader.yaml")
})

// ApplyManagerRBAC installs the manager's RBAC manifests and returns the granted permissions.
func ApplyManagerRBAC(t *testing.T) map[string]bool {
	t.Helper()
	if err := applyManagerRBACOnce(); err != nil {
		t.Fatal(err)
	}
	return GrantedPermissions(t, "rbac/manager-role.yaml")
}

// GrantedPermissions returns the permissions of the roles in file as "namespace group/resource
// verb".
func GrantedPermissions(t *testing.T, file string) map[string]bool {
	t.Helper()
	granted := map[string]bool{}
	for _, o := range MustReadManifests(t, file) {
		var role rbacv1.ClusterRole // a Role has the same rules
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &role); err != nil {
			t.Fatal(err)
		}
		for _, r := range role.Rules {
			for _, group := range r.APIGroups {
				for _, resource := range r.Resources {
					for _, verb := range r.Verbs {
						granted[APIRequest{namespace: o.GetNamespace(), Group: group, Resource: resource, Verb: verb}.String()] = true
					}
				}
			}
		}
	}
	return granted
}

// CreateToken returns a service account token. bound may be nil.
func CreateToken(t *testing.T, namespace, name string, bound *authenticationv1.BoundObjectReference) string {
	t.Helper()
	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: namespace}}
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{BoundObjectRef: bound}}
	if err := Env.Client.SubResource("token").Create(t.Context(), account, request); err != nil {
		t.Fatal(err)
	}
	return request.Status.Token
}
