package chart

import (
	"cmp"
	"os"
	"slices"
	"strings"
	"testing"
)

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// Expected object keys by component. NS is a placeholder for the release namespace.
var (
	crdKeys     = []string{"CustomResourceDefinition/kmsnodereports.kms.baokms.io", "CustomResourceDefinition/kmsrotationplans.kms.baokms.io"}
	managerKeys = []string{"Deployment/NS/bao-kms-manager", "ServiceAccount/NS/bao-kms-manager",
		"PodDisruptionBudget/NS/bao-kms-manager"}
	managerRBACKeys = []string{
		"ClusterRole/bao-kms-manager", "ClusterRoleBinding/bao-kms-manager",
		"Role/NS/bao-kms-manager", "RoleBinding/NS/bao-kms-manager",
		"Role/default/bao-kms-manager", "RoleBinding/default/bao-kms-manager",
		"ClusterRole/bao-kms-viewer", "ClusterRole/bao-kms-editor", "ClusterRole/bao-kms-approver",
		"ValidatingAdmissionPolicy/bao-kms-approval", "ValidatingAdmissionPolicyBinding/bao-kms-approval",
	}
	metricsKeys        = []string{"Service/NS/bao-kms-manager-metrics", "ClusterRole/bao-kms-manager-metrics-reader"}
	reporterKeys       = []string{"DaemonSet/NS/bao-kms-node-reporter", "ServiceAccount/NS/bao-kms-node-reporter"}
	reporterRoleKeys   = []string{"ClusterRole/bao-kms-node-reporter"}
	reporterAccessKeys = []string{
		"ClusterRoleBinding/bao-kms-node-reporter", "ClusterRole/bao-kms-node-reporter-metrics",
		"ClusterRoleBinding/bao-kms-node-reporter-metrics",
		"ValidatingAdmissionPolicy/bao-kms-node-reporter", "ValidatingAdmissionPolicyBinding/bao-kms-node-reporter",
	}
	remoteKeys = []string{
		"Namespace/baokms-reporters", "Role/baokms-reporters/bao-kms-remote-reporters",
		"RoleBinding/baokms-reporters/bao-kms-remote-reporters", "ClusterRoleBinding/bao-kms-remote-reporters",
		"ValidatingAdmissionPolicy/bao-kms-remote-reporters", "ValidatingAdmissionPolicyBinding/bao-kms-remote-reporters",
	}
	openbaoKeys = []string{
		"Deployment/baokms-openbao/bao-kms-openbao", "Service/baokms-openbao/bao-kms-openbao-metrics",
		"ServiceAccount/baokms-openbao/bao-kms-openbao",
		"Role/baokms-openbao/bao-kms-openbao", "RoleBinding/baokms-openbao/bao-kms-openbao",
		"ClusterRole/bao-kms-openbao", "ClusterRoleBinding/bao-kms-openbao",
		"ClusterRole/bao-kms-openbao-viewer", "ClusterRole/bao-kms-openbao-admin",
		"ValidatingAdmissionPolicy/bao-kms-openbao-volumes", "ValidatingAdmissionPolicyBinding/bao-kms-openbao-volumes",
		"ValidatingAdmissionPolicy/bao-kms-openbao-controller", "ValidatingAdmissionPolicyBinding/bao-kms-openbao-controller",
	}
	openbaoBaseKeys = []string{
		"CustomResourceDefinition/openbaoclusters.kms.baokms.io", "Namespace/baokms-openbao",
		"ClusterRole/bao-kms-openbao-token-review", "ClusterRoleBinding/bao-kms-openbao-token-review",
		"ValidatingAdmissionPolicy/bao-kms-openbao-author", "ValidatingAdmissionPolicyBinding/bao-kms-openbao-author",
		"ValidatingAdmissionPolicy/bao-kms-openbao-deletion", "ValidatingAdmissionPolicyBinding/bao-kms-openbao-deletion",
		"ValidatingAdmissionPolicy/bao-kms-openbao-base-deletion", "ValidatingAdmissionPolicyBinding/bao-kms-openbao-base-deletion",
	}
)

// combinations lists the supported topologies and the objects that each renders.
var combinations = []struct {
	name string
	input
	want []string
}{
	{"defaults", input{}, slices.Concat(crdKeys, managerKeys, managerRBACKeys, metricsKeys,
		reporterKeys, reporterRoleKeys, reporterAccessKeys)},
	{"custom release name and namespace", input{release: "keys-of-a", namespace: "baokms-openbao-eu"},
		slices.Concat(crdKeys, managerKeys, managerRBACKeys, metricsKeys, reporterKeys, reporterRoleKeys, reporterAccessKeys)},
	{"one replica", input{values: "manager: {replicas: 1}"},
		slices.Concat(crdKeys, managerKeys[:2], managerRBACKeys, metricsKeys, reporterKeys, reporterRoleKeys, reporterAccessKeys)},
	{"no PodDisruptionBudget", input{values: "manager: {podDisruptionBudget: {enabled: false}}"},
		slices.Concat(crdKeys, managerKeys[:2], managerRBACKeys, metricsKeys, reporterKeys, reporterRoleKeys, reporterAccessKeys)},
	{"no CRDs", input{values: "crds: {install: false}"},
		slices.Concat(managerKeys, managerRBACKeys, metricsKeys, reporterKeys, reporterRoleKeys, reporterAccessKeys)},
	{"no reporters", input{values: "reporter: {enabled: false}"},
		slices.Concat(crdKeys, managerKeys, managerRBACKeys, metricsKeys, reporterRoleKeys)},
	{"management cluster", input{values: "{reporter: {enabled: false}, remoteReporters: {enabled: true}}"},
		slices.Concat(crdKeys, managerKeys, managerRBACKeys, metricsKeys, reporterRoleKeys, remoteKeys)},
	{"reporters only", input{values: "{manager: {enabled: false}, crds: {install: false}}"},
		slices.Concat(reporterKeys, reporterRoleKeys, reporterAccessKeys)},
	{"reporters with remote kubeconfig",
		input{values: "{manager: {enabled: false}, crds: {install: false}, reporter: {kubeconfig: {secretName: management}}}"},
		reporterKeys},
	{"manager with remote kubeconfig",
		input{values: "{manager: {kubeconfig: {secretName: workload}}, crds: {install: false}, reporter: {enabled: false}}"},
		slices.Concat(managerKeys, metricsKeys[:1])},
	{"CRDs only", input{values: "{manager: {enabled: false}, reporter: {enabled: false}}"}, crdKeys},
	{"OpenBaoCluster controller only", input{values: "{manager: {enabled: false}, reporter: {enabled: false}, openbao: {enabled: true}}"},
		slices.Concat(crdKeys, openbaoKeys, openbaoBaseKeys)},
	{"no metrics", input{values: "manager: {metrics: {enabled: false}}"},
		slices.Concat(crdKeys, managerKeys, managerRBACKeys, reporterKeys, reporterRoleKeys, reporterAccessKeys)},
	{"all options", input{values: allOptions},
		slices.Concat(crdKeys, managerKeys, managerRBACKeys, metricsKeys, reporterKeys,
			reporterRoleKeys, reporterAccessKeys, remoteKeys, []string{
				"ServiceMonitor/NS/bao-kms-manager", "ClusterRoleBinding/bao-kms-manager-metrics-reader",
				"NetworkPolicy/NS/bao-kms-manager", "NetworkPolicy/NS/bao-kms-node-reporter",
			})},
}

// allOptions overrides the defaults and enables the optional manager and reporter objects.
const allOptions = `
image:
  repository: "registry.example.net:5000/keys/bao-kms-manager"
  tag: v9.9.9
  digest: "sha256:00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"
  pullPolicy: Always
imagePullSecrets: [{name: registry}]
log: {level: debug, format: text}
crds: {keep: false}
commonLabels: {cost: "7", app.kubernetes.io/part-of: not-this}
manager:
  extraArgs: [--leader-elect-retry-period=1s]
  extraEnv: [{name: HTTPS_PROXY, value: "http://proxy.example.net:3128"}]
  serviceAccountAnnotations: {example.net/role: keys}
  replicas: 3
  concurrency: 9
  metrics:
    port: 9443
    certificateSecretName: metrics-tls
    readers: [{name: prometheus-k8s, namespace: monitoring}, {name: other, namespace: elsewhere}]
    serviceMonitor:
      enabled: true
      interval: 15s
      labels: {release: prometheus, app.kubernetes.io/part-of: not-this}
      tokenSecret: {name: scrape, key: bearer}
  podDisruptionBudget: {maxUnavailable: 2}
  resources: {requests: {cpu: 1}, limits: {memory: 1Gi}}
  podAnnotations: {example.net/note: "5"}
  podLabels: {team: keys, app.kubernetes.io/name: not-this}
  priorityClassName: important
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: [{key: infra, operator: Exists, effect: NoSchedule}]
  affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname}]}}
  topologySpreadConstraints: [{maxSkew: 2, topologyKey: rack, whenUnsatisfiable: DoNotSchedule}]
reporter:
  reportSocket: /srv/keys/report/r.sock
  socketGroupID: 2147483646
  interval: 10s
  apiServerPort: 16443
  heartbeat: 1m30s
  extraArgs: [--context=other]
  extraEnv: [{name: NO_PROXY, value: "*"}]
  maxUnavailable: 25%
  seLinuxOptions: {type: container_t}
  resources: {requests: {memory: 16Mi}}
  podAnnotations: {example.net/note: r}
  podLabels: {team: nodes}
  priorityClassName: system-node-critical
  nodeSelector: {keys: "true"}
  tolerations: [{operator: Exists}]
  affinity: {nodeAffinity: null}
remoteReporters: {enabled: true}
networkPolicy:
  enabled: true
  metricsFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  apiServerCIDRs: [192.0.2.0/28, "2001:db8::/64"]
`

// Each release must render exactly the expected objects, with standard labels and no unknown
// fields.
func TestRenderedObjects(t *testing.T) {
	chartMetadata := loadChart(t).Metadata
	for _, c := range combinations {
		t.Run(c.name, func(t *testing.T) {
			all := renderObjects(t, c.input)
			namespace, release := cmp.Or(c.namespace, systemNamespace), cmp.Or(c.release, "baokms")
			var want []string
			for _, key := range c.want {
				want = append(want, strings.Replace(key, "/NS/", "/"+namespace+"/", 1))
			}
			got := all.keys()
			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Errorf("rendered objects:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
			for key, o := range all {
				labels := o.GetLabels()
				for label, value := range map[string]string{
					"app.kubernetes.io/instance": release, "app.kubernetes.io/part-of": "baokms", "app.kubernetes.io/managed-by": "Helm",
					"app.kubernetes.io/version": chartMetadata.AppVersion, "helm.sh/chart": "baokms-" + chartMetadata.Version,
				} {
					if labels[label] != value {
						t.Errorf("%s: label %s is %q, want %q", key, label, labels[label], value)
					}
				}
				if o.GetKind() != "ServiceMonitor" {
					decodeStrict(t, o)
				}
			}
		})
	}
}
