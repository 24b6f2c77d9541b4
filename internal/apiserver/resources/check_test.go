package resources

import (
	"errors"
	"strings"
	"testing"
)

func TestCheckNameSuggestsTheSpelling(t *testing.T) {
	for name, want := range map[string]string{
		"secret":                            "secrets",
		"Secrets":                           "secrets",
		"secrtes":                           "secrets",
		"secrets.v1":                        "secrets",
		"secrets.core":                      "secrets",
		"secrets.apps":                      "secrets",
		"configmap":                         "configmaps",
		"config-maps":                       "configmaps",
		"cm":                                "configmaps",
		"deployments":                       "deployments.apps",
		"deployment.apps":                   "deployments.apps",
		"deployments.app":                   "deployments.apps",
		"deployments.v1.apps":               "deployments.apps",
		"ingresses.networking":              "ingresses.networking.k8s.io",
		"ingresses.extensions":              "ingresses.networking.k8s.io",
		"networkpolicys.networking.k8s.io":  "networkpolicies.networking.k8s.io",
		"clusterroles.authorization.k8s.io": "clusterroles.rbac.authorization.k8s.io",
		"crd":                               "customresourcedefinitions.apiextensions.k8s.io",
		"*.app":                             "*.apps",
		"*.v1.apps":                         "*.apps",
		"*.v1":                              "*.",
		"*.core":                            "*.",
		"*.rbac":                            "*.rbac.authorization.k8s.io",
		"*.example":                         "",
		"widgets":                           "",
		"widgets.example":                   "",
		"":                                  "",
	} {
		err, ok := errors.AsType[*NameError](CheckName(name))
		if !ok || err.Suggestion != want || !strings.Contains(err.Error(), want) {
			t.Errorf("CheckName(%q) = %v, want the suggestion %q", name, err, want)
		}
		if IsBuiltIn(name) {
			t.Errorf("IsBuiltIn(%q) = true", name)
		}
	}
}

func TestCheckNameAcceptsPossibleResources(t *testing.T) {
	for name, isBuiltIn := range map[string]bool{
		"secrets":                            true,
		"secrets.":                           true,
		"endpoints":                          true,
		"events":                             true,
		"deployments.apps":                   true,
		"networkpolicies.networking.k8s.io":  true,
		"apiservices.apiregistration.k8s.io": true,
		"*.*":                                false,
		"*.":                                 false,
		"*.apps":                             false,
		"*.apiextensions.k8s.io":             false,
		"*.example.net":                      false,
		"secret.example.net":                 false,
		"widgets.v1.example.net":             false,
		"gateways.gateway.networking.k8s.io": false,
		"pods.metrics.k8s.io":                false,
		"podsecuritypolicies.policy":         false, // removed
		"futurethings.resource.k8s.io":       false,
	} {
		if err := CheckName(name); err != nil {
			t.Error(err)
		}
		if got := IsBuiltIn(name); got != isBuiltIn {
			t.Errorf("IsBuiltIn(%q) = %v", name, got)
		}
	}
}

func TestShortNamesHaveKnownKinds(t *testing.T) {
	for name, kind := range shortNames {
		if _, ok := builtInKinds()[kind]; !ok {
			t.Errorf("%s stands for the unknown kind %s", name, kind)
		}
	}
}
