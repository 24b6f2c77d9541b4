# Creates the OpenBao resources for one control plane: a Transit mount and key, a policy, and an
# auth method with a role. Log in to bao as an administrator, then run this script with sh.
# It is safe to run again; existing mounts are kept.
#
# Input, read from the script's directory:
#   client-ca.pem   the CA that issues the nodes' client certificates
set -e
dir=$(dirname "$0")
export BAO_ADDR=https://openbao.example.net:8200 BAO_NAMESPACE='' \
  BAO_TLS_SERVER_NAME=''
if [ -z "${BAO_CACERT:-}" ] && [ -f "$dir/ca.pem" ]; then export BAO_CACERT="$dir/ca.pem"; fi

# Replacing the CA of an existing role would lock out the nodes that use it.
client_ca=$(cat "$dir/client-ca.pem")
if current_ca=$(bao read -field=certificate auth/cert-kms/certs/openbao-kms-workload-a 2>/dev/null) &&
  [ "$current_ca" != "$client_ca" ] && [ "${REPLACE_CLIENT_CA:-}" != true ]; then
  echo "The role openbao-kms-workload-a trusts another client CA. Use the directory that created the role, or" \
    "another cluster name. To replace the CA and lock out its nodes, set REPLACE_CLIENT_CA=true." >&2
  exit 1
fi

# Use one key per cluster. Disable upsert so that an encrypt request cannot create a key.
bao read sys/mounts/transit-kms >/dev/null 2>&1 ||
  bao secrets enable -path=transit-kms transit || true
bao write transit-kms/config/keys disable_upsert=true >/dev/null
bao write transit-kms/keys/workload-a type=aes256-gcm96 >/dev/null

bao policy write transit-kms/workload-a - <<'POLICY'
path "transit-kms/keys/workload-a" {
  capabilities = ["read"]
}

path "transit-kms/config/keys" {
  capabilities = ["read"]
}

path "transit-kms/encrypt/workload-a" {
  capabilities = ["update"]
}

path "transit-kms/decrypt/workload-a" {
  capabilities = ["update"]
}

path "sys/capabilities-self" {
  capabilities = ["update"]
}

path "auth/token/renew-self" {
  capabilities = ["update"]
}
POLICY

# The role omits the `default` policy, which OpenBao renders and parses on every request. Omitting
# it doubles throughput.
bao read sys/auth/cert-kms >/dev/null 2>&1 ||
  bao auth enable -path=cert-kms cert || true
bao write auth/cert-kms/certs/openbao-kms-workload-a \
  certificate=@"$dir/client-ca.pem" allowed_common_names=control-plane-node \
  token_policies=transit-kms/workload-a token_no_default_policy=true token_ttl=1h token_max_ttl=1h
