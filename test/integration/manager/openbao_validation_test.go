package manager

import (
	"maps"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// newCluster returns a valid OpenBaoCluster with change applied to its spec. A nil value removes
// the field.
func newCluster(namespace, name string, change fields) *unstructured.Unstructured {
	spec := fields{
		"version": "2.7.2", "storage": fields{"size": "10Gi"},
		"seal": fields{"static": fields{"secretName": "bao-seal", "key": "2026"}}, "init": fields{"adminCASecretName": "bao-admins"},
	}
	maps.Copy(spec, change)
	maps.DeleteFunc(spec, func(_ string, v any) bool { return v == nil })
	o := newObject("OpenBaoCluster", name, fields{"spec": spec})
	o.SetNamespace(namespace)
	return o
}

func withAutopilot(field, value string) fields { return fields{"autopilot": fields{field: value}} }

func withPods(field string, value any) fields { return fields{"pods": fields{field: value}} }

func withFileAudit(options fields) fields {
	return fields{"audit": []any{fields{"name": "a", "type": "file", "options": options}}}
}

// invalidClusterSpecs violates each validation rule of the OpenBaoCluster spec.
var invalidClusterSpecs = []invalidSpec{
	{"unsupported version", fields{"version": "2.5.9"}, "spec.version", celRule},
	{"version without patch number", fields{"version": "2.7"}, "spec.version", celRule},
	{"version with a v", fields{"version": "v2.7.2"}, "spec.version", celRule},
	{"no voters", fields{"replicas": 0}, "spec.replicas", "greater than or equal to 1"},
	{"8 voters", fields{"replicas": 8}, "spec.replicas", "less than or equal to 7"},
	{"51 read replicas", fields{"readReplicas": fields{"replicas": 51}}, "spec.readReplicas.replicas", "less than or equal to 50"},
	{"reserved pod label", withPods("labels", fields{"kms.baokms.io/role": "voter"}), "spec.pods.labels", celRule},
	{"reserved pod annotation", withPods("annotations", fields{"kms.baokms.io/image": "x"}), "spec.pods.annotations", celRule},
	{"volume without a source", withPods("volumes", []any{fields{"name": "a"}}), "spec.pods.volumes[0]", celRule},
	{"host volume", withPods("volumes", []any{fields{"name": "a", "hostPath": fields{"path": "/"}}}),
		"spec.pods.volumes[0].hostPath", "unknown field"},
	{"mount without a volume", withPods("volumeMounts", []any{fields{"name": "seal", "mountPath": "/a"}}), "spec.pods", celRule},
	{"mount over the data", fields{"pods": fields{"volumes": []any{fields{"name": "a", "emptyDir": fields{}}},
		"volumeMounts": []any{fields{"name": "a", "mountPath": "/openbao/data/raft"}}}}, "spec.pods.volumeMounts[0]", celRule},
	{"audit device without a target", withFileAudit(fields{"filepath": "stdout"}), "spec.audit[0]", celRule},
	{"audit file without stdout", withFileAudit(fields{"file_path": "/audit/log"}), "spec.audit", celRule},
	{"audit prefix", withFileAudit(fields{"file_path": "stdout", "prefix": "a"}), "spec.audit[0].options", celRule},
	{"raw audit log", withFileAudit(fields{"file_path": "stdout", "log_raw": "true"}), "spec.audit[0].options", celRule},
	{"no storage", fields{"storage": nil}, "spec.storage", "Required value"},
	{"zero size", fields{"storage": fields{"size": "0"}}, "spec.storage.size", celRule},
	{"malformed size", fields{"storage": fields{"size": "large"}}, "spec.storage.size", "should match"},
	{"Secret without a name", fields{"tls": fields{"mode": "Secret"}}, "spec.tls", celRule},
	{"secretName with managed TLS", fields{"tls": fields{"secretName": "x"}}, "spec.tls", celRule},
	{"extra name is a URL", fields{"tls": fields{"extraNames": []any{"https://openbao.example.net:8200"}}},
		"spec.tls.extraNames[0]", celRule},
	{"extra name with a port", fields{"tls": fields{"extraNames": []any{"openbao.example.net:8200"}}}, "spec.tls.extraNames[0]", celRule},
	{"no seal", fields{"seal": fields{}}, "spec.seal", celRule},
	{"two seals", fields{"seal": fields{"hcl": "x", "static": fields{"secretName": "s", "key": "1"}}}, "spec.seal", celRule},
	{"seal key with a slash", fields{"seal": fields{"static": fields{"secretName": "s", "key": "../1"}}},
		"spec.seal.static.key", "should match"},
	{"identical seal keys", fields{"seal": fields{"static": fields{"secretName": "s", "key": "1", "previousKey": "1"}}},
		"spec.seal.static", celRule},
	{"drill interval too short", fields{"restoreDrills": fields{"interval": "59s"}}, "spec.restoreDrills.interval", celRule},
	{"no administrator auth method", fields{"init": fields{}}, "spec.init", celRule},
	{"no snapshot store", fields{"snapshots": fields{}}, "spec.snapshots", celRule},
	{"two snapshot stores", fields{"snapshots": fields{"claimName": "a", "s3": fields{"bucket": "backups"}}}, "spec.snapshots", celRule},
	{"minAge in days", fields{"snapshots": fields{"claimName": "a", "minAge": "7d"}}, "spec.snapshots.minAge", celRule},
	{"S3 endpoint with a path", fields{"snapshots": fields{"s3": fields{"bucket": "backups", "endpoint": "https://s3.example.net/a"}}},
		"spec.snapshots.s3.endpoint", "should match"},
	{"restore without a store", fields{"init": fields{"restore": fields{"clusterID": "0b0e7c52-6f1d-4a39-9c57-3d2a8e41f6b0"}}},
		"spec", "init.restore requires snapshots, which locates the backups"},
	{"ignoring all backups", fields{"init": fields{"mode": "Operator", "ignoreBackupsUpTo": "all"}},
		"spec.init.ignoreBackupsUpTo", "should match"},
	{"duplicate request", fields{"init": fields{"requests": []any{fields{"name": "a", "path": "x"},
		fields{"name": "a", "path": "y"}}}}, "spec.init.requests[1]", "Duplicate value"},
	{"reserved request name", fields{"init": fields{"requests": []any{fields{"name": "baokms-a", "path": "x"}}}},
		"spec.init.requests[0].name",
		celRule},
	{"dead server threshold too short", withAutopilot("deadServerLastContactThreshold", "59s"),
		"spec.autopilot.deadServerLastContactThreshold", celRule},
	{"malformed dead server threshold", withAutopilot("deadServerLastContactThreshold", "a day"),
		"spec.autopilot.deadServerLastContactThreshold", celRule},
	{"zero last contact threshold", withAutopilot("lastContactThreshold", "0s"), "spec.autopilot.lastContactThreshold", celRule},
	{"zero stabilization time", withAutopilot("serverStabilizationTime", "0s"), "spec.autopilot.serverStabilizationTime", celRule},
	{"key with a slash", fields{"kmsKeys": []any{fields{"mountPath": "transit", "keyName": "a/b"}}},
		"spec.kmsKeys[0].keyName", "should match"},
	{"misspelled field", fields{"replica": 3}, "spec.replica", "unknown field"},
}

func TestOpenBaoRejectsInvalidSpec(t *testing.T) {
	t.Parallel()
	for _, c := range invalidClusterSpecs {
		t.Run(c.name, func(t *testing.T) {
			assertRejected(t, env.client.Create(t.Context(), newCluster("default", "bao", c.change), client.DryRunAll, strict),
				c.field, expectedDetail(t, clusterCRD, c.field, c.detail))
		})
	}
	for _, name := range []string{"1", "a.b", "a" + strings.Repeat("b", 40)} {
		assertRejected(t, env.client.Create(t.Context(), newCluster("default", name, nil), client.DryRunAll, strict),
			"", ruleMessage(t, clusterCRD, "", false))
	}
}

// invalidStorageUpdates violates the transition rules: volumes cannot shrink or change their class.
var invalidStorageUpdates = []struct {
	name    string
	storage fields
	field   string
}{
	{"changed class", fields{"size": "10Gi", "storageClassName": "slow"}, "spec.storage"},
	{"removed class", fields{"size": "10Gi"}, "spec.storage"},
}

func TestOpenBaoStorageUpdates(t *testing.T) {
	t.Parallel()
	created := createObject(t, newCluster("default", "change", fields{"storage": fields{"size": "10Gi", "storageClassName": "fast"}}))
	update := func(storage fields) error {
		changed := newCluster("default", "change", fields{"storage": storage})
		changed.SetResourceVersion(created.GetResourceVersion())
		return env.client.Update(t.Context(), changed, client.DryRunAll, strict)
	}
	for _, c := range invalidStorageUpdates {
		t.Run(c.name, func(t *testing.T) {
			assertRejected(t, update(c.storage), c.field, ruleMessage(t, clusterCRD, c.field, true))
		})
	}
	for _, size := range []string{"1Gi", "10240Mi", "1Ti"} {
		if err := update(fields{"size": size, "storageClassName": "fast"}); err != nil {
			t.Error(err)
		}
	}
}

func TestOpenBaoSealTypeIsImmutable(t *testing.T) {
	t.Parallel()
	created := createObject(t, newCluster("default", "seal-type", nil))
	changed := newCluster("default", "seal-type", fields{"seal": fields{"hcl": `seal "transit" {}`}})
	changed.SetResourceVersion(created.GetResourceVersion())
	err := env.client.Update(t.Context(), changed, client.DryRunAll, strict)
	assertRejected(t, err, "spec.seal", ruleMessage(t, clusterCRD, "spec.seal", true))
}

func TestOpenBaoAcceptsBoundaryValues(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]fields{
		"minimal spec": nil,
		"2.6.0":        {"version": "2.6.0"}, "2.10.0": {"version": "2.10.0"}, "3.0.0": {"version": "3.0.0"},
		"one voter": {"replicas": 1}, "7 voters": {"replicas": 7},
		"TLS Secret":  {"tls": fields{"mode": "Secret", "secretName": "x"}},
		"extra names": {"tls": fields{"extraNames": []any{"OpenBao.example.net", "*.example.net", "10.0.0.1", "fd00::1"}}},
		"HCL seal":    {"seal": fields{"hcl": `seal "transit" {}`, "secretName": "x"}},
		"custom auth method": {"init": fields{"requests": []any{fields{"name": "a",
			"path": "sys/auth/oidc", "data": fields{"type": "oidc"}}}}},
		"Operator init mode":    {"init": fields{"mode": "Operator"}},
		"dead server threshold": withAutopilot("deadServerLastContactThreshold", "1m"),
	} {
		if err := env.client.Create(t.Context(), newCluster("default", "bao", change), client.DryRunAll, strict); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := env.client.Create(t.Context(), newCluster("default", "a"+strings.Repeat("b", 39), nil), client.DryRunAll, strict); err != nil {
		t.Error(err)
	}
}
