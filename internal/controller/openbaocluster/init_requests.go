package openbaocluster

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/baokms/baokms/internal/controller/openbaocluster/certs"
	"github.com/baokms/baokms/internal/controller/openbaocluster/drill"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// Initialization enables one auth method for the controller and one for administrators.
const (
	authMount  = render.AuthMount
	authRole   = "controller"
	adminMount = "baokms-admin"
)

// controllerPolicy grants the controller's Raft, seal and restore drill operations.
//
// The policy texts in this file are compatibility contracts and contain no comments. The controller
// may write only the exact text that an administrator approved, so any change to a managed policy,
// including whitespace, invalidates the approval on every existing cluster.
const controllerPolicy = `path "sys/storage/raft/autopilot/state" {
  capabilities = ["read"]
}

path "sys/storage/raft/autopilot/configuration" {
  capabilities = ["read", "update"]
}

path "sys/storage/raft/remove-peer" {
  capabilities = ["update"]
}

path "sys/step-down" {
  capabilities = ["update", "sudo"]
}

path "sys/rotate/root" {
  capabilities = ["update", "sudo"]
}

path "auth/baokms-admin/certs/admin" {
  capabilities = ["read"]
}

path "baokms-canary/encrypt/baokms-canary" {
  capabilities = ["update"]
}
`

// snapshotPolicy lets snapshot Jobs download a snapshot.
const snapshotPolicy = `path "sys/storage/raft/snapshot" {
  capabilities = ["read"]
}
`

const snapshotPolicyName = "baokms-snapshot"

const adminPolicy = `path "*" {
  capabilities = ["create", "read", "update", "patch", "delete", "list", "sudo"]
}
`

// buildAuthRequests returns the requests that configure the Kubernetes auth method, roles and policies
// for the controller and its Jobs.
func (sc *clusterScope) buildAuthRequests(ctx context.Context) ([]render.Request, error) {
	account, err := sc.tokenSource.serviceAccount(ctx)
	if err != nil {
		return nil, err
	}
	// OpenBao uses the token and CA of its own pod. The configuration contains nothing specific to this
	// Kubernetes cluster, so it remains valid after a restore into another one.
	config := map[string]any{"kubernetes_host": "https://kubernetes.default.svc"}
	role := sc.newRoleRequest
	return slices.Concat([]render.Request{
		{Name: "baokms-controller-policy", Path: "sys/policies/acl/" + authMount, Data: map[string]any{"policy": controllerPolicy}},
		{Name: "baokms-snapshot-policy", Path: "sys/policies/acl/" + snapshotPolicyName, Data: map[string]any{"policy": snapshotPolicy}},
		{Name: "baokms-approval",
			Path: "sys/policies/acl/" + approvalPolicyName, Data: map[string]any{"policy": renderApprovalPolicy(sc.managedPolicies())}},
		{Name: "baokms-controller-login", Path: "sys/auth/" + authMount, Data: map[string]any{"type": "kubernetes"}},
		{Name: "baokms-controller-issuer", Path: "auth/" + authMount + "/config", Data: config},
		role("baokms-controller-role", authRole, account, authMount, approvalPolicyName, keysPolicyName, caBackupMount),
		role("baokms-snapshot-role", render.RoleSnapshot, sc.snapshotAccount(), snapshotPolicyName, keysPolicyName),
	}, sc.buildBackupRequests(), drill.SetupRequests()), nil
}

func (sc *clusterScope) snapshotAccount() client.ObjectKey {
	return client.ObjectKeyFromObject(render.SnapshotServiceAccount(sc.cluster))
}

// newRoleRequest returns the request that creates an auth role for the ServiceAccount subject.
func (sc *clusterScope) newRoleRequest(request, name string, subject client.ObjectKey, policies ...any) render.Request {
	return render.Request{Name: request, Path: "auth/" + authMount + "/role/" + name, Data: map[string]any{
		"bound_service_account_namespaces": []any{subject.Namespace}, "bound_service_account_names": []any{subject.Name},
		"audience": sc.audience(), "alias_name_source": "serviceaccount_name",
		"token_policies": policies, "token_no_default_policy": true, "token_type": "batch", "token_ttl": "60s",
	}}
}

func newPolicyRequest(name, text string) render.Request {
	return render.Request{Name: name + "-policy", Path: "sys/policies/acl/" + name, Data: map[string]any{"policy": text}}
}

// buildBackupRequests returns the requests that allow backing up the TLS CA and tracking key versions.
func (sc *clusterScope) buildBackupRequests() []render.Request {
	return []render.Request{
		{Name: "baokms-ca-mount", Path: "sys/mounts/" + caBackupMount, Data: map[string]any{"type": "kv"}},
		newPolicyRequest(caBackupMount, caBackupPolicy),
		newPolicyRequest(keysPolicyName, renderKeysPolicy(sc.cluster.Spec.KMSKeys)),
	}
}

// buildInitRequests returns all initialization requests in order: controller authentication,
// administrator authentication and spec.init.requests. A restore replaces the latter two with
// the role of its Job.
func (sc *clusterScope) buildInitRequests(ctx context.Context) ([]render.Request, error) {
	requests, err := sc.buildAuthRequests(ctx)
	if err != nil {
		return nil, err
	}
	if sc.cluster.Spec.Init.Restore != nil {
		role := sc.newRoleRequest("baokms-restore-role", render.RoleRestore, sc.snapshotAccount(), restorePolicyName)
		return append(requests, newPolicyRequest(restorePolicyName, restorePolicy), role), nil
	}
	if name := sc.cluster.Spec.Init.AdminCASecretName; name != "" {
		secret, err := sc.getSecret(ctx, name)
		if err != nil {
			return nil, err
		}
		requests = append(requests,
			render.Request{Name: "baokms-admin-policy", Path: "sys/policies/acl/" + adminMount, Data: map[string]any{"policy": adminPolicy}},
			render.Request{Name: "baokms-admin-login", Path: "sys/auth/" + adminMount, Data: map[string]any{"type": "cert"}},
			render.Request{Name: "baokms-admin-role", Path: "auth/" + adminMount + "/certs/admin", Data: map[string]any{
				"certificate": string(secret.Data[certs.CA]), "token_policies": []any{adminMount}, "token_ttl": "1h",
			}})
	}
	for _, r := range sc.cluster.Spec.Init.Requests {
		var data map[string]any
		if r.Data != nil {
			// Unlike encoding/json, this decoder preserves 64-bit integers.
			if err := json.Unmarshal(r.Data.Raw, &data); err != nil {
				return nil, fmt.Errorf("spec.init.requests[%s].data is not a JSON object: %w", r.Name, err)
			}
		}
		requests = append(requests, render.Request{Name: r.Name, Path: r.Path, Data: data})
	}
	return requests, nil
}
