package drill

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/openbao/openbao/api/v2"

	"github.com/baokms/baokms/internal/baoclient"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
	"github.com/baokms/baokms/internal/controller/openbaocluster/snapshot"
)

const (
	// canaryName names the canary's Transit mount and key, and its auth mount, role and policy.
	canaryName  = snapshot.CanaryMount
	encryptPath = canaryName + "/encrypt/" + canaryName
	decryptPath = canaryName + "/decrypt/" + canaryName
	// clientIP is the only address that may log in to decrypt the canary. It differs from the
	// loopback addresses that port forwarding and sidecar proxies connect from.
	clientIP = "127.0.0.86"
)

// SetupRequests returns the requests that create the canary key and a login that can only decrypt with
// it. The login needs no secret and no API server, because the temporary server is isolated.
func SetupRequests() []render.Request {
	policy := fmt.Sprintf("path %q {\n  capabilities = [\"update\"]\n}\n", decryptPath)
	return []render.Request{
		{Name: "baokms-canary-mount", Path: "sys/mounts/" + canaryName, Data: map[string]any{"type": "transit"}},
		{Name: "baokms-canary-key", Path: canaryName + "/keys/" + canaryName, Data: map[string]any{"type": "aes256-gcm96"}},
		{Name: "baokms-canary-policy", Path: "sys/policies/acl/" + canaryName, Data: map[string]any{"policy": policy}},
		{Name: "baokms-canary-login", Path: "sys/auth/" + canaryName, Data: map[string]any{"type": "approle"}},
		{Name: "baokms-canary-role", Path: "auth/" + canaryName + "/role/" + canaryName, Data: map[string]any{
			"role_id":                 canaryName,
			"bind_secret_id":          false,
			"secret_id_bound_cidrs":   []any{clientIP + "/32"},
			"token_policies":          []any{canaryName},
			"token_no_default_policy": true,
			"token_type":              "batch",
			"token_ttl":               "60s",
		}},
	}
}

// EncryptCanary encrypts the cluster ID on the live cluster and returns the value for Options.Canary.
func EncryptCanary(ctx context.Context, live *api.Client, clusterID string) (string, error) {
	response, err := live.Logical().WriteWithContext(ctx, encryptPath, map[string]any{"plaintext": []byte(clusterID)})
	if err != nil {
		return "", err
	}
	if response == nil {
		return "", errors.New("the encrypt response is empty")
	}
	ciphertext, _ := response.Data["ciphertext"].(string)
	return ciphertext, nil
}

func verifyCanary(ctx context.Context, restored *api.Client, ciphertext, clusterID string) error {
	client, err := baoclient.WithInlineAuth(restored, "auth/"+canaryName+"/login", map[string]string{"role_id": canaryName})
	if err != nil {
		return err
	}
	response, err := client.Logical().WriteWithContext(ctx, decryptPath, map[string]any{"ciphertext": ciphertext})
	if err != nil {
		return err
	}
	if response == nil || response.Data["plaintext"] != base64.StdEncoding.EncodeToString([]byte(clusterID)) {
		return errors.New("the plaintext is not the cluster ID")
	}
	return nil
}
