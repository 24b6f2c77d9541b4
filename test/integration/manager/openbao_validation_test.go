package manager

import (
	"strings"
	"testing"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/test/framework/managertest"
)

func withAutopilot(field, value string) managertest.Fields {
	return managertest.Fields{"autopilot": managertest.Fields{field: value}}
}

func withPods(field string, value any) managertest.Fields {
	return managertest.Fields{"pods": managertest.Fields{field: value}}
}

func withFileAudit(options managertest.Fields) managertest.Fields {
	return managertest.Fields{"audit": []any{managertest.Fields{"name": "a", "type": "file", "options": options}}}
}

// invalidClusterSpecs violates each validation rule of the OpenBaoCluster spec.
var invalidClusterSpecs = []invalidSpec{
	{"unsupported version", managertest.Fields{"version": "2.5.9"}, "spec.version", celRule},
	{"version without patch number", managertest.Fields{"version": "2.7"}, "spec.version", celRule},
	{"version with a v", managertest.Fields{"version": "v2.7.2"}, "spec.version", celRule},
	{"no voters", managertest.Fields{"replicas": 0}, "spec.replicas", "greater than or equal to 1"},
	{"8 voters", managertest.Fields{"replicas": 8}, "spec.replicas", "less than or equal to 7"},
	{"51 read replicas", managertest.Fields{"readReplicas": managertest.Fields{"replicas": 51}}, "spec.readReplicas.replicas", "less than or equal to 50"},
	{"reserved pod label", withPods("labels", managertest.Fields{"kms.baokms.io/role": "voter"}), "spec.pods.labels", celRule},
	{"reserved pod annotation", withPods("annotations", managertest.Fields{"kms.baokms.io/image": "x"}), "spec.pods.annotations", celRule},
	{"volume without a source", withPods("volumes", []any{managertest.Fields{"name": "a"}}), "spec.pods.volumes[0]", celRule},
	{"host volume", withPods("volumes", []any{managertest.Fields{"name": "a", "hostPath": managertest.Fields{"path": "/"}}}),
		"spec.pods.volumes[0].hostPath", "unknown field"},
	{"mount without a volume", withPods("volumeMounts", []any{managertest.Fields{"name": "seal", "mountPath": "/a"}}), "spec.pods", celRule},
	{"mount over the data", managertest.Fields{"pods": managertest.Fields{"volumes": []any{managertest.Fields{"name": "a", "emptyDir": managertest.Fields{}}},
		"volumeMounts": []any{managertest.Fields{"name": "a", "mountPath": "/openbao/data/raft"}}}}, "spec.pods.volumeMounts[0]", celRule},
	{"audit device without a target", withFileAudit(managertest.Fields{"filepath": "stdout"}), "spec.audit[0]", celRule},
	{"audit file without stdout", withFileAudit(managertest.Fields{"file_path": "/audit/log"}), "spec.audit", celRule},
	{"audit collector over TCP", managertest.Fields{"audit": []any{
		managertest.Fields{"name": "a", "type": "socket", "options": managertest.Fields{"address": "collector:9090"}},
	}}, "spec.audit[0]", celRule},
	{"audit prefix", withFileAudit(managertest.Fields{"file_path": "stdout", "prefix": "a"}), "spec.audit[0].options", celRule},
	{"raw audit log", withFileAudit(managertest.Fields{"file_path": "stdout", "log_raw": "true"}), "spec.audit[0].options", celRule},
	{"no storage", managertest.Fields{"storage": nil}, "spec.storage", "Required value"},
	{"zero size", managertest.Fields{"storage": managertest.Fields{"size": "0"}}, "spec.storage.size", celRule},
	{"malformed size", managertest.Fields{"storage": managertest.Fields{"size": "large"}}, "spec.storage.size", "should match"},
	{"Secret without a name", managertest.Fields{"tls": managertest.Fields{"mode": "Secret"}}, "spec.tls", celRule},
	{"secretName with managed TLS", managertest.Fields{"tls": managertest.Fields{"secretName": "x"}}, "spec.tls", celRule},
	{"extra name is a URL", managertest.Fields{"tls": managertest.Fields{"extraNames": []any{"https://openbao.example.net:8200"}}},
		"spec.tls.extraNames[0]", celRule},
	{"extra name with a port", managertest.Fields{"tls": managertest.Fields{"extraNames": []any{"openbao.example.net:8200"}}}, "spec.tls.extraNames[0]", celRule},
	{"no seal", managertest.Fields{"seal": managertest.Fields{}}, "spec.seal", celRule},
	{"two seals", managertest.Fields{"seal": managertest.Fields{"hcl": "x", "static": managertest.Fields{"secretName": "s", "key": "1"}}}, "spec.seal", celRule},
	{"seal key with a slash", managertest.Fields{"seal": managertest.Fields{"static": managertest.Fields{"secretName": "s", "key": "../1"}}},
		"spec.seal.static.key", "should match"},
	{"identical seal keys", managertest.Fields{"seal": managertest.Fields{"static": managertest.Fields{"secretName": "s", "key": "1", "previousKey": "1"}}},
		"spec.seal.static", celRule},
	{"drill interval too short", managertest.Fields{"restoreDrills": managertest.Fields{"interval": "59s"}}, "spec.restoreDrills.interval", celRule},
	{"no administrator auth method", managertest.Fields{"init": managertest.Fields{}}, "spec.init", celRule},
	{"no snapshot store", managertest.Fields{"snapshots": managertest.Fields{}}, "spec.snapshots", celRule},
	{"two snapshot stores", managertest.Fields{"snapshots": managertest.Fields{"claimName": "a", "s3": managertest.Fields{"bucket": "backups"}}}, "spec.snapshots", celRule},
	{"minAge in days", managertest.Fields{"snapshots": managertest.Fields{"claimName": "a", "minAge": "7d"}}, "spec.snapshots.minAge", celRule},
	{"S3 endpoint with a path", managertest.Fields{"snapshots": managertest.Fields{"s3": managertest.Fields{"bucket": "backups", "endpoint": "https://s3.example.net/a"}}},
		"spec.snapshots.s3.endpoint", "should match"},
	{"restore without a store", managertest.Fields{"init": managertest.Fields{"restore": managertest.Fields{"clusterID": "0b0e7c52-6f1d-4a39-9c57-3d2a8e41f6b0"}}},
		"spec", "init.restore requires snapshots, which locates the backups"},
	{"ignoring all backups", managertest.Fields{"init": managertest.Fields{"mode": "Operator", "ignoreBackupsUpTo": "all"}},
		"spec.init.ignoreBackupsUpTo", "should match"},
	{"duplicate request", managertest.Fields{"init": managertest.Fields{"requests": []any{managertest.Fields{"name": "a", "path": "x"},
		managertest.Fields{"name": "a", "path": "y"}}}}, "spec.init.requests[1]", "Duplicate value"},
	{"reserved request name", managertest.Fields{"init": managertest.Fields{"requests": []any{managertest.Fields{"name": "baokms-a", "path": "x"}}}},
		"spec.init.requests[0].name",
		celRule},
	{"dead server threshold too short", withAutopilot("deadServerLastContactThreshold", "59s"),
		"spec.autopilot.deadServerLastContactThreshold", celRule},
	{"malformed dead server threshold", withAutopilot("deadServerLastContactThreshold", "a day"),
		"spec.autopilot.deadServerLastContactThreshold", celRule},
	{"zero last contact threshold", withAutopilot("lastContactThreshold", "0s"), "spec.autopilot.lastContactThreshold", celRule},
	{"zero stabilization time", withAutopilot("serverStabilizationTime", "0s"), "spec.autopilot.serverStabilizationTime", celRule},
	{"key with a slash", managertest.Fields{"kmsKeys": []any{managertest.Fields{"mountPath": "transit", "keyName": "a/b"}}},
		"spec.kmsKeys[0].keyName", "should match"},
	{"misspelled field", managertest.Fields{"replica": 3}, "spec.replica", "unknown field"},
}

func TestOpenBaoRejectsInvalidSpec(t *testing.T) {
	t.Parallel()
	for _, c := range invalidClusterSpecs {
		t.Run(c.name, func(t *testing.T) {
			assertRejected(t, managertest.Env.Client.Create(t.Context(), managertest.NewCluster("default", "bao", c.change), client.DryRunAll, strict),
				c.field, expectedDetail(t, clusterCRD, c.field, c.detail))
		})
	}
	for _, name := range []string{"1", "a.b", "a" + strings.Repeat("b", 40)} {
		assertRejected(t, managertest.Env.Client.Create(t.Context(), managertest.NewCluster("default", name, nil), client.DryRunAll, strict),
			"", ruleMessage(t, clusterCRD, "", false))
	}
}

// invalidStorageUpdates violates the transition rules: volumes cannot shrink or change their class.
var invalidStorageUpdates = []struct {
	name    string
	storage managertest.Fields
	field   string
}{
	{"changed class", managertest.Fields{"size": "10Gi", "storageClassName": "slow"}, "spec.storage"},
	{"removed class", managertest.Fields{"size": "10Gi"}, "spec.storage"},
}

func TestOpenBaoStorageUpdates(t *testing.T) {
	t.Parallel()
	created := managertest.CreateObject(t, managertest.NewCluster("default", "change", managertest.Fields{"storage": managertest.Fields{"size": "10Gi", "storageClassName": "fast"}}))
	update := func(storage managertest.Fields) error {
		changed := managertest.NewCluster("default", "change", managertest.Fields{"storage": storage})
		changed.SetResourceVersion(created.GetResourceVersion())
		return managertest.Env.Client.Update(t.Context(), changed, client.DryRunAll, strict)
	}
	for _, c := range invalidStorageUpdates {
		t.Run(c.name, func(t *testing.T) {
			assertRejected(t, update(c.storage), c.field, ruleMessage(t, clusterCRD, c.field, true))
		})
	}
	for _, size := range []string{"1Gi", "10240Mi", "1Ti"} {
		if err := update(managertest.Fields{"size": size, "storageClassName": "fast"}); err != nil {
			t.Error(err)
		}
	}
}

func TestOpenBaoSealTypeIsImmutable(t *testing.T) {
	t.Parallel()
	created := managertest.CreateObject(t, managertest.NewCluster("default", "seal-type", nil))
	changed := managertest.NewCluster("default", "seal-type", managertest.Fields{"seal": managertest.Fields{"hcl": `seal "transit" {}`}})
	changed.SetResourceVersion(created.GetResourceVersion())
	err := managertest.Env.Client.Update(t.Context(), changed, client.DryRunAll, strict)
	assertRejected(t, err, "spec.seal", ruleMessage(t, clusterCRD, "spec.seal", true))
}

func TestOpenBaoAcceptsBoundaryValues(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]managertest.Fields{
		"minimal spec": nil,
		"2.6.0":        {"version": "2.6.0"}, "2.10.0": {"version": "2.10.0"}, "3.0.0": {"version": "3.0.0"},
		"one voter": {"replicas": 1}, "7 voters": {"replicas": 7},
		"TLS Secret":  {"tls": managertest.Fields{"mode": "Secret", "secretName": "x"}},
		"extra names": {"tls": managertest.Fields{"extraNames": []any{"OpenBao.example.net", "*.example.net", "10.0.0.1", "fd00::1"}}},
		"HCL seal":    {"seal": managertest.Fields{"hcl": `seal "transit" {}`, "secretName": "x"}},
		"custom auth method": {"init": managertest.Fields{"requests": []any{managertest.Fields{"name": "a",
			"path": "sys/auth/oidc", "data": managertest.Fields{"type": "oidc"}}}}},
		"Operator init mode":    {"init": managertest.Fields{"mode": "Operator"}},
		"dead server threshold": withAutopilot("deadServerLastContactThreshold", "1m"),
	} {
		if err := managertest.Env.Client.Create(t.Context(), managertest.NewCluster("default", "bao", change), client.DryRunAll, strict); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := managertest.Env.Client.Create(t.Context(), managertest.NewCluster("default", "a"+strings.Repeat("b", 39), nil), client.DryRunAll, strict); err != nil {
		t.Error(err)
	}
}
