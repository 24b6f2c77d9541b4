package chart

import (
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/action"
	"sigs.k8s.io/yaml"
)

// Each error must identify the invalid value. The chart's own checks must also give a remedy.
func TestInvalidValuesAreRejected(t *testing.T) {
	digest := "sha256:" + strings.Repeat("0", 63)
	cases := []struct {
		name string
		input
		wantInError []string
	}{
		{"unknown value", input{values: "replicas: 2"}, []string{"additional properties 'replicas' not allowed"}},
		{"misspelled value", input{values: "manager: {replica: 2}"}, []string{"'/manager'", "additional properties 'replica' not allowed"}},
		{"misspelled nested value", input{values: "manager: {metrics: {serviceMonitor: {enable: true}}}"},
			[]string{"'/manager/metrics/serviceMonitor'", "'enable' not allowed"}},
		{"empty repository", input{values: "image: {repository: ''}"}, []string{"'/image/repository'", "minLength"}},
		{"tag in repository", input{values: "image: {repository: 'a/b:v1'}"}, []string{"'/image/repository'", "does not match pattern"}},
		{"truncated digest", input{values: "image: {digest: '" + digest + "'}"},
			[]string{"'/image/digest'", "does not match pattern", "[0-9a-f]{64}"}},
		{"numeric tag", input{values: "image: {tag: 1.20}"}, []string{"'/image/tag'", "got number, want string"}},
		{"invalid pull policy", input{values: "image: {pullPolicy: Sometimes}"},
			[]string{"'/image/pullPolicy'", "'Always', 'IfNotPresent', 'Never'"}},
		{"invalid log level", input{values: "log: {level: loud}"}, []string{"'/log/level'", "'debug', 'info', 'warn', 'error'"}},
		{"quoted replicas", input{values: "manager: {replicas: '2'}"}, []string{"'/manager/replicas'", "got string, want integer"}},
		{"zero concurrency", input{values: "manager: {concurrency: 0}"}, []string{"'/manager/concurrency'", "want 1"}},
		{"privileged port", input{values: "manager: {metrics: {port: 443}}"}, []string{"'/manager/metrics/port'", "want 1,024"}},
		{"reader without namespace", input{values: "manager: {metrics: {readers: [{name: prometheus}]}}"},
			[]string{"'/manager/metrics/readers/0'", "missing property 'namespace'"}},
		{"zero disruption budget", input{values: "manager: {podDisruptionBudget: {maxUnavailable: 0}}"},
			[]string{"'/manager/podDisruptionBudget/maxUnavailable'", "want 1"}},
		{"non-string label", input{values: "manager: {podLabels: {team: true}}"}, []string{"'/manager/podLabels/team'", "want string"}},
		{"invalid toleration effect", input{values: "reporter: {tolerations: [{effect: Never}]}"},
			[]string{"'/reporter/tolerations/0/effect'", "'NoSchedule'"}},
		{"relative socket path", input{values: "reporter: {reportSocket: run/a/report.sock}"},
			[]string{"'/reporter/reportSocket'", "does not match pattern"}},
		{"socket path traversal", input{values: "reporter: {reportSocket: /run/a/../containerd/containerd.sock}"},
			[]string{"'/reporter/reportSocket'", "does not match pattern"}},
		{"socket path too long", input{values: "reporter: {reportSocket: /run/" + strings.Repeat("a", 101) + "/r}"},
			[]string{"'/reporter/reportSocket'", "maxLength: got 108, want 107"}},
		{"root group", input{values: "reporter: {socketGroupID: 0}"}, []string{"'/reporter/socketGroupID'", "want 1"}},
		{"zero interval", input{values: "reporter: {interval: 0s}"}, []string{"'/reporter/interval'", "does not match pattern"}},
		{"interval without unit", input{values: "reporter: {interval: '30'}"}, []string{"'/reporter/interval'", "does not match pattern"}},
		{"zero maxUnavailable", input{values: "reporter: {maxUnavailable: 0}"}, []string{"'/reporter/maxUnavailable'"}},
		{"empty network peer", input{values: "networkPolicy: {metricsFrom: [{}]}"},
			[]string{"'/networkPolicy/metricsFrom/0'", "minProperties"}},
		{"IP address instead of CIDR", input{values: "networkPolicy: {apiServerCIDRs: [192.0.2.1]}"},
			[]string{"'/networkPolicy/apiServerCIDRs/0'", "does not match pattern"}},

		{"default namespace", input{namespace: "default"}, []string{"namespace default", "--namespace baokms-system --create-namespace"}},
		{"all components disabled", input{values: "{manager: {enabled: false}, reporter: {enabled: false}, crds: {install: false}}"},
			[]string{"manager.enabled", "reporter.enabled", "openbao.enabled", "crds.install"}},
		{"OpenBao in the reporters' namespace", input{values: "openbao: {enabled: true, namespace: baokms-system}"},
			[]string{"openbao.namespace", "reporter.enabled"}},
		{"unverified OpenBao ServiceMonitor", input{values: "openbao: {enabled: true, serviceMonitor: {enabled: true}}"},
			[]string{"openbao.serviceMonitor.insecureSkipVerify"}},
		{"socket in /run", input{values: "reporter: {reportSocket: /run/report.sock}"},
			[]string{"reporter.reportSocket", " /run,", "/run/openbao-kms-report/report.sock"}},
		{"socket in /var/run", input{values: "reporter: {reportSocket: /var/run/report.sock}"},
			[]string{"reporter.reportSocket", " /var/run,"}},
		{"socket in root directory", input{values: "reporter: {reportSocket: /report.sock}"}, []string{"reporter.reportSocket", " /,"}},
		{"socket in KMS socket directory", input{values: "reporter: {reportSocket: /run/openbao-kms/report.sock}"},
			[]string{"reporter.reportSocket", " /run/openbao-kms,", "KMS socket"}},
		{"socket in KMS socket directory via /var/run", input{values: "reporter: {reportSocket: /var/run/openbao-kms/report.sock}"},
			[]string{"reporter.reportSocket", " /var/run/openbao-kms,"}},
		{"socket under /etc", input{values: "reporter: {reportSocket: /etc/kubernetes/report/r.sock}"},
			[]string{"reporter.reportSocket", " /etc/kubernetes/report,"}},
		{"socket under /usr", input{values: "reporter: {reportSocket: /usr/local/bin/r.sock}"},
			[]string{"reporter.reportSocket", " /usr/local/bin,"}},
		{"remote reporters without local components",
			input{values: "{manager: {enabled: false}, reporter: {enabled: false}, remoteReporters: {enabled: true}}"},
			[]string{"remoteReporters.enabled"}},
		{"ServiceMonitor without metrics", input{values: "manager: {metrics: {enabled: false, serviceMonitor: {enabled: true}}}"},
			[]string{"manager.metrics.enabled"}},
		{"ServiceMonitor without certificate", input{values: "manager: {metrics: {serviceMonitor: {enabled: true}}}"},
			[]string{"manager.metrics.certificateSecretName", "insecureSkipVerify"}},

		{"unsupported Kubernetes version", input{kubernetes: "v1.33.9"}, []string{"kubeVersion: >=1.34.0-0", "1.33.9"}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			_, err := renderRelease(t, c.input)
			if err == nil {
				t.Fatal("rendering succeeded, want an error")
			}
			for _, want := range c.wantInError {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("error %q does not contain %q", err, want)
				}
			}
		})
	}
}

func TestBoundaryValuesAreAccepted(t *testing.T) {
	for name, in := range map[string]input{
		"newest Kubernetes version":        {kubernetes: "v1.37.2"},
		"vendor version suffix":            {kubernetes: "v1.34.0-eks-1a2b3c"},
		"socket under /var/run":            {values: "reporter: {reportSocket: /var/run/report/r.sock}"},
		"unsafe socket, reporter disabled": {values: "reporter: {enabled: false, reportSocket: /run/r.sock}"},
		"insecure ServiceMonitor":          {values: "manager: {metrics: {serviceMonitor: {enabled: true, insecureSkipVerify: true}}}"},
		"ServiceMonitor, manager disabled": {values: "manager: {enabled: false, metrics: {serviceMonitor: {enabled: true}}}"},
		"zero replicas":                    {values: "manager: {replicas: 0}"},
		"global values":                    {values: "global: {anything: 1}"},
		"longest socket path":              {values: "reporter: {reportSocket: /run/" + strings.Repeat("a", 100) + "/r}"},
	} {
		if _, err := renderRelease(t, in); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// schemaNode is the subset of JSON Schema that the test inspects.
type schemaNode struct {
	Ref                  string                 `json:"$ref"`
	AllOf                []*schemaNode          `json:"allOf"`
	Type                 any                    `json:"type"`
	Description          string                 `json:"description"`
	Properties           map[string]*schemaNode `json:"properties"`
	AdditionalProperties json.RawMessage        `json:"additionalProperties"`
	Definitions          map[string]*schemaNode `json:"definitions"`
}

// The schema and values.yaml must have the same keys. Every key needs a description, and objects
// that the chart defines must reject unknown keys.
func TestSchemaMatchesValues(t *testing.T) {
	var schema schemaNode
	if err := json.Unmarshal([]byte(readFile(t, filepath.Join(chartPath, "values.schema.json"))), &schema); err != nil {
		t.Fatal(err)
	}
	var values map[string]any
	if err := yaml.UnmarshalStrict([]byte(readFile(t, filepath.Join(chartPath, "values.yaml"))), &values); err != nil {
		t.Fatal(err)
	}
	resolve := func(n *schemaNode) *schemaNode {
		for n.Ref != "" || len(n.AllOf) == 1 {
			if n.Ref == "" {
				n = n.AllOf[0]
				continue
			}
			n = schema.Definitions[strings.TrimPrefix(n.Ref, "#/definitions/")]
		}
		return n
	}
	// The chart does not define the fields of these objects.
	kubernetesTypes := map[string]bool{".global": true, "resources": true, "affinity": true, "seLinuxOptions": true}
	var walk func(path string, n *schemaNode, value any)
	walk = func(path string, n *schemaNode, value any) {
		n = resolve(n)
		if n.Description == "" && path != "" {
			t.Errorf("%s: the schema has no description", path)
		}
		last := path[strings.LastIndex(path, ".")+1:]
		if n.Properties == nil || kubernetesTypes[last] {
			return
		}
		if string(n.AdditionalProperties) != "false" {
			t.Errorf("%s: the schema allows unknown keys", path)
		}
		fields, ok := value.(map[string]any)
		if !ok {
			t.Fatalf("%s is not an object in values.yaml", path)
		}
		known := slices.Sorted(maps.Keys(n.Properties))
		if path == "" {
			known = slices.DeleteFunc(known, func(k string) bool { return k == "global" })
		}
		if got := slices.Sorted(maps.Keys(fields)); !slices.Equal(got, known) {
			t.Errorf("%s: values.yaml has %v, the schema %v", path, got, known)
		}
		for field, rule := range n.Properties {
			if path == "" && field == "global" {
				continue
			}
			walk(path+"."+field, rule, fields[field])
		}
	}
	walk("", &schema, values)
}

// The only accepted finding is the missing chart icon.
func TestHelmLint(t *testing.T) {
	for _, values := range []string{"", allOptions} {
		lint := action.NewLint()
		lint.Strict, lint.Namespace = true, systemNamespace
		result := lint.Run([]string{chartPath}, parseValues(t, values))
		for _, err := range result.Errors {
			t.Error(err)
		}
		if result.TotalChartsLinted != 1 {
			t.Errorf("linted %d charts, want 1", result.TotalChartsLinted)
		}
		for _, m := range result.Messages {
			if m.Err.Error() != "icon is recommended" {
				t.Errorf("%v", m)
			}
		}
	}
}
