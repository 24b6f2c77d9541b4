# Configuration of bao-kms-provider on a control-plane node.
#
# It is installed as /etc/openbao-kms/config.yaml. After you edit it, run init to update the bundles.
# The provider reads this file once, at startup, and applies defaults to omitted fields.
# `bao-kms-provider config` prints the effective configuration and the fingerprint, which must be
# the same on every node of the cluster. This file contains no secrets, only paths to credentials.
configVersion: "v1alpha1"

server:
  # The group that may use the socket. The provider's user must be a member; an
  # API server that runs as root need not be.
  socketGroup: "65534"
  # Open the socket immediately and report "starting" until OpenBao is available. Without a socket,
  # the API server backs off exponentially and can recover minutes later than OpenBao.
  bindSocket: "atStart"
  metricsAddress: "127.0.0.1:8081"
  healthAddress: "127.0.0.1:8082"

openbao:
  address: "https://openbao.example.net:8200"
  # The CA bundle that verifies OpenBao's certificate. System CAs are not used.
  caCertFile: "/etc/openbao-kms/ca.pem"
  # IDENTITY: never change this value while encrypted data exists, even if OpenBao's address
  # changes.
  instanceId: "bao-prod-a"

auth:
  method: "approle"
  approle:
    mountPath: "auth/approle-kms"
    roleId: "openbao-kms-workload-a"
    # Reloaded before each login. Replace the file atomically.
    secretIdFile: "/etc/openbao-kms/secret-id"

transit:
  # The pin. A provider without state encrypts only with the key that has these values.
  mountAccessor: "transit_0a1b2c3d"
  pinnedVersion: {number: 1, createdAt: "2026-01-02T03:04:05Z"}
  # A checksum of mountPath, keyName and the IDENTITY fields. The provider does not start if they no
  # longer match it. Correct those fields instead of changing this value.
  fingerprint: "cfg1.yHwIrx0S9XFM1Wd8NxPPnzOgVwBgTzQ1v0D3nhZhIDg"
  mountPath: "transit-kms"
  keyName: "workload-a"
  # IDENTITY: every key_id is derived from these values. Keep them identical on all nodes, and never
  # change them while encrypted data exists. A re-created key needs a new keyLineageId, even if it
  # has the same name.
  keyIdScope:
    providerName: "openbao-kms-workload-a"
    clusterId: "workload-a"
    transitMountId: "transit-kms-prod"
    keyLineageId: "workload-a-2026"

state:
  # No state is stored on the node. The provider rebuilds its registry from OpenBao at startup. To
  # retire old key versions, set retiredBefore.
  mode: "memory"
