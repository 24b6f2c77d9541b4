package rewrite

import (
	"errors"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// fakeDiscovery returns a discovery result in which several groups serve the same names.
func fakeDiscovery() []*metav1.APIResourceList {
	list := func(gv string, verbs string, names ...string) *metav1.APIResourceList {
		l := &metav1.APIResourceList{GroupVersion: gv}
		for _, name := range names {
			l.APIResources = append(l.APIResources, metav1.APIResource{Name: name, Verbs: strings.Fields(verbs)})
		}
		return l
	}
	return []*metav1.APIResourceList{
		list("serving.example.dev/v1", "list patch", "services", "deployments", "things"),
		list("events.k8s.io/v1", "list patch", "events"),
		list("v1", "create", "bindings"),
		list("v1", "list patch", "secrets", "services", "endpoints", "nodes", "events", "replicationcontrollers"),
		list("metrics.k8s.io/v1beta1", "list", "nodes"),
		list("apps/v1", "list patch", "deployments"),
		list("networking.k8s.io/v1", "list patch", "ingresses"),
		list("apiregistration.k8s.io/v1", "list patch", "apiservices"),
		list("future.k8s.io/v1", "list patch", "widgets"),
	}
}

func TestResolveResource(t *testing.T) {
	for name, want := range map[string]string{
		"secrets":                    "/v1, Resource=secrets",
		"services/specs":             "/v1, Resource=services",
		"services":                   "/v1, Resource=services",
		"services/endpoints":         "/v1, Resource=endpoints",
		"minions":                    "/v1, Resource=nodes",
		"nodes":                      "/v1, Resource=nodes",
		"controllers":                "/v1, Resource=replicationcontrollers",
		"events":                     "/v1, Resource=events",
		"events.events.k8s.io":       "events.k8s.io/v1, Resource=events",
		"ingress":                    "networking.k8s.io/v1, Resource=ingresses",
		"deployments":                "apps/v1, Resource=deployments",
		"deployments.apps":           "apps/v1, Resource=deployments",
		"serving.example.dev/things": "serving.example.dev/v1, Resource=things",
		"things.serving.example.dev": "serving.example.dev/v1, Resource=things",
		"widgets":                    "future.k8s.io/v1, Resource=widgets",

		"apiregistration.k8s.io/apiservices": "apiregistration.k8s.io/v1, Resource=apiservices",
	} {
		if got, err := ResolveResource(name, fakeDiscovery()); err != nil || got.String() != want {
			t.Errorf("%s resolved to %v, want %s; error: %v", name, got, want, err)
		}
	}
	for name, want := range map[string]struct {
		err    error
		detail string
	}{
		"things":                            {errUnknownResource, ""},
		"":                                  {errUnknownResource, ""},
		"example.org/secrets":               {errUnknownResource, ""},
		"podsecuritypolicy":                 {errUnknownResource, "kubectl api-resources"},
		"secrets/status":                    {errSubresource, " secrets "},
		"serving.example.dev/things/status": {errSubresource, " serving.example.dev/things "},
		"bindings":                          {errNotRewritable, " bindings "},
		"nodes.metrics.k8s.io":              {errNotRewritable, ""},
	} {
		got, err := ResolveResource(name, fakeDiscovery())
		if !errors.Is(err, want.err) || !got.Empty() || !strings.HasPrefix(err.Error(), name+": ") ||
			!strings.Contains(err.Error(), want.detail) {
			t.Errorf("%s: got %v, %v; want error %q with detail %q", name, got, err, want.err, want.detail)
		}
	}
}

func TestResolveResourcesRemovesDuplicates(t *testing.T) {
	served := []*metav1.APIResourceList{{GroupVersion: "v1",
		APIResources: []metav1.APIResource{{Name: "services", Verbs: metav1.Verbs{"list", "patch"}}}}}
	if got, err := ResolveResources([]string{"services/specs", "services"}, served); err != nil || len(got) != 1 {
		t.Errorf("two names for one resource resolved to %v, %v; want one resource", got, err)
	}
	if _, err := ResolveResources([]string{"services", "things"}, served); err == nil {
		t.Error("an unknown resource did not cause an error")
	}
}
