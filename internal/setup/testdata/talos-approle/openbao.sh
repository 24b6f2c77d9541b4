# Creates the OpenBao resources for one control plane: a Transit mount and key, a policy, and an
# auth method with a role. Log in to bao as an administrator, then run this script with sh.
# It is safe to run again; existing mounts are kept.
#
# Output, written to the script's directory unless it already exists:
#   private/nodes/NODE/secret-id   the AppRole SecretID
set -e
dir=$(dirname "$0")
export BAO_ADDR=https://openbao.example.net:8200 BAO_NAMESPACE='' \
  BAO_TLS_SERVER_NAME=''
if [ -z "${BAO_CACERT:-}" ] && [ -f "$dir/ca.pem" ]; then export BAO_CACERT="$dir/ca.pem"; fi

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
bao read sys/auth/approle-kms >/dev/null 2>&1 ||
  bao auth enable -path=approle-kms approle || true
# The RoleID equals the role name. Lockout is disabled because SecretIDs cannot be guessed, and five
# failed logins from one node would lock out all nodes for 15 minutes.
bao auth tune -user-lockout-disable=true approle-kms
bao write auth/approle-kms/role/openbao-kms-workload-a secret_id_ttl=0 secret_id_num_uses=0 \
  token_policies=transit-kms/workload-a token_no_default_policy=true token_ttl=1h token_max_ttl=1h
bao write auth/approle-kms/role/openbao-kms-workload-a/role-id role_id=openbao-kms-workload-a
umask 077
for path in "$dir"/private/nodes/control-plane; do
  mkdir -p "$path"
  test -s "$path/secret-id" ||
    bao write -f -field=secret_id auth/approle-kms/role/openbao-kms-workload-a/secret-id >"$path/secret-id"
done
