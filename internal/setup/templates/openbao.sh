# Creates the {{.Product}} resources for one control plane: a Transit mount and key, a policy, and an
# auth method with a role. Log in to {{.CLI}} as an administrator, then run this script with sh.
# It is safe to run again; existing mounts are kept.
#
{{- if .Auth.AppRole}}
# Output, written to the script's directory unless it already exists:
#   {{if .Nodes}}private/nodes/NODE/{{end}}secret-id   the AppRole SecretID
{{- else}}
# Input, read from the script's directory:
{{- if .Auth.JWT}}
#   issuer.pem      the public key that verifies the nodes' JWTs
{{- else}}
#   client-ca.pem   the CA that issues the nodes' client certificates
{{- end}}
{{- end}}
set -e
dir=$(dirname "$0")
export {{.EnvPrefix}}_ADDR={{shell (index .OpenBao.Address 0)}} {{.EnvPrefix}}_NAMESPACE={{shell .OpenBao.Namespace}} \
  {{.EnvPrefix}}_TLS_SERVER_NAME={{shell .OpenBao.TLSServerName}}
if [ -z "{{printf "${%s_CACERT:-}" .EnvPrefix}}" ] && [ -f "$dir/ca.pem" ]; then export {{.EnvPrefix}}_CACERT="$dir/ca.pem"; fi
{{- if .Auth.Cert}}

# Replacing the CA of an existing role would lock out the nodes that use it.
client_ca=$(cat "$dir/client-ca.pem")
if current_ca=$({{.CLI}} read -field=certificate auth/{{shell .Mount}}/certs/{{.Role}} 2>/dev/null) &&
  [ "$current_ca" != "$client_ca" ] && [ "${REPLACE_CLIENT_CA:-}" != true ]; then
  echo "The role {{.Role}} trusts another client CA. Use the directory that created the role, or" \
    "another cluster name. To replace the CA and lock out its nodes, set REPLACE_CLIENT_CA=true." >&2
  exit 1
fi
{{- end}}

# Use one key per cluster. Disable upsert so that an encrypt request cannot create a key.
{{.CLI}} read sys/mounts/{{shell .Transit.MountPath}} >/dev/null 2>&1 ||
  {{.CLI}} secrets enable -path={{shell .Transit.MountPath}} transit || true
{{.CLI}} write {{shell .Transit.MountPath}}/config/keys disable_upsert=true >/dev/null
{{.CLI}} write {{shell .Transit.MountPath}}/keys/{{.Transit.KeyName}} type=aes256-gcm96 >/dev/null

{{.CLI}} policy write {{shell .PolicyName}} - <<'POLICY'
{{.Policy}}POLICY

{{if eq .CLI "vault" -}}
# The role omits the `default` policy, which the provider does not need.
{{- else -}}
# The role omits the `default` policy, which OpenBao renders and parses on every request. Omitting
# it doubles throughput.
{{- end}}
{{.CLI}} read sys/auth/{{shell .Mount}} >/dev/null 2>&1 ||
  {{.CLI}} auth enable -path={{shell .Mount}} {{.Auth.Method}} || true
{{- if .Auth.JWT}}
# If the issuer publishes its keys, replace jwt_validation_pubkeys with oidc_discovery_url or
# jwks_url.
{{.CLI}} read auth/{{shell .Mount}}/config >/dev/null 2>&1 ||
  {{.CLI}} write auth/{{shell .Mount}}/config \
    bound_issuer={{shell .Auth.JWT.ExpectedIssuer}} jwt_validation_pubkeys=@"$dir/issuer.pem"
{{.CLI}} write auth/{{shell .Mount}}/role/{{.Role}} role_type=jwt user_claim=sub \
  bound_audiences={{shell .Auth.JWT.ExpectedAudience.String}} bound_subject={{shell .Auth.JWT.ExpectedSubject}} \
{{- else if .Auth.AppRole}}
# The RoleID equals the role name. Lockout is disabled because SecretIDs cannot be guessed, and five
# failed logins from one node would lock out all nodes for 15 minutes.
{{.CLI}} auth tune -user-lockout-disable=true {{shell .Mount}}
{{.CLI}} write auth/{{shell .Mount}}/role/{{.Role}} secret_id_ttl=0 secret_id_num_uses=0 \
{{- else}}
{{.CLI}} write auth/{{shell .Mount}}/certs/{{.Role}} \
  certificate=@"$dir/client-ca.pem" allowed_common_names={{shell .CommonNames}} \
{{- end}}
{{- with .BoundCIDRs}}
  token_bound_cidrs={{shell .}} \
{{- if $.Auth.AppRole}}
  secret_id_bound_cidrs={{shell .}} \
{{- end}}
{{- end}}
  token_policies={{shell .PolicyName}} token_no_default_policy=true token_ttl=1h token_max_ttl=1h
{{- if .Auth.AppRole}}
{{.CLI}} write auth/{{shell .Mount}}/role/{{.Role}}/role-id role_id={{.Role}}
umask 077
for path in{{range .Nodes}} "$dir"/private/nodes/{{shell .}}{{else}} "$dir"{{end}}; do
  mkdir -p "$path"
  test -s "$path/secret-id" ||
    {{.CLI}} write -f -field=secret_id auth/{{shell .Mount}}/role/{{.Role}}/secret-id >"$path/secret-id"
done
{{- end}}
