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
  socketGroup: "kube-apiserver"
  # Open the socket immediately and report "starting" until OpenBao is available. Without a socket,
  # the API server backs off exponentially and can recover minutes later than OpenBao.
  bindSocket: "atStart"
  metricsAddress: ""
  healthAddress: ":9082"
  # The node report socket has a dedicated directory. Its group cannot access the KMS socket or the
  # provider's credentials.
  reportSocketPath: "/run/openbao-kms-report/report.sock"
  reportSocketGroup: "openbao-kms-report"

openbao:
  address: ["https://bao-1.example.net:8200", "https://bao-2.example.net:8200"]
  # The CA bundle that verifies OpenBao's certificate. System CAs are not used.
  caCertFile: "/etc/pki/openbao/ca.pem"
  # The name in every server's certificate, in place of the host in its address.
  tlsServerName: "bao.internal.example.net"
  # IDENTITY: never change this value while encrypted data exists, even if OpenBao's address
  # changes.
  instanceId: "bao-prod-a"
  # IDENTITY: never change this value while encrypted data exists.
  namespace: "team/project"

auth:
  method: "approle"
  approle:
    mountPath: "auth/logins/nodes"
    roleId: "kms-nodes"
    # Reloaded before each login. Replace the file atomically.
    secretIdFile: "/run/openbao-login/secret-id"

transit:
  # The pin. A provider without state encrypts only with the key that has these values.
  mountAccessor: "transit_0a1b2c3d"
  pinnedVersion: {number: 1, createdAt: "2026-01-02T03:04:05Z"}
  # A checksum of mountPath, keyName and the IDENTITY fields. The provider does not start if they no
  # longer match it. Correct those fields instead of changing this value.
  fingerprint: "cfg1.zMpHlC0CCkOLimhlZJ3Aay3jHAS7mwMv4lx7l1RmDBM"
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
