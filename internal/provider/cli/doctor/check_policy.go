package doctor

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/policy"
	"github.com/baokms/baokms/internal/provider/config"
)

// Reason codes of auth.policy.
const (
	reasonPolicyMissing   = "policy_missing"
	reasonPolicyExcessive = "policy_excessive"
	reasonPolicyDefault   = "policy_default"
)

// maxReportedExcess limits the number of excess permissions in one message.
const maxReportedExcess = 6

const usePolicy = "assign the policy from `bao-kms-provider policy openbao` to the role"

// excessPermission describes capabilities that the provider does not need on a path, and the action
// that any of them would allow.
type excessPermission struct {
	path         string
	capabilities []string
	action       string
}

// probeSuffix turns a name into one that does not exist. Capabilities on such a path reveal a
// wildcard rule that also covers other keys or objects.
const probeSuffix = "-doctor-probe"

var (
	writeCapabilities  = []string{"create", "update", "patch"}
	modifyCapabilities = []string{"create", "update", "patch", "delete"}
)

// listExcessPermissions returns the unnecessary permissions that checkPolicy tests for.
func listExcessPermissions(c *config.Config) []excessPermission {
	mount, key := c.Transit.MountPath, c.Transit.KeyName
	keyPath := mount + "/keys/" + key
	permissions := []excessPermission{
		{keyPath, writeCapabilities, "create the key"},
		{keyPath, []string{"delete"}, "delete the key"},
		{keyPath + "/soft-delete", modifyCapabilities, "delete the key"},
		{keyPath + "/rotate", writeCapabilities, "rotate the key"},
		{keyPath + "/config", writeCapabilities, "change the key's settings"},
		{keyPath + "/trim", writeCapabilities, "trim the key's versions"},
		{keyPath + "/import", writeCapabilities, "import a key"},
		{keyPath + "/import_version", writeCapabilities, "import a version of the key"},
		{mount + "/encrypt/" + key, []string{"create"}, "create the key by encrypting"},
		{mount + "/config/keys", modifyCapabilities, "allow encrypt requests to create keys"},
		{mount + "/backup/" + key, []string{"read"}, "back up the key"},
		{mount + "/restore", writeCapabilities, "restore keys"},
		{mount + "/restore/" + key, writeCapabilities, "restore keys"},
		{mount + "/rewrap/" + key, writeCapabilities, "rewrap ciphertexts"},
		{mount + "/datakey/plaintext/" + key, writeCapabilities, "generate data keys"},
		{mount + "/encrypt/" + key + probeSuffix, writeCapabilities, "use other keys of the mount"},
		{mount + "/decrypt/" + key + probeSuffix, writeCapabilities, "use other keys of the mount"},
		{mount + "/keys/" + key + probeSuffix, append([]string{"read"}, modifyCapabilities...), "read or change other keys of the mount"},
	}
	for _, kind := range []string{"encryption-key", "signing-key", "hmac-key"} {
		permissions = append(permissions,
			excessPermission{mount + "/export/" + kind + "/" + key, []string{"read"}, "export the key"},
			excessPermission{mount + "/export/" + kind + "/" + key + "/latest", []string{"read"}, "export the key"})
	}
	return append(append(permissions, listExcessAuthPermissions(c.Auth)...),
		excessPermission{"sys/mounts/" + mount, modifyCapabilities, "remove or reconfigure the Transit mount"},
		excessPermission{"sys/policies/acl/kms" + probeSuffix, modifyCapabilities, "write policies"},
		excessPermission{"auth/token/create", writeCapabilities, "create tokens"},
		// These paths require sudo, so other capabilities alone have no effect.
		excessPermission{"sys/auth/kms" + probeSuffix, []string{"sudo"}, "change auth methods"},
		excessPermission{"sys/audit/kms" + probeSuffix, []string{"sudo"}, "change audit devices"},
		excessPermission{"sys/remount", []string{"sudo"}, "move mounts"},
		excessPermission{"sys/seal", []string{"sudo"}, "seal OpenBao"},
	)
}

// listExcessAuthPermissions returns the unnecessary permissions on the provider's auth method.
func listExcessAuthPermissions(a config.Auth) []excessPermission {
	mount, role := "", ""
	switch a.Method {
	case config.MethodAppRole: // The init command uses the role name as the role ID.
		mount, role = a.AppRole.MountPath, a.AppRole.MountPath+"/role/"+a.AppRole.RoleID
	case config.MethodCert:
		mount, role = a.Cert.MountPath, a.Cert.MountPath+"/certs/"+a.Cert.Name
		if a.Cert.Name == "" {
			role += "kms" + probeSuffix
		}
	default:
		mount, role = a.JWT.MountPath, a.JWT.MountPath+"/role/"+a.JWT.Role
	}
	return []excessPermission{
		{role, modifyCapabilities, "change its own auth role"},
		{mount + "/config", modifyCapabilities, "reconfigure its auth method"},
	}
}

// checkPolicy compares the token's capabilities with the least-privilege policy. Missing
// capabilities are a failure, and excess capabilities are a warning.
func checkPolicy(ctx context.Context, e *checkEnv) report.Check {
	required, unnecessary := policy.Rules(e.config.Transit.MountPath, e.config.Transit.KeyName), listExcessPermissions(e.config)
	var paths []string
	for _, r := range required {
		paths = append(paths, r.Path)
	}
	for _, s := range unnecessary {
		if !slices.Contains(paths, s.path) {
			paths = append(paths, s.path)
		}
	}
	capabilities, err := e.backend.Transit.Capabilities(ctx, paths)
	if f := asFault(err); f != nil && f.HTTPStatus == http.StatusForbidden {
		return newFailure(reasonPolicyMissing,
			fmt.Sprintf("the policy does not allow the token to %s (HTTP 403), so its permissions cannot be checked",
				policy.ReadCapabilities),
			usePolicy)
	}
	if err != nil {
		return failFromFault(err)
	}
	if slices.Contains(capabilities[required[0].Path], "root") {
		return newWarning(reasonPolicyExcessive, "the login returned a root token, which has unrestricted access to OpenBao",
			usePolicy+" instead of the root policy")
	}
	e.deniedOps = findDeniedOperations(capabilities, required)
	f := evaluatePolicy(e.deniedOps, findExcessActions(capabilities, required, unnecessary))
	if f.Result != report.Pass || !e.backend.Session.Granted().DefaultPolicy {
		return f
	}
	return newWarning(reasonPolicyDefault,
		"the token also has the `default` policy, which OpenBao renders and parses on every "+
			"request; this halves its throughput",
		"write the policy from `bao-kms-provider policy openbao` again, then set token_no_default_policy=true on the role")
}

// findDeniedOperations returns the required operations that the capabilities do not allow.
func findDeniedOperations(capabilities map[string][]string, required []policy.Rule) []policy.Operation {
	var operations []policy.Operation
	for _, r := range required {
		if !slices.Contains(capabilities[r.Path], r.Capability) {
			operations = append(operations, r.Operation)
		}
	}
	return operations
}

// findExcessActions returns descriptions of the distinct unnecessary actions that the capabilities
// allow.
func findExcessActions(capabilities map[string][]string, required []policy.Rule, unnecessary []excessPermission) []string {
	var actions []string
	add := func(action string) {
		if !slices.Contains(actions, action) {
			actions = append(actions, action)
		}
	}
	covered := map[string][]string{}
	for _, s := range unnecessary {
		for _, c := range s.capabilities {
			if slices.Contains(capabilities[s.path], c) {
				add(s.action)
			}
		}
		covered[s.path] = append(covered[s.path], s.capabilities...)
	}
	for _, r := range required {
		for _, c := range capabilities[r.Path] {
			if c != r.Capability && c != "deny" && !slices.Contains(covered[r.Path], c) {
				add("use additional capabilities on the path needed to " + r.Operation.String())
			}
		}
	}
	return actions
}

// evaluatePolicy builds the auth.policy result from the denied operations and the excess actions.
func evaluatePolicy(missing []policy.Operation, excess []string) report.Check {
	if len(excess) > maxReportedExcess {
		excess = append(slices.Clone(excess[:maxReportedExcess]), fmt.Sprintf("%d more", len(excess)-maxReportedExcess))
	}
	switch {
	case len(missing) > 0:
		var descriptions []string
		for _, op := range missing {
			descriptions = append(descriptions, op.String())
		}
		message, next := "the policy does not allow the provider to "+joinWithAnd(descriptions), usePolicy
		if len(excess) > 0 {
			message += "; it unnecessarily allows the provider to " + joinWithAnd(excess)
		}
		noKeyAccess := slices.Contains(missing, policy.ReadMetadata) &&
			slices.Contains(missing, policy.Encrypt) && slices.Contains(missing, policy.Decrypt)
		const source = "using the output of `bao-kms-provider policy openbao` for the current transit.mountPath and transit.keyName"
		switch {
		case noKeyAccess && !slices.Contains(missing, policy.ReadUpsert):
			next = "the policy is for a different key on this mount: correct transit.keyName, or update the policy " + source
		case noKeyAccess:
			next = "the policy in the role's token_policies is missing or incorrect: read the role in OpenBao, " +
				"then write that policy in openbao.namespace " + source
		}
		return newFailure(reasonPolicyMissing, message, next)
	case len(excess) > 0:
		return newWarning(reasonPolicyExcessive, "the policy unnecessarily allows the provider to "+joinWithAnd(excess),
			usePolicy+" and remove its other policies")
	}
	return newPass("the token has the required capabilities, and no unnecessary ones on the paths that were checked")
}

// joinWithAnd formats a list as "a, b and c".
func joinWithAnd(items []string) string {
	if len(items) < 2 {
		return strings.Join(items, "")
	}
	last := len(items) - 1
	return strings.Join(items[:last], ", ") + " and " + items[last]
}

// isDenied reports whether auth.policy found that the token may not perform op.
func (e *checkEnv) isDenied(op policy.Operation) bool { return slices.Contains(e.deniedOps, op) }
